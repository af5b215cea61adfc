//! A project's message format settings.

use serde::{Deserialize, Serialize};

use crate::{CodecError, DebeziumSettings};

/// A message format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum Format {
    /// OMS's own: both images, metadata beside them.
    Default,
    /// Default with the columns' types.
    DefaultWithSchema,
    /// Canal's flat message, in OMS's variant.
    Canal,
    /// DataWorks 2.0.
    DataworksV2,
    /// SharePlex.
    Shareplex,
    /// Debezium's envelope, in OMS's variant.
    Debezium,
    /// Debezium's envelope without `payload` around it.
    #[serde(rename = "DEBEZIUMFLATTEN")]
    DebeziumFlatten,
    /// The row alone, with a mark on deleted ones.
    #[serde(rename = "DEBEZIUMSMT")]
    DebeziumSmt,
    /// Maxwell, in OMS's variant. Kafka only.
    Maxwell,
}

impl Format {
    /// All formats.
    pub const ALL: [Self; 9] = [
        Self::Default,
        Self::DefaultWithSchema,
        Self::Canal,
        Self::DataworksV2,
        Self::Shareplex,
        Self::Debezium,
        Self::DebeziumFlatten,
        Self::DebeziumSmt,
        Self::Maxwell,
    ];

    /// The format's name, as OMS's API has it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Default => "DEFAULT",
            Self::DefaultWithSchema => "DEFAULT_WITH_SCHEMA",
            Self::Canal => "CANAL",
            Self::DataworksV2 => "DATAWORKS_V2",
            Self::Shareplex => "SHAREPLEX",
            Self::Debezium => "DEBEZIUM",
            Self::DebeziumFlatten => "DEBEZIUMFLATTEN",
            Self::DebeziumSmt => "DEBEZIUMSMT",
            Self::Maxwell => "MAXWELL",
        }
    }

    /// The format of this name; case does not matter.
    pub fn find(name: &str) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|f| f.name().eq_ignore_ascii_case(name))
    }

    /// Whether the format is one of the Debezium family, which has no DDL.
    pub(crate) fn is_debezium(self) -> bool {
        matches!(self, Self::Debezium | Self::DebeziumFlatten | Self::DebeziumSmt)
    }
}

/// A tool whose native message format is supported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UpstreamTool {
    Debezium,
    Canal,
    Maxwell,
}

/// The kind of source that messages name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum DbType {
    /// MySQL or MariaDB.
    Mysql,
    /// OceanBase, in its MySQL mode.
    ObMysql,
    /// PostgreSQL.
    Postgresql,
}

impl DbType {
    pub(crate) fn upper(self) -> &'static str {
        match self {
            Self::Mysql => "MYSQL",
            Self::ObMysql => "OB_MYSQL",
            Self::Postgresql => "POSTGRESQL",
        }
    }

    pub(crate) fn lower(self) -> &'static str {
        match self {
            Self::Mysql => "mysql",
            Self::ObMysql => "ob_mysql",
            Self::Postgresql => "postgresql",
        }
    }
}

/// The variant of a format: OMS's or the upstream tool's.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Dialect {
    /// As OMS writes it.
    #[default]
    Oms,
    /// As the tool of its name writes it by itself: Debezium, Canal and Maxwell.
    Upstream,
    /// As Debezium 3 writes it, with its settings.
    #[serde(rename = "debezium_3")]
    Debezium3,
}

/// The serialization of messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Encoding {
    /// JSON.
    #[default]
    Json,
    /// Avro prefixed with its schema id, as Confluent's serializers write it. Debezium's own dialect only.
    Avro,
}

/// Whether Debezium messages carry a `schema`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SchemaBlock {
    /// None.
    #[default]
    None,
    /// As OMS writes it: nothing optional, whatever the columns are.
    Oms,
    /// As Kafka Connect's `JsonConverter` reads it: types and optionality are those of the values.
    Connect,
}

/// The representation of a column that the source's log omits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Unchanged {
    /// `null`, as OMS does. [`crate::Encoder::unchanged`] names the columns for a header.
    #[default]
    Null,
    /// The column is left out.
    Omit,
}

/// A project's message format settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MessageSettings {
    /// The format.
    pub format: Format,
    /// The source.
    pub db_type: DbType,
    /// OceanBase's tenant, which Default puts before the database.
    pub tenant: Option<String>,
    /// SharePlex: the zone in which times are written, in seconds east of UTC.
    pub zone_seconds: i32,
    /// SharePlex: whether changes are numbered in their transaction.
    pub number_in_transaction: bool,
    /// DataWorks: name of the business system, 1 to 20 characters.
    pub business: Option<String>,
    /// DataWorks: whether changes of rows carry their sequence as `scn`; OMS's do not.
    pub dataworks_sequence: bool,
    /// Debezium: whether there is a schema.
    pub schema: SchemaBlock,
    /// Maxwell: whether changes carry a `uuid`; heartbeats always do.
    pub message_ids: bool,
    /// Maxwell: the label of a grey release.
    pub mesh: Option<String>,
    /// The value written for a column that the log does not carry.
    pub unchanged: Unchanged,
    /// In whose variant the format is written.
    pub dialect: Dialect,
    /// The serialization of messages.
    pub encoding: Encoding,
    /// Whether a message without content follows that of a deleted row.
    pub tombstones: bool,
    /// The dialect `debezium_3`: the database of a source whose tables are named by their schema.
    pub database: String,
    /// Debezium's own dialect: whether its connector for MariaDB is followed, not that for MySQL.
    pub maria_db: bool,
    /// Debezium's own dialect: what its connectors call `topic.prefix`. Sources and schemas are named with it.
    pub server: String,
    /// The settings of [`Dialect::Debezium3`].
    pub debezium: DebeziumSettings,
}

