//! Converts a logged statement from the client's character set to UTF-8 without changing its meaning.

use oms_charset::Decoder;
use oms_sql::EscapeMode;

use super::tokens::dialect;
use crate::capture::event::query_event::SessionState;

const UTF8: &str = "utf8mb4";

/// The character set of a collation, by the number that MySQL and MariaDB give it.
fn charset_of(collation: u16) -> Option<&'static str> {
    Some(match collation {
        // MariaDB's NO PAD collations have the number of their counterpart plus 1024.
        1024..2048 => return charset_of(collation - 1024),
        33 | 45 | 46 | 76 | 83 | 192..=247 | 255..=323 | 576..=639 | 2048..2560 => UTF8,
        1 | 84 => "big5",
        2 | 9 | 21 | 27 | 77 => "latin2",
        3 | 69 => "dec8",
        4 | 80 => "cp850",
        5 | 8 | 15 | 31 | 47..=49 | 94 => "latin1",
        6 | 72 => "hp8",
        7 | 74 => "koi8r",
        10 | 82 => "swe7",
        12 | 91 => "ujis",
        13 | 88 => "sjis",
        14 | 23 | 50..=52 => "cp1251",
        16 | 71 => "hebrew",
        18 | 89 => "tis620",
        19 | 85 => "euckr",
        20 | 41 | 42 | 79 => "latin7",
        22 | 75 => "koi8u",
        24 | 86 => "gb2312",
        25 | 70 => "greek",
        26 | 34 | 44 | 66 | 99 => "cp1250",
        28 | 87 => "gbk",
        29 | 58 | 59 => "cp1257",
        30 | 78 => "latin5",
        32 | 64 => "armscii8",
        36 | 68 => "cp866",
        37 | 73 => "keybcs2",
        38 | 43 => "macce",
        39 | 53 => "macroman",
        40 | 81 => "cp852",
        57 | 67 => "cp1256",
        92 | 93 => "geostd8",
        95 | 96 => "cp932",
        97 | 98 => "eucjpms",
        248..=250 => "gb18030",
        _ => return None,
    })
}

/// The statement in UTF-8, and whether that is certain to mean the same.
///
/// A string with an introducer (`_latin1'…'`) is in that character set and not in the client's, and the default of a binary
/// column is bytes. Where UTF-8 would change them they become hexadecimal.
pub(crate) fn decode(bytes: &[u8], session: &SessionState<'_>) -> (String, bool) {
    let client = session.client_collation.map_or(Some(UTF8), charset_of);
    if bytes.is_ascii() {
        // swe7 has letters in place of some symbols of ASCII.
        let exact = client != Some("swe7") || !bytes.iter().any(|b| b"@[\\]^`{|}~".contains(b));
        return (String::from_utf8_lossy(bytes).into_owned(), exact);
    }
    let Some((charset, decoder)) = client.and_then(|name| Some((name, Decoder::find(name)?))) else {
        return (String::from_utf8_lossy(bytes).into_owned(), false);
    };

    let mut text = Transcoder {
        rest: bytes,
        charset,
        decoder,
        connection: session.connection_collation.map_or(client, charset_of),
        sql_mode: session.sql_mode,
        out: String::with_capacity(bytes.len()),
        exact: true,
        words: Default::default(),
        word_start: 0,
        depth: 0,
        binary_depth: None,
    };
    text.run();
    (text.out, text.exact)
}

struct Transcoder<'a> {
    rest: &'a [u8],
    charset: &'static str,
    decoder: Decoder,
    /// The character set to which the server converts strings without an introducer.
    connection: Option<&'static str>,
    sql_mode: u64,
    out: String,
    exact: bool,
    /// The last three words in lower case, the newest first; empty for other tokens.
    words: [String; 3],
    /// Where the newest word begins in `out`.
    word_start: usize,
    depth: usize,
    /// The depth of parentheses at which a binary column is being defined.
    binary_depth: Option<usize>,
}

impl<'a> Transcoder<'a> {
    /// The next character, if it is one, and its bytes. The second byte of one may be a backslash or a backtick.
    fn character(&mut self) -> Option<(Option<char>, &'a [u8])> {
        let rest = self.rest;
        let first = *rest.first()?;
        let decoded = |length: usize| {
            let text = self.decoder.decode(rest.get(..length)?).ok()?;
            Some((text.chars().next(), length))
        };
        let (c, length) = match first {
            ..0x80 => (Some(char::from(first)), 1),
            _ => (1..=4).find_map(decoded).unwrap_or_else(|| {
                let has_ascii_trails = ["gbk", "gb18030", "big5", "sjis", "cp932"].contains(&self.charset);
                let is_pair = has_ascii_trails && first > 0x80 && rest.get(1).is_some_and(|b| *b >= 0x40);
                (None, 1 + usize::from(is_pair))
            }),
        };
        let (bytes, after) = rest.split_at_checked(length)?;
        self.rest = after;
        Some((c, bytes))
    }

