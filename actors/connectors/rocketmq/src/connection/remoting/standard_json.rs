//! Converts the name servers' JSON, which has unquoted numeric keys, to standard JSON.

/// Name servers write numbers as names of members without quotes, as in `{0:"10.0.0.1:10911"}`. Puts the quotes there.
pub(crate) fn standard_json(text: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(text.len() + 16);
    let mut in_text = false;
    let mut escaped = false;
    // The last byte outside of texts that is no white space.
    let mut before = 0;
    let mut rest = text.iter().copied().peekable();
    while let Some(byte) = rest.next() {
        if in_text {
            out.push(byte);
            match byte {
                _ if escaped => escaped = false,
                b'\\' => escaped = true,
                b'"' => in_text = false,
                _ => {}
            }
            continue;
        }
        if byte.is_ascii_digit() && matches!(before, b'{' | b',') {
            let start = out.len();
            out.push(byte);
            while let Some(digit) = rest.next_if(u8::is_ascii_digit) {
                out.push(digit);
            }
            // A number in a list stays one.
            if rest.peek() == Some(&b':') {
                out.insert(start, b'"');
                out.push(b'"');
            }
            before = byte;
            continue;
        }
        in_text = byte == b'"';
        if !byte.is_ascii_whitespace() {
            before = byte;
        }
        out.push(byte);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_are_numbers_get_quotes() {
        let text = br#"{"a":{0:"10.0.0.1:10911",12:"{3:"},"b":[1,2,3],"c":"\",4:","d":{},"e":5,6:7}"#;
        let read: serde_json::Value = serde_json::from_slice(&standard_json(text)).unwrap();
        assert_eq!(read["a"]["0"], "10.0.0.1:10911");
        assert_eq!(read["a"]["12"], "{3:");
        assert_eq!(read["b"][2], 3);
        assert_eq!(read["c"], "\",4:");
        assert_eq!(read["6"], 7);
        let standard = br#"{"a":{"0":"x"}}"#;
        assert_eq!(standard_json(standard), standard);
    }
}
