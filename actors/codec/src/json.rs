//! Writes compact JSON with minimal escaping.

const HEX: &[u8; 16] = b"0123456789ABCDEF";

/// How many bytes from the first on need not be escaped. Looks at eight at a time: most texts need nothing.
fn plain(bytes: &[u8]) -> usize {
    const ONES: u64 = 0x0101_0101_0101_0101;
    const HIGH: u64 = 0x8080_8080_8080_8080;
    // Sets the highest bit of each byte below a number; above the first such byte others may be set, too.
    let below = |word: u64, number: u64| word.wrapping_sub(ONES * number) & !word & HIGH;
    let (words, rest) = bytes.as_chunks::<8>();
    for (at, word) in words.iter().enumerate() {
        let word = u64::from_le_bytes(*word);
        let quote = below(word ^ (ONES * u64::from(b'"')), 1);
        let backslash = below(word ^ (ONES * u64::from(b'\\')), 1);
        let found = below(word, 0x20) | quote | backslash;
        if found != 0 {
            return at * 8 + found.trailing_zeros() as usize / 8;
        }
    }
    let is_special = |byte: &u8| *byte < 0x20 || *byte == b'"' || *byte == b'\\';
    words.len() * 8 + rest.iter().position(is_special).unwrap_or(rest.len())
}

/// Whether all bytes are ASCII and need not be escaped. Sixteen at a time without an early end, which compiles to vector instructions.
pub(crate) fn is_plain_ascii(bytes: &[u8]) -> bool {
    let plain =
        |all: bool, byte: &u8| all & (byte.cast_signed() >= 0x20) & (*byte != b'"') & (*byte != b'\\');
    let sixteen = |chunk: &[u8; 16]| chunk.iter().fold(true, plain);
    match bytes.last_chunk() {
        Some(last) => bytes.as_chunks().0.iter().all(sixteen) && sixteen(last),
        None => bytes.iter().fold(true, plain),
    }
}

/// Appends text with what JSON does not allow in strings escaped, without quotes.
pub(crate) fn escape(text: &str, out: &mut Vec<u8>) {
    let mut rest = text.as_bytes();
    loop {
        let (before, from) = rest.split_at(plain(rest));
        out.extend_from_slice(before);
        let Some((&byte, tail)) = from.split_first() else {
            return;
        };
        rest = tail;
        match byte {
            b'"' => out.extend_from_slice(b"\\\""),
            b'\\' => out.extend_from_slice(b"\\\\"),
            b'\n' => out.extend_from_slice(b"\\n"),
            b'\r' => out.extend_from_slice(b"\\r"),
            b'\t' => out.extend_from_slice(b"\\t"),
            0x08 => out.extend_from_slice(b"\\b"),
            0x0c => out.extend_from_slice(b"\\f"),
            _ => {
                out.extend_from_slice(b"\\u00");
                out.push(HEX[usize::from(byte >> 4)]);
                out.push(HEX[usize::from(byte & 15)]);
            }
        }
    }
}

/// Appends a JSON string.
pub(crate) fn string(text: &str, out: &mut Vec<u8>) {
    out.push(b'"');
    escape(text, out);
    out.push(b'"');
}

/// Appends a JSON string, or `null`.
pub(crate) fn optional(text: Option<&str>, out: &mut Vec<u8>) {
    match text {
        Some(text) => string(text, out),
        None => out.extend_from_slice(b"null"),
    }
}

/// Appends an array of strings.
pub(crate) fn array<'a>(items: impl IntoIterator<Item = &'a str>, out: &mut Vec<u8>) {
    out.push(b'[');
    for (i, item) in items.into_iter().enumerate() {
        if i > 0 {
            out.push(b',');
        }
        string(item, out);
    }
    out.push(b']');
}

/// Appends what is JSON already.
#[inline]
pub(crate) fn raw(text: &str, out: &mut Vec<u8>) {
    out.extend_from_slice(text.as_bytes());
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    #[test]
    fn every_byte_is_seen_at_every_place() {
        for length in 1..50 {
            for at in 0..length {
                for byte in 0..=u8::MAX {
                    let mut text = vec![b'a'; length];
                    text[at] = byte;
                    let plain = (0x20..0x80).contains(&byte) && !b"\"\\".contains(&byte);
                    assert_eq!(super::is_plain_ascii(&text), plain, "{byte} at {at} of {length}");
                }
            }
        }
    }

    proptest! {
        #[test]
        fn every_text_comes_back(text in "[\\x00-\\x7fä€😀\"\\\\]{0,40}") {
            let mut out = Vec::new();
            super::string(&text, &mut out);
            let read: String = serde_json::from_slice(&out).unwrap();
            prop_assert_eq!(&read, &text);
            // Nothing else is escaped.
            let escaped = text.chars().filter(|c| *c < ' ' || matches!(c, '"' | '\\')).count();
            prop_assert_eq!(out.iter().filter(|b| **b == b'\\').count() - text.matches('\\').count(), escaped);
        }
    }
}
