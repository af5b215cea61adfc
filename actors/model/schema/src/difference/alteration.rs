//! Plans the statements that give a destination table the source's changes since its baseline, and leave the user's alone.

use std::collections::BTreeSet;

use oms_core::TableName;

use super::{
    ChangeOrigin, Difference, TablePart, drift,
    element::{Element, elements},
};
use crate::{
    DefaultValue, DestinationTraits, Flavor, ForeignKeyDefinition, TableDefinition, UNFINISHED_COLUMN,
    add_column, definition::same_name, syntax::identifier, track,
};

/// What a source that logs no DDL knows about a table's columns beyond their definitions. Changes stay listed after they are made.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ColumnHistory {
    /// The added columns, each with the value of the rows that were there; `None` if no literal says it.
    pub added: Vec<(String, Option<DefaultValue>)>,
    /// The dropped columns, each with a number that no other column of the project has.
    pub dropped: Vec<(String, u64)>,
    /// Former names, each with the present one.
    pub renamed: Vec<(String, String)>,
    /// The columns whose type has changed.
    pub retyped: Vec<String>,
}

/// The changes that may be made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AlterScope {
    /// Only the added and dropped columns of the history.
    Columns,
    /// Defaults, indexes and constraints.
    Constraints,
    /// All that keeps the values.
    InPlace,
    /// Anything, because all rows are copied afterwards.
    Emptied,
}

/// When a change is made. The stages of all tables run together, because foreign keys join tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ChangeStage {
    /// First, since a foreign key holds on to indexes and types.
    DropForeignKey,
    /// The table accepts more than before. This must precede the rows that need it.
    Relax,
    /// The table may accept less. This must follow all earlier changes of rows.
    Restrict,
    /// Last.
    AddForeignKey,
}

/// The statements that remove one difference.
#[derive(Clone, Debug)]
pub struct PlannedChange {
    /// The element before and after.
    pub difference: Difference,
    /// When the change is made.
    pub stage: ChangeStage,
    /// No rows may be applied between them.
    pub statements: Vec<String>,
}

/// The input of [`AlterRequest::plan`].
#[derive(Debug)]
pub struct AlterRequest<'a> {
    /// The table at the destination.
    pub name: &'a TableName,
    /// The source's present definition, converted.
    pub wanted: &'a TableDefinition,
    /// With the destination's names.
    pub history: &'a ColumnHistory,
    /// The columns of all tables whose types change.
    pub retyped: &'a BTreeSet<(TableName, String)>,
    /// The changes that may be made.
    pub scope: AlterScope,
    /// The server.
    pub destination: &'a DestinationTraits,
}

