//! System change numbers (SCNs): reads the current one, and checks that the source still retains an earlier one.

use mysql_async::Error;
use oms_core::{Failure, Position, ScnPosition, TableName, codes};
use oms_mysql_family::connection::{Conn, ServerInfo, Side, failure};

use crate::parameter;

/// The SCN of a position.
pub(crate) fn from_position(position: &Position) -> Result<&ScnPosition, Failure> {
    match position {
        Position::Scn(scn_position) => Ok(scn_position),
        _ => Err(Failure::new(
            codes::src::SERVER_CHANGED,
            format!("{position} is no position of OceanBase"),
        )),
    }
}

/// Refuses an SCN of another server.
pub(crate) fn check_same_server(position: &ScnPosition, info: &ServerInfo) -> Result<(), Failure> {
    if position.server == info.server {
        return Ok(());
    }
    let message = format!(
        "{position} belongs to {}, and {} answers",
        position.server, info.server
    );
    Err(Failure::new(codes::src::SERVER_CHANGED, message))
}

/// Reads the present SCN: exactly the transactions that commit from now on get a greater one.
///
/// # Errors
/// `OMS-SRC-0006` when the release reports none.
pub(crate) async fn current(conn: &mut Conn) -> Result<u64, Failure> {
    // No release documents the function. The view is documented from 4.2 on, and needs SELECT ON oceanbase.*.
    const QUERIES: [&str; 2] = [
        "SELECT current_scn()",
        "SELECT MAX(ts_value) FROM oceanbase.V$OB_TIMESTAMP_SERVICE WHERE ts_type = 'GTS'",
    ];
    for query in QUERIES {
        match conn.query_first::<Option<u64>, _>(query).await {
            Ok(Some(Some(scn))) => return Ok(scn),
            Ok(_) => {}
            // No such function, with or without a default database; no such view or column.
            Err(Error::Server(error)) if matches!(error.code, 1305 | 1046 | 1146 | 1054) => {}
            Err(error) => return Err(failure(error, Side::Source).context("the present SCN")),
        }
    }
    let message = "neither current_scn() nor oceanbase.V$OB_TIMESTAMP_SERVICE tells the present SCN";
    Err(Failure::new(codes::src::LOG_DISABLED, message))
}

/// `undo_retention` in seconds; `None`: it is not shown.
pub(crate) async fn undo_retention(conn: &mut Conn) -> Result<Option<u64>, Failure> {
    let seconds = parameter::read(conn, "undo_retention").await?;
    Ok(seconds.and_then(|text| text.parse().ok()))
}

/// Checks that a table can still be read as of an SCN.
pub(crate) async fn check_retained(conn: &mut Conn, table: &TableName, scn: u64) -> Result<(), Failure> {
    // Read the table itself: an index may be younger.
    let query = format!("SELECT /*+ FULL(n) */ 1 FROM {table} AS OF SNAPSHOT {scn} n LIMIT 1");
    conn.query_drop(query)
        .await
        .map_err(|error| explain_refusal(failure(error, Side::Source).context(table), scn))
}

/// Explains the server's refusal to read rows at an SCN.
///
/// OceanBase gives 4344 and 4138 for an SCN that is not kept any more, 1210 for one that it cannot read, and 1412 for a
/// table whose storage is younger than the SCN. A table that was renamed has 4344 for what was before, also when it has
/// its old name again. An unknown column (1054) may have other causes than DDL, so only a caller that compares the layout can explain it.
///
/// 4725 stays transient: a tablet is also missing while it moves to another server. If DDL removed it, the next attempt shows that.
pub(crate) fn explain_refusal(refused: Failure, scn: u64) -> Failure {
    if refused.code() != codes::src::STATEMENT_FAILED {
        return refused;
    }

    let is_error = |number: u32| refused.is_server_error(number);
    let code = if is_error(4344) || is_error(4138) || is_error(1210) {
        codes::src::LOG_PURGED
    } else if is_error(1412) {
        codes::src::REDEFINED
    } else {
        return refused;
    };

    let renamed = if is_error(4344) {
        " (it is too old, or the table was renamed since)"
    } else {
        ""
    };
    Failure::new(code, format!("SCN {scn}: {}{renamed}", refused.detail()))
}

/// As [`explain_refusal`], for a join. OceanBase also answers 1210 for an expression that it cannot evaluate.
pub(crate) fn explain_join_refusal(refused: Failure, scn: u64) -> Failure {
    if refused.is_server_error(1210) {
        return refused;
    }
    explain_refusal(refused, scn)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_to_show_a_moment_are_told_apart() {
        let code = |text: &str| {
            let refused =
                Failure::new(codes::src::STATEMENT_FAILED, text).with_server_error(&text[6..10], "");
            explain_refusal(refused.context("`d`.`t`"), 7).code()
        };
        assert_eq!(
            code("error 4344 (HY000): invalid timestamp"),
            codes::src::LOG_PURGED
        );
        assert_eq!(code("error 1412 (HY000): changed"), codes::src::REDEFINED);
        assert_eq!(
            code("error 1054 (42S22): Unknown column"),
            codes::src::STATEMENT_FAILED
        );
        assert_eq!(
            code("error 1064 (42000): near 4344"),
            codes::src::STATEMENT_FAILED
        );
        let invalid = Failure::new(codes::src::STATEMENT_FAILED, "error 1210").with_server_error("1210", "");
        assert_eq!(
            explain_join_refusal(invalid, 7).code(),
            codes::src::STATEMENT_FAILED
        );
        let moving = Error::Server(mysql_async::ServerError {
            code: 4725,
            message: "tablet does not exist".to_owned(),
            state: "HY000".to_owned(),
        });
        assert!(explain_refusal(failure(moving, Side::Source), 7).is_transient());
        let lost = Failure::new(codes::src::UNREACHABLE, "error 4344 (HY000)");
        assert_eq!(explain_refusal(lost, 7).code(), codes::src::UNREACHABLE);
    }
}
