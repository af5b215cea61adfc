//! The server and session settings under which a statement ran.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::Flavor;

/// The metadata logged with a statement: everything that affects the meaning of its text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatementContext {
    /// The family of the server that wrote the log.
    pub flavor: Flavor,
    /// The server's version as versioned comments say it (50651, 80036, 101106), from the server version in the head of
    /// the log.
    pub version: u32,
    /// The default database, if there was one.
    pub database: Option<String>,
    /// SQL mode `ANSI_QUOTES`: double quotes enclose names.
    pub ansi_quotes: bool,
    /// SQL mode `NO_BACKSLASH_ESCAPES`.
    pub no_backslash_escapes: bool,
    /// SQL mode `REAL_AS_FLOAT`.
    pub real_as_float: bool,
    /// `explicit_defaults_for_timestamp`; if it is off, a TIMESTAMP column without anything is NOT
    /// NULL and gets a default.
    pub explicit_timestamps: bool,
    /// The session's time zone, if the statement depended on it and it is another than UTC.
    #[serde(default)]
    pub time_zone: Option<String>,
    /// How far that zone was ahead of UTC then, in seconds, if that is known.
    #[serde(default)]
    pub offset_s: Option<i32>,
    /// The year since which the zone has had that offset, if it had others before.
    #[serde(default)]
    pub offset_since: Option<i32>,
    /// The instants of the statement's [`local_times`](crate::DdlStatement::local_times) in that zone, in microseconds since the
    /// epoch. A time that is missing stops the statement.
    #[serde(default)]
    pub instants: BTreeMap<String, i64>,
    /// The bits of the session's `sql_mode`; `None`: the default, which is strict.
    #[serde(default)]
    pub sql_mode: Option<u64>,
    /// `auto_increment_increment` and `auto_increment_offset`, unless both are 1.
    #[serde(default)]
    pub auto_increment: Option<(u16, u16)>,
    /// When the statement began by the source's clock, in microseconds since the epoch; 0: not known.
    #[serde(default)]
    pub now_us: i64,
    /// Character set and collation of the server (`collation_server`), which a new database has if
    /// its statement names none.
    pub server_charset: Option<(String, String)>,
    /// Whether the server keeps names of databases and tables in lower case
    /// (`lower_case_table_names` is 1).
    pub lower_case_names: bool,
}

/// SQL modes that change what DDL means, by their names in `sql_mode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SqlMode {
    PipesAsConcat,
    IgnoreSpace,
    /// MariaDB's. In MySQL 5.7 the name only stands for other modes.
    Oracle,
    MaxDb,
    NoAutoValueOnZero,
    HighNotPrecedence,
    EmptyStringIsNull,
    PadCharToFullLength,
}

impl StatementContext {
    /// Creates the context of a server with default settings and no default database.
    pub fn new(flavor: Flavor, version: u32) -> Self {
        Self {
            flavor,
            version,
            database: None,
            ansi_quotes: false,
            no_backslash_escapes: false,
            real_as_float: false,
            explicit_timestamps: version >= 80_000,
            time_zone: None,
            offset_s: Some(0),
            offset_since: None,
            instants: BTreeMap::new(),
            sql_mode: None,
            auto_increment: None,
            now_us: 0,
            server_charset: None,
            lower_case_names: false,
        }
    }

    /// Sets the default database.
    #[must_use]
    pub fn in_database(mut self, database: impl Into<String>) -> Self {
        self.database = Some(database.into());
        self
    }

    /// Takes over the SQL mode as the log keeps it: the bits of the server's `sql_mode`.
    #[must_use]
    pub fn with_sql_mode(mut self, bits: u64) -> Self {
        self.real_as_float = bits & 1 != 0;
        self.ansi_quotes = bits & (1 << 2) != 0;
        self.no_backslash_escapes = bits & (1 << 20) != 0;
        // OceanBase does not log it.
        self.sql_mode = (self.flavor != Flavor::OceanBase).then_some(bits);
        self
    }

    /// Whether the session had this mode.
    pub(crate) fn has(&self, mode: SqlMode) -> bool {
        let is_mariadb = self.flavor == Flavor::MariaDb;
        let bit = match mode {
            SqlMode::PipesAsConcat => 1,
            SqlMode::IgnoreSpace => 3,
            SqlMode::Oracle if is_mariadb => 9,
            SqlMode::MaxDb => 12,
            SqlMode::NoAutoValueOnZero => 19,
            SqlMode::HighNotPrecedence => 29,
            SqlMode::PadCharToFullLength => 31,
            SqlMode::EmptyStringIsNull if is_mariadb => 32,
            SqlMode::Oracle | SqlMode::EmptyStringIsNull => return false,
        };
        self.has_bit(bit)
    }

    /// Whether the session refused values that do not fit: `STRICT_TRANS_TABLES` or `STRICT_ALL_TABLES`.
    pub(crate) fn is_strict(&self) -> bool {
        self.sql_mode.is_none() || self.has_bit(21) || self.has_bit(22)
    }

    /// Whether the session cut off fractions of a second instead of rounding them: MariaDB does without
    /// `TIME_ROUND_FRACTIONAL`, MySQL with `TIME_TRUNCATE_FRACTIONAL`.
    pub(crate) fn cuts_fractions(&self) -> bool {
        match self.flavor {
            Flavor::MariaDb => !self.has_bit(34),
            Flavor::MySql | Flavor::OceanBase => self.has_bit(32),
        }
    }

    fn has_bit(&self, bit: u32) -> bool {
        self.sql_mode.is_some_and(|bits| bits & (1 << bit) != 0)
    }
}
