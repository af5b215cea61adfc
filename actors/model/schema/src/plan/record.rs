//! The outcome of planning one object.

use oms_core::{ErrorCode, Failure, ObjectName};
use serde::{Deserialize, Serialize};

use super::ObjectState;
use crate::ConversionNote;

/// Why an object failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectError {
    /// The public code.
    pub code: String,
    /// The text.
    pub text: String,
}

impl ObjectError {
    /// Creates an error from a code and a message.
    pub fn new(code: ErrorCode, text: impl Into<String>) -> Self {
        Self {
            code: code.as_str().to_owned(),
            text: text.into(),
        }
    }
}

impl From<&Failure> for ObjectError {
    fn from(failure: &Failure) -> Self {
        Self::new(failure.code(), failure.detail())
    }
}

/// A planned object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectRecord {
    /// The object's name at the source.
    pub source: ObjectName,
    /// The object's name at the destination.
    pub name: ObjectName,
    /// The object's state.
    pub state: ObjectState,
    /// The definition as the source printed it.
    pub source_definition: String,
    /// The converted statements.
    pub statements: Vec<String>,
    /// The changes that the conversion made.
    pub notes: Vec<ConversionNote>,
    /// Why the object failed.
    pub error: Option<ObjectError>,
}

impl ObjectRecord {
    /// An object without statements.
    pub fn new(source: ObjectName, name: ObjectName) -> Self {
        Self {
            source,
            name,
            state: ObjectState::Ready,
            source_definition: String::new(),
            statements: Vec::new(),
            notes: Vec::new(),
            error: None,
        }
    }

    /// The definition could not be read or understood.
    pub fn not_obtained(&mut self, error: ObjectError) {
        self.state = ObjectState::FailedToObtain;
        self.error = Some(error);
    }

    /// The definition was converted.
    pub fn ready(&mut self, statements: Vec<String>, notes: Vec<ConversionNote>) {
        self.statements = statements;
        self.notes = notes;
        self.state = ObjectState::Ready;
        self.error = None;
    }

    /// The destination has nothing like it.
    pub fn not_supported(&mut self, error: ObjectError, notes: Vec<ConversionNote>) {
        self.notes = notes;
        self.state = ObjectState::NotSupported;
        self.error = Some(error);
    }

    /// Records that the object exists at the destination.
    pub fn succeeded(&mut self) {
        let changed = self.notes.iter().any(ConversionNote::is_change);
        self.state = if changed {
            ObjectState::CompletedWithConversion
        } else {
            ObjectState::Completed
        };
        self.error = None;
    }

    /// Records that the object cannot be created.
    pub fn failed(&mut self, error: ObjectError) {
        self.state = ObjectState::Failed;
        self.error = Some(error);
    }
}
