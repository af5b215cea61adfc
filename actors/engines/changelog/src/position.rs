//! The encoded form in which the log stores source positions.

use bytes::Bytes;
use oms_core::Position;

use crate::{ChangeLogError, Result};

/// The largest encoded position a record may carry (a GTID set of many thousand servers is far smaller).
pub(crate) const MAX_POSITION: usize = 16 << 20;

/// A position in the encoding that the log stores.
///
/// Decoding a GTID set costs more than reading the record that carries it, and most readers need only one position per
/// batch, so it is decoded on demand.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EncodedPosition(Bytes);

impl EncodedPosition {
    /// Encodes a position. Fails with [`ChangeLogError::PositionCodec`] when it is too large to be kept.
    pub fn encode(position: &Position) -> Result<Self> {
        let bytes = serde_json::to_vec(position).map_err(|error| ChangeLogError::PositionCodec {
            reason: error.to_string(),
        })?;
        if bytes.len() > MAX_POSITION {
            return Err(ChangeLogError::PositionCodec {
                reason: format!("{} bytes are too many", bytes.len()),
            });
        }
        Ok(Self(Bytes::from(bytes)))
    }

    /// Decodes the position.
    pub fn decode(&self) -> Result<Position> {
        let unreadable = |reason| ChangeLogError::PositionCodec { reason };
        // Checked once, instead of for each name and text in it.
        let text = std::str::from_utf8(&self.0).map_err(|error| unreadable(error.to_string()))?;
        Position::decode(text).map_err(unreadable)
    }

    /// A position as another log or node encoded it; looked at only when it is decoded.
    pub fn from_bytes(bytes: Bytes) -> Self {
        Self(bytes)
    }

    /// The encoded bytes, for passing the record on as it is.
    pub fn as_bytes(&self) -> &Bytes {
        &self.0
    }
}