/// [`MessageSettings::server`] where nothing else is said.
const USUAL_SERVER: &str = "omsnode";

impl MessageSettings {
    /// A format, everything else as OMS has it.
    pub fn new(format: Format, db_type: DbType) -> Self {
        Self {
            format,
            db_type,
            tenant: None,
            zone_seconds: 8 * 3_600,
            number_in_transaction: false,
            business: None,
            dataworks_sequence: false,
            schema: SchemaBlock::None,
            message_ids: false,
            mesh: None,
            unchanged: Unchanged::Null,
            dialect: Dialect::Oms,
            encoding: Encoding::Json,
            tombstones: false,
            database: String::new(),
            maria_db: false,
            server: USUAL_SERVER.to_owned(),
            debezium: DebeziumSettings::default(),
        }
    }

    /// The tool whose own messages are written; none where they are OMS's.
    pub(crate) fn tool(&self) -> Option<UpstreamTool> {
        match (self.dialect, self.format) {
            (Dialect::Upstream | Dialect::Debezium3, Format::Debezium) => Some(UpstreamTool::Debezium),
            (Dialect::Upstream, Format::Canal) => Some(UpstreamTool::Canal),
            (Dialect::Upstream, Format::Maxwell) => Some(UpstreamTool::Maxwell),
            _ => None,
        }
    }

    /// Whether the messages are Debezium's own, which have their row's key and split a changed one.
    pub fn follows_debezium(&self) -> bool {
        self.tool() == Some(UpstreamTool::Debezium)
    }

    /// Whether the dialect is `debezium_3`.
    pub fn is_debezium_3(&self) -> bool {
        self.dialect == Dialect::Debezium3
    }

    /// The settings of flat messages, if the dialect `debezium_3` writes those.
    pub fn flat(&self) -> Option<&crate::FlatSettings> {
        self.debezium.flat.as_ref().filter(|_| self.is_debezium_3())
    }

    /// Whether a tombstone follows the message about a deleted row.
    pub fn sends_tombstones(&self) -> bool {
        self.tombstones
            && self
                .flat()
                .is_none_or(|flat| flat.deletes == crate::DeleteMode::RewriteWithTombstone)
    }

    /// Whether there are messages for statements.
    pub(crate) fn has_ddl(&self) -> bool {
        !self.format.is_debezium() && self.tool() != Some(UpstreamTool::Maxwell)
    }

    /// Whether [`crate::Change::Truncate`] has a message. It needs Debezium's envelope, and Avro has no key for it that a
    /// compacted topic takes, so there it is sent only on request.
    pub fn has_truncate_event(&self) -> bool {
        matches!(self.format, Format::Debezium | Format::DebeziumFlatten)
            && self.flat().is_none()
            && (self.encoding == Encoding::Json || self.sends_truncates())
    }

    /// Whether a TRUNCATE of the source becomes a truncate event.
    pub fn sends_truncates(&self) -> bool {
        self.is_debezium_3() && self.debezium.send_truncates
    }

    /// Whether the format can express a truncation, by a statement or an event.
    pub fn can_truncate(&self) -> bool {
        self.has_ddl() || self.has_truncate_event()
    }

    /// Whether the old row must be known in all columns: the format states all of it, or a schema requires its values.
    pub fn needs_old_rows(&self) -> bool {
        match self.format {
            Format::Canal | Format::Default | Format::DefaultWithSchema => false,
            Format::Maxwell => self.dialect != Dialect::Upstream,
            Format::Debezium if self.is_debezium_3() => false,
            Format::Debezium | Format::DebeziumFlatten | Format::DebeziumSmt => {
                self.schema != SchemaBlock::None || self.encoding != Encoding::Json
            }
            Format::DataworksV2 | Format::Shareplex => true,
        }
    }

    /// The name of Debezium's connector for the source.
    pub fn connector(&self) -> &'static str {
        match self.db_type {
            DbType::Postgresql => "postgresql",
            _ if self.maria_db => "mariadb",
            _ => "mysql",
        }
    }

    /// Whether messages can be written with them.
    ///
    /// # Errors
    /// The first setting that is wrong.
    pub fn check(&self) -> Result<(), CodecError> {
        let wrong = |text: &str| Err(CodecError::Setting(text.to_owned()));
        if self.zone_seconds.abs() > 18 * 3_600 {
            return wrong("the zone is more than 18 hours from UTC");
        }
        if let Some(name) = &self.business
            && !(1..=20).contains(&name.chars().count())
        {
            return wrong("the name of the business system has 1 to 20 characters");
        }
        if self
            .tenant
            .as_ref()
            .is_some_and(|t| t.is_empty() || t.contains('.'))
        {
            return wrong("a tenant's name is not empty and has no dot");
        }
        if self.schema != SchemaBlock::None && self.format != Format::Debezium {
            return wrong("only the format DEBEZIUM can carry a schema");
        }
        if self.is_debezium_3() && self.format != Format::Debezium {
            return wrong("the dialect debezium_3 belongs to the format DEBEZIUM");
        }
        if self.dialect == Dialect::Upstream && self.tool().is_none() {
            return wrong("only DEBEZIUM, CANAL and MAXWELL have a dialect of their tool");
        }
        if self.dialect == Dialect::Upstream && self.schema == SchemaBlock::Oms {
            return wrong("OMS's schema belongs to OMS's dialect");
        }
        if self.encoding == Encoding::Avro && self.tool() != Some(UpstreamTool::Debezium) {
            return wrong("only DEBEZIUM in the dialect of its tool can be written in Avro");
        }
        if self.encoding == Encoding::Avro && self.schema != SchemaBlock::None {
            return wrong("messages in Avro have their schema in the registry, not in themselves");
        }
        Ok(())
    }
}
