//! When the server removes its binary log.

use std::time::Duration;

use mysql_async::{Conn, prelude::Queryable as _};
use oms_core::Failure;

use crate::connection::{Side, failure};

/// The age at which files are removed; `None`: they are not.
pub(crate) async fn expiry(conn: &mut Conn) -> Result<Option<Duration>, Failure> {
    let query = "SHOW GLOBAL VARIABLES WHERE Variable_name IN ('binlog_expire_logs_seconds', 'expire_logs_days', 'binlog_expire_logs_auto_purge')";
    let settings: Vec<(String, String)> = conn.query(query).await.map_err(|e| failure(e, Side::Source))?;
    let setting = |name: &str| {
        settings
            .iter()
            .find(|(known, _)| known == name)
            .map(|(_, value)| value.as_str())
    };
    let seconds = |name: &str, unit: f64| {
        Some(setting(name)?.parse::<f64>().ok()? * unit).filter(|seconds| *seconds > 0.0)
    };
    let age = seconds("binlog_expire_logs_seconds", 1.0).or_else(|| seconds("expire_logs_days", 86_400.0));
    let purges = setting("binlog_expire_logs_auto_purge") != Some("OFF");
    Ok(age
        .filter(|_| purges)
        .and_then(|seconds| Duration::try_from_secs_f64(seconds).ok()))
}
