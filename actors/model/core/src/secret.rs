//! Passwords and tokens.

/// A string that must never be displayed or logged.
#[derive(Clone, Default, PartialEq, Eq, derive_more::Debug)]
#[debug("***")]
pub struct Secret(String);

impl Secret {
    /// Hides a text.
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// The text itself, for the one place that needs it.
    pub fn expose(&self) -> &str {
        &self.0
    }
}
