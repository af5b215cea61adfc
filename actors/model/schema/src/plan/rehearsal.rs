//! Extracts from a migration plan the constructs and values to try at the destination before any row is copied.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{ObjectKind, TableName};

use super::{MigrationPlan, ObjectState, ValueTrial};
use crate::{
    ColumnDefinition, Construct, IndexKind, IndexPartKey, TableDefinition,
    syntax::{has_full_text_search, identifier},
};

/// The statements and values to try at the destination for a plan. Tables have their names at the destination.
#[derive(Clone, Debug, Default)]
pub struct RehearsalPlan {
    /// The constructs that the plan uses, each with its tables and views. One that only later DDL may bring has none.
    pub constructs: BTreeMap<Construct, BTreeSet<TableName>>,
    /// The tables that have deferred parts.
    pub deferred: BTreeMap<TableName, DeferredParts>,
    /// The column types and defaults.
    pub values: Vec<ValueTrial>,
}

/// The checks and indexes of a table that are created after its rows, and that name a function or a parser.
#[derive(Clone, Debug)]
pub struct DeferredParts {
    /// The table's columns and primary key, without any [`Construct`].
    pub table: TableDefinition,
    /// The parts.
    pub parts: Vec<DeferredPart>,
}

/// A check or an index that is created after the rows.
#[derive(Clone, Debug)]
pub struct DeferredPart {
    /// The part's kind and name, for people.
    pub label: String,
    /// The SQL that follows `ALTER TABLE … ADD`.
    pub clause: String,
    /// If the destination lacks one of these, the part is converted and `clause` is never executed.
    pub constructs: Vec<Construct>,
}

impl RehearsalPlan {
    /// Collects what a plan needs.
    pub fn of(plan: &MigrationPlan) -> Self {
        let mut found = Self {
            values: ValueTrial::of(plan),
            ..Self::default()
        };
        let mut tables = BTreeMap::new();
        // Tables precede their parts.
        for object in &plan.objects {
            let record = &object.record;
            let name = TableName::new(&record.name.database, &record.name.table);
            if let Some(table) = &object.definition {
                found.add(&name, Construct::of_table(table));
                tables.entry(name).or_insert(table);
                continue;
            }
            if record.name.kind == ObjectKind::View {
                let searches = record.statements.iter().any(|sql| has_full_text_search(sql));
                found.add(&name, searches.then_some(Construct::FullTextIndex));
                continue;
            }
            let Some(table) = tables.get(&name).filter(|_| record.state == ObjectState::Ready) else {
                continue;
            };
            let (kind, constructs) = match record.name.kind {
                ObjectKind::Check => {
                    found.add(&name, [Construct::Check]);
                    ("check", vec![Construct::Check])
                }
                ObjectKind::Index => {
                    let Some(index) = table.indexes.iter().find(|i| i.name == record.name.part) else {
                        continue;
                    };
                    let mut constructs = Construct::of_index(index);
                    if index.kind == IndexKind::FullText {
                        constructs.push(Construct::PostponedFullTextIndex);
                        found.add(&name, [Construct::PostponedFullTextIndex]);
                    }
                    let has_expression = index
                        .parts
                        .iter()
                        .any(|part| matches!(part.key, IndexPartKey::Expression(_)));
                    if !has_expression && index.parser.is_none() {
                        continue;
                    }
                    ("key", constructs)
                }
                ObjectKind::ForeignKey => {
                    let key = table.foreign_keys.iter().find(|key| key.name == record.name.part);
                    let is_non_unique = key.is_some_and(|key| {
                        let parent =
                            TableName::new(key.database.as_deref().unwrap_or(&name.database), &key.table);
                        tables
                            .get(&parent)
                            .is_some_and(|parent| !parent.has_unique_key_on(&key.referenced))
                    });
                    found.add(&name, is_non_unique.then_some(Construct::NonUniqueReference));
                    continue;
                }
                _ => continue,
            };
            let prefix = format!("ALTER TABLE {name} ADD ");
            let Some(clause) = record.statements.iter().find_map(|s| s.strip_prefix(&prefix)) else {
                continue;
            };
            let deferred = found.deferred.entry(name).or_insert_with(|| DeferredParts {
                table: bare_table(table),
                parts: Vec::new(),
            });
            deferred.parts.push(DeferredPart {
                label: format!("{kind} {}", identifier(&record.name.part)),
                clause: clause.to_owned(),
                constructs,
            });
        }
        found
    }

    /// Adds the constructs that the plan does not use, since replicated DDL may bring any of them.
    pub fn add_unused_constructs(&mut self) {
        for construct in Construct::ALL {
            self.constructs.entry(construct).or_default();
        }
    }

    /// Whether there is nothing to try.
    pub fn is_empty(&self) -> bool {
        self.constructs.is_empty() && self.deferred.is_empty() && self.values.is_empty()
    }

    fn add(&mut self, table: &TableName, constructs: impl IntoIterator<Item = Construct>) {
        for construct in constructs {
            self.constructs
                .entry(construct)
                .or_default()
                .insert(table.clone());
        }
    }
}

fn bare_table(table: &TableDefinition) -> TableDefinition {
    let column = |column: &ColumnDefinition| ColumnDefinition {
        default: None,
        auto_increment: false,
        invisible: false,
        check: None,
        srid: None,
        ..column.clone()
    };
    TableDefinition {
        columns: table.columns.iter().map(column).collect(),
        indexes: table.primary_key().into_iter().cloned().collect(),
        options: table.options.clone(),
        ..TableDefinition::default()
    }
}
