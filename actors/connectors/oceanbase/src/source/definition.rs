//! DDL as bytes of the change log. Pure.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// What such a record begins with, where batches of changes have their version.
const STATEMENT: u8 = 2;

/// A DDL statement.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Definition {
    /// Its default database; empty: none is needed, or it is not known.
    pub(super) database: String,
    pub(super) statement: String,
}

impl Definition {
    pub(super) fn encode(&self) -> Bytes {
        let mut bytes = vec![STATEMENT];
        // Plain texts cannot fail.
        bytes.extend(serde_json::to_vec(self).unwrap_or_default());
        bytes.into()
    }

    /// `None`: it is something else. Otherwise why it cannot be read.
    pub(super) fn decode(bytes: &[u8]) -> Option<Result<Self, serde_json::Error>> {
        let (&first, rest) = bytes.split_first()?;
        (first == STATEMENT).then(|| serde_json::from_slice(rest))
    }
}
