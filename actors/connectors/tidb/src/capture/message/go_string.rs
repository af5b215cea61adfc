//! Decodes the escapes of Go's string literals, in which TiCDC's open protocol writes binary strings.

/// The bytes that a literal without its quotes stands for. `None`: an escape is not known or not complete.
pub(crate) fn unescape(text: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text;
    while let Some((plain, escape)) = rest.split_once('\\') {
        bytes.extend_from_slice(plain.as_bytes());
        let (letter, behind) = escape.split_at_checked(1)?;
        let digits = match letter {
            "x" => 2,
            "u" => 4,
            "U" => 8,
            _ => 0,
        };
        let (hex, behind) = behind.split_at_checked(digits)?;
        let number = || {
            let is_hex = hex.bytes().all(|b| b.is_ascii_hexdigit());
            u32::from_str_radix(hex, 16).ok().filter(|_| is_hex)
        };
        match letter {
            "x" => bytes.push(u8::try_from(number()?).ok()?),
            "u" | "U" => {
                bytes.extend_from_slice(char::from_u32(number()?)?.encode_utf8(&mut [0; 4]).as_bytes());
            }
            "a" => bytes.push(0x07),
            "b" => bytes.push(0x08),
            "f" => bytes.push(0x0c),
            "n" => bytes.push(b'\n'),
            "r" => bytes.push(b'\r'),
            "t" => bytes.push(b'\t'),
            "v" => bytes.push(0x0b),
            "\\" | "\"" => bytes.extend_from_slice(letter.as_bytes()),
            _ => return None,
        }
        rest = behind;
    }
    bytes.extend_from_slice(rest.as_bytes());
    Some(bytes)
}