impl AlterRequest<'_> {
    /// Returns the changes in order, and brings `baseline` up to date with all but these.
    ///
    /// # Errors
    /// Why the table cannot follow in place.
    pub fn plan(
        &self,
        baseline: &mut TableDefinition,
        mut table: TableDefinition,
    ) -> Result<Vec<PlannedChange>, String> {
        let renames = self.rename_columns(baseline, &mut table);
        let mut changes = self.drop_dependents(baseline, &mut table, &renames);
        changes.extend(renames);
        // The later ones first: a generated column goes before those that it reads.
        for (name, _) in self.history.dropped.iter().rev() {
            let column = table.column(name).map(Element::from);
            changes.extend(column.map(|column| self.drop(column, &mut table)));
        }
        changes.extend(self.add_columns(baseline, &mut table)?);
        let found = drift(self.wanted, Some(baseline), &table);
        baseline.clone_from(self.wanted);
        let mut due = Vec::new();
        for mut difference in found
            .into_iter()
            .filter(|d| d.origin != ChangeOrigin::Destination)
        {
            baseline.replace(
                difference.part,
                difference.wanted.as_ref(),
                difference.former.as_ref(),
            );
            let Some(stage) = self.stage(&difference)? else {
                continue;
            };
            let is_constraint = difference.part >= TablePart::Check
                && difference.columns().is_none()
                && !difference.is_primary_key();
            if let Some(existing) = difference.existing.take_if(|_| is_constraint) {
                let mut dropped = self.drop(existing, &mut table);
                dropped.difference.former = difference.former.take();
                changes.insert(0, dropped);
            }
            if difference.wanted.is_some() || difference.existing.is_some() {
                due.push((stage, difference));
            }
        }
        due.sort_by_key(|(stage, _)| *stage);
        for (stage, difference) in due {
            let mut statements = difference.apply(self.name, &mut table, self.destination);
            if let Some(add) = statements
                .last_mut()
                .filter(|_| difference.part == TablePart::Column && difference.existing.is_none())
            {
                let before = self
                    .wanted
                    .columns
                    .iter()
                    .take_while(|c| c.name != difference.name())
                    .filter(|c| table.column(&c.name).is_some())
                    .last();
                add.push_str(
                    &before.map_or(" FIRST".to_owned(), |c| format!(" AFTER {}", identifier(&c.name))),
                );
            }
            changes.push(PlannedChange {
                difference,
                stage,
                statements,
            });
        }
        changes.retain(|change| !change.statements.is_empty());
        Ok(changes)
    }

    /// `None`: the difference is left to the user, or to the switchover.
    fn stage(&self, difference: &Difference) -> Result<Option<ChangeStage>, String> {
        let is_emptied = self.scope == AlterScope::Emptied;
        let is_generated = difference
            .wanted
            .iter()
            .chain(&difference.existing)
            .any(|e| e.column().is_some_and(|c| c.generated.is_some()));
        Ok(Some(match (difference.part, difference.columns()) {
            (part, _)
                if self.scope == AlterScope::Columns
                    || self.scope == AlterScope::Constraints && part < TablePart::Default =>
            {
                return Ok(None);
            }
            (TablePart::Type, Some((wanted, existing))) if wanted.holds(existing) => ChangeStage::Relax,
            _ if difference.origin == ChangeOrigin::Both => return Ok(None),
            (TablePart::Type, Some((wanted, existing))) if existing.holds(wanted) => ChangeStage::Restrict,
            (TablePart::Type | TablePart::Generation, _) if !is_emptied => {
                return Err(format!("statements cannot convert its values: {difference}"));
            }
            (TablePart::Nullability, Some((wanted, _))) if wanted.nullable => ChangeStage::Relax,
            (TablePart::Column, _) if !is_emptied && !is_generated => return Ok(None),
            (TablePart::Column | TablePart::Collation, _) => ChangeStage::Relax,
            (TablePart::ForeignKey, _) => ChangeStage::AddForeignKey,
            _ => ChangeStage::Restrict,
        }))
    }

    fn drop(&self, element: Element, table: &mut TableDefinition) -> PlannedChange {
        let difference = Difference::new(element.part(), None, Some(element));
        PlannedChange {
            stage: if difference.part == TablePart::ForeignKey {
                ChangeStage::DropForeignKey
            } else {
                ChangeStage::Relax
            },
            statements: difference.apply(self.name, table, self.destination),
            difference,
        }
    }

    /// Drops the constraints and indexes of dropped columns, and those that servers refuse a change for. The latter are added again.
    fn drop_dependents(
        &self,
        baseline: &mut TableDefinition,
        table: &mut TableDefinition,
        renames: &[PlannedChange],
    ) -> Vec<PlannedChange> {
        let (mut changes, wanted) = (Vec::new(), elements(self.wanted));
        let retyped = self
            .retyped
            .iter()
            .filter(|(name, _)| name == self.name)
            .map(|(_, column)| column.as_str());
        let changed: Vec<&str> = retyped
            .chain(renames.iter().map(|rename| rename.difference.name()))
            .collect();
        for element in elements(table).into_iter().rev() {
            let reads_changed = changed.iter().any(|column| element.reads(column));
            let is_in_the_way = match &element {
                Element::ForeignKey(key) => reads_changed || key.refers_to(self.retyped),
                Element::Index(index) => {
                    reads_changed
                        && index.whole_columns().is_none()
                        && self.destination.flavor == Flavor::OceanBase
                }
                _ => reads_changed && self.destination.flavor != Flavor::MariaDb,
            };
            if is_in_the_way && wanted.iter().any(|own| own.is_version_of(&element))
                || self
                    .history
                    .dropped
                    .iter()
                    .any(|(column, _)| element.reads(column))
            {
                baseline.replace(
                    element.part(),
                    elements(baseline)
                        .iter()
                        .find(|former| former.is_version_of(&element)),
                    None,
                );
                changes.push(self.drop(element, table));
            }
        }
        changes
    }

    fn rename_columns(
        &self,
        baseline: &mut TableDefinition,
        table: &mut TableDefinition,
    ) -> Vec<PlannedChange> {
        let mut changes = Vec::new();
        for names @ (old, new) in &self.history.renamed {
            let rename = |table: &mut TableDefinition| {
                let is_free = same_name(old, new) || table.column(new).is_none();
                let column = table.columns.iter_mut().find(|c| c.name == *old && is_free)?;
                let before = Element::from(&*column);
                column.name.clone_from(new);
                track::rename_columns(table, std::slice::from_ref(names));
                Some(Difference::new(
                    TablePart::Column,
                    table.column(new).map(Element::from),
                    Some(before),
                ))
            };
            rename(baseline);
            let statements = vec![format!(
                "ALTER TABLE {} RENAME COLUMN {} TO {}",
                self.name,
                identifier(old),
                identifier(new)
            )];
            changes.extend(rename(table).map(|difference| PlannedChange {
                difference,
                stage: ChangeStage::Relax,
                statements,
            }));
        }
        changes
    }

    fn add_columns(
        &self,
        baseline: &mut TableDefinition,
        table: &mut TableDefinition,
    ) -> Result<Vec<PlannedChange>, String> {
        let mut changes = Vec::new();
        for (name, value) in &self.history.added {
            let is_begun = table.column(name).is_some_and(|c| c.comment == UNFINISHED_COLUMN);
            let Some(mut column) = self
                .wanted
                .column(name)
                .filter(|_| is_begun || table.column(name).is_none())
                .cloned()
            else {
                continue;
            };
            let value = value
                .as_ref()
                .or(column.generated.is_some().then_some(&DefaultValue::Null));
            let value = value.ok_or_else(|| format!("it has no column {}, and omsnode cannot add it: the value of its existing rows cannot be translated", identifier(name)))?;
            if *value == DefaultValue::Null && column.generated.is_none() {
                // The updates that fill it are still to come.
                (column.nullable, column.default, column.auto_increment) = (true, None, false);
            }
            let statements = add_column(self.name, &column, value, self.destination)
                .into_iter()
                .skip(is_begun.into())
                .collect();
            let difference = Difference::new(TablePart::Column, Some(Element::from(&column)), None);
            for definition in [&mut *baseline, table] {
                definition.replace(TablePart::Column, None, difference.wanted.as_ref());
            }
            changes.push(PlannedChange {
                difference,
                stage: ChangeStage::Relax,
                statements,
            });
        }
        Ok(changes)
    }
}

