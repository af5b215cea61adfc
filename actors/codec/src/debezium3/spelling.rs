//! Reformats text values that Debezium's libraries print differently from the source.

use std::io::Write as _;

/// Rewrites the JSON from `start` on as `JsonConverter` spells it: characters beyond U+FFFF as escaped surrogates.
/// The partition is a hash of these bytes.
pub(crate) fn escape_surrogates(start: usize, out: &mut Vec<u8>) {
    if out.get(start..).is_none_or(<[u8]>::is_ascii) {
        return;
    }
    for character in String::from_utf8_lossy(&out.split_off(start)).chars() {
        // Writing to a vector cannot fail.
        let _ = match *character.encode_utf16(&mut [0; 2]) {
            [high, low] => write!(out, "\\u{high:04X}\\u{low:04X}"),
            _ => write!(out, "{character}"),
        };
    }
}

/// A JSON document without the spaces between its tokens.
pub fn compact_json(document: &str) -> String {
    let (mut quoted, mut escaped) = (false, false);
    let kept = |character: &char| {
        quoted ^= *character == '"' && !escaped;
        escaped = *character == '\\' && !escaped;
        quoted || *character != ' '
    };
    document.chars().filter(kept).collect()
}

/// A string as `SHOW CREATE TABLE` has it between quotes. Debezium does not undo the escapes in defaults.
pub(crate) fn as_in_ddl(text: &str) -> String {
    let escapes = [
        ('\\', r"\\"),
        ('\'', "''"),
        ('\0', r"\0"),
        ('\n', r"\n"),
        ('\r', r"\r"),
    ];
    escapes
        .iter()
        .fold(text.to_owned(), |text, (from, to)| text.replace(*from, to))
}
