//! Encodes rows as statements and bulk payloads.

mod bulk;
pub(super) mod comparison;
mod form;
pub(super) mod invalid_dates;
pub(super) mod join;
pub(crate) mod literal;
pub(super) mod load;
pub(super) mod plan;
pub(super) mod redefined;
pub(super) mod rules;
pub(super) mod statement;
pub(super) mod value;
