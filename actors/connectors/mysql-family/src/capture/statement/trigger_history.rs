//! Reconstructs triggers from the DDL in a range of the log. Pure.
//!
//! The catalog is not enough: it shows only current triggers, and none to an account without the TRIGGER privilege.

use std::{collections::HashSet, sync::Arc};

use oms_core::TableName;

use super::{
    access::{ChangeKinds, ObjectAccess},
    from_object_kind,
    tokens::{Token, after_any, qualified},
};

/// How many tables, databases and triggers are remembered, each.
const MAX_ENTRIES: usize = 20_000;
const IF_EXISTS: [&str; 3] = ["IF", "NOT", "EXISTS"];

/// A trigger, as far as its writes matter.
#[derive(Clone, Debug)]
pub(super) struct Trigger {
    pub(crate) name: TableName,
    pub(crate) table: TableName,
    pub(super) fired_by: ChangeKinds,
    pub(crate) access: Arc<ObjectAccess>,
}

impl Trigger {
    /// Reads a CREATE TRIGGER that ran with this default database.
    pub(crate) fn parse(database: &str, tokens: &[Token]) -> Option<Self> {
        let rest = after_any(from_object_kind(tokens.get(1..)?).get(1..)?, &IF_EXISTS);
        let (name, rest) = qualified(rest, database)?;
        let (events, rest) = rest.split_at(rest.iter().position(|t| t.is("ON"))?);
        let (table, body) = qualified(rest.get(1..)?, &name.database)?;
        Some(Self {
            name: TableName::new(&table.database, name.table),
            fired_by: ChangeKinds::from_keywords(events),
            access: Arc::new(ObjectAccess::of_body(&table.database, body)),
            table,
        })
    }
}

/// The triggers that were created in a range of the log, and the tables that are known to have no others.
#[derive(Debug, Default)]
pub(super) struct TriggerHistory {
    /// The tables that were created in the range. Their names must match exactly, while those of triggers' tables match in
    /// any case: both choices err towards stopping the capture.
    tables: HashSet<TableName>,
    databases: HashSet<String>,
    triggers: Vec<Trigger>,
}

fn equal_ignoring_case(a: &TableName, b: &TableName) -> bool {
    a.table.to_lowercase() == b.table.to_lowercase() && a.database.to_lowercase() == b.database.to_lowercase()
}

impl TriggerHistory {
    /// Whether every trigger of a table is known. `exists`: it is a base table now.
    pub(super) fn knows(&self, table: &TableName, exists: bool) -> bool {
        // A table with triggers cannot be renamed into another database.
        self.tables.contains(table) || exists && self.databases.contains(&table.database)
    }

    pub(super) fn triggers_on<'h>(&'h self, table: &'h TableName) -> impl Iterator<Item = &'h Trigger> {
        self.triggers
            .iter()
            .filter(move |trigger| equal_ignoring_case(&trigger.table, table))
    }

    /// Takes the next statement of the log. `None`: it could not be read.
    pub(crate) fn accept(&mut self, database: &str, tokens: Option<&[Token]>) {
        if tokens
            .and_then(|tokens| self.apply_ddl(database, tokens))
            .is_none()
        {
            self.tables.clear();
            self.databases.clear();
        }
    }

