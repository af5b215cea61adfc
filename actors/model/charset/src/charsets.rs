//! The [`Charsets`] trait, which decodes text by character set name, and its implementations.

use std::{collections::BTreeMap, sync::RwLock};

use crate::Decoder;

/// Decodes character sets as the servers define them.
pub trait Charsets: Send + Sync {
    /// Returns whether [`Charsets::decode`] supports the character set, given by the server's name for it.
    fn is_known(&self, charset: &str) -> bool;

    /// Decodes `bytes`. Returns `None` if they are not valid in this character set; it never substitutes a replacement
    /// character.
    fn decode(&self, charset: &str, bytes: &[u8]) -> Option<String>;
}

/// Knows the UTF-8 family and ASCII only.
#[derive(Clone, Copy, Debug, Default)]
pub struct Utf8Charsets;

impl Charsets for Utf8Charsets {
    fn is_known(&self, charset: &str) -> bool {
        is_utf8_family(charset)
    }

    fn decode(&self, charset: &str, bytes: &[u8]) -> Option<String> {
        if !self.is_known(charset) {
            return None;
        }
        std::str::from_utf8(bytes).ok().map(str::to_owned)
    }
}

/// Whether text of this character set is UTF-8 as it is.
pub fn is_utf8_family(charset: &str) -> bool {
    ["utf8", "utf8mb3", "utf8mb4", "ascii"]
        .iter()
        .any(|c| charset.eq_ignore_ascii_case(c))
}

/// Every character set that [`Decoder`] knows. Finds each decoder once.
#[derive(Debug, Default)]
pub struct ServerCharsets {
    found: RwLock<BTreeMap<String, Option<Decoder>>>,
}

impl ServerCharsets {
    fn with<R>(&self, charset: &str, look: impl FnOnce(Option<&Decoder>) -> R) -> R {
        if let Ok(found) = self.found.read()
            && let Some(decoder) = found.get(charset)
        {
            return look(decoder.as_ref());
        }
        let decoder = Decoder::find(charset);
        let result = look(decoder.as_ref());
        if let Ok(mut found) = self.found.write() {
            found.insert(charset.to_owned(), decoder);
        }
        result
    }
}

impl Charsets for ServerCharsets {
    fn is_known(&self, charset: &str) -> bool {
        self.with(charset, |d| d.is_some())
    }

    fn decode(&self, charset: &str, bytes: &[u8]) -> Option<String> {
        self.with(charset, |d| d.and_then(|d| d.decode(bytes).ok()))
    }
}
