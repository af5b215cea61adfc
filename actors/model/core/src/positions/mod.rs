//! Positions in a source's log, and the checkpoints that store them.

pub(crate) mod checkpoint;
pub(crate) mod coordinates;
pub(crate) mod gtid;
pub(crate) mod peer_position;
pub(crate) mod position;
pub(crate) mod proof;
pub(crate) mod receipt_merge;
pub(crate) mod record_flags;
pub(crate) mod tso_position;
