//! The node's settings and their defaults.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::LoginRequirement;

/// Configuration of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct NodeConfig {
    /// Directory that holds everything the node keeps: metadata, change logs, results.
    pub data_dir: PathBuf,
    /// Address of the gRPC port.
    pub listen: String,
    /// Address under which others reach this node; empty: the listen address.
    pub advertise: String,
    /// The node's region.
    pub region: String,
    /// The node's zone in the region.
    pub zone: String,
    /// Change logs stop when the disk has less than this many MiB left.
    pub disk_reserve_mb: u64,
    /// Which clients on other machines are answered: `known`, those with credentials
    /// (`omsnode admin credentials`), or `anyone`. Clients on this machine need none.
    pub clients: String,
    /// Who on other machines gets `/metrics`, `/livez` and `/readyz`: `known`, those that `clients` lets in, or `anyone`.
    pub metrics_clients: String,
    /// Who needs an identity while the cluster has no user: `"others"`, everybody but the node's own account and root;
    /// `true`, these too; `false`, nobody.
    pub require_login: LoginRequirement,
    /// How long a node may run components without hearing from the leader, in milliseconds. The same on all
    /// nodes; every other time of the cluster is derived from it. Round trips of more than 200 ms need more.
    pub lease_ms: u64,
    /// Logs and traces.
    pub telemetry: TelemetryConfig,
    /// The web console.
    pub console: ConsoleConfig,
}

/// What browsers on other machines need.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ConsoleConfig {
    /// A PEM file with a certificate that browsers trust, followed by its chain; empty: only browsers on this machine are answered.
    pub certificate: PathBuf,
    /// A PEM file with its key.
    pub key: PathBuf,
}

impl Default for NodeConfig {
    fn default() -> Self {
        Self {
            data_dir: PathBuf::from("omsnode-data"),
            listen: "127.0.0.1:7070".to_owned(),
            advertise: String::new(),
            region: "default".to_owned(),
            zone: "default".to_owned(),
            disk_reserve_mb: 512,
            clients: "known".to_owned(),
            metrics_clients: "known".to_owned(),
            require_login: LoginRequirement::Others,
            lease_ms: 2_500,
            telemetry: TelemetryConfig::default(),
            console: ConsoleConfig::default(),
        }
    }
}

/// Logs and traces of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TelemetryConfig {
    /// What is logged, for example `info` or `warn,oms_mysql_family=debug`.
    pub log: String,
    /// `text` or `json`.
    pub format: String,
    /// Endpoint of an OTLP collector for traces (gRPC), with `http://` or `https://`; empty: none.
    pub otlp_endpoint: String,
    /// Share of the calls, chunks and apply batches that are traced, in percent.
    pub trace_percent: u32,
    /// Where history is written as well, as `http://HOST:8086/write?db=NAME` of InfluxDB 1.x; empty: nowhere.
    pub influxdb_url: String,
    /// A file with `USER:PASSWORD` for it; empty: no login.
    pub influxdb_login_file: PathBuf,
}

impl Default for TelemetryConfig {
    fn default() -> Self {
        Self {
            log: "info,openraft=warn".to_owned(),
            format: "text".to_owned(),
            otlp_endpoint: String::new(),
            trace_percent: 1,
            influxdb_url: String::new(),
            influxdb_login_file: PathBuf::new(),
        }
    }
}

impl NodeConfig {
    /// Gives values their one spelling.
    pub(crate) fn normalize(&mut self, home: Option<&Path>) {
        self.clients.make_ascii_lowercase();
        self.metrics_clients.make_ascii_lowercase();
        self.telemetry.format.make_ascii_lowercase();
        // The log's filter would take `warning` for the name of a module, and log nothing else.
        let directives = self.telemetry.log.split(',').map(|directive| {
            let level = directive.rsplit('=').next().unwrap_or_default();
            match directive.strip_suffix(level) {
                Some(target) if level.trim().eq_ignore_ascii_case("warning") => format!("{target}warn"),
                _ => directive.to_owned(),
            }
        });
        self.telemetry.log = directives.collect::<Vec<String>>().join(",");
        // A node that has its data under a directory named `~` keeps it.
        if let (Some(home), Ok(rest)) = (home, self.data_dir.strip_prefix("~"))
            && !self.data_dir.exists()
        {
            self.data_dir = home.join(rest);
        }
    }

    /// Checks what types alone cannot say. Returns every problem.
    pub fn problems(&self) -> Vec<String> {
        let mut problems = Vec::new();
        for (key, text, may_be_empty) in [
            ("listen", &self.listen, false),
            ("advertise", &self.advertise, true),
        ] {
            let port = text.rsplit_once(':').map(|(_, port)| port.parse::<u16>());
            let unset = may_be_empty && text.is_empty();
            if !unset && !matches!(port, Some(Ok(_))) {
                problems.push(format!("{key} = {text:?} is not HOST:PORT"));
            }
        }
        for (key, text) in [("region", &self.region), ("zone", &self.zone)] {
            if text.is_empty() || text.contains(char::is_whitespace) {
                problems.push(format!("{key} = {text:?} must be a word"));
            }
        }
        for (key, text) in [
            ("clients", &self.clients),
            ("metrics_clients", &self.metrics_clients),
        ] {
            if !matches!(text.as_str(), "known" | "anyone") {
                problems.push(format!("{key} = {text:?} is neither \"known\" nor \"anyone\""));
            }
        }
        if self.console.certificate.as_os_str().is_empty() != self.console.key.as_os_str().is_empty() {
            problems.push("console.certificate and console.key go together".to_owned());
        }
        if self.telemetry.trace_percent > 100 {
            problems.push(format!(
                "telemetry.trace_percent = {} is more than 100",
                self.telemetry.trace_percent
            ));
        }
        let influxdb = &self.telemetry.influxdb_url;
        if !influxdb.is_empty() && (!influxdb.starts_with("http") || !influxdb.contains("/write?")) {
            problems.push("telemetry.influxdb_url is not like http://HOST:8086/write?db=NAME".to_owned());
        }
        if !(500..=60_000).contains(&self.lease_ms) {
            problems.push(format!(
                "lease_ms = {} is not between 500 and 60000",
                self.lease_ms
            ));
        }
        if !matches!(self.telemetry.format.as_str(), "text" | "json") {
            problems.push(format!(
                "telemetry.format = {:?} is neither \"text\" nor \"json\"",
                self.telemetry.format
            ));
        }
        if self.data_dir.as_os_str().is_empty() {
            problems.push("data_dir is empty".to_owned());
        }
        problems
    }

    /// Whether the metrics and the probes are for callers without credentials, too.
    pub fn has_open_metrics(&self) -> bool {
        self.metrics_clients == "anyone" || self.clients == "anyone"
    }

    /// The address under which others reach this node.
    pub fn advertised(&self) -> &str {
        if self.advertise.is_empty() {
            &self.listen
        } else {
            &self.advertise
        }
    }
}
