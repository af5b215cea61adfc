//! Reads the statements that a server has recorded.

use oms_core::Failure;
use oms_mysql_family::connection::Flavor;
use oms_plan::Findings;
use oms_proto::v1::{ApplicationStatement, FindingSeverity};
use oms_schema::NameMapping;

use super::{STATEMENTS, digest};
use crate::server::ServerSession;

/// Rows of one query. `performance_schema` keeps 10,000 digests by default.
const MAX_ROWS: usize = 20_000;
const DIGEST_TABLE: &str = "performance_schema.events_statements_summary_by_digest";

/// The statements of sessions whose default database is a selected one; omsnode's own sessions have none. Adds a finding if
/// some or all cannot be seen.
pub(super) async fn read(
    server: &mut ServerSession,
    names: &NameMapping,
    findings: &mut Findings,
) -> Result<Vec<ApplicationStatement>, Failure> {
    let flavor = server.info.flavor;
    // Each gives database, executions, sample and digest. The first that is accepted counts.
    let (queries, remedy) = match flavor {
        Flavor::Mysql | Flavor::MariaDb => (
            // Only MySQL 8 keeps a sample.
            ["query_sample_text", "''"]
                .map(|sample| {
                    format!("SELECT schema_name, count_star, {sample}, digest_text FROM {DIGEST_TABLE}")
                })
                .to_vec(),
            "Turn performance_schema on and grant the source's account SELECT on performance_schema.*",
        ),
        Flavor::TiDb => (
            vec![
                "SELECT schema_name, exec_count, query_sample_text, digest_text \
                 FROM information_schema.cluster_statements_summary_history"
                    .to_owned(),
            ],
            "Grant the source's account PROCESS",
        ),
        Flavor::OceanBase => (
            vec![
                "SELECT MAX(db_name), COUNT(*), MAX(query_sql), '' FROM oceanbase.GV$OB_SQL_AUDIT \
                 WHERE is_inner_sql = 0 GROUP BY db_name, sql_id"
                    .to_owned(),
            ],
            "Turn the SQL audit on, if the release has it",
        ),
    };
    let mut answer = Ok(Vec::new());
    for query in queries {
        answer = server
            .rows(&format!("{query} ORDER BY 2 DESC LIMIT {MAX_ROWS}"))
            .await?;
        if answer.is_ok() {
            break;
        }
    }
    let mut unseen = |title: &str, remedy: &str| {
        findings
            .entry(FindingSeverity::NotChecked, STATEMENTS, title)
            .action(&format!("{remedy}, or give a slow or general log with --log."));
    };
    let rows = match answer {
        Ok(rows) => rows,
        Err(refusal) => {
            unseen(&format!("the application's statements: {refusal}"), remedy);
            return Ok(Vec::new());
        }
    };
    // A full table counts all further statements in a row without a text.
    if rows.len() == MAX_ROWS || rows.iter().any(|row| row.iter().skip(2).all(String::is_empty)) {
        unseen(
            "statements for which the source's statistics have no room",
            "Raise performance_schema_digests_size",
        );
    }
    let is_selected = |database: &str| names.databases.keys().any(|d| d.eq_ignore_ascii_case(database));
    let all = rows.into_iter().filter_map(statement);
    let mut statements: Vec<_> = all.filter(|s| is_selected(&s.database)).collect();
    if statements.is_empty() {
        let title = "the application's statements: the source has recorded none for the selected databases";
        unseen(title, remedy);
    }
    if matches!(flavor, Flavor::Mysql | Flavor::MariaDb) {
        // Digests may lack what was prepared by the binary protocol. MySQL 5.6 has no such table.
        let query = format!(
            "SELECT '', SUM(count_execute), sql_text, '' FROM performance_schema.prepared_statements_instances \
             GROUP BY sql_text ORDER BY 2 DESC LIMIT {MAX_ROWS}"
        );
        let prepared = server.rows(&query).await?.unwrap_or_default();
        statements.extend(prepared.into_iter().filter_map(statement));
        let closed = server
            .value("SHOW GLOBAL STATUS LIKE 'Com_stmt_execute'", 1)
            .await?;
        if !statements.is_empty() && !closed.is_ok_and(|count| count == "0") {
            unseen(
                "prepared statements that were closed again, which the source's statistics may lack",
                "Check that the application prepares none",
            );
        }
    }
    Ok(statements)
}

fn statement(row: Vec<String>) -> Option<ApplicationStatement> {
    let [database, executions, sample, digest] = <[String; 4]>::try_from(row).ok()?;
    // TiDB appends the parameters of a prepared statement, without quotes.
    let sample = sample.split(" [arguments: ").next().unwrap_or_default();
    let is_whole = !sample.is_empty() && !sample.ends_with("...");
    Some(ApplicationStatement {
        database,
        text: match is_whole || digest.is_empty() {
            true => sample.to_owned(),
            false => digest::restore(&digest),
        },
        executions: executions.parse().unwrap_or(1),
    })
}