    fn put(&mut self, c: Option<char>) {
        self.exact &= c.is_some();
        self.out.push(c.unwrap_or(char::REPLACEMENT_CHARACTER));
    }

    fn token(&mut self, word: String) {
        self.words.rotate_right(1);
        self.words[0] = word;
    }

    fn run(&mut self) {
        while let Some(&first) = self.rest.first() {
            let rest = self.rest;
            let dashes = rest.starts_with(b"--") && rest.get(2).is_none_or(|b| *b <= b' ');
            if first == b'#' || dashes {
                self.comment(b"\n");
            } else if rest.starts_with(b"/*") && !rest.starts_with(b"/*!") && !rest.starts_with(b"/*M!") {
                self.comment(b"*/");
            } else if is_name(first) {
                self.word();
            } else {
                self.rest = rest.get(1..).unwrap_or_default();
                self.symbol(first);
            }
        }
    }

    /// Converts a comment. Its content has no meaning, and need not be valid text.
    fn comment(&mut self, end: &[u8]) {
        let length = memchr::memmem::find(self.rest, end).map_or(self.rest.len(), |at| at + end.len());
        let (comment, rest) = self.rest.split_at(length);
        let text = self.decoder.decode(comment);
        self.out += &text.unwrap_or_else(|_| String::from_utf8_lossy(comment).into_owned());
        self.rest = rest;
    }

    fn word(&mut self) {
        self.word_start = self.out.len();
        while self.rest.first().copied().is_some_and(is_name)
            && let Some((c, _)) = self.character()
        {
            self.put(c);
        }
        let word = self
            .out
            .get(self.word_start..)
            .unwrap_or_default()
            .to_ascii_lowercase();

        let is_binary = match word.as_str() {
            "varbinary" | "tinyblob" | "blob" | "mediumblob" | "longblob" => true,
            // After a type of text, BINARY only chooses a collation.
            "binary" => {
                let is_type = self.rest.trim_ascii_start().starts_with(b"(");
                is_type || ["set", "charset", "collate"].contains(&self.words[0].as_str())
            }
            _ => false,
        };
        if is_binary {
            self.binary_depth = Some(self.depth);
        }
        self.token(word);
    }

    fn symbol(&mut self, byte: u8) {
        match byte {
            b'\'' | b'"' | b'`' => self.quoted(byte),
            _ => self.out.push(char::from(byte)),
        }
        match byte {
            b'(' => self.depth += 1,
            b')' => self.depth = self.depth.saturating_sub(1),
            _ => {}
        }
        let ends = |depth: &mut usize| self.depth < *depth || byte == b',' && self.depth == *depth;
        self.binary_depth.take_if(ends);
        if !byte.is_ascii_whitespace() {
            self.token(String::new());
        }
    }

    /// Reads what follows an opening quote.
    fn quoted(&mut self, quote: u8) {
        let escapes = dialect(self.sql_mode).escapes_in(char::from(quote)) != EscapeMode::None;
        let start = self.out.len();
        let was_exact = self.exact;

        let mut value = Vec::new();
        self.out.push(char::from(quote));
        while let Some((c, bytes)) = self.character() {
            self.put(c);
            if bytes == [quote] && self.rest.first() != Some(&quote) {
                break;
            }
            if bytes == [quote] || bytes == b"\\" && escapes {
                let Some((next, escaped)) = self.character() else {
                    break;
                };
                self.put(next);
                value.extend_from_slice(unescaped(escaped));
                continue;
            }
            // Shift JIS has a backslash of two bytes, which escapes nothing.
            if c == Some('\\') && escapes {
                self.out.push('\\');
            }
            value.extend_from_slice(bytes);
        }

        if dialect(self.sql_mode).begins_string(char::from(quote))
            && !value.is_ascii()
            && let Some((from, text)) = self.rewritten(start, &value)
        {
            self.out.truncate(from);
            self.out += &text;
            // Strings in a row are one, which a hexadecimal one cannot be part of.
            let continued = matches!(self.rest.trim_ascii_start().first(), Some(b'\'' | b'"'));
            self.exact = was_exact && !continued;
        }
    }

