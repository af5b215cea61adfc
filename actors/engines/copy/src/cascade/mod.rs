//! Copies tables that foreign key actions tie together, so that they reach one position.

pub(super) mod added_columns;
pub(super) mod chunked;
mod cycles;
pub(super) mod key_collations;
mod keyless_members;
mod log_cursor;
pub(super) mod markers;
pub(super) mod refresh;
pub(super) mod refresh_log;
pub(super) mod refresh_plan;
mod refresh_rows;
pub(super) mod row_lookup;
pub(super) mod sets;
mod stale_rows;
