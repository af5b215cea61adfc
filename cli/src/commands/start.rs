//! `omsnode start`: runs the daemon in the foreground.

use std::path::PathBuf;

use clap::Args;
use oms_config::NodeConfig;
use oms_node::{Daemon, JoinOptions, StopReason};
use oms_telemetry::{TelemetryGuard, TelemetryOptions};
use oms_types::codes;

use super::config::ConfigArgs;
use crate::{error::CliError, exit::Exit, output::Output, signals::ShutdownSignals};

#[derive(Args, Debug)]
#[command(
    after_help = "The node works until SIGINT or SIGTERM. It then stops cleanly, or at once at a second signal.\nIts log goes to standard error; one line on standard output says when the API answers."
)]
pub(crate) struct StartArgs {
    #[command(flatten)]
    config: ConfigArgs,
}

pub(crate) fn run(arguments: &StartArgs, out: &Output) -> Result<Exit, CliError> {
    daemon(&arguments.config.load(out)?, None, out)
}

/// Runs a node until it is asked to stop or ends by itself; with `join`, one of an existing cluster.
pub(super) fn daemon(config: &NodeConfig, join: Option<JoinOptions>, out: &Output) -> Result<Exit, CliError> {
    on_runtime(Box::pin(serve(config, join, out)))
}

/// No other account can read what this process creates from now on: change logs hold the source's whole log.
pub(super) fn write_private_files() {
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o077));
}

/// Runs work that has a node in it.
pub(super) fn on_runtime(work: impl Future<Output = Result<Exit, CliError>>) -> Result<Exit, CliError> {
    write_private_files();
    oms_connector::install_crypto_provider();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(CliError::io("the runtime"))?;
    let result = runtime.block_on(work);
    // What a second signal interrupted must not hold up the end.
    runtime.shutdown_background();
    result
}

/// Logs to a file, or to standard error.
pub(super) fn start_logging(config: &NodeConfig, file: Option<PathBuf>) -> Result<TelemetryGuard, CliError> {
    oms_telemetry::start(&TelemetryOptions {
        filter: config.telemetry.log.clone(),
        json: config.telemetry.format == "json",
        file,
        otlp_endpoint: config.telemetry.otlp_endpoint.clone(),
        trace_percent: config.telemetry.trace_percent,
        node: config.advertised().to_owned(),
    })
    .map_err(|e| CliError::Daemon {
        code: codes::config::INVALID,
        message: e.to_string(),
    })
}

/// The console's URL: under the advertised name if it has a certificate, else on this machine.
fn console_url(config: &NodeConfig, bound: std::net::SocketAddr) -> String {
    let has_certificate = !config.console.certificate.as_os_str().is_empty();
    let scheme = if has_certificate { "https" } else { "http" };
    if has_certificate && !config.advertise.is_empty() {
        format!("{scheme}://{}/", config.advertise)
    } else if bound.ip().is_unspecified() {
        format!("{scheme}://localhost:{}/", bound.port())
    } else {
        format!("{scheme}://{bound}/")
    }
}

async fn serve(config: &NodeConfig, join: Option<JoinOptions>, out: &Output) -> Result<Exit, CliError> {
    let _telemetry = start_logging(config, None)?;
    let mut signals = ShutdownSignals::listen()?;
    let start = async {
        match join {
            Some(options) => Box::pin(Daemon::join(config, options)).await,
            None => Box::pin(Daemon::start(config)).await,
        }
    };
    let started = tokio::select! {
        started = Box::pin(start) => started,
        () = signals.next() => return Ok(Exit::Interrupted),
    };
    let mut daemon = started.map_err(|e| CliError::Daemon {
        code: e.code(),
        message: message_of(&e),
    })?;
    let address = daemon.address().to_string();
    let console = oms_node::has_console().then(|| console_url(config, daemon.address()));
    // Standard output has one line, which scripts wait for, and a log in JSON must have nothing else.
    if !out.is_json() && config.telemetry.format == "text" {
        let _ = out.note(&match &console {
            Some(url) => format!("the web console is at {url}"),
            None => "this build has no web console: Node.js was missing when it was made".to_owned(),
        });
    }
    // A node whose output nobody reads works all the same.
    let _ = if out.is_json() {
        out.json_line(&serde_json::json!({ "ready": address, "console": console }))
    } else {
        out.line(&format!("omsnode is ready on {address}"))
    };
    let reason = tokio::select! {
        reason = daemon.ended() => Some(reason),
        () = signals.next() => None,
    };
    tokio::select! {
        () = Box::pin(daemon.stop()) => {}
        () = signals.next() => return Ok(Exit::Interrupted),
    }
    match reason {
        None | Some(StopReason::Asked) => Ok(Exit::Ok),
        Some(StopReason::Failed { code, message }) => Err(CliError::Daemon { code, message }),
    }
}

/// The message without the code, which is shown beside it.
pub(super) fn message_of(error: &oms_node::DaemonError) -> String {
    let text = error.to_string();
    text.strip_prefix(error.code().as_str())
        .map(|rest| rest.trim().to_owned())
        .unwrap_or(text)
}
