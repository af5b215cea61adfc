//! A queue of messages as the destination of a project.
//!
//! [`TopicSink`] is an [`oms_core::Sink`] that writes to an [`oms_core::MessageSink`]: incremental synchronization and full
//! import run over it as they run over a database. What they rest on (positions, receipts and effects that commit
//! together, behind a claim) is what the queue's transactions give. The argument is on the page
//! `node/docs/design/synchronization-projects.md`.

mod claim_check;
mod composer;
mod example;
pub mod journal;
mod note_records;
mod publication;
mod receipt_note;
mod state_store;
mod topic_applier;
mod topic_chunk_writer;
mod topic_claim;
mod topic_sink;

pub use example::example;
pub use note_records::NoteRecords;
pub use publication::{NewTopics, Oversized, PlanOf, Publication, PublishedTable, TopicOf};
pub use topic_sink::{Clock, TopicSink};
