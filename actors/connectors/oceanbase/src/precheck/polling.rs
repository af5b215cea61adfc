//! Prechecks for capture by polling.

use mysql_async::Error;
use oms_core::{Failure, PrecheckItem, PrecheckPlan, codes};
use oms_mysql::connection::{Conn, Endpoint, Side, failure};

use super::{LOG, PRIVILEGE, SERVICE, SOURCE, tables, warning};
use crate::{capture::binlog::service, connection::open, scn};

/// OceanBase's default undo retention, in seconds.
const USUAL_RETENTION: u64 = 1_800;
/// An SCN below this counts microseconds, as those of releases 3 and 4.0 do.
const NANOSECONDS_FROM: u64 = 1_000_000_000_000_000_000;
const NO_SUCH_TABLE: u16 = 1146;
const UPGRADE_ADVICE: &str = "Polling needs OceanBase 4.2 or later in MySQL mode. From an earlier release, leave out the step \
                       `incremental` and stop writing during the migration.";

/// Tries what polling asks, and looks how long the past is kept.
pub(crate) async fn items(endpoint: &Endpoint, plan: &PrecheckPlan) -> Result<Vec<PrecheckItem>, Failure> {
    let (mut conn, _) = open(endpoint).await?;
    let mut items = match refusal(&mut conn, "SELECT 1 FROM oceanbase.DBA_OBJECTS LIMIT 1").await? {
        None => vec![
            PrecheckItem::passed(PRIVILEGE, SOURCE, "the account may read what tables are like"),
            log(&mut conn, plan).await?,
        ],
        Some(NO_SUCH_TABLE) => vec![cannot_compare("this release has no oceanbase.DBA_OBJECTS")],
        Some(number) => vec![
            PrecheckItem::failed(
                PRIVILEGE,
                SOURCE,
                &Failure::new(
                    codes::src::PRIVILEGE_MISSING,
                    format!("oceanbase.DBA_OBJECTS cannot be read: error {number}"),
                ),
                "GRANT SELECT ON oceanbase.* TO the account: without it a table that is truncated or redefined between two \
                 snapshots would not be noticed.",
            ),
            log(&mut conn, plan).await?,
        ],
    };
    if service::has_tenant_log(&mut conn).await? {
        let message = "a Binlog Service answers, but this data source polls; one with `--capture binlog` would get every change";
        items.push(PrecheckItem::passed(SERVICE, SOURCE, message));
    }
    Ok(items)
}

fn cannot_compare(why: &str) -> PrecheckItem {
    let message = format!("rows at earlier SCNs cannot be compared: {why}");
    PrecheckItem::failed(
        LOG,
        SOURCE,
        &Failure::new(codes::src::LOG_DISABLED, message),
        UPGRADE_ADVICE,
    )
}

async fn log(conn: &mut Conn, plan: &PrecheckPlan) -> Result<PrecheckItem, Failure> {
    let scn = match scn::current(conn).await {
        Ok(scn @ NANOSECONDS_FROM..) => scn,
        Ok(_) => return Ok(cannot_compare("the SCNs of this release are not nanoseconds")),
        Err(failure) if failure.code() == codes::src::LOG_DISABLED => {
            return Ok(cannot_compare(failure.detail()));
        }
        Err(failure) => return Err(failure),
    };
    let dictionary = [
        ("__all_ddl_operation", "o.ora_rowscn", String::new()),
        ("DBA_OBJECTS", "1", format!(" AS OF SNAPSHOT {scn}")),
        ("__all_column", "1", format!(" AS OF SNAPSHOT {scn}")),
    ];
    for (table, what, when) in dictionary.iter().filter(|_| plan.steps.follows_ddl) {
        let query = format!("SELECT {what} FROM oceanbase.{table}{when} o LIMIT 1");
        if let Some(number) = refusal(conn, &query).await? {
            let message = format!("DDL cannot be replicated: oceanbase.{table}: error {number}");
            return Ok(PrecheckItem::failed(
                LOG,
                SOURCE,
                &Failure::new(codes::src::LOG_DISABLED, message),
                "GRANT SELECT ON oceanbase.* TO the account, or leave `incremental.ddl` at `stop`.",
            ));
        }
    }
    if let Some((table, _)) = plan.tables.first() {
        let query =
            format!("SELECT 1 FROM {table} AS OF SNAPSHOT {scn} n WHERE n.ora_rowscn > {scn} LIMIT 1");
        if let Some(number) = refusal(conn, &query).await? {
            return Ok(cannot_compare(&format!("{table}: error {number}")));
        }
    }
    // Other items say why tables cannot be read.
    let all = tables(conn, plan).await.unwrap_or_default();
    if let Some(table) = all.iter().find(|table| table.row_key().is_none()) {
        let query = format!(
            "SELECT /*+ opt_param('hidden_column_visible', 'true') */ __pk_increment FROM {} LIMIT 1",
            table.name
        );
        if let Some(number) = refusal(conn, &query).await? {
            let message = format!(
                "{} has no key, and its hidden one cannot be read: error {number}",
                table.name
            );
            return Ok(PrecheckItem::failed(
                LOG,
                SOURCE,
                &Failure::new(codes::src::LOG_DISABLED, message),
                "Give tables without a key a primary key, or leave them out.",
            ));
        }
    }
    retention(conn).await
}

async fn retention(conn: &mut Conn) -> Result<PrecheckItem, Failure> {
    let how = "changes are found by comparing the rows at two SCNs: the net changes of each polling cycle, in one transaction";
    Ok(match scn::undo_retention(conn).await? {
        Some(seconds) if seconds < USUAL_RETENTION => warning(
            LOG,
            format!("{how}; the past is kept for {seconds} seconds only (undo_retention)"),
            "ALTER SYSTEM SET undo_retention to more seconds than full import takes, and than any interruption may last: \
             once the last position is not kept any more, tables have to be imported again.",
        ),
        Some(seconds) => PrecheckItem::passed(
            LOG,
            SOURCE,
            format!(
                "{how}; the past is kept for {seconds} seconds at least (undo_retention), within which full import must \
                 end and any interruption too"
            ),
        ),
        None => warning(
            LOG,
            format!("{how}; how long the past is kept is not shown to this account (undo_retention)"),
            "See to it that undo_retention is longer than full import takes, and than any interruption may last.",
        ),
    })
}

/// The number of the error with which the server refuses a query; `None`: it answers.
async fn refusal(conn: &mut Conn, query: &str) -> Result<Option<u16>, Failure> {
    match conn.query_drop(query).await {
        Ok(()) => Ok(None),
        Err(Error::Server(e)) => Ok(Some(e.code)),
        Err(e) => Err(failure(e, Side::Source)),
    }
}
