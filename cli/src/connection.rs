//! Builds the connection settings of a data source from options or a URL.

use std::path::PathBuf;

use clap::{
    Args,
    builder::{PossibleValuesParser, TypedValueParser as _},
};
use oms_proto::v1::{Connection, DataSourceKind, SaslMechanism, TlsMode};

use crate::{
    client::Context,
    connection_url::{ConnectionUrl, split_host},
    error::CliError,
    kafka_login::KafkaLoginArgs,
    password::PasswordArgs,
    source_settings::SourceSettingArgs,
};

/// A connection as options, which complete a URL where there is one.
#[derive(Args, Debug, Default)]
pub(crate) struct ConnectionArgs {
    /// What the database is
    #[arg(long, value_parser = kind_parser(), requires = "host")]
    kind: Option<DataSourceKind>,
    /// Host name or address, with or without :PORT
    #[arg(long, requires = "kind")]
    host: Option<String>,
    /// Port [default: 3306, for oceanbase 2881, for postgres 5432, for tidb 4000, for hbase that of ZooKeeper servers without one:
    /// 2181, for kafka that of brokers without one: 9092, for rocketmq that of name servers without one: 9876]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    port: Option<u16>,
    /// Account; for OceanBase with tenant and cluster: user@tenant#cluster [default: root, for postgres postgres, for kafka and
    /// rocketmq nobody]; of rocketmq the access key, whose secret key is the password
    #[arg(long)]
    user: Option<String>,
    /// How kafka is told the password [default with a user: scram_sha_512]
    #[arg(long, value_parser = sasl_parser())]
    sasl: Option<SaslMechanism>,
    /// Encryption of connections [default: prefer, for hbase disable, for kafka and rocketmq disable]
    #[arg(long, value_parser = tls_parser())]
    tls: Option<TlsMode>,
    /// File of PEM certificates that sign the server's [default: the usual roots]
    #[arg(long, value_name = "FILE")]
    tls_ca: Option<PathBuf>,
    /// Limits the selection of objects to this database; of postgres the database to connect to
    #[arg(long)]
    database: Option<String>,
    /// Version of brokers without transactions, which get each change at least once [default: 0.11 or later]
    #[arg(long, value_name = "VERSION", value_parser = ["0.9", "0.10"], help_heading = "Kafka")]
    broker_version: Option<String>,
    #[command(flatten)]
    pub(crate) kafka: KafkaLoginArgs,
    /// Of mysql and mariadb: replicas that may be promoted, separated by commas. The data source follows the writable one
    #[arg(long, value_name = "HOST[:PORT],...")]
    failover_hosts: Option<String>,
    /// Of mysql and mariadb: a replica from which full import and verification read
    #[arg(long, value_name = "HOST[:PORT]")]
    standby_host: Option<String>,
    #[command(flatten)]
    settings: SourceSettingArgs,
}

impl ConnectionArgs {
    /// The connection that the URL or the options name, and its password.
    pub(crate) async fn with_password(
        self,
        url: Option<&str>,
        password: &PasswordArgs,
        context: &Context,
    ) -> Result<(Connection, String), CliError> {
        let (connection, in_url) = self.connection(url)?;
        let conventions = connection.kind().conventions();
        let needs_none = conventions.zookeeper || conventions.user.is_empty() && connection.user.is_empty();
        let password = match in_url {
            Some(in_url) => password.explicit(context).await?.unwrap_or(in_url),
            None if needs_none => password.explicit(context).await?.unwrap_or_default(),
            None => password.required(context).await?,
        };
        Ok((connection, password))
    }

    /// The connection, and the password if the URL has one. Options win over the URL.
    pub(crate) fn connection(self, url: Option<&str>) -> Result<(Connection, Option<String>), CliError> {
        let url = match (url, self.kind, self.host) {
            (Some(url), None, None) => ConnectionUrl::parse(url).map_err(CliError::Usage)?,
            (None, Some(kind), Some(host)) => ConnectionUrl {
                kind,
                host,
                user: None,
                password: None,
                database: None,
                tls: None,
            },
            _ => {
                return Err(CliError::Usage(
                    "name either a URL, or --kind and --host".to_owned(),
                ));
            }
        };
        let usual = url.kind.conventions();
        if !usual.sasl && self.sasl.is_some() {
            let kind = url.kind.name();
            return Err(CliError::Usage(format!("--sasl: {kind} takes no SASL mechanism")));
        }
        let (host, port) = split_host(url.kind, &url.host, self.port).map_err(CliError::Usage)?;
        let mut connection = Connection {
            kind: url.kind as i32,
            host,
            port: u32::from(port.unwrap_or(usual.port)),
            user: self.user.or(url.user).unwrap_or_else(|| usual.user.to_owned()),
            tls: self.tls.or(url.tls).unwrap_or(usual.tls) as i32,
            sasl: self.sasl.unwrap_or_default() as i32,
            tls_ca_pem: self.tls_ca.map(certificates).transpose()?.unwrap_or_default(),
            database: self.database.or(url.database).unwrap_or_default(),
            broker_version: self.broker_version.unwrap_or_default(),
            failover_hosts: self.failover_hosts.unwrap_or_default(),
            standby_host: self.standby_host.unwrap_or_default(),
            ..Connection::default()
        };
        self.kafka.complete(&mut connection)?;
        self.settings.complete(&mut connection);
        Ok((connection, url.password))
    }
}

pub(crate) fn kind_parser() -> impl clap::builder::TypedValueParser<Value = DataSourceKind> {
    PossibleValuesParser::new(DataSourceKind::NAMES)
        .map(|name| DataSourceKind::from_name(&name).unwrap_or_default())
}

pub(crate) fn sasl_parser() -> impl clap::builder::TypedValueParser<Value = SaslMechanism> {
    PossibleValuesParser::new(SaslMechanism::NAMES)
        .map(|name| SaslMechanism::from_name(&name).unwrap_or_default())
}

pub(crate) fn tls_parser() -> impl clap::builder::TypedValueParser<Value = TlsMode> {
    PossibleValuesParser::new(TlsMode::NAMES).map(|name| TlsMode::from_name(&name).unwrap_or_default())
}

pub(crate) fn certificates(path: PathBuf) -> Result<String, CliError> {
    if path.as_os_str().is_empty() {
        return Ok(String::new());
    }
    let text =
        std::fs::read_to_string(&path).map_err(CliError::io(format!("--tls-ca {}", path.display())))?;
    if text.contains("-----BEGIN CERTIFICATE-----") {
        Ok(text)
    } else {
        Err(CliError::Usage(format!(
            "--tls-ca {}: the file holds no PEM certificate",
            path.display()
        )))
    }
}
