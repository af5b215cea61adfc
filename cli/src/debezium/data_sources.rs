//! Writes the commands that create a project's data sources. They prompt for secrets instead of containing them.

use super::{ConnectorKind, ConnectorSettings, messages::producer_setting};

/// A shell command line under construction. A value that is not known is a word in capitals.
struct CommandLine(Vec<String>);

impl CommandLine {
    fn new(name: &str, kind: &str) -> Self {
        Self(vec![format!(
            "omsnode datasource create {} --kind {kind}",
            quoted(name)
        )])
    }

    fn option(&mut self, flag: &str, value: &str) {
        self.0.push(format!("--{flag} {}", quoted(value)));
    }
}

fn quoted(word: &str) -> String {
    match word
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || "._-:,/@".contains(c))
    {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', "'\\''")),
    }
}

pub(super) fn database_command(kind: ConnectorKind, settings: &mut ConnectorSettings, name: &str) -> String {
    let mut line = CommandLine::new(
        name,
        match kind {
            ConnectorKind::Mysql => "mysql",
            ConnectorKind::MariaDb => "mariadb",
            ConnectorKind::Postgres => "postgres",
        },
    );
    line.option(
        "host",
        settings
            .take_known("database.hostname")
            .as_deref()
            .unwrap_or("HOST"),
    );
    if let Some(port) = settings.take("database.port").transpose() {
        line.option("port", port.as_deref().unwrap_or("PORT"));
    }
    line.option(
        "user",
        settings.take_known("database.user").as_deref().unwrap_or("USER"),
    );
    let database = settings.take_known("database.dbname");
    if kind == ConnectorKind::Postgres {
        line.option("database", database.as_deref().unwrap_or("DATABASE"));
    }
    let mode = settings
        .take_known("database.ssl.mode")
        .or(settings.take_known("database.sslmode"));
    match mode.map(|mode| mode.to_lowercase()).as_deref() {
        None | Some("preferred" | "prefer" | "allow") => {}
        Some("disabled" | "disable") => line.option("tls", "disable"),
        Some("required" | "require" | "trust") => line.option("tls", "require"),
        Some(_) => line.option("tls", "verify"),
    }
    if let Some(file) = settings.take_known("database.sslrootcert") {
        line.option("tls-ca", &file);
    } else if settings.take_known("database.ssl.truststore").is_some() {
        line.option("tls-ca", "CA_PEM_FILE");
    }
    line.0.join(" ")
}

pub(super) fn kafka_command(
    settings: &mut ConnectorSettings,
    mut worker: Option<&mut ConnectorSettings>,
    registry: &str,
    name: &str,
) -> String {
    // The schema history is usually kept in the same cluster.
    let mut setting = |name: &str| {
        let mut value = producer_setting(settings, worker.as_deref_mut(), name)
            .ok()
            .flatten();
        if value.is_none()
            && let Some(worker) = &mut worker
        {
            value = worker.take_known(name);
        }
        value
            .or_else(|| settings.take_known(&format!("schema.history.internal.kafka.{name}")))
            .or_else(|| settings.take_known(&format!("schema.history.internal.producer.{name}")))
    };
    let mut line = CommandLine::new(name, "kafka");
    let listed = setting("bootstrap.servers").unwrap_or_else(|| "BROKERS".to_owned());
    let brokers: Vec<&str> = listed
        .split(',')
        .filter_map(|broker| broker.trim().rsplit("://").next())
        .collect();
    line.option("host", &brokers.join(","));
    let protocol = setting("security.protocol").unwrap_or_default().to_uppercase();
    if protocol.ends_with("SSL") {
        line.option("tls", "verify");
        if setting("ssl.truststore.location").is_some() {
            line.option("tls-ca", "CA_PEM_FILE");
        }
        if setting("ssl.keystore.location").is_some() {
            line.option("tls-cert", "CERTIFICATE_PEM_FILE");
            line.option("tls-key", "KEY_PEM_FILE");
        }
    } else if protocol == "SASL_PLAINTEXT" {
        line.option("tls", "disable");
    }
    if protocol.starts_with("SASL") {
        let mechanism = setting("sasl.mechanism").map(|name| name.to_lowercase().replace('-', "_"));
        line.option("sasl", mechanism.as_deref().unwrap_or("MECHANISM"));
        // The user's name stands beside the password, and may be a secret itself.
        line.option("user", "USER");
    }
    if !registry.is_empty() {
        line.0.push(format!(
            "# if the registry needs a login: --registry {} --registry-user USER",
            quoted(registry)
        ));
    }
    line.0.join(" ")
}
