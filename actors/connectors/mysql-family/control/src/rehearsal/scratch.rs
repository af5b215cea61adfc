//! Reserves and drops the scratch table on which a rehearsal tries schema constructs.
//!
//! The table is in `omsnode_meta`, which no project selects, so it is neither replicated nor verified. No row in it is
//! ever committed.

use oms_core::{Failure, META_DATABASE, TableName, codes};

use crate::server::{ServerSession, StatementRefusal};

const PREFIX: &str = "rehearsal_";

/// The age in seconds at which the table of any project is taken for abandoned.
const ABANDONED_AFTER: u64 = 3_600;

/// A table named `rehearsal_PROJECT_TIME_CONNECTION`, so that no two rehearsals share one.
pub(super) struct ScratchTable {
    pub(super) name: TableName,
}

impl ScratchTable {
    /// Chooses the name, and drops what interrupted rehearsals have left.
    pub(super) async fn reserve(server: &mut ServerSession, project: u32) -> Result<Self, Failure> {
        let create = format!("CREATE DATABASE IF NOT EXISTS {META_DATABASE}");
        server.execute(&create).await?.map_err(fatal_failure)?;
        let now = number(server, "SELECT UNIX_TIMESTAMP()").await?;
        let connection = number(server, "SELECT CONNECTION_ID()").await?;
        let show = format!("SHOW TABLES FROM {META_DATABASE}");
        let tables = server.rows(&show).await?.map_err(fatal_failure)?;
        for table in tables.into_iter().flatten() {
            if is_abandoned(&table, project, now) {
                let name = TableName::new(META_DATABASE, table);
                Self { name }.remove(server).await?;
            }
        }
        let name = TableName::new(
            META_DATABASE,
            format!("{PREFIX}{project:x}_{now:x}_{connection:x}"),
        );
        Ok(Self { name })
    }

    /// The name of a further table of the same rehearsal. All have one length, so none begins with another.
    pub(super) fn numbered(&self, number: usize) -> TableName {
        TableName::new(META_DATABASE, format!("{}_{number:06x}", self.name.table))
    }

    pub(super) async fn remove(&self, server: &mut ServerSession) -> Result<(), Failure> {
        let statement = format!("DROP TABLE IF EXISTS {}", self.name);
        let dropped = server.execute(&statement).await?;
        dropped.map_err(|refusal| fatal_failure(refusal).context(statement))
    }
}

/// A refusal that ends the rehearsal.
pub(super) fn fatal_failure(refusal: StatementRefusal) -> Failure {
    Failure::new(codes::dst::STATEMENT_FAILED, refusal.to_string())
}

async fn number(server: &mut ServerSession, query: &str) -> Result<u64, Failure> {
    let answer = server.value(query, 0).await?.map_err(fatal_failure)?;
    answer
        .parse()
        .map_err(|_| Failure::new(codes::dst::STATEMENT_FAILED, format!("{query} gives {answer:?}")))
}

/// A rehearsal that loses its table to another of the same project ends as not checked.
fn is_abandoned(table: &str, project: u32, now: u64) -> bool {
    let Some(rest) = table.strip_prefix(PREFIX) else {
        return false;
    };
    let numbers: Option<Vec<u64>> = rest.split('_').map(|n| u64::from_str_radix(n, 16).ok()).collect();
    match numbers.as_deref() {
        Some(&[owner, time, _] | &[owner, time, _, _]) => {
            owner == u64::from(project) || now.saturating_sub(time) >= ABANDONED_AFTER
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::is_abandoned;

    #[test]
    fn only_own_and_old_scratch_tables_are_abandoned() {
        for (table, abandoned) in [
            ("rehearsal_a_10000_1", true),
            ("rehearsal_b_10000_1", false),
            ("rehearsal_b_20000_1", false),
            ("rehearsal_b_1_1", true),
            ("rehearsal_b_1_1_00000f", true),
            ("rehearsal_a_1", false),
            ("rehearsal_a_1_notes", false),
            ("fence_v1", false),
        ] {
            assert_eq!(is_abandoned(table, 0xa, 0x10001), abandoned, "{table}");
        }
    }
}
