//! The dialect `debezium_3`: the messages of Debezium 3's connectors.

mod defaults;
mod envelope;
mod flat;
mod mapping;
mod message;
mod metadata_messages;
mod mysql;
pub(crate) mod postgres;
mod settings;
mod spelling;
mod times;
mod values;

pub use envelope::{SnapshotMarker, SourceMetadata, TransactionOrder};
pub(crate) use flat::check_names;
pub use flat::{AddedMember, DeleteMode, FlatSettings};
pub(crate) use mapping::ColumnMapping;
pub use message::sanitized_topic;
pub(crate) use message::{key, key_columns, schemas, value};
pub use metadata_messages::{MetadataEncoder, MetadataMessage};
pub use settings::{BinaryMode, DebeziumSettings, DecimalMode, IntervalMode, TimeMode, UnsignedBigintMode};
pub use spelling::compact_json;
pub(crate) use spelling::escape_surrogates;
