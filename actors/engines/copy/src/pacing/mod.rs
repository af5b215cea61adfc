//! Limits the rate and concurrency of an import.

pub(super) mod back_pressure;
pub(super) mod load;
pub(super) mod tuning;
