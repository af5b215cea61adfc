//! At-least-once delivery to brokers without transactions (0.9 and 0.10). Checkpoints are stored in a journal, and
//! are written after the messages they cover.

mod claim;
mod journal;
mod producer;
mod sink;

pub use sink::AtLeastOnceSink;
