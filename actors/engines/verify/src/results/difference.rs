//! The record of a row that differs between the source and the destination.

use bytes::Bytes;
use oms_core::Row;
use serde::{Deserialize, Serialize};

use crate::Side;

/// The way in which a row differs between the sides.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DifferenceKind {
    /// The row is at the source only (without a key: more often at the source).
    SourceOnly,
    /// The row is at the destination only (without a key: more often at the destination).
    DestinationOnly,
    /// The row is on both sides with different values.
    Mismatched,
}

/// Which row differs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "StoredKey", into = "StoredKey")]
pub enum DifferenceKey {
    /// The row with this key, in the columns of the side.
    Key {
        /// The side whose column types the values have.
        side: Side,
        /// The values of the key's columns, in key order.
        key: Row,
    },
    /// In a table without a key: rows with this digest of all values.
    Digest([u8; 32]),
}

/// A difference that was found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Difference {
    /// The kind of difference.
    pub kind: DifferenceKind,
    /// Which row.
    pub key: DifferenceKey,
    /// Whether the difference was proven. `false`: the source row changed in every round, so that the rounds ended
    /// without a proof; verify the differences again when the row is quieter.
    pub settled: bool,
    /// The number of copies of the row at the source: 0 or 1 in tables with a key.
    pub source_count: u64,
    /// The number of copies of the row at the destination.
    pub destination_count: u64,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum StoredKey {
    Source(String),
    Destination(String),
    Digest(String),
}

impl From<DifferenceKey> for StoredKey {
    fn from(key: DifferenceKey) -> Self {
        match key {
            DifferenceKey::Key {
                side: Side::Source,
                key,
            } => Self::Source(hex::encode(key.as_bytes())),
            DifferenceKey::Key {
                side: Side::Destination,
                key,
            } => Self::Destination(hex::encode(key.as_bytes())),
            DifferenceKey::Digest(digest) => Self::Digest(hex::encode(digest)),
        }
    }
}

impl TryFrom<StoredKey> for DifferenceKey {
    type Error = String;

    fn try_from(stored: StoredKey) -> Result<Self, String> {
        Ok(match stored {
            StoredKey::Source(text) => Self::Key {
                side: Side::Source,
                key: row(&text)?,
            },
            StoredKey::Destination(text) => Self::Key {
                side: Side::Destination,
                key: row(&text)?,
            },
            StoredKey::Digest(text) => {
                let mut digest = [0; 32];
                hex::decode_to_slice(text, &mut digest).map_err(|e| e.to_string())?;
                Self::Digest(digest)
            }
        })
    }
}

fn row(text: &str) -> Result<Row, String> {
    let bytes = hex::decode(text).map_err(|e| e.to_string())?;
    Row::from_bytes(Bytes::from(bytes)).map_err(|e| e.to_string())
}

/// Rows of keys as text.
pub(crate) mod key_text {
    use oms_core::Row;
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    pub(crate) fn serialize<S: Serializer>(row: &Option<Row>, s: S) -> Result<S::Ok, S::Error> {
        match row {
            None => s.serialize_none(),
            Some(row) => s.serialize_some(&hex::encode(row.as_bytes())),
        }
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(d: D) -> Result<Option<Row>, D::Error> {
        match Option::<String>::deserialize(d)? {
            None => Ok(None),
            Some(text) => super::row(&text).map(Some).map_err(D::Error::custom),
        }
    }
}
