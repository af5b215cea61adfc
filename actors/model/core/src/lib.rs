//! Rows, positions, checkpoints and the connector traits.
//!
//! All code that moves data uses the types of this crate, and accesses databases only through its traits:
//!
//! * a [`Row`] is one contiguous buffer with offsets; its values are borrowed [`Value`] views. The encoding is
//!   canonical: a row read by a snapshot query and the same row decoded from the log have equal bytes;
//! * a [`Position`] is a coordinate in a source's log. Positions are only partially ordered;
//! * a [`Source`] reads (schema, snapshot chunks, log), a [`Sink`] writes. Rows can only be written through a
//!   [`Claim`], which first fences every earlier owner.

mod backoff;
mod capabilities;
mod captured_tables;
mod cascade;
mod catalog;
mod change;
mod checkpoint;
mod chunk_ends;
mod condition;
mod conflict_rule;
mod coordinates;
mod copied_rows;
mod declaration;
mod delegation;
mod dialect;
mod digest;
mod direct_load;
mod engine;
mod error;
mod gtid;
mod identity_check;
pub mod json;
mod loop_filter;
mod mapping;
mod members;
mod message_reader;
mod message_sink;
mod name;
mod peer_position;
mod position;
mod postgres_column;
mod precheck;
mod pressure;
mod progress;
mod proof;
mod reader_extensions;
mod receipt_merge;
mod record_flags;
mod records;
mod row;
mod row_writer;
mod schema_registry;
mod secret;
mod shard;
mod shard_balancer;
mod sink;
mod site_writer;
mod snapshot_reader;
mod source;
mod source_extensions;
mod table;
mod table_pair;
pub mod table_rules;
mod temporal;
#[cfg(feature = "testing")]
pub mod testing;
mod tso_position;
mod value;
mod value_rules;

pub use backoff::Backoff;
pub use capabilities::{Capabilities, LoopPrevention, MessageSection};
pub use captured_tables::{CapturedTables, TablePredicate};
pub use cascade::{Cascade, CascadeAction, CascadeEdge, CascadeGraph, Collator, ParentChange};
pub use catalog::{CatalogObject, ObjectType};
pub use change::{DdlContext, LogEvent, LoggedDdl, RowChange, TableMap};
pub use checkpoint::{AppliedSet, ApplyCheckpoint, LaneState, Watermark};
pub use chunk_ends::ChunkEnds;
pub use condition::{ConditionValue, RowCondition, RowOperator};
pub use conflict_rule::{
    CONFLICTS, ChangeKind, ConflictCause, ConflictRule, ConflictRules, RowConflict, TableResolution,
};
pub use coordinates::EventCoordinates;
pub use copied_rows::{CopiedRow, CopiedRows, CopyReader};
pub use declaration::{ColumnDeclaration, ColumnDefault};
pub use delegation::{WriterDelegation, WriterSlot};
pub use dialect::SqlDialect;
pub use digest::{ChunkDigest, DigestColumn, DigestForm, RowDigest};
pub use direct_load::{DirectLoader, StagingTable, direct_load_obstacle};
pub use engine::StorageEngineClass;
pub use error::Failure;
pub use gtid::{Gtid, GtidParseError, MariaDbGtidPosition, MysqlGtidSet};
pub use identity_check::IdentityCheck;
pub use loop_filter::{DDL_MARKER, LoopFilter, UNSEEN_WRITES};
pub use mapping::TableNameMapping;
pub use members::{enum_label, set_labels};
pub use message_reader::{MessageReader, StoredMessage, TopicExtent};
pub use message_sink::{Message, MessageClaim, MessageProducer, MessageSink, PARTITION_NOTES, TopicPlan};
pub use name::{ObjectKind, ObjectName, TableName};
pub use peer_position::PeerPosition;
pub use position::{BinlogPosition, GtidState, LsnPosition, Position, ScnPosition, ScnStatement};
pub use postgres_column::{PostgresColumn, PostgresType, PostgresTypeClass};
pub use precheck::{
    OldRowNeeds, PRECHECK_KEYS, PrecheckItem, PrecheckPlan, PrecheckSide, PrecheckStatus, PrecheckSteps,
    Projection, are_connected, listed,
};
pub use pressure::{Memstore, PressureGauge, ReplicaLag};
pub use progress::{CountersSnapshot, ProgressCounters};
pub use proof::{BinlogProof, BinlogSample, ContinuityProof, MessageProof, ScnProof, WalProof};
pub use reader_extensions::{ChunkDigester, KeyEstimator, RangeReader};
pub use receipt_merge::append_merged_receipts;
pub use record_flags::RecordFlags;
pub use records::{Record, RecordReader, RecordWriter};
pub use row::{Row, RowBuilder, RowError};
pub use row_writer::RowWriter;
pub use schema_registry::SchemaRegistry;
pub use secret::Secret;
pub use shard::{ShardSession, Shards};
pub use shard_balancer::{ShardBalancer, WorkerPlacement};
pub use sink::{
    Applier, ApplyMode, ChunkReceipt, ChunkWriter, Claim, ClaimToken, DdlAnnouncement, DdlExecutor,
    DdlStatementKind, ExistingRows, FenceEpochs, LaneId, META_DATABASE, RowOp, Sink, SinkOptions,
    TransactionOrigin, WriteOutcome,
};
pub use site_writer::{LostRow, MERGED_CYCLES, SITE_STATE, SiteWriter, site_component};
pub use snapshot_reader::{ChunkRange, KeyOrder, RowBatch, SnapshotReader, TableRead};
pub use source::{BackfillValues, Capture, CapturedRecord, DecodeProgress, LogDecoder, Source};
pub use source_extensions::{
    DecoderStates, LogRetention, LogSlot, NamedPositions, RetentionReport, SourceExtensions, TimeSearch,
};
pub use table::{Column, ColumnType, GeneratedKind, Key, KeyPart, TableSchema};
pub use table_pair::{ColumnPair, TablePair};
pub use temporal::{CivilDate, CivilDateTime, Duration, format_fraction};
pub use tso_position::TsoPosition;
pub use value::{Value, ValueKind};
pub use value_rules::{ColumnRule, ValueRules};

pub use oms_types::{
    ClaimNumber, ComponentId, ComponentKind, Disposition, Epoch, ErrorCode, ErrorFields, ProjectId, TRACES,
    codes,
};