    /// Tracks one statement. `None`: it may have created a trigger that is not noted.
    fn apply_ddl(&mut self, database: &str, tokens: &[Token]) -> Option<()> {
        let [verb, after @ ..] = tokens else {
            return Some(());
        };
        let [kind, rest @ ..] = from_object_kind(after) else {
            return Some(());
        };

        let is_temporary = after.iter().take(3).any(|t| t.is("TEMPORARY"));
        // With IF NOT EXISTS, the object may be older than the range.
        let is_certain = !rest.first().is_some_and(|t| t.is("IF"));
        let name = qualified(after_any(rest, &IF_EXISTS), database).map(|(name, _)| name);

        if verb.is("CREATE") && kind.is("TRIGGER") {
            (self.triggers.len() < MAX_ENTRIES).then_some(())?;
            self.triggers.push(Trigger::parse(database, tokens)?);
        } else if verb.is("DROP") && kind.is("TRIGGER") {
            let name = name?;
            self.triggers.retain(|trigger| trigger.name != name);
        } else if verb.is("CREATE") && kind.is("TABLE") && is_certain && !is_temporary {
            let name = name?;
            self.triggers.retain(|trigger| trigger.table != name);
            if self.tables.len() < MAX_ENTRIES {
                self.tables.insert(name);
            }
        } else if verb.is("CREATE") && kind.is("VIEW") {
            self.tables.remove(&name?);
        } else if verb.is("CREATE") && kind.is_any(&["DATABASE", "SCHEMA"]) && is_certain {
            if self.databases.len() < MAX_ENTRIES {
                self.databases.insert(name?.table);
            }
        } else if verb.is_any(&["RENAME", "ALTER"]) && tokens.iter().any(|t| t.is("RENAME")) {
            self.apply_rename(database, rest)?;
        }
        Some(())
    }

    /// Triggers go with their table: any of the names may have those of any other now.
    fn apply_rename(&mut self, database: &str, mut tokens: &[Token]) -> Option<()> {
        let mut names = Vec::new();
        while let [_, after @ ..] = tokens {
            let found = qualified(tokens, database);
            tokens = found.as_ref().map_or(after, |(_, rest)| rest);
            names.extend(found.map(|(name, _)| name));
        }
        self.tables
            .retain(|table| !names.iter().any(|name| equal_ignoring_case(name, table)));

        let moved: Vec<Trigger> = names
            .iter()
            .flat_map(|name| self.triggers_on(name))
            .cloned()
            .collect();
        for trigger in moved {
            for name in names.iter().filter(|name| !name.table.eq_ignore_ascii_case("TO")) {
                if !self
                    .triggers_on(name)
                    .any(|known| Arc::ptr_eq(&known.access, &trigger.access))
                {
                    (self.triggers.len() < MAX_ENTRIES).then_some(())?;
                    self.triggers.push(Trigger {
                        table: name.clone(),
                        ..trigger.clone()
                    });
                }
            }
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::{super::tokens::tokenize, *};

    fn history(statements: &[&str]) -> TriggerHistory {
        let mut history = TriggerHistory::default();
        for statement in statements {
            history.accept("o", tokenize(statement, 0).as_deref());
        }
        history
    }

    const TRIGGER: &str =
        "CREATE DEFINER=`a`@`%` TRIGGER g AFTER INSERT ON x FOR EACH ROW UPDATE d.t SET a = 1";

    #[test]
    fn only_tables_that_were_certainly_created_are_known() {
        let x = TableName::new("o", "x");
        assert!(history(&["CREATE TABLE x (a INT)"]).knows(&x, false));
        assert!(history(&["CREATE DATABASE o"]).knows(&x, true));
        for statements in [
            &[
                "CREATE TABLE IF NOT EXISTS x (a INT)",
                "CREATE DATABASE IF NOT EXISTS o",
            ],
            &["CREATE TEMPORARY TABLE x (a INT)", TRIGGER],
            &["CREATE TABLE x (a INT)", "RENAME TABLE x TO y, z TO x"],
            &["CREATE TABLE x (a INT)", "CREATE TRIGGER 'unclosed"],
        ] {
            assert!(!history(statements).knows(&x, true), "{statements:?}");
        }
    }

    #[test]
    fn triggers_come_go_and_move() {
        let count = |statements: &[&str], table: &str| {
            history(statements)
                .triggers_on(&TableName::new("o", table))
                .count()
        };
        assert_eq!(count(&[TRIGGER], "X"), 1);
        assert_eq!(count(&[TRIGGER, "DROP TRIGGER IF EXISTS o.g"], "x"), 0);
        assert_eq!(count(&[TRIGGER, "ALTER TABLE x RENAME TO y"], "y"), 1);
        assert_eq!(
            count(&[TRIGGER, "DROP TABLE x", "CREATE TABLE x (a INT)"], "x"),
            0
        );
    }
}