impl ForeignKeyDefinition {
    /// The table that it refers to, if its definition is explicit.
    pub fn parent(&self) -> TableName {
        TableName::new(self.database.as_deref().unwrap_or_default(), &self.table)
    }

    /// Whether the foreign key refers to one of these columns.
    pub fn refers_to(&self, columns: &BTreeSet<(TableName, String)>) -> bool {
        self.referenced
            .iter()
            .any(|name| columns.contains(&(self.parent(), name.clone())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The clauses in their order, with `|` before each that waits for the earlier changes of rows.
    fn plan(wanted: &str, former: &str, existing: &str, history: ColumnHistory) -> Result<String, String> {
        let (name, destination) = (
            &TableName::new("d", "t"),
            &DestinationTraits::new(Flavor::MySql, Default::default(), Default::default()),
        );
        let of = |parts: &str| {
            TableDefinition::parse(&format!("CREATE TABLE `t` ({parts})"))
                .unwrap()
                .explicit("d", &str::to_owned)
        };
        let retyped = &history
            .retyped
            .iter()
            .map(|column| (name.clone(), column.clone()))
            .collect();
        let request = AlterRequest {
            name,
            wanted: &of(wanted),
            history: &history,
            retyped,
            scope: AlterScope::InPlace,
            destination,
        };
        let mut baseline = of(former);
        let mut changes = request.plan(&mut baseline, of(existing))?;
        changes.sort_by_key(|change| change.stage);
        for Difference {
            part, former, wanted, ..
        } in changes.iter().map(|change| &change.difference)
        {
            baseline.replace(*part, former.as_ref(), wanted.as_ref());
        }
        assert_eq!(crate::differences(request.wanted, &baseline), []);
        let shown = changes.iter().map(|c| {
            c.statements.concat().replace(
                "ALTER TABLE `d`.`t`",
                if c.stage >= ChangeStage::Restrict {
                    " |"
                } else {
                    ""
                },
            )
        });
        Ok(shown.collect::<String>().replace('`', "").trim().to_owned())
    }

    #[test]
    fn a_key_goes_at_once_and_comes_later_and_the_users_stays() {
        let found = plan(
            "`a` int, `b` int, UNIQUE KEY `u` (`a`, `b`)",
            "`a` int, `b` int, UNIQUE KEY `u` (`a`)",
            "`a` int, `b` int, UNIQUE KEY `u` (`a`), KEY `own` (`b`)",
            ColumnHistory::default(),
        );
        assert_eq!(found.unwrap(), "DROP INDEX u | ADD UNIQUE KEY u (a,b)");
    }

    #[test]
    fn a_column_that_is_filled_afterwards_gets_its_rules_afterwards() {
        let history = ColumnHistory {
            added: vec![("b".into(), Some(DefaultValue::Null))],
            ..Default::default()
        };
        let found = plan(
            "`a` int, `b` int NOT NULL DEFAULT 3",
            "`a` int",
            "`a` int",
            history,
        )
        .unwrap();
        assert_eq!(
            found.replace("int NULL", "int"),
            "ADD COLUMN b int | MODIFY COLUMN b int NOT NULL | ALTER COLUMN b SET DEFAULT 3"
        );
    }

    #[test]
    fn a_check_makes_way_for_a_wider_type_and_another_type_is_refused() {
        let table = |ty: &str| format!("`a` {ty} NOT NULL, CONSTRAINT `c` CHECK (`a` > 0)");
        let to = |ty| {
            plan(
                &table(ty),
                &table("int"),
                &table("int"),
                ColumnHistory {
                    retyped: vec!["a".into()],
                    ..Default::default()
                },
            )
        };
        assert_eq!(
            to("bigint").unwrap(),
            "DROP CHECK c MODIFY COLUMN a bigint NOT NULL | ADD CONSTRAINT c CHECK (a > 0)"
        );
        assert!(to("date").is_err());
    }
}
