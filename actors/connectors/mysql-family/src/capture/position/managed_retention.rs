//! Reads the binary log retention of a managed service, which purges files regardless of the server's variables.

use std::collections::BTreeMap;

use mysql_async::{Error, Row};

use crate::connection::{Conn, is_refusal};

/// The variables by which services are recognised.
pub(crate) const VARIABLES: [&str; 3] = ["basedir", "aurora_version", "rds_release_date"];

/// The binary log retention that a managed service reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ManagedRetention {
    /// Amazon's `binlog retention hours`.
    Hours(u32),
    /// Retention is not set: files go as soon as the service has no use for them.
    Unset,
    /// The named service does not report its retention, at least not to this account.
    Unknown(&'static str),
}

/// Asks a managed service for its retention. `None`: nothing shows that the server is managed.
pub(crate) async fn query_retention(
    conn: &mut Conn,
    variables: &BTreeMap<String, String>,
) -> Result<Option<ManagedRetention>, Error> {
    let rows: Vec<Row> = match conn.query("CALL mysql.rds_show_configuration").await {
        Ok(rows) => rows,
        Err(error) if is_refusal(&error) => Vec::new(),
        Err(error) => return Err(error),
    };

    let text = |row: &Row, index: usize| row.get_opt::<Option<String>, _>(index)?.ok()?;
    let is_setting = |row: &&Row| text(row, 0).is_some_and(|name| name == "binlog retention hours");
    let Some(row) = rows.iter().find(is_setting) else {
        return Ok(service(variables).map(ManagedRetention::Unknown));
    };
    Ok(Some(match text(row, 1).and_then(|hours| hours.parse().ok()) {
        None | Some(0) => ManagedRetention::Unset,
        Some(hours) => ManagedRetention::Hours(hours),
    }))
}

fn service(variables: &BTreeMap<String, String>) -> Option<&'static str> {
    let is_amazon = variables.contains_key("aurora_version")
        || variables
            .get("basedir")
            .is_some_and(|dir| dir.starts_with("/rdsdbbin/"));
    if is_amazon {
        Some("Amazon RDS")
    } else {
        variables
            .contains_key("rds_release_date")
            .then_some("Alibaba Cloud RDS")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn services_are_recognised_by_their_variables() {
        let of = |name: &str, value: &str| service(&BTreeMap::from([(name.to_owned(), value.to_owned())]));
        assert_eq!(of("basedir", "/rdsdbbin/mysql-8.0.28.R4/"), Some("Amazon RDS"));
        assert_eq!(of("aurora_version", "3.04.0"), Some("Amazon RDS"));
        assert_eq!(of("rds_release_date", "20230630"), Some("Alibaba Cloud RDS"));
        assert_eq!(of("basedir", "/usr/"), None);
    }
}
