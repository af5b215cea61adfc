//! Splits a table into chunks. Boundaries are computed arithmetically for a single integer key; for all other keys they
//! are guessed, and the server maps each guess to an existing key.

mod ends;
mod guess;
mod keys;
#[cfg(test)]
mod keys_tests;
mod numbers;
mod symbols;

pub use ends::ChunkEnds;

/// The most size estimates for one chunk before another method is tried.
const MAX_PROBES: u32 = 24;
/// Rows by which a server's estimate may be wrong however few there are.
const ESTIMATE_SLACK_ROWS: u64 = 10;
/// The factor by which a chunk's estimated rows may exceed the target.
const MAX_OVERSIZE_FACTOR: u64 = 2;
/// Chunks whose size matched the estimate, after which estimates are trusted without a check.
const CONFIRMATIONS_TO_TRUST: u32 = 2;
/// Estimates are no longer trusted once a chunk exceeds the target by this factor.
const DISTRUST_FACTOR: u64 = 8;
/// Fewer keys than these are read at once instead of asking for estimates of them.
const DIRECT_READ_KEYS: u64 = 2 * ESTIMATE_SLACK_ROWS;
