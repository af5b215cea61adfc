//! The schema comparison that verification runs before it compares rows.

use std::collections::BTreeMap;

use async_trait::async_trait;
use oms_core::{Failure, TableName, TableNameMapping};
use oms_proto::v1::SchemaObject;
use oms_schema::{AlterScope, ColumnHistory, PlannedChange, TableDefinition};

/// Compares the set of tables and their definitions between the source and the destination.
#[async_trait]
pub trait SchemaCheck: Send + Sync {
    /// Reads the current state of both sides and modifies neither. Anything that is permanently unreadable is reported
    /// in the remarks.
    ///
    /// # Errors
    /// Connection errors.
    async fn compare(&self) -> Result<SchemaFindings, Failure>;

    /// Plans how the destination's tables get the source's changes, from the present state of both catalogs: after an
    /// interruption, what is left. Tables that have not changed may be omitted. Read-only.
    async fn alterations(&self, _tables: &AlteredTables) -> Result<Vec<TableAlteration>, Failure> {
        Ok(Vec::new())
    }
}

/// The tables of [`SchemaCheck::alterations`].
#[derive(Debug)]
pub struct AlteredTables {
    /// The column histories, by source table name.
    pub histories: BTreeMap<TableName, ColumnHistory>,
    /// The definitions that replication has given tables, by their names at the destination. Others have that of schema migration.
    pub applied: BTreeMap<TableName, TableDefinition>,
    /// The project's objects, as schema migration has recorded them.
    pub objects: Vec<SchemaObject>,
    /// The changes that may be made.
    pub scope: AlterScope,
}

/// The outstanding changes of a destination table.
#[derive(Debug)]
pub struct TableAlteration {
    /// The table's names.
    pub names: TableNameMapping,
    /// The source's present definition, converted.
    pub wanted: TableDefinition,
    /// The baseline before the changes.
    pub baseline: TableDefinition,
    /// The changes.
    pub changes: Vec<PlannedChange>,
    /// Why the table cannot follow in place.
    pub refusal: Option<String>,
    /// The clauses of the indexes that the user has made there.
    pub own_indexes: Vec<String>,
    /// What the conversion loses.
    pub losses: Vec<oms_schema::ConversionNote>,
}

/// The schema differences between the source and the destination.
#[derive(Clone, Debug, Default)]
pub struct SchemaFindings {
    /// Tables that the selection covers and the project does not list, and that the destination has: their rows are compared.
    pub unlisted: Vec<TableNameMapping>,
    /// The tables that the destination lacks.
    pub missing: Vec<TableNameMapping>,
    /// The schema differences, by the table's name at the source.
    pub differing: BTreeMap<TableName, String>,
    /// The tables of which the destination lacks a partition. They have a remark.
    pub lacking_partitions: Vec<TableName>,
    /// Differences that are the user's decision or do no harm, and what could not be compared.
    pub remarks: Vec<String>,
}

impl SchemaFindings {
    /// Whether the sides are not equal.
    pub fn differ(&self) -> bool {
        !self.missing.is_empty() || !self.differing.is_empty()
    }

    /// Keeps the differences that were there before the destination caught up, too. The others may be DDL that is still to be applied.
    pub fn confirmed_by(mut self, earlier: &Self) -> Self {
        let mut changing = Vec::new();
        self.missing.retain(|table| {
            let same = earlier.missing.contains(table);
            changing.extend((!same).then(|| table.source.clone()));
            same
        });
        self.differing.retain(|table, _| {
            let same = earlier.differing.contains_key(table);
            changing.extend((!same).then(|| table.clone()));
            same
        });
        let remark = |table| format!("{table} was created or altered just now: verify again");
        self.remarks.extend(changing.iter().map(remark));
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_outlasts_the_barrier_is_a_difference() {
        let findings = |names: &[&str]| SchemaFindings {
            differing: names
                .iter()
                .map(|n| (TableName::new("d", *n), String::new()))
                .collect(),
            ..SchemaFindings::default()
        };
        let found = findings(&["stays", "new"]).confirmed_by(&findings(&["stays", "applied"]));
        assert_eq!(found.differing, findings(&["stays"]).differing);
        assert_eq!(found.remarks.len(), 1);
    }
}
