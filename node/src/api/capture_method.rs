//! Selects a data source's capture method if none is given, and rejects one that the server does not support.

use oms_connector::Credentials;
use oms_core::{Failure, codes};
use oms_proto::v1::{CaptureMethod, Connection, DataSource};

use crate::CONNECTORS;

/// Gives a connection that names no way to capture the best one, and refuses one that the server lacks.
pub(super) async fn choose(connection: &mut Connection, credentials: &Credentials) -> Result<(), Failure> {
    let is_named = connection.capture() != CaptureMethod::Unspecified;
    let record = DataSource {
        connection: Some(connection.clone()),
        ..Default::default()
    };
    let best = CONNECTORS
        .open(record, credentials.clone())?
        .best_capture()
        .await?;
    if !is_named {
        connection.set_capture(best);
    }
    Ok(())
}

/// Refuses an update, which names no capture method, if it rules out plain text while the redo log would still be read.
pub(super) fn check_raised_tls(old: &Connection, new: &Connection) -> Result<(), Failure> {
    let is_raised = new.requires_tls() && !old.requires_tls();
    let reads_unnamed_log = new.capture() == CaptureMethod::Redo && new.redo_log.trim().is_empty();
    if !(is_raised && reads_unnamed_log) {
        return Ok(());
    }

    Err(Failure::new(
        codes::api::INVALID_ARGUMENT,
        "tls: the data source captures from the redo log, which has no TLS. Add `--capture redo` to go on reading it in \
         plain text, or `--capture polling` to get net changes under TLS",
    ))
}

#[cfg(test)]
mod tests {
    use oms_proto::v1::TlsMode;

    use super::*;

    #[test]
    fn tls_is_not_raised_over_an_unnamed_redo_log() {
        let with = |tls: TlsMode, redo_log: &str| Connection {
            tls: tls.into(),
            capture: CaptureMethod::Redo.into(),
            redo_log: redo_log.to_owned(),
            ..Default::default()
        };
        let prefer = with(TlsMode::Prefer, "");

        assert!(check_raised_tls(&prefer, &with(TlsMode::Verify, "")).is_err());
        assert!(check_raised_tls(&prefer, &with(TlsMode::Verify, "auto")).is_ok());
        assert!(check_raised_tls(&with(TlsMode::Require, ""), &with(TlsMode::Verify, "")).is_ok());
    }
}
