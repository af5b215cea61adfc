//! What clients know about a kind of data source without its connector.

use crate::v1::{DataSourceKind, TlsMode};

/// How connections to a kind of data source are usually written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectionConventions {
    /// The port when none is named.
    pub port: u16,
    /// The user when none is named; empty where none is needed, and then no password either.
    pub user: &'static str,
    /// The encryption when none is named.
    pub tls: TlsMode,
    /// Whether a connection may name a SASL mechanism.
    pub sasl: bool,
    /// Whether the host is a list of addresses, each of which may have its own port.
    pub host_list: bool,
    /// Where a connection is to one database and projects select its schemas: the schema when none is named.
    pub schema: Option<&'static str>,
}

impl DataSourceKind {
    /// How connections to this kind are usually written.
    pub fn conventions(self) -> ConnectionConventions {
        let database = |port| ConnectionConventions {
            port,
            user: "root",
            tls: TlsMode::Prefer,
            sasl: false,
            host_list: false,
            schema: None,
        };
        let queue = |port, sasl| ConnectionConventions {
            port,
            user: "",
            tls: TlsMode::Disable,
            sasl,
            host_list: true,
            schema: None,
        };
        match self {
            Self::Unspecified | Self::Mysql | Self::Mariadb => database(3306),
            Self::Oceanbase => database(2881),
            Self::Postgres => ConnectionConventions {
                user: "postgres",
                schema: Some("public"),
                ..database(5432)
            },
            Self::Kafka => queue(9092, true),
            Self::Rocketmq => queue(9876, false),
        }
    }
}
