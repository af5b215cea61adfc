//! Values arrive exactly, and verification proves it.

mod corpus;
mod corpus_log_settings;
mod correction_sql;
mod exact_values;
mod exactness;
mod verified_again;
