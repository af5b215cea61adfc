//! Sets up the daemon's logging and tracing.

mod one_line;
mod traces;

use std::{fs::File, io::IsTerminal as _, path::PathBuf, sync::Arc};

use oms_types::TRACES;
use opentelemetry::trace::TracerProvider as _;
use opentelemetry_sdk::trace::SdkTracerProvider;
use thiserror::Error;
use tracing_subscriber::{
    EnvFilter, Layer, Registry,
    filter::{LevelFilter, Targets},
    fmt::writer::BoxMakeWriter,
    layer::SubscriberExt as _,
    util::SubscriberInitExt as _,
};

use crate::one_line::SingleLineWriter;
pub use crate::traces::{TRACEPARENT, continue_trace, traceparent};

/// An error in setting up telemetry.
#[derive(Debug, Error)]
pub enum TelemetryError {
    /// The filter is not one.
    #[error("{0:?} is not a log filter: {1}")]
    Filter(String, String),
    /// The collector's endpoint is not usable.
    #[error("traces cannot be exported to {0:?}: {1}")]
    Exporter(String, String),
    /// The log's file cannot be opened.
    #[error("cannot write the log to {0:?}: {1}")]
    File(PathBuf, std::io::Error),
    /// Called twice in one process.
    #[error("logging is set up already")]
    Again,
}

/// Logging and tracing options.
#[derive(Clone, Debug)]
pub struct TelemetryOptions {
    /// The log filter, for example `info` or `warn,oms_mysql_family=debug`.
    pub filter: String,
    /// JSON lines instead of text.
    pub json: bool,
    /// The file to which the log is appended; none: standard error.
    pub file: Option<PathBuf>,
    /// OTLP collector for traces; empty: none.
    pub otlp_endpoint: String,
    /// Share of the calls, chunks and apply batches that are traced.
    pub trace_percent: u32,
    /// Attribute of exported traces.
    pub node: String,
}

/// Flushes pending exports when dropped.
#[derive(Debug, Default)]
pub struct TelemetryGuard {
    provider: Option<SdkTracerProvider>,
}

impl Drop for TelemetryGuard {
    fn drop(&mut self) {
        if let Some(provider) = self.provider.take() {
            // Nothing is left to do about traces that cannot be exported at the very end.
            let _ = provider.shutdown();
        }
    }
}

/// Ractor would put the number of an actor before every line that a component logs. ZooKeeper's client logs every session,
/// and openraft every failed call of a member, which its events name `target`.
const QUIET_LIBRARIES: &str =
    "ractor=error,zookeeper_client=error,openraft::replication=off,openraft::core::raft_core[{target}]=off";

/// Sets up logging, and tracing if a collector is named. Call once, inside a tokio runtime.
pub fn start(options: &TelemetryOptions) -> Result<TelemetryGuard, TelemetryError> {
    let filter = EnvFilter::try_new(format!("{QUIET_LIBRARIES},{}", options.filter))
        .map_err(|e| TelemetryError::Filter(options.filter.clone(), e.to_string()))?;
    let writer = match &options.file {
        None => BoxMakeWriter::new(|| SingleLineWriter(std::io::stderr())),
        Some(path) => {
            let file = File::options().create(true).append(true).open(path);
            let file = Arc::new(file.map_err(|e| TelemetryError::File(path.clone(), e))?);
            BoxMakeWriter::new(move || SingleLineWriter(Arc::clone(&file)))
        }
    };
    let lines: Box<dyn Layer<Registry> + Send + Sync> = if options.json {
        Box::new(
            tracing_subscriber::fmt::layer()
                .json()
                .with_writer(writer)
                .with_filter(filter),
        )
    } else {
        Box::new(
            tracing_subscriber::fmt::layer()
                .with_writer(writer)
                .with_ansi(options.file.is_none() && std::io::stderr().is_terminal())
                .with_target(false)
                .with_filter(filter),
        )
    };
    let mut guard = TelemetryGuard::default();
    let traces = if options.otlp_endpoint.is_empty() {
        None
    } else {
        let provider = traces::provider(options)?;
        let tracer = provider.tracer("omsnode");
        guard.provider = Some(provider);
        // The spans of libraries would include those of the export itself.
        let ours = Targets::new().with_target(TRACES, LevelFilter::TRACE);
        Some(
            tracing_opentelemetry::layer()
                .with_tracer(tracer)
                .with_filter(ours),
        )
    };
    Registry::default()
        .with(lines)
        .with(traces)
        .try_init()
        .map_err(|_| TelemetryError::Again)?;
    Ok(guard)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_calls_of_members_are_not_logged() {
        let filter = EnvFilter::try_new(format!("{QUIET_LIBRARIES},info,openraft=warn")).unwrap();
        let _scope = tracing::subscriber::set_default(Registry::default().with(filter));

        assert!(!tracing::event_enabled!(target: "openraft::replication", tracing::Level::ERROR));
        assert!(!tracing::event_enabled!(target: "openraft::core::raft_core", tracing::Level::ERROR, target));
        assert!(tracing::event_enabled!(target: "openraft::core::raft_core", tracing::Level::ERROR, error));
    }
}
