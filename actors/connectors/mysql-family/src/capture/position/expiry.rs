//! Reads the server's binary log retention period.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use oms_core::Failure;

use super::managed_retention::{self, ManagedRetention};
use crate::connection::{Conn, Side, failure, variables};

const VARIABLES: [&str; 3] = [
    "binlog_expire_logs_seconds",
    "expire_logs_days",
    "binlog_expire_logs_auto_purge",
];

/// The age at which files are removed; `None`: they are not, or a managed service does not report it.
///
/// `unmanaged` remembers that no service answers, so that a server does not audit a refused call twice a minute.
pub(crate) async fn expiry(conn: &mut Conn, unmanaged: &AtomicBool) -> Result<Option<Duration>, Failure> {
    let refused = |error| failure(error, Side::Source);
    let names = [VARIABLES, managed_retention::VARIABLES].concat();
    let settings = variables(conn, &names).await.map_err(refused)?;

    if !unmanaged.load(Ordering::Relaxed) {
        match managed_retention::query_retention(conn, &settings)
            .await
            .map_err(refused)?
        {
            Some(ManagedRetention::Hours(hours)) => {
                return Ok(Some(Duration::from_secs(u64::from(hours) * 3_600)));
            }
            Some(ManagedRetention::Unset) => return Ok(Some(Duration::ZERO)),
            Some(ManagedRetention::Unknown(_)) => return Ok(None),
            None => unmanaged.store(true, Ordering::Relaxed),
        }
    }

    let setting = |name: &str| settings.get(name).map(String::as_str);
    let seconds = |name: &str, unit: f64| {
        Some(setting(name)?.parse::<f64>().ok()? * unit).filter(|seconds| *seconds > 0.0)
    };
    let age = seconds("binlog_expire_logs_seconds", 1.0).or_else(|| seconds("expire_logs_days", 86_400.0));
    let purges = setting("binlog_expire_logs_auto_purge") != Some("OFF");
    Ok(age
        .filter(|_| purges)
        .and_then(|seconds| Duration::try_from_secs_f64(seconds).ok()))
}
