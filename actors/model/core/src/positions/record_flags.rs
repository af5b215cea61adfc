//! Flags that mark transaction boundaries and heartbeats in log records.

use std::{fmt, ops::BitOr};

use serde::{Deserialize, Serialize};

/// The role of a log record in its transaction. The bits are stored in change logs.
///
/// Data records lie between `TXN_FIRST` and `TXN_LAST` (one record may be both), transactions do not nest, and
/// heartbeats occur only between transactions.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct RecordFlags(pub u8);

impl RecordFlags {
    /// Inside a transaction, neither first nor last.
    pub const NONE: Self = Self(0);
    /// First record of a transaction.
    pub const TXN_FIRST: Self = Self(1);
    /// Last record of a transaction: it is committed. Carries the position.
    pub const TXN_LAST: Self = Self(2);
    /// Everything since the last `TXN_FIRST` is void; the source sends it again. No payload, no position.
    pub const TXN_ABORT: Self = Self(4);
    /// The position advanced without data. No payload.
    pub const HEARTBEAT: Self = Self(8);
    /// State that later records need (for example a format description); not part of a transaction, repeated by the source
    /// after every reconnect, and never stored.
    pub const CONTEXT: Self = Self(16);
    /// Only with `CONTEXT`: the source crashed here, and its log may lack transactions that its tables have.
    pub const AFTER_CRASH: Self = Self(32);

    /// Whether all bits of `other` are set.
    pub const fn has(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    /// Both sets of bits.
    pub const fn with(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// The bits as a change log stores them.
    pub fn bits(self) -> u16 {
        self.0.into()
    }

    /// The flags of stored bits; `None` for a bit that this version does not store.
    pub fn from_bits(bits: u16) -> Option<Self> {
        u8::try_from(bits)
            .ok()
            .filter(|bits| *bits < Self::CONTEXT.0)
            .map(Self)
    }
}

impl BitOr for RecordFlags {
    type Output = Self;
    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl fmt::Debug for RecordFlags {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = [
            (Self::TXN_FIRST, "FIRST"),
            (Self::TXN_LAST, "LAST"),
            (Self::TXN_ABORT, "ABORT"),
            (Self::HEARTBEAT, "HEARTBEAT"),
            (Self::CONTEXT, "CONTEXT"),
            (Self::AFTER_CRASH, "AFTER_CRASH"),
        ];
        f.debug_set()
            .entries(
                names
                    .iter()
                    .filter(|(flag, _)| self.has(*flag))
                    .map(|(_, name)| name),
            )
            .finish()
    }
}
