//! Gives older messages the columns that a consumer gives them, who applies the topic's DDL messages. Pure.

use std::{borrow::Cow, collections::BTreeMap};

use oms_schema::{AlterClause, ColumnDefinition, DdlStatement, Flavor, StatementContext};

use super::{fold::MessagePlace, json_object::JsonObject};

/// A message names neither its source's version nor its SQL mode, so the grammars of these servers are tried in turn.
const GRAMMARS: [(Flavor, u32); 3] = [
    (Flavor::MySql, 80_400),
    (Flavor::MariaDb, 110_800),
    (Flavor::OceanBase, 50_725),
];

/// A column's name before a statement, in lower case, and its name afterwards; `None` if it is dropped.
type NameChange = (String, Option<String>);

/// The changes of a statement, which all take effect at once.
#[derive(Debug, Default, PartialEq, Eq)]
struct ColumnChanges {
    names: Vec<NameChange>,
    /// The new columns that are not NULL in existing rows.
    added: Vec<ColumnDefinition>,
}

/// The statements that added, renamed or dropped columns of one table, by partition and offset.
///
/// Each partition that has rows of the table gets each statement, so offsets alone tell which rows precede it.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct ColumnHistory(BTreeMap<(u32, u64), ColumnChanges>);

fn parse(statement: &str) -> Option<DdlStatement> {
    let parse = |(flavor, version): (Flavor, u32), ansi_quotes: bool| {
        let mut context = StatementContext::new(flavor, version);
        context.database = Some("default".to_owned());
        context.ansi_quotes = ansi_quotes;
        DdlStatement::parse(statement, &context).ok()
    };
    GRAMMARS
        .into_iter()
        .find_map(|grammar| parse(grammar, false).or_else(|| parse(grammar, true)))
}

/// Whether a statement may move rows between this table and another, as a rename or an exchange of a partition does.
pub(super) fn may_move_rows(table: &str, statement: &str) -> bool {
    if !statement.to_lowercase().contains(&table.to_lowercase()) {
        return false;
    }

    match parse(statement) {
        Some(parsed @ (DdlStatement::RenameTable { .. } | DdlStatement::AlterTable(_))) => {
            let objects = parsed.objects();
            objects.len() > 1
                && objects
                    .iter()
                    .any(|name| name.table.to_lowercase() == table.to_lowercase())
        }
        parsed => parsed.is_none(),
    }
}

/// `None` unless the statement is an ALTER TABLE of this table.
fn column_changes(table: &str, statement: &str) -> Option<ColumnChanges> {
    let DdlStatement::AlterTable(alter) = parse(statement)? else {
        return None;
    };
    let change = |clause: &AlterClause| {
        let (old, new) = match clause {
            AlterClause::RenameColumn { old, new, .. } => (old, Some(new)),
            AlterClause::ChangeColumn { old, spec, .. } => (old, Some(&spec.column.name)),
            AlterClause::DropColumn { name, .. } => (name, None),
            _ => return None,
        };
        (new != Some(old)).then(|| (old.to_lowercase(), new.cloned()))
    };
    let added = |clause: &AlterClause| match clause {
        AlterClause::AddColumn { spec, .. } if spec.backfills() => Some(spec.column.clone()),
        _ => None,
    };

    (alter.table.table.to_lowercase() == table.to_lowercase()).then(|| ColumnChanges {
        names: alter.clauses.iter().filter_map(change).collect(),
        added: alter.clauses.iter().filter_map(added).collect(),
    })
}

impl ColumnHistory {
    /// Records the statement of a message about the table of this name at the source. One that cannot be parsed is left
    /// out, so the rows before it keep their names and differ.
    pub(super) fn record(&mut self, place: MessagePlace, table: &str, statement: &str) {
        if let Some(changes) =
            column_changes(table, statement).filter(|changes| *changes != ColumnChanges::default())
        {
            self.0.insert((place.partition, place.offset), changes);
        }
    }

    /// Whether a statement gives earlier rows a column that their messages lack.
    pub(super) fn changes_rows(&self) -> bool {
        let renames = |changes: &ColumnChanges| changes.names.iter().any(|(_, new)| new.is_some());
        self.0
            .values()
            .any(|changes| renames(changes) || !changes.added.is_empty())
    }

    /// The added columns that still exist, each with the place of its statement and its present name.
    pub(super) fn added_columns(&self) -> impl Iterator<Item = (MessagePlace, String, &ColumnDefinition)> {
        self.0.iter().flat_map(move |(&(partition, offset), changes)| {
            let place = MessagePlace {
                partition,
                offset,
                key_hash: 0,
            };
            let next = MessagePlace {
                offset: offset.saturating_add(1),
                ..place
            };
            let added = changes.added.iter();
            added.filter_map(move |column| Some((place, self.present_name(next, &column.name)?, column)))
        })
    }

    /// The statements that follow a message.
    fn after(&self, place: MessagePlace) -> impl Iterator<Item = &Vec<NameChange>> {
        let later = (place.partition, place.offset)..=(place.partition, u64::MAX);
        self.0.range(later).map(|(_, changes)| &changes.names)
    }

