//! The queries that the schema history and DDL replication send to the source and the destination.

use std::collections::{BTreeMap, BTreeSet};

use async_trait::async_trait;
use oms_core::{CivilDateTime, DdlContext, Failure, Position, TableName};
use oms_schema::{
    ConvertOptions, DestinationTraits, Flavor, SchemaTracker, SourceTraits, StatementContext, TableDefinition,
};
use serde::{Deserialize, Serialize};

/// The source server's settings that are needed to parse the DDL in its log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceFacts {
    /// The family of the server.
    pub flavor: Flavor,
    /// The server's version as versioned comments say it.
    pub version: u32,
    /// The server's defaults for what its definitions do not specify.
    pub traits: SourceTraits,
    /// Character set and collation by the number of the collation.
    pub collations: BTreeMap<u16, (String, String)>,
    /// `explicit_defaults_for_timestamp`, used where the log does not record it.
    pub explicit_timestamps: bool,
    /// The time zone that `SYSTEM` stands for.
    pub system_zone: String,
    /// How far that is ahead of UTC, in seconds, if that does not change with the seasons.
    pub system_offset_s: Option<i32>,
    /// Whether names of databases and tables are kept in lower case.
    pub lower_case_names: bool,
    /// As [`oms_core::Source::logs_cascades`].
    pub logs_cascades: bool,
}

impl SourceFacts {
    /// The settings under which a statement ran.
    pub fn context(&self, database: &str, logged: &DdlContext) -> StatementContext {
        let mut context = StatementContext::new(self.flavor, self.version).with_sql_mode(logged.sql_mode);
        if !database.is_empty() {
            context = context.in_database(database);
        }
        context.explicit_timestamps = logged.explicit_timestamps.unwrap_or(self.explicit_timestamps);
        context.time_zone = logged.time_zone.clone().filter(|zone| {
            let is_system = zone.eq_ignore_ascii_case("SYSTEM");
            !is_utc(if is_system { &self.system_zone } else { zone })
        });
        context.offset_s = match context.time_zone.as_deref() {
            None => Some(0),
            Some(zone) if zone.eq_ignore_ascii_case("SYSTEM") => self.system_offset_s,
            Some(zone) => offset(zone),
        };
        context.auto_increment = logged.auto_increment;
        context.now_us = logged.now_us;
        context.server_charset = logged
            .server_collation
            .and_then(|number| self.collations.get(&number).cloned());
        context.lower_case_names = self.lower_case_names;
        context
    }
}

/// The source's UTC offset and timestamp conversions for one time zone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ZoneFacts {
    /// The times that were asked about, in microseconds since the epoch; without those that are no TIMESTAMP.
    pub instants: BTreeMap<String, i64>,
    /// How far the zone is ahead of UTC in the last year of TIMESTAMP, in seconds; `None` if it is not known.
    pub offset_s: Option<i32>,
    /// The year since which it has had that offset, if it had others before. With daylight saving time: in the future.
    pub offset_since: Option<i32>,
}

impl ZoneFacts {
    /// Completes the context of a statement that ran in the zone.
    pub fn complete(self, context: &mut StatementContext) {
        let year = CivilDateTime::from_epoch_micros(context.now_us).map_or(0, |now| i32::from(now.date.year));
        context.instants = self.instants;
        // Beyond the next years: the offset changes with the seasons.
        if self.offset_since.is_some_and(|since| since > year + 2) {
            context.offset_s = None;
        } else if self.offset_since.is_none_or(|since| since <= year) {
            context.offset_s = self.offset_s.or(context.offset_s);
        }
        context.offset_since = self.offset_since;
    }
}

/// Whether a server means UTC by this name of a time zone.
fn is_utc(zone: &str) -> bool {
    const UTC_NAMES: [&str; 7] = ["+00:00", "-00:00", "UTC", "GMT", "Etc/UTC", "Universal", "Zulu"];
    UTC_NAMES.iter().any(|name| name.eq_ignore_ascii_case(zone))
}

/// The seconds of a time zone that is written as `+08:00`.
fn offset(zone: &str) -> Option<i32> {
    let (sign, rest) = match zone.split_at_checked(1)? {
        ("+", rest) => (1, rest),
        ("-", rest) => (-1, rest),
        _ => return None,
    };
    let (hours, minutes) = rest.split_once(':')?;
    let (hours, minutes): (i32, i32) = (hours.parse().ok()?, minutes.parse().ok()?);
    Some(sign * (hours * 3600 + minutes * 60))
}

/// The table definitions read from the source's catalog, with the log position of the read.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SourceDefinitions {
    /// The databases and their tables. Tables that cannot be read are not in it.
    pub tracker: SchemaTracker,
    /// Tables that are there and cannot be read, with the reason.
    pub unreadable: Vec<(TableName, String)>,
    /// The end of the log, asked for when all was read.
    pub read_at: Position,
}

/// Reads the source's table definitions to seed a schema history. Modifies no table.
#[async_trait]
pub trait SchemaReader: Send + Sync {
    /// Queries the source for the current settings with which the DDL in its log is parsed.
    async fn facts(&self) -> Result<SourceFacts, Failure>;

    /// Reads the current definitions of the databases, with all their tables or `only` the given ones.
    async fn read_source(
        &self,
        databases: &[String],
        only: Option<&BTreeSet<TableName>>,
    ) -> Result<SourceDefinitions, Failure>;
}

/// The queries that DDL replication sends to the source and the destination.
#[async_trait]
pub trait DdlPorts: SchemaReader {
    /// Returns the names of the source's current databases.
    async fn databases(&self) -> Result<Vec<String>, Failure>;

    /// Returns the given tables that currently exist at the source.
    async fn existing(&self, tables: &BTreeSet<TableName>) -> Result<BTreeSet<TableName>, Failure>;

    /// Resolves a session time zone of the source, and converts the strings `times` to instants in that zone.
    async fn time_zone(&self, zone: &str, times: &[String]) -> Result<ZoneFacts, Failure>;

    /// Whether a query returns a row at the destination. It runs in a UTC session.
    async fn finds_row(&self, query: &str) -> Result<bool, Failure>;

    /// Returns the schema features that the destination accepts.
    async fn destination(&self) -> Result<DestinationTraits, Failure>;

    /// Reads the destination's table definitions in the detail that [`oms_schema::DdlPostcondition`]s need: the names
    /// of columns, keys, constraints and partitions. A table that does not exist maps to `None`.
    async fn look_up(
        &self,
        tables: &[TableName],
    ) -> Result<BTreeMap<TableName, Option<TableDefinition>>, Failure>;

    /// Reads the whole definition of a destination table. `None` if it does not exist or cannot be parsed. For an empty
    /// table name it has only the character set and collation of the database.
    async fn definition(&self, table: &TableName) -> Result<Option<TableDefinition>, Failure>;

    /// Returns the columns of a destination table to which an insert must give a value.
    async fn required_columns(&self, table: &TableName) -> Result<Vec<String>, Failure>;

    /// Returns the schema conversion options that the user chose.
    fn options(&self) -> ConvertOptions;
}