    /// Rewrites the string at `start` of `out` if its bytes are not text in the client's character set. Returns the offset
    /// from which `out` is to be replaced, and the replacement.
    fn rewritten(&mut self, start: usize, value: &[u8]) -> Option<(usize, String)> {
        let hex = || format!(" X'{}' ", hex::encode_upper(value));
        let [word, before, earlier] = self.words.each_ref().map(String::as_str);
        let is_national = word == "n" && self.word_start + 1 == start;
        let introducer = match word.strip_prefix('_') {
            _ if is_national => Some("utf8"),
            name => name.filter(|name| *name == "binary" || Decoder::find(name).is_some()),
        };

        let Some(charset) = introducer else {
            let is_unchanged = self.connection == Some(self.charset);
            if word == "default" && self.binary_depth.is_some() && is_unchanged {
                let is_utf8 = self.charset == UTF8 && std::str::from_utf8(value).is_ok();
                return (!is_utf8).then(|| (start, hex()));
            }
            // The server has replaced what the connection's character set lacks.
            self.exact &= is_unchanged || self.connection == Some(UTF8);
            return None;
        };

        let text = Decoder::find(charset).and_then(|decoder| decoder.decode(value).ok());
        let is_utf8 = charset.starts_with("utf8") && text.is_some();
        let is_default = before == "default" && earlier != "set";
        Some(match text {
            Some(_) if is_utf8 && self.charset == UTF8 => return None,
            Some(text) if is_utf8 => (start, self.literal(&text)),
            _ if is_default && self.binary_depth.is_some() => (self.word_start, hex()),
            Some(text) if is_default => (self.word_start, self.literal(&text)),
            _ => (self.word_start, format!("_{charset}{}", hex())),
        })
    }

    fn literal(&self, text: &str) -> String {
        let text = text.replace('\'', "''");
        if dialect(self.sql_mode).escapes_in('\'') == EscapeMode::None {
            format!("'{text}'")
        } else {
            format!("'{}'", text.replace('\\', "\\\\"))
        }
    }
}

fn is_name(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'$' | 0x80..)
}

/// Resolves the character after a backslash.
fn unescaped(character: &[u8]) -> &[u8] {
    match character {
        b"0" => b"\0",
        b"b" => b"\x08",
        b"n" => b"\n",
        b"r" => b"\r",
        b"t" => b"\t",
        b"Z" => b"\x1a",
        b"%" => b"\\%",
        b"_" => b"\\_",
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LATIN1: u16 = 8;
    const SJIS: u16 = 13;
    const GBK: u16 = 28;
    const UTF8MB4: u16 = 45;

    fn exact(collation: u16, bytes: &[u8]) -> Option<String> {
        let session = SessionState {
            client_collation: Some(collation),
            connection_collation: Some(collation),
            ..SessionState::default()
        };
        let (text, exact) = decode(bytes, &session);
        exact.then_some(text)
    }

    #[test]
    fn text_is_read_in_the_clients_character_set() {
        for (collation, bytes, text) in [
            (
                LATIN1,
                &b"ADD `\xe9` CHAR DEFAULT '\x80'"[..],
                "ADD `é` CHAR DEFAULT '€'",
            ),
            (LATIN1 + 1024, b"COMMENT '\xc3\xb6'", "COMMENT 'Ã¶'"),
            (
                GBK,
                b"ADD `\x81\x60` INT COMMENT '\x81\x5c', ADD b INT",
                "ADD `乣` INT COMMENT '乗', ADD b INT",
            ),
            (SJIS, b"COMMENT '\x83\x5c\\'x'", "COMMENT 'ソ\\'x'"),
            (
                UTF8MB4,
                b"/* \xff */ COMMENT '\xc3\xb6'",
                "/* \u{fffd} */ COMMENT 'ö'",
            ),
        ] {
            assert_eq!(exact(collation, bytes).as_deref(), Some(text));
        }
    }

    #[test]
    fn introducers_and_binary_columns_keep_their_bytes() {
        for (collation, bytes, text) in [
            (LATIN1, &b"DEFAULT _utf8mb4'\xc3\xb6'"[..], "DEFAULT _utf8mb4'ö'"),
            (LATIN1, b"DEFAULT N'\xc3\xb6'", "DEFAULT N'ö'"),
            (
                UTF8MB4,
                b"a CHAR DEFAULT _latin1'\xe9''s'",
                "a CHAR DEFAULT 'é''s'",
            ),
            (
                UTF8MB4,
                b"CHECK (a <> _binary '\xff\\0')",
                "CHECK (a <> _binary X'FF00' )",
            ),
            (
                LATIN1,
                b"a VARBINARY(2) DEFAULT '\xe9', b CHAR DEFAULT '\xe9'",
                "a VARBINARY(2) DEFAULT  X'E9' , b CHAR DEFAULT 'é'",
            ),
        ] {
            assert_eq!(exact(collation, bytes).as_deref(), Some(text));
        }
    }

    #[test]
    fn what_is_no_text_is_not_exact() {
        assert_eq!(exact(UTF8MB4, b"COMMENT '\xff'"), None);
        assert_eq!(exact(GBK, b"COMMENT '\xd6'"), None);
        assert_eq!(exact(63, b"COMMENT '\xc3\xb6'"), None);
    }
}
