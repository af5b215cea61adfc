//! The two rules. The judge reads the databases itself and shares no code with the product.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::ensure;
use oms_testbed::{Client, NamedRow, Server, ServerKind, binlog_rows};

use super::NAME;

/// Sorted rows by table.
pub(super) type Content = BTreeMap<String, Vec<NamedRow>>;

/// Errors of a read that meets DDL: unknown database, unknown table, changed definition.
const CONCURRENT_DDL: [u16; 3] = [1049, 1146, 1412];

/// The rows of the test's database as the session sees them.
pub(super) async fn content(session: &mut Client) -> oms_testbed::Result<Content> {
    let mut content = Content::new();
    for table in session
        .query_strings(&format!("SHOW TABLES FROM {NAME}"))
        .await?
        .concat()
    {
        let mut rows = session
            .query_named(&format!("SELECT * FROM {NAME}.{table}"))
            .await?;
        rows.sort();
        content.insert(table, rows);
    }
    Ok(content)
}

/// Whether the server's binary log can hold the names of columns.
pub(super) fn logs_column_names(kind: ServerKind) -> bool {
    !kind.is_oceanbase() && kind != ServerKind::Mysql57
}

/// Every row that the application has committed, also before a restore of the source.
#[derive(Default)]
pub(super) struct Judge {
    committed: BTreeSet<(String, NamedRow)>,
}

fn rows(content: Content) -> impl Iterator<Item = (String, NamedRow)> {
    content
        .into_iter()
        .flat_map(|(table, rows)| rows.into_iter().map(move |row| (table.clone(), row)))
}

impl Judge {
    /// Must be called after each statement of the application that is not rolled back.
    pub(super) async fn record(&mut self, session: &mut Client) -> anyhow::Result<()> {
        self.committed.extend(rows(content(session).await?));
        Ok(())
    }

    /// Rule 1, for the rows that the destination has now.
    pub(super) async fn check_rows(&self, destination: &Server) -> anyhow::Result<()> {
        match content(&mut destination.client().await?).await {
            Err(error)
                if error
                    .server_code()
                    .is_some_and(|code| CONCURRENT_DDL.contains(&code)) =>
            {
                Ok(())
            }
            content => self.check(rows(content?)),
        }
    }

    /// Rule 1, for all rows in the destination's binary log: a later change or a recopy hides none. Returns their number.
    pub(super) async fn check_log(&self, destination: &Server) -> anyhow::Result<usize> {
        if !logs_column_names(destination.kind()) {
            return Ok(0);
        }
        let written = Box::pin(binlog_rows(destination, NAME)).await?;
        let count = written.len();
        self.check(written.into_iter()).map(|()| count)
    }

    fn check(&self, rows: impl Iterator<Item = (String, NamedRow)>) -> anyhow::Result<()> {
        for row in rows {
            ensure!(
                self.committed.contains(&row),
                "rule 1: the destination got a row that the source never had: {row:?}"
            );
        }
        Ok(())
    }
}

/// Rule 2: omsnode has made the claim, so the server must have exactly the expected rows.
pub(super) async fn check_claim(claim: &str, expected: &Content, server: &Server) -> anyhow::Result<()> {
    let found = match content(&mut server.client().await?).await {
        Ok(found) => found,
        Err(error) => anyhow::bail!("rule 2: omsnode said {claim}, but: {error}"),
    };
    ensure!(
        found.keys().eq(expected.keys()),
        "rule 2: omsnode said {claim}, but the tables are {:?} instead of {:?}",
        found.keys(),
        expected.keys()
    );
    for ((table, expected), found) in expected.iter().zip(found.values()) {
        ensure!(
            found == expected,
            "rule 2: omsnode said {claim}, but {table} has {} rows for {}; first missing: {:?}; first extra: {:?}",
            found.len(),
            expected.len(),
            expected.iter().find(|row| !found.contains(row)),
            found.iter().find(|row| !expected.contains(row))
        );
    }
    Ok(())
}
