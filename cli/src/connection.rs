//! Builds the connection settings of a data source from options or a URL.

use std::path::PathBuf;

use clap::builder::{PossibleValuesParser, TypedValueParser as _};
use oms_proto::{
    CONNECTION_SETTINGS,
    v1::{Connection, DataSourceKind, SaslMechanism, TlsMode},
};

use crate::{
    client::Context,
    connection_flags::ConnectionFlags,
    connection_url::{ConnectionUrl, split_host},
    error::CliError,
    password::PasswordArgs,
};

/// A connection as options, which complete a URL where there is one.
pub(crate) type ConnectionArgs = ConnectionFlags<false>;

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
        let mut values = self.values()?;
        let kind = values
            .get("kind")
            .and_then(|name| DataSourceKind::from_name(name));
        let url = match (url, kind, values.remove("host")) {
            (Some(url), None, None) => ConnectionUrl::parse(url).map_err(CliError::Usage)?,
            (None, Some(kind), Some(host)) => ConnectionUrl {
                kind,
                host,
                user: None,
                password: None,
                database: None,
                tls: None,
                redo_log: None,
            },
            _ => {
                return Err(CliError::Usage(
                    "name either a URL, or --kind and --host".to_owned(),
                ));
            }
        };
        // Scripts rely on the exit code of a usage error here; the server refuses the other settings that a kind lacks.
        if !url.kind.conventions().sasl && values.contains_key("sasl") {
            let kind = url.kind.name();
            return Err(CliError::Usage(format!("--sasl: {kind} takes no SASL mechanism")));
        }
        let port = values.get("port").and_then(|text| text.parse().ok());
        let (host, port) = split_host(url.kind, &url.host, port).map_err(CliError::Usage)?;
        for (name, text) in [
            ("kind", Some(url.kind.name().to_owned())),
            ("host", Some(host)),
            ("port", port.map(|port| port.to_string())),
            ("user", url.user),
            ("tls", url.tls.map(|mode| mode.name().to_owned())),
            ("database", url.database),
            ("redo_log", url.redo_log),
        ] {
            if let Some(text) = text {
                values.entry(name).or_insert(text);
            }
        }

        // These mechanisms send the password or the token itself.
        let sasl = values.get("sasl").and_then(|name| SaslMechanism::from_name(name));
        if matches!(sasl, Some(SaslMechanism::Plain | SaslMechanism::Oauthbearer)) {
            values
                .entry("tls")
                .or_insert_with(|| TlsMode::Verify.name().to_owned());
        }

        let mut connection = Connection::default();
        for setting in CONNECTION_SETTINGS {
            let text = values.remove(setting.name);
            setting.set(
                &mut connection,
                &text.unwrap_or_else(|| setting.default_for(url.kind)),
            );
        }
        Ok((connection, url.password))
    }
}

pub(crate) fn kind_parser() -> impl clap::builder::TypedValueParser<Value = DataSourceKind> {
    PossibleValuesParser::new(DataSourceKind::NAMES)
        .map(|name| DataSourceKind::from_name(&name).unwrap_or_default())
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
