//! The states in which planning leaves an object.

use serde::{Deserialize, Serialize};

/// The state of an object in the schema step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ObjectState {
    /// The object's statement is known.
    Ready,
    /// The object is at the destination as it is at the source.
    Completed,
    /// The object is at the destination with changes.
    CompletedWithConversion,
    /// The object differs from the destination's, or needs an object that cannot be created.
    Failed,
    /// The object's definition could not be read.
    FailedToObtain,
    /// The destination has nothing like it.
    NotSupported,
}
