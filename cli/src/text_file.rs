//! Decodes a user's text file as UTF-8, or as UTF-16 with a byte order mark.

use std::borrow::Cow;

/// The position of the first invalid character in a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TextDecodeError {
    /// From 1.
    pub(crate) line: usize,
    /// From 1.
    pub(crate) column: usize,
}

/// Decodes UTF-8, or UTF-16 with a byte order mark, which Windows writes. Code pages are not guessed: a wrong guess would
/// change names and filters.
pub(crate) fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, TextDecodeError> {
    match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes).map(Cow::Owned),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes).map(Cow::Owned),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => std::str::from_utf8(rest)
            .map(Cow::Borrowed)
            .map_err(|error| after(rest.get(..error.valid_up_to()).unwrap_or_default())),
    }
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, TextDecodeError> {
    let mut text = String::new();
    let (pairs, _) = bytes.as_chunks::<2>();
    for character in char::decode_utf16(pairs.iter().copied().map(unit)) {
        let character = character.map_err(|_| after(text.as_bytes()))?;
        text.push(character);
    }
    if bytes.len().is_multiple_of(2) {
        Ok(text)
    } else {
        Err(after(text.as_bytes()))
    }
}

fn after(valid: &[u8]) -> TextDecodeError {
    let lines = valid.split(|byte| *byte == b'\n');
    TextDecodeError {
        line: lines.clone().count(),
        column: lines.clone().next_back().map_or(0, <[u8]>::len) + 1,
    }
}
