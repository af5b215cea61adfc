//! Encodes UTF-8 text in one character set.

use std::collections::HashMap;

use crate::decoder::{Decoder, EncodingForm};

/// The inverse of a [`Decoder`]. A character that the set has twice gets its lowest code.
#[derive(Debug)]
pub struct Encoder {
    decoder: Decoder,
    codes: HashMap<char, u32>,
}

impl Encoder {
    /// The encoder of a character set by the server's name of it; `None` when it is not known.
    pub fn find(charset: &str) -> Option<Self> {
        let decoder = Decoder::find(charset)?;
        let codes = match &decoder.form {
            EncodingForm::Table { codes, .. } => codes.iter().rev().map(|(code, c)| (*c, *code)).collect(),
            _ => HashMap::new(),
        };
        Some(Self { decoder, codes })
    }

    /// `None` if the set lacks a character; nothing is ever replaced.
    pub fn encode(&self, text: &str) -> Option<Vec<u8>> {
        let units = text.encode_utf16();
        match self.decoder.form {
            EncodingForm::Utf8 => Some(text.into()),
            EncodingForm::Utf16 {
                surrogates: false, ..
            } if text.chars().any(|c| c.len_utf16() > 1) => None,
            EncodingForm::Utf16 { little: true, .. } => Some(units.flat_map(u16::to_le_bytes).collect()),
            EncodingForm::Utf16 { .. } => Some(units.flat_map(u16::to_be_bytes).collect()),
            EncodingForm::Utf32 => Some(text.chars().flat_map(|c| u32::from(c).to_be_bytes()).collect()),
            EncodingForm::Table { gb18030, .. } => {
                let mut bytes = Vec::with_capacity(text.len());
                for c in text.chars() {
                    let code = self
                        .codes
                        .get(&c)
                        .copied()
                        .or(supplementary(c).filter(|_| gb18030))?;
                    let unused = (code.leading_zeros() as usize / 8).min(3);
                    bytes.extend_from_slice(&code.to_be_bytes()[unused..]);
                }
                Some(bytes)
            }
        }
    }
}

/// The code in GB 18030 of a character beyond the basic plane.
fn supplementary(c: char) -> Option<u32> {
    let n = u32::from(c).checked_sub(0x1_0000)?;
    Some(0x9030_8130 + ((n / 12_600) << 24) + ((n / 1_260 % 10) << 16) + ((n / 10 % 126) << 8) + n % 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_decoded_as_it_was_or_refused() {
        for (charset, text) in [
            ("latin1", "\0ä€"),
            ("gbk", "a中"),
            ("gb18030", "中😀"),
            ("utf16le", "😀"),
            ("utf32", "ä"),
        ] {
            let encoder = Encoder::find(charset).unwrap();
            assert_eq!(
                encoder.decoder.decode(&encoder.encode(text).unwrap()).unwrap(),
                text
            );
        }
        for charset in ["latin1", "gbk", "ucs2"] {
            assert_eq!(Encoder::find(charset).unwrap().encode("😀"), None);
        }
    }
}
