//! The kinds of source and destination that the life-cycle test combines.

use std::{fmt, str::FromStr};

use oms_testbed::ServerKind;

/// The kind of a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SourceKind {
    /// MySQL, MariaDB or OceanBase.
    Mysql(ServerKind),
    /// PostgreSQL.
    Postgres,
}

/// The kind of a destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DestinationKind {
    /// MySQL, MariaDB or OceanBase.
    Database(ServerKind),
    /// Kafka.
    Kafka,
}

/// The two ends of a project.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Route {
    /// Read from.
    pub source: SourceKind,
    /// Written to.
    pub destination: DestinationKind,
}

impl Route {
    /// From MariaDB to MariaDB.
    pub const MARIADB: Self = Self {
        source: SourceKind::Mysql(ServerKind::MariaDb),
        destination: DestinationKind::Database(ServerKind::MariaDb),
    };

    pub(super) fn is_from_postgres(self) -> bool {
        self.source == SourceKind::Postgres
    }

    /// Whether the source is OceanBase, which is polled.
    pub(super) fn is_from_oceanbase(self) -> bool {
        matches!(self.source, SourceKind::Mysql(kind) if kind.is_oceanbase())
    }

    /// Whether the source is a tenant that the test has not started, and so cannot restart.
    pub(super) fn is_from_scratch_tenant(self) -> bool {
        self.source == SourceKind::Mysql(ServerKind::ScratchTenant)
    }

    pub(super) fn is_to_kafka(self) -> bool {
        self.destination == DestinationKind::Kafka
    }

    /// Whether both ends are of the MySQL family.
    pub(super) fn is_mysql_family(self) -> bool {
        !self.is_from_postgres() && !self.is_to_kafka()
    }
}

fn server_kind(name: &str) -> Result<ServerKind, String> {
    ServerKind::from_name(name).ok_or_else(|| format!("unknown server {name:?}"))
}

impl FromStr for SourceKind {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        match name {
            "postgres" => Ok(Self::Postgres),
            _ => server_kind(name).map(Self::Mysql),
        }
    }
}

impl FromStr for DestinationKind {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        match name {
            "kafka" => Ok(Self::Kafka),
            _ => server_kind(name).map(Self::Database),
        }
    }
}

/// The options of `deploy/differential` that select the route.
impl fmt::Display for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let source = match self.source {
            SourceKind::Mysql(kind) => kind.name(),
            SourceKind::Postgres => "postgres",
        };
        let destination = match self.destination {
            DestinationKind::Database(kind) => kind.name(),
            DestinationKind::Kafka => "kafka",
        };
        write!(f, "--source {source} --destination {destination}")
    }
}
