//! Values arrive exactly, and verification proves it.

mod corpus;
mod corpus_log_settings;
mod exact_values;
mod exactness;
mod verified_again;
