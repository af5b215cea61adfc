//! Selects a data source's capture method if none is given, and rejects one that the server does not support.

use oms_connector::Credentials;
use oms_core::Failure;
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
