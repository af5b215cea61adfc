//! Exports metric samples to InfluxDB 1.x.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use oms_config::TelemetryConfig;
use oms_core::{Failure, Secret, codes};
use reqwest::Url;

use super::ring::{SERIES, Sample};
use crate::http::post;

/// A client that writes samples to InfluxDB.
#[derive(Clone)]
pub(crate) struct InfluxDb {
    url: Url,
    login: Option<(String, Secret)>,
    has_failed: Arc<AtomicBool>,
}

impl InfluxDb {
    /// Connects to nothing.
    pub(crate) fn from_config(config: &TelemetryConfig) -> Result<Option<Self>, Failure> {
        if config.influxdb_url.is_empty() {
            return Ok(None);
        }
        let invalid =
            |key: &str, why: String| Failure::new(codes::config::INVALID, format!("telemetry.{key}: {why}"));
        let url = Url::parse(&config.influxdb_url).map_err(|e| invalid("influxdb_url", e.to_string()))?;
        let mut login = None;
        if !config.influxdb_login_file.as_os_str().is_empty() {
            let text = std::fs::read_to_string(&config.influxdb_login_file)
                .map_err(|e| invalid("influxdb_login_file", e.to_string()))?;
            let parts = text.trim_end_matches(['\r', '\n']).split_once(':');
            let (user, password) = parts
                .ok_or_else(|| invalid("influxdb_login_file", "it does not hold USER:PASSWORD".to_owned()))?;
            login = Some((user.to_owned(), Secret::new(password)));
        }
        Ok(Some(Self {
            url,
            login,
            has_failed: Arc::default(),
        }))
    }

    /// Lines that do not arrive are lost; the log says so once for each outage.
    pub(super) async fn write(self, lines: String) {
        let written = post(self.url, |request| match &self.login {
            Some((user, password)) => request.basic_auth(user, Some(password.expose())).body(lines),
            None => request.body(lines),
        })
        .await;
        if let (false, Err(why)) = (self.has_failed.swap(written.is_err(), Ordering::Relaxed), written) {
            tracing::warn!("history is not written to InfluxDB: {why}");
        }
    }
}

/// A sample in the line protocol; empty if it has no values.
pub(super) fn line(
    measurement: &str,
    tags: &[(&str, &str)],
    names: [&str; SERIES],
    sample: &Sample,
    at_ms: i64,
) -> String {
    let fields: Vec<String> = names
        .iter()
        .zip(sample)
        .filter_map(|(name, value)| Some(format!("{name}={}", (*value)?)))
        .collect();
    let escaped = |c: char| match c {
        ' ' | ',' | '=' => format!("\\{c}"),
        // The protocol has no way to say these.
        c if c.is_control() || c == '\\' => "_".to_owned(),
        c => c.to_string(),
    };
    let tags: String = tags
        .iter()
        .map(|(name, value)| format!(",{name}={}", value.chars().map(escaped).collect::<String>()))
        .collect();
    match fields.is_empty() {
        true => String::new(),
        false => format!("{measurement}{tags} {} {at_ms}000000\n", fields.join(",")),
    }
}
