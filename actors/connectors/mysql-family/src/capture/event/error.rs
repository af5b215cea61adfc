//! The error type for events that cannot be parsed or decoded.

use std::borrow::Cow;

use oms_core::{ErrorCode, Failure, RowError, TableName, codes};
use thiserror::Error;

use crate::capture::bytes_reader::UnexpectedEnd;

/// An error in an event: a public code and the cause. The caller that knows the log position prefixes it. The error is
/// pointer-sized because every per-value function can return one.
#[derive(Debug, Error)]
#[error("{}", .0.detail)]
pub(crate) struct EventError(Box<ErrorDetails>);

#[derive(Debug)]
struct ErrorDetails {
    code: ErrorCode,
    detail: Cow<'static, str>,
    table: Option<TableName>,
}

impl EventError {
    /// The bytes break the format.
    #[cold]
    pub(crate) fn corrupt(detail: impl Into<Cow<'static, str>>) -> Self {
        Self::with_code(codes::src::CORRUPT_EVENT, detail)
    }

    /// The bytes may be right, but their meaning is not known.
    #[cold]
    pub(crate) fn unknown(detail: impl Into<Cow<'static, str>>) -> Self {
        Self::with_code(codes::src::UNKNOWN_EVENT, detail)
    }

    /// The event does not fit the definition of its table.
    #[cold]
    pub(crate) fn definition(detail: impl Into<Cow<'static, str>>) -> Self {
        Self::with_code(codes::schema::DEFINITION_DIFFERS, detail)
    }

    /// An error with any code.
    #[cold]
    pub(crate) fn with_code(code: ErrorCode, detail: impl Into<Cow<'static, str>>) -> Self {
        Self(Box::new(ErrorDetails {
            code,
            detail: detail.into(),
            table: None,
        }))
    }

    /// Converts the error to a failure that names its location.
    #[cold]
    pub(crate) fn at(self, location: impl std::fmt::Display) -> Failure {
        let failure = Failure::new(self.0.code, self.0.detail).context(location);
        match &self.0.table {
            Some(table) => failure.about_table(table),
            None => failure,
        }
    }

    /// Names the table whose rows cannot be decoded.
    #[cold]
    pub(crate) fn about_table(mut self, table: &TableName) -> Self {
        self.0.table = Some(table.clone());
        self
    }

    /// Prefixes the message.
    #[cold]
    pub(crate) fn context(mut self, prefix: impl std::fmt::Display) -> Self {
        self.0.detail = format!("{prefix}: {}", self.0.detail).into();
        self
    }
}

impl From<UnexpectedEnd> for EventError {
    fn from(_: UnexpectedEnd) -> Self {
        Self::corrupt("the event ends too early")
    }
}

impl From<RowError> for EventError {
    #[cold]
    fn from(error: RowError) -> Self {
        match error {
            RowError::TooLarge => Self::unknown("a row exceeds 4 GiB"),
            other => Self::corrupt(other.to_string()),
        }
    }
}
