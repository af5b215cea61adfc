//! Reading and comparing: chunks, lookups, multisets, re-checks.

mod chunk_scan;
mod cursor;
mod differing;
mod digesting;
mod fetch;
mod multiset;
mod pace;
mod reader_pool;
mod readers;
mod recheck;

pub(crate) use chunk_scan::{ChunkOutcome, ChunkScan, ChunkScanMethod, ChunkScanResult};
pub(crate) use cursor::{ChunkCursor, ChunkPlan, NextChunk};
pub(crate) use digesting::ChecksumHeuristic;
pub(crate) use fetch::{FetchedRow, LookupKey, RowFetcher};
pub(crate) use multiset::{RowSum, compare_multisets};
pub use pace::ReadThrottle;
pub(crate) use reader_pool::{ReaderLease, ReaderPool, RoundReaders};
pub(crate) use readers::{ReaderPair, RowStream};
pub(crate) use recheck::{CandidateRechecker, RecheckRounds};
