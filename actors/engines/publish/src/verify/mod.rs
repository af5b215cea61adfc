//! Compares topics with their source tables, and repairs them. `node/docs/design/topic-verification.md` has the argument.

mod avro;
mod column_history;
mod comparer;
mod comparison;
mod copied_rows;
mod decoder;
mod deletes;
mod envelope;
mod fingerprint;
mod fold;
mod former_columns;
mod identity_filter;
mod json_object;
mod repair;
mod spill;
#[cfg(test)]
mod tests;
mod units;
mod whole_messages;

pub use comparer::{TopicComparer, topic_key};
pub use copied_rows::TopicCopyReader;
pub(crate) use deletes::DeleteSender;
pub use repair::{RepairOutcome, TopicRepair};
