//! A position in TiDB's change stream.

use std::{
    cmp::Ordering,
    fmt,
    hash::{Hash, Hasher},
};

use serde::{Deserialize, Serialize};

use crate::{ContinuityProof, MessageProof, Position};

/// A timestamp (TSO) of a TiDB cluster: everything committed at or before `tso` is before it.
///
/// `topic` and `offsets` say where reading resumes. They do not affect order or equality, because two captures may
/// reach the same timestamp with different offsets.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct TsoPosition {
    /// The timestamp: Unix milliseconds above 18 bits of a counter.
    pub tso: u64,
    /// The DDL statements of `tso` are not before it yet, only its rows.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ddl_follows: bool,
    /// The changefeed's topic; empty without one.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub topic: String,
    /// For each partition of the topic an offset before which lies no change that is after the position.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub offsets: Vec<i64>,
    /// Evidence of its history.
    #[serde(default, skip_serializing_if = "ContinuityProof::is_none")]
    pub proof: ContinuityProof<MessageProof>,
}

impl TsoPosition {
    fn rank(&self) -> (u64, bool) {
        (self.tso, !self.ddl_follows)
    }
}

impl From<TsoPosition> for Position {
    fn from(at: TsoPosition) -> Self {
        Self::Tso(Box::new(at))
    }
}

impl PartialEq for TsoPosition {
    fn eq(&self, other: &Self) -> bool {
        self.rank() == other.rank()
    }
}

impl Eq for TsoPosition {}

impl Hash for TsoPosition {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.rank().hash(state);
    }
}

impl PartialOrd for TsoPosition {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.rank().cmp(&other.rank()))
    }
}

impl fmt::Display for TsoPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TSO {}", self.tso)?;
        match self.ddl_follows {
            true => f.write_str(" before its DDL"),
            false => Ok(()),
        }
    }
}
