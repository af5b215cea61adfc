//! Rows, positions, checkpoints and the connector traits.
//!
//! All code that moves data uses the types of this crate, and accesses databases only through its traits:
//!
//! * a [`Row`] is one contiguous buffer with offsets; its values are borrowed [`Value`] views. The encoding is
//!   canonical: a row read by a snapshot query and the same row decoded from the log have equal bytes;
//! * a [`Position`] is a coordinate in a source's log. Positions are only partially ordered;
//! * a [`Source`] reads (schema, snapshot chunks, log), a [`Sink`] writes. Rows can only be written through a
//!   [`Claim`], which first fences every earlier owner.

mod capabilities;
mod cascade;
mod chunk_ends;
mod dialect;
mod duration_text;
mod error;
mod identity_check;
mod interned;
pub mod json;
mod plural;
mod positions;
mod precheck;
mod progress;
mod queue;
mod retry;
mod rows;
mod secret;
mod shard;
mod shard_pool;
mod sink;
mod source;
mod spill;
pub mod table_rules;
mod tables;
#[cfg(feature = "testing")]
pub mod testing;
mod throttle;
mod tls_pin;
mod unknown_errors;

pub use capabilities::{Capabilities, LoopPrevention, MessageSection};
pub use cascade::{Cascade, CascadeAction, CascadeEdge, CascadeGraph, Collator, ParentChange};
pub use chunk_ends::ChunkEnds;
pub use dialect::SqlDialect;
pub use duration_text::approximate_duration;
pub use error::Failure;
pub use identity_check::IdentityCheck;
pub use interned::{Internable, Interned};
pub use plural::{counted, summary_of_counts, summary_of_counts_or};
pub use positions::checkpoint::{AppliedSet, ApplyCheckpoint, LaneState, Watermark};
pub use positions::coordinates::EventCoordinates;
pub use positions::gtid::{Gtid, GtidParseError, MariaDbGtidPosition, MysqlGtidSet};
pub use positions::peer_position::PeerPosition;
pub use positions::position::{BinlogPosition, GtidState, LsnPosition, Position, ScnPosition, ScnStatement};
pub use positions::proof::{BinlogProof, BinlogSample, ContinuityProof, MessageProof, ScnProof, WalProof};
pub use positions::receipt_merge::append_merged_receipts;
pub use positions::record_flags::RecordFlags;
pub use positions::tso_position::TsoPosition;
pub use precheck::{
    OldRowNeeds, PrecheckItem, PrecheckKey, PrecheckPlan, PrecheckSide, PrecheckStatus, PrecheckSteps,
    Projection, are_connected, listed,
};
pub use progress::{CountersSnapshot, ProgressCounters};
pub use queue::message_reader::{MessageReader, StoredMessage, TopicExtent};
pub use queue::message_sink::{
    Message, MessageClaim, MessageProducer, MessageSink, PARTITION_NOTES, TopicPlan,
};
pub use queue::schema_registry::SchemaRegistry;
pub use retry::{Backoff, Retry, RetryPolicy};
pub use rows::change::{DdlContext, LogEvent, LoggedDdl, RowChange, TableMap};
pub use rows::condition::{ConditionValue, RowCondition, RowOperator};
pub use rows::digest::{ChunkDigest, DigestColumn, DigestForm, RowDigest};
pub use rows::members::{enum_label, set_labels};
pub use rows::row::{Row, RowBuilder, RowError};
pub use rows::row_writer::RowWriter;
pub use rows::temporal::{CivilDate, CivilDateTime, Duration};
pub use rows::value::{Value, ValueKind};
pub use rows::{decimal_text, time_text};
pub use secret::Secret;
pub use shard::{ShardSession, Shards};
pub use shard_pool::{PoolWorker, ShardAccess, ShardEvent, ShardPool};
pub use sink::conflict_rule::{
    CONFLICTS, ChangeKind, ConflictCause, ConflictRule, ConflictRules, MissingParent, RowConflict,
    TableResolution,
};
pub use sink::copied_rows::{CopiedRow, CopiedRows, CopyReader};
pub use sink::delegation::{WriterDelegation, WriterSlot};
pub use sink::direct_load::{DirectLoader, StagingTable, direct_load_obstacle};
pub use sink::layered_claim::{ApplierLayer, LayeredClaim};
pub use sink::pressure::{Memstore, PressureGauge, ReplicaLag};
pub use sink::records::{Record, RecordReader, RecordWriter};
pub use sink::site_writer::{
    KeyedRows, LossDetail, LostRow, MERGED_CYCLES, SITE_STATE, SiteWriter, site_component,
};
pub use sink::value_rules::{ColumnRule, ValueRules};
pub use sink::{
    Applier, ApplyMode, ChunkReceipt, ChunkWriter, Claim, ClaimToken, DdlAnnouncement, DdlExecutor,
    DdlStatementKind, ExistingRows, FenceEpochs, LaneId, META_DATABASE, RowOp, Sink, SinkOptions,
    TransactionOrigin, WriteOutcome,
};
pub use source::change_detection::{ChangeDetection, NetChangeInterval, ScanCause};
pub use source::comparisons::{CollationName, ColumnComparison, Comparisons, SqlFamily, SqlSettings};
pub use source::extensions::{
    DecoderStates, LayoutHistory, LogRetention, LogSlot, NamedPositions, RetentionReport, SourceExtensions,
    TimeSearch,
};
pub use source::loop_filter::{DDL_MARKER, LOST_ROWS, LoopFilter, UNSEEN_WRITES};
pub use source::reader_extensions::{ChunkDigester, KeyEstimator, RangeReader};
pub use source::snapshot_reader::{ChunkRange, KeyAccess, KeyOrder, RowBatch, SnapshotReader, TableRead};
pub use source::{BackfillValues, Capture, CapturedRecord, DecodeProgress, LogDecoder, Source};
pub use tables::captured_tables::{CapturedTables, LogScope, TablePredicate};
pub use tables::catalog::{CatalogObject, ObjectType};
pub use tables::declaration::{ColumnDeclaration, ColumnDefault};
pub use tables::engine::StorageEngineClass;
pub use tables::mapping::TableNameMapping;
pub use tables::name::{ObjectKind, ObjectName, TableName};
pub use tables::postgres_column::{PostgresColumn, PostgresType, PostgresTypeClass};
pub use tables::table::{Column, ColumnType, GeneratedKind, Key, KeyPart, TableSchema};
pub use tables::table_pair::{ColumnPair, FilledColumn, TablePair};
pub use tables::table_set::TableSet;
pub use tls_pin::TlsPin;
pub use unknown_errors::UnknownErrors;

pub use oms_types::{
    ClaimNumber, ComponentId, ComponentKind, Disposition, Epoch, ErrorCode, ErrorFields, ProjectId, TRACES,
    codes,
};
pub use spill::Spill;
pub use throttle::{Throttle, ThrottleAmount, ThrottleRelay};
