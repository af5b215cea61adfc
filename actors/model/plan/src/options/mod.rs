//! The sections of a spec. Each submodule has one section's defaults and validation.

pub mod conflicts;
pub mod full;
pub mod hbase;
pub mod incremental;
pub mod schema;
pub mod values;
pub mod verify;

use oms_proto::v1::Concurrency;

/// The workers of a preset; `None` for what is none.
fn preset_workers(concurrency: Concurrency) -> Option<u32> {
    match concurrency {
        Concurrency::Stable => Some(2),
        Concurrency::Normal => Some(4),
        Concurrency::Fast => Some(8),
        Concurrency::Auto | Concurrency::Custom | Concurrency::Unspecified => None,
    }
}

/// The value, or the default where it is zero.
pub fn or<T: Default + PartialEq>(value: T, default: T) -> T {
    if value == T::default() { default } else { value }
}
