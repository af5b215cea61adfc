//! Determines which cascading foreign keys a project can reproduce at the destination.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use oms_core::{Cascade, CascadeAction, Failure, TableName, TablePair, TableSchema, codes};
use oms_transform::TableTransform;

/// The project settings that determine whether a foreign key's actions can be reproduced at the destination. Both the
/// precheck and the running components use it, so DDL and the removal of objects are subject to the precheck's rules.
#[derive(Clone, Debug, Default)]
pub struct CascadeScope {
    /// Filters and choices of columns and changes.
    pub choices: BTreeMap<TableName, TableTransform>,
    /// Tables that share their destination with others.
    pub merged: BTreeSet<TableName>,
    /// Why no key at all can be reproduced. Such a project reports their actions instead.
    pub obstacle: Option<&'static str>,
    /// The user has accepted that keys which cannot be reproduced are not.
    pub accepted: bool,
}

impl CascadeScope {
    /// The keys of these tables, which are all of the project's, that cannot be reproduced: each with its name and the reason.
    pub fn refused<'t>(&self, tables: impl Iterator<Item = &'t TableSchema> + Clone) -> Vec<String> {
        let selected = tables.clone().map(|table| &table.name).collect();
        let mut refused = Vec::new();
        for table in tables {
            for key in &table.cascades {
                if let Err(why) = self.seen(&table.name, key, &selected) {
                    refused.push(format!("`{}` of {} ({why})", key.name, table.name));
                }
            }
        }
        refused
    }

    /// The pairs with just the keys that are to be reproduced, under the names that their columns have in the pairs.
    ///
    /// # Errors
    /// `OMS-DST-0014` names the keys that cannot be, unless that is accepted or none can be.
    pub fn reproduced(&self, pairs: &[TablePair]) -> Result<Vec<TablePair>, Failure> {
        let selected = pairs.iter().map(|pair| &pair.source.name).collect();
        let must_reproduce = !self.accepted && self.obstacle.is_none();

        let mut reproduced = pairs.to_vec();
        for pair in &mut reproduced {
            let table = &pair.source;
            let keys = table
                .cascades
                .iter()
                .map(|key| self.seen(&table.name, key, &selected));
            // The sink keeps its plan for a schema that stays shared.
            if keys.clone().all(|key| matches!(key, Ok(Cow::Borrowed(_)))) {
                continue;
            }

            let keys: Vec<Cascade> = keys.flatten().map(Cow::into_owned).collect();
            if must_reproduce && keys.len() < table.cascades.len() {
                let refused = self.refused(pairs.iter().map(|pair| &*pair.source));
                return Err(Failure::new(
                    codes::dst::CASCADE_NOT_REPRODUCIBLE,
                    refused.join(", "),
                ));
            }
            if keys != table.cascades {
                Arc::make_mut(&mut pair.source).cascades = keys;
            }
        }
        Ok(reproduced)
    }

    fn seen<'k>(
        &self,
        child: &TableName,
        key: &'k Cascade,
        selected: &BTreeSet<&TableName>,
    ) -> Result<Cow<'k, Cascade>, String> {
        let parent = &key.parent;
        if let Some(obstacle) = self.obstacle {
            return Err(obstacle.to_owned());
        }
        if let Some(table) = [child, parent].into_iter().find(|t| self.merged.contains(t)) {
            return Err(format!("{table} is merged with other tables"));
        }
        if !selected.contains(parent) {
            return Err(format!("its parent {parent} is not selected"));
        }
        if self.choices.get(parent).is_some_and(|c| c.filter.is_some()) {
            return Err(format!("its parent {parent} is filtered"));
        }
        let updates = key.on_update.is_some() || key.on_delete == Some(CascadeAction::SetNull);
        if let Some(choice) = self.choices.get(child).filter(|_| updates)
            && let Some(column) = choice
                .columns_read()
                .iter()
                .find(|c| contains_column(&key.columns, c))
        {
            return Err(format!(
                "a filter or an added column reads `{column}`, which the key changes"
            ));
        }
        if !self.choices.contains_key(child) && !self.choices.contains_key(parent) {
            return Ok(Cow::Borrowed(key));
        }
        Ok(Cow::Owned(Cascade {
            columns: self.destination_columns(child, &key.columns)?,
            parent_columns: self.destination_columns(parent, &key.parent_columns)?,
            ..key.clone()
        }))
    }

    /// The names under which columns move, with all their changes.
    fn destination_columns(&self, table: &TableName, columns: &[String]) -> Result<Vec<String>, String> {
        let Some(choice) = self.choices.get(table) else {
            return Ok(columns.to_vec());
        };
        if !choice.changes.is_all() {
            return Err(format!("`dml` leaves out changes of {table}"));
        }
        let moved = |column: &String| {
            if contains_column(&choice.omitted, column)
                || !(choice.columns.is_empty() || contains_column(&choice.columns, column))
            {
                return Err(format!("column `{column}` of {table} does not move"));
            }
            let renamed = choice.renamed.iter().find(|(from, _)| same(from, column));
            Ok(renamed.map_or(column, |(_, to)| to).clone())
        };
        columns.iter().map(moved).collect()
    }
}

fn same(a: &str, b: &str) -> bool {
    a.to_lowercase() == b.to_lowercase()
}

fn contains_column(columns: &[String], column: &str) -> bool {
    columns.iter().any(|c| same(c, column))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(table: &str) -> TableName {
        TableName::new("d", table)
    }

    fn judged(table: &str, choice: TableTransform, on_delete: CascadeAction) -> Result<Cascade, String> {
        let scope = CascadeScope {
            choices: [(name(table), choice)].into(),
            ..CascadeScope::default()
        };
        let key = Cascade {
            name: "k".into(),
            columns: vec!["p".into()],
            parent: name("parent"),
            parent_columns: vec!["id".into()],
            on_delete: Some(on_delete),
            on_update: None,
        };
        scope
            .seen(&name("child"), &key, &[&name("child"), &name("parent")].into())
            .map(Cow::into_owned)
    }

    #[test]
    fn only_choices_that_hide_an_action_refuse_a_key() {
        let filter = |text: &str| TableTransform {
            filter: Some(text.into()),
            ..TableTransform::default()
        };
        assert!(judged("child", filter("p > 1"), CascadeAction::Cascade).is_ok());
        assert!(judged("child", filter("v > 1"), CascadeAction::SetNull).is_ok());
        let why = judged("child", filter("P > 1"), CascadeAction::SetNull).unwrap_err();
        assert!(why.contains("which the key changes"), "{why}");
        let why = judged("parent", filter("id > 1"), CascadeAction::Cascade).unwrap_err();
        assert!(why.contains("is filtered"), "{why}");
        let omitted = TableTransform {
            omitted: vec!["p".into()],
            ..TableTransform::default()
        };
        let why = judged("child", omitted, CascadeAction::Cascade).unwrap_err();
        assert!(why.contains("does not move"), "{why}");
    }

    #[test]
    fn keys_follow_renamed_columns() {
        let renamed = TableTransform {
            renamed: vec![("ID".into(), "number".into())],
            ..TableTransform::default()
        };
        let key = judged("parent", renamed, CascadeAction::Cascade).unwrap();
        assert_eq!(
            (key.columns, key.parent_columns),
            (vec!["p".into()], vec!["number".into()])
        );
    }
}
