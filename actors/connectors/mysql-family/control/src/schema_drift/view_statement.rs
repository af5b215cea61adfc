//! Creates or replaces a view, with a definer where that works.

use oms_core::{Failure, TableName};
use oms_mysql_family::precheck::account_name;
use oms_schema::ViewDefinition;

use crate::server::{ServerSession, StatementResult};

/// The definer in a view's printed definition. It is empty for a source that shows none.
pub(crate) fn printed_definer(definition: &str) -> String {
    let view = ViewDefinition::parse(definition).ok();
    view.and_then(|view| view.definer).unwrap_or_default()
}

/// CREATE OR REPLACE VIEW. Without a definer, the view gets the account that executes it.
pub(super) fn create_or_replace(name: &TableName, view: &ViewDefinition, definer: Option<&str>) -> String {
    view.to_sql("CREATE OR REPLACE", name, definer.map(account_name))
}

/// Replaces a view with one of this definer. `Err`: why the view is as before, or has the session's account as its definer.
pub(crate) async fn with_definer(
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