    /// Whether a column got one of these names after a message.
    pub(super) fn renames_to(&self, place: MessagePlace, names: &[String]) -> bool {
        self.after(place)
            .flatten()
            .any(|(_, new)| new.as_ref().is_some_and(|new| names.contains(new)))
    }

    /// The present name of a message's column; `None` if it was dropped.
    fn present_name(&self, place: MessagePlace, name: &str) -> Option<String> {
        let mut name = name.to_owned();
        for changes in self.after(place) {
            let lower = name.to_lowercase();
            if let Some((_, new)) = changes.iter().find(|(old, _)| *old == lower) {
                name = new.clone()?;
            }
        }
        Some(name)
    }

    /// A header that lists columns of a message, with their present names.
    pub(super) fn present_names(&self, place: MessagePlace, header: &str) -> String {
        let names = header
            .split(',')
            .filter_map(|name| self.present_name(place, name));
        names.collect::<Vec<_>>().join(",")
    }

    /// An image with the present names of its columns.
    pub(super) fn present_image<'i, 'a>(
        &self,
        place: MessagePlace,
        image: &'i JsonObject<'a>,
    ) -> Cow<'i, JsonObject<'a>> {
        if self.after(place).next().is_none() {
            return Cow::Borrowed(image);
        }
        let mut present = JsonObject::default();
        for (name, value) in &image.0 {
            let Some(name) = self.present_name(place, name) else {
                continue;
            };
            // The statement that freed the name is missing, so a consumer cannot apply the rename either.
            if present.get(&name).is_some() {
                return Cow::Borrowed(image);
            }
            present.0.push((name, *value));
        }
        Cow::Owned(present)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_renames_and_exchanges_of_a_table_move_its_rows() {
        for (statement, expected) in [
            ("RENAME TABLE old TO t", true),
            ("ALTER TABLE old RENAME TO T", true),
            ("ALTER TABLE p EXCHANGE PARTITION p0 WITH TABLE t", true),
            ("RENAME TABLE t1 TO t2", false),
            ("ALTER TABLE t RENAME COLUMN a TO b", false),
        ] {
            assert_eq!(may_move_rows("t", statement), expected, "{statement}");
        }
    }

    fn place(partition: u32, offset: u64) -> MessagePlace {
        MessagePlace {
            partition,
            offset,
            ..MessagePlace::default()
        }
    }

    /// Statements at the offsets 10, 11 and so on of partition 0.
    fn history(statements: &[&str]) -> ColumnHistory {
        let mut history = ColumnHistory::default();
        for (offset, statement) in (10..).zip(statements) {
            history.record(place(0, offset), "t", statement);
        }
        history
    }

    const ROW: &str = r#"{"a":1,"b":2}"#;

    fn read(history: &ColumnHistory, place: MessagePlace) -> String {
        let image = JsonObject::parse(ROW).unwrap();
        history.present_image(place, &image).text()
    }

    #[test]
    fn older_images_get_the_present_names() {
        let after = |statements: &[&str]| read(&history(statements), place(0, 1));
        for rename in [
            "ALTER TABLE t RENAME COLUMN a TO c",
            "/* job */ alter table `d`.`t` change `A` `c` BIGINT NOT NULL",
            r#"ALTER TABLE "t" RENAME COLUMN "a" TO "c""#,
        ] {
            assert_eq!(after(&[rename]), r#"{"c":1,"b":2}"#, "{rename}");
        }
        let swap = "ALTER TABLE t CHANGE a b INT, CHANGE b a INT";
        assert_eq!(after(&[swap]), r#"{"b":1,"a":2}"#);
        assert_eq!(after(&[swap, swap]), ROW);
        let reuse = "ALTER TABLE t RENAME COLUMN a TO b";
        assert_eq!(after(&["ALTER TABLE t DROP b", reuse]), r#"{"b":1}"#);
        for without_effect in [
            reuse,
            "ALTER TABLE u RENAME COLUMN a TO c",
            "ALTER TABLE t RENAME COLUMN",
        ] {
            assert_eq!(after(&[without_effect]), ROW, "{without_effect}");
        }
    }

    #[test]
    fn a_rename_concerns_only_earlier_messages_of_its_partition() {
        let renamed = history(&["ALTER TABLE t RENAME COLUMN a TO c"]);
        let key = ["c".to_owned()];
        assert!(renamed.changes_rows() && renamed.renames_to(place(0, 9), &key));
        assert_eq!(renamed.present_names(place(0, 9), "a,b"), "c,b");
        for other in [place(0, 11), place(1, 9)] {
            assert_eq!(read(&renamed, other), ROW);
            assert!(!renamed.renames_to(other, &key));
        }
        assert!(!history(&["ALTER TABLE t CHANGE a a BIGINT, DROP b"]).changes_rows());
    }

    #[test]
    fn added_columns_with_a_value_are_known_by_their_present_names() {
        let history = history(&[
            "ALTER TABLE t ADD c INT DEFAULT 5, ADD d INT, ADD e INT NOT NULL",
            "ALTER TABLE t RENAME COLUMN c TO f, DROP e",
        ]);
        let added: Vec<_> = history
            .added_columns()
            .map(|(at, name, _)| (at.offset, name))
            .collect();
        assert_eq!(added, [(10, "f".to_owned())]);
    }
}
