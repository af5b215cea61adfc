//! Copies whole tables from one snapshot, and resumes such a copy.

mod checksum_counts;
pub(super) mod copy;
mod kept_rows;
mod markers;
mod ranges;
pub(super) mod resume;
mod writers;
