//! Keeps a trigger from firing for rows that a foreign key changes. OceanBase fires triggers for them, MySQL and MariaDB do not.
//!
//! When OceanBase cascades, the parent row is already gone or has its new key. A statement on the child itself still finds it.

use oms_core::{Cascade, CascadeAction};
use oms_mysql_family::catalog::ProgramDefinition;
use oms_sql::quote_identifier;

use super::{parts::RoutineParts, timing};

/// The alias by which the condition is recognized.
const PARENT_ALIAS: &str = "omsnode_parent";

/// Whether the key changes rows in the way that the trigger fires for.
pub(crate) fn is_fired_by(trigger: &ProgramDefinition, key: &Cascade) -> bool {
    match timing(trigger).rsplit(' ').next() {
        Some("DELETE") => key.on_delete == Some(CascadeAction::Cascade),
        Some("UPDATE") => key.on_update.is_some() || key.on_delete == Some(CascadeAction::SetNull),
        _ => false,
    }
}

/// True unless the key has changed the row.
fn is_direct(key: &Cascade, is_update: bool) -> String {
    let columns: Vec<String> = key.columns.iter().map(|c| quote_identifier(c)).collect();
    let mut reasons: Vec<String> = columns.iter().map(|c| format!("OLD.{c} IS NULL")).collect();
    if is_update {
        let same: Vec<String> = columns.iter().map(|c| format!("OLD.{c} <=> NEW.{c}")).collect();
        reasons.push(format!("({})", same.join(" AND ")));
    }
    let pairs = key.parent_columns.iter().zip(&columns);
    let matches: Vec<String> = pairs
        .map(|(parent, child)| format!("{PARENT_ALIAS}.{} = OLD.{child}", quote_identifier(parent)))
        .collect();
    reasons.push(format!(
        "EXISTS (SELECT 1 FROM {} AS {PARENT_ALIAS} WHERE {})",
        key.parent,
        matches.join(" AND ")
    ));
    format!("({})", reasons.join(" OR "))
}

/// Rewrites a trigger to do nothing for rows that these keys change.
pub(crate) fn with_cascade_guard(trigger: &ProgramDefinition, keys: &[Cascade]) -> Option<ProgramDefinition> {
    let parts = RoutineParts::parse(trigger)?;
    let last = parts.body().iter().rev().find(|t| !t.is(";"))?;
    let (header, body) = trigger
        .statement
        .get(..last.end())?
        .split_at_checked(parts.body().first()?.start)?;
    let is_update = parts.timing().ends_with("UPDATE");
    let conditions: Vec<String> = keys.iter().map(|key| is_direct(key, is_update)).collect();
    Some(ProgramDefinition {
        statement: format!("{header}IF {} THEN {body}; END IF", conditions.join(" AND ")),
        ..trigger.clone()
    })
}

/// Undoes [`with_cascade_guard`]; `None` for any other trigger.
pub(crate) fn without_cascade_guard(trigger: &ProgramDefinition) -> Option<ProgramDefinition> {
    let parts = RoutineParts::parse(trigger)?;
    let body = parts.body();
    let first = body.first().filter(|t| t.is("IF"))?;
    let then = body.iter().position(|t| t.is("THEN"))?;
    let end = body.iter().rposition(|t| !t.is(";"))?;
    let [inner @ .., semicolon, _, last] = body.get(then + 1..=end)? else {
        return None;
    };
    if !body.iter().take(then).any(|t| t.is(PARENT_ALIAS)) || !semicolon.is(";") || !last.is("IF") {
        return None;
    }
    let header = trigger.statement.get(..first.start)?;
    let inner = trigger.statement.get(inner.first()?.start..semicolon.start)?;
    Some(ProgramDefinition {
        statement: format!("{header}{inner}"),
        ..trigger.clone()
    })
}

#[cfg(test)]
mod tests {
    use oms_core::TableName;

    use super::*;

    #[test]
    fn a_trigger_ignores_cascaded_rows_and_comes_back_as_it_was() {
        let trigger = |event: &str| ProgramDefinition {
            kind: "trigger".into(),
            statement: format!("CREATE TRIGGER t AFTER {event} ON line FOR EACH ROW IF a THEN DO 1; END IF"),
            ..ProgramDefinition::default()
        };
        let key = Cascade {
            name: "k".into(),
            columns: vec!["p".into()],
            parent: TableName::new("d", "parent"),
            parent_columns: vec!["id".into()],
            on_delete: Some(CascadeAction::SetNull),
            on_update: None,
        };
        let fired = ["INSERT", "UPDATE", "DELETE"].map(|event| is_fired_by(&trigger(event), &key));
        assert_eq!(fired, [false, true, false]);
        let changed = with_cascade_guard(&trigger("UPDATE"), &[key]).unwrap();
        assert_eq!(
            changed.statement,
            "CREATE TRIGGER t AFTER UPDATE ON line FOR EACH ROW IF (OLD.`p` IS NULL OR (OLD.`p` <=> NEW.`p`) OR EXISTS (SELECT 1 \
             FROM `d`.`parent` AS omsnode_parent WHERE omsnode_parent.`id` = OLD.`p`)) THEN IF a THEN DO 1; END IF; END IF"
        );
        assert_eq!(without_cascade_guard(&changed), Some(trigger("UPDATE")));
        assert_eq!(without_cascade_guard(&trigger("UPDATE")), None);
    }
}
