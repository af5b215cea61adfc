//! Connection defaults and supported settings of each kind of data source, for clients that lack its connector.

use crate::v1::{Connection, DataSourceKind, SaslMechanism, TlsMode};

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
    /// Whether a connection may name failover hosts and a standby.
    pub replicas: bool,
    /// Where a connection is to one database and projects select its schemas: the schema when none is named.
    pub schema: Option<&'static str>,
    /// Whether a connection may name a changefeed.
    pub changefeed: bool,
    /// Whether a connection may name a path in ZooKeeper.
    pub zookeeper: bool,
}

impl Connection {
    /// The name of the first setting that only Kafka takes, and only from feature level 7 on.
    pub fn level_7_kafka_setting(&self) -> Option<&'static str> {
        let settings = [
            ("sasl", self.sasl() == SaslMechanism::Oauthbearer),
            ("tls_cert_pem", !self.tls_cert_pem.is_empty()),
            ("oauth_token_url", !self.oauth_token_url.is_empty()),
            ("oauth_scope", !self.oauth_scope.is_empty()),
            ("registry", !self.registry.is_empty()),
            ("registry_user", !self.registry_user.is_empty()),
            ("broker_version", !self.broker_version.is_empty()),
        ];
        settings
            .into_iter()
            .find(|(_, is_set)| *is_set)
            .map(|(name, _)| name)
    }

    /// The name of the first setting of a changefeed or of ZooKeeper that is given although this kind does not take it.
    pub fn misplaced_setting(&self) -> Option<&'static str> {
        let usual = self.kind().conventions();
        let settings = [
            ("zookeeper_path", &self.zookeeper_path, usual.zookeeper),
            ("changefeed_kafka", &self.changefeed_kafka, usual.changefeed),
            ("changefeed_topic", &self.changefeed_topic, usual.changefeed),
            (
                "changefeed_time_zone",
                &self.changefeed_time_zone,
                usual.changefeed,
            ),
        ];
        settings
            .into_iter()
            .find(|(_, value, is_taken)| !value.is_empty() && !is_taken)
            .map(|(name, ..)| name)
    }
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
            replicas: false,
            schema: None,
            changefeed: false,
            zookeeper: false,
        };
        let queue = |port, sasl| ConnectionConventions {
            port,
            user: "",
            tls: TlsMode::Disable,
            sasl,
            host_list: true,
            replicas: false,
            schema: None,
            changefeed: false,
            zookeeper: false,
        };
        match self {
            Self::Unspecified | Self::Mysql | Self::Mariadb => ConnectionConventions {
                replicas: true,
                ..database(3306)
            },
            Self::Oceanbase => database(2881),
            Self::Tidb => ConnectionConventions {
                changefeed: true,
                ..database(4000)
            },
            Self::Hbase => ConnectionConventions {
                zookeeper: true,
                ..queue(2181, false)
            },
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

impl crate::v1::Connection {
    /// Whether it has failover hosts or a standby, which need feature level 7.
    pub fn names_replicas(&self) -> bool {
        !self.failover_hosts.is_empty() || !self.standby_host.is_empty()
    }
}
