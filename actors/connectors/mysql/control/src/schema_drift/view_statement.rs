//! Creates or replaces a view, with a definer where that works.

use oms_core::{Failure, TableName};
use oms_mysql::precheck::account_name;
use oms_schema::{ViewCheck, ViewDefinition};
use oms_sql::quote_identifier;

use crate::server::{ServerSession, StatementResult};

/// CREATE OR REPLACE VIEW. Without a definer, the view gets the account that executes it.
pub(super) fn create_or_replace(name: &TableName, view: &ViewDefinition, definer: Option<&str>) -> String {
    let mut sql = "CREATE OR REPLACE".to_owned();
    if let Some(algorithm) = view.algorithm.as_deref().filter(|a| *a != "UNDEFINED") {
        sql.push_str(&format!(" ALGORITHM={algorithm}"));
    }
    if let Some(definer) = definer {
        sql.push_str(&format!(" DEFINER={}", account_name(definer)));
    }
    if view.invoker {
        sql.push_str(" SQL SECURITY INVOKER");
    }
    sql.push_str(&format!(" VIEW {name}"));
    if !view.columns.is_empty() {
        let columns: Vec<String> = view.columns.iter().map(|c| quote_identifier(c)).collect();
        sql.push_str(&format!(" ({})", columns.join(",")));
    }
    sql.push_str(&format!(" AS {}", view.body));
    sql.push_str(match view.check {
        Some(ViewCheck::Cascaded) => " WITH CASCADED CHECK OPTION",
        Some(ViewCheck::Local) => " WITH LOCAL CHECK OPTION",
        None => "",
    });
    sql
}

/// Replaces a view with one of this definer. `Err`: why the view is as before, or has the session's account as its definer.
pub(super) async fn with_definer(
    server: &mut ServerSession,
    name: &TableName,
    view: &ViewDefinition,
    definer: &str,
) -> StatementResult<()> {
    if let Err(refusal) = server
        .execute(&create_or_replace(name, view, Some(definer)))
        .await?
    {
        return Ok(Err(refusal));
    }
    // Servers accept a definer that does not exist or may not read the tables, and fail every query.
    let Err(refusal) = server.execute(&format!("SELECT 1 FROM {name} LIMIT 0")).await? else {
        return Ok(Ok(()));
    };
    match server.execute(&create_or_replace(name, view, None)).await? {
        Ok(()) => Ok(Err(refusal)),
        Err(again) => Err(Failure::new(
            oms_core::codes::schema::OBJECT_FAILED,
            format!(
                "the view {name} fails with its definer {definer} ({refusal}), and cannot be replaced ({again})"
            ),
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_attributes_are_kept_and_the_definer_is_quoted() {
        let printed = "CREATE ALGORITHM=MERGE DEFINER=`oms`@`%` SQL SECURITY INVOKER VIEW `v` (`a`) AS select 1 WITH LOCAL CHECK OPTION";
        let view = ViewDefinition::parse(printed).unwrap();
        assert_eq!(
            create_or_replace(&TableName::new("d", "v"), &view, Some("o'x@%")),
            "CREATE OR REPLACE ALGORITHM=MERGE DEFINER='o''x'@'%' SQL SECURITY INVOKER VIEW `d`.`v` (`a`) AS select 1 WITH LOCAL CHECK OPTION"
        );
    }
}
