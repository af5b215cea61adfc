//! Reads a server's replication channels.

use mysql_async::{Error, Row};
use oms_core::{Failure, codes};

use crate::{
    catalog::Database,
    connection::{Conn, Side, failure},
};

/// MariaDB, MySQL since 8.0.22, MySQL before.
const STATUS_STATEMENTS: [&str; 3] = [
    "SHOW ALL SLAVES STATUS",
    "SHOW REPLICA STATUS",
    "SHOW SLAVE STATUS",
];

/// Filters that leave out what they name.
const IGNORE_FILTERS: [&str; 3] = [
    "Replicate_Ignore_DB",
    "Replicate_Ignore_Table",
    "Replicate_Wild_Ignore_Table",
];

const OTHER_FILTERS: [&str; 7] = [
    "Replicate_Do_DB",
    "Replicate_Do_Table",
    "Replicate_Wild_Do_Table",
    "Replicate_Rewrite_DB",
    "Replicate_Ignore_Server_Ids",
    "Replicate_Do_Domain_Ids",
    "Replicate_Ignore_Domain_Ids",
];

/// A server's replication channels, running or not.
pub(super) struct ReplicationChannels(Vec<Row>);

impl ReplicationChannels {
    /// # Errors
    /// `OMS-SRC-0005` when the account may not ask.
    pub(super) async fn query(conn: &mut Conn) -> Result<Self, Failure> {
        for statement in STATUS_STATEMENTS {
            match conn.query(statement).await {
                Ok(rows) => return Ok(Self(rows)),
                Err(Error::Server(e)) if e.code == 1064 => {}
                Err(e) => return Err(failure(e, Side::Source).context("the replication status")),
            }
        }
        let message = "the server knows no statement that shows its replication status";
        Err(Failure::new(codes::src::STATEMENT_FAILED, message))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a channel applies changes.
    pub(super) fn is_running(&self) -> bool {
        let applies = |channel: &Row| {
            ["Slave_SQL_Running", "Replica_SQL_Running"]
                .iter()
                .any(|name| matches!(channel.get_opt::<String, _>(*name), Some(Ok(value)) if value == "Yes"))
        };
        self.0.iter().any(applies)
    }

    /// A filter that may leave out rows of users, as `name = value`.
    pub(super) fn filter(&self) -> Option<String> {
        let of = |channel: &Row| {
            IGNORE_FILTERS.iter().chain(&OTHER_FILTERS).find_map(|name| {
                let value = channel.get_opt::<String, _>(*name)?.ok()?;
                leaves_out_rows(name, &value).then(|| format!("{name} = {value}"))
            })
        };
        self.0.iter().find_map(of)
    }
}

fn leaves_out_rows(name: &str, value: &str) -> bool {
    let is_system = |entry: &str| Database::is_system(entry.split('.').next().unwrap_or_default().trim());
    let is_harmless =
        value.trim().is_empty() || IGNORE_FILTERS.contains(&name) && value.split(',').all(is_system);
    !is_harmless
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_servers_own_databases_may_be_ignored() {
        assert!(!leaves_out_rows("Replicate_Do_DB", ""));
        assert!(!leaves_out_rows("Replicate_Wild_Ignore_Table", "mysql.%,sys.%"));
        assert!(leaves_out_rows(
            "Replicate_Wild_Ignore_Table",
            "mysql.%,shop.log%"
        ));
        assert!(leaves_out_rows("Replicate_Do_DB", "mysql"));
    }
}
