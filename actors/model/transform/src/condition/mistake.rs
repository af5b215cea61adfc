//! Syntax and type errors in a condition.

use std::fmt;

/// A syntax or type error in an expression, with its position.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ExpressionError {
    /// The character at which it is, from 1.
    pub at: usize,
    /// The description of the error.
    pub what: String,
}

impl ExpressionError {
    pub(crate) fn new(at: usize, what: impl Into<String>) -> Self {
        Self {
            at,
            what: what.into(),
        }
    }
}

impl fmt::Display for ExpressionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "character {}: {}", self.at, self.what)
    }
}

impl std::error::Error for ExpressionError {}
