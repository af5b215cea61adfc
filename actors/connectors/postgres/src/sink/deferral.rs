//! Defers a table's unique indexes and exclusion constraints to the commit, for changes that are valid only together.
//!
//! A source of net changes orders them by its own unique keys. Where PostgreSQL has another, such as a partial index, no order may be
//! valid. The changed rows then wait in a temporary table, where all changes of them are applied, and return before the commit.

use std::{collections::BTreeSet, sync::Arc};

use oms_core::{ApplyMode, Failure, RowOp, TablePair};

use super::{plan::TablePlan, statements::StatementBatch};
use crate::{
    catalog::{Index, RelationKind, Table},
    connection::Session,
    sql,
};

/// The tables among these that have an exclusion constraint.
pub(super) async fn with_exclusions(session: &Session, tables: &[u32]) -> Result<BTreeSet<u32>, Failure> {
    let query = "SELECT conrelid FROM pg_constraint WHERE contype = 'x' AND conrelid = ANY ($1::oid[])";
    let rows = session.rows(query, &[&tables]).await?;
    rows.iter().map(|row| session.get(row, 0)).collect()
}

/// The relations with a trigger or rule that acts also on replicated rows. It would take a row that moves for a deleted one.
pub(super) async fn with_replica_triggers(session: &Session) -> Result<BTreeSet<u32>, Failure> {
    let query = "SELECT tgrelid FROM pg_trigger WHERE tgenabled IN ('A', 'R') \
        UNION SELECT ev_class FROM pg_rewrite WHERE ev_enabled IN ('A', 'R')";
    let rows = session.rows(query, &[]).await?;
    rows.iter().map(|row| session.get(row, 0)).collect()
}

/// The statements that defer the constraints of one table.
pub(super) struct ConstraintDeferral {
    /// The unique indexes that the source has, too. No order of changes explains a violation of these.
    ordered: BTreeSet<String>,
    /// The plan of the temporary table.
    pub(super) staging: TablePlan,
    /// Creates the temporary table for the rest of the transaction.
    pub(super) create: String,
    /// The table's own rows, and an INSERT into it up to its query.
    target: String,
    insert: String,
    /// All columns that are not generated, also those that the source lacks.
    columns: String,
}

impl ConstraintDeferral {
    /// `None`: the source has all of the table's constraints, so its order is valid.
    pub(super) fn for_table(
        pair: &TablePair,
        plan: &TablePlan,
        table: &Table,
        has_exclusions: bool,
    ) -> Option<Arc<Self>> {
        let is_at_source = |index: &&Index| {
            let Some(places) = table.key_columns(index) else {
                return false;
            };
            let columns = places.iter().filter_map(|at| table.columns.get(*at));
            let wanted: BTreeSet<Option<usize>> =
                columns.map(|c| pair.source.column_index(&c.name)).collect();
            !wanted.contains(&None)
                && pair.source.keys.iter().any(|key| {
                    let parts = key.parts.iter().map(|part| part.column);
                    parts.collect::<BTreeSet<_>>() == wanted
                })
        };
        let immediate = table.indexes.iter().filter(|i| i.is_unique && !i.is_deferrable);
        let (ordered, others): (Vec<&Index>, Vec<&Index>) = immediate.partition(is_at_source);
        // A partition may have indexes of its own.
        if others.is_empty() && !has_exclusions && table.relation.kind != RelationKind::Partitioned {
            return None;
        }

        let (name, staging) = (
            sql::table(table.name()),
            format!("pg_temp.omsnode_deferred_{}", plan.number),
        );
        let stored = || table.columns.iter().filter(|column| column.generated.is_none());
        let generated = match table.columns.iter().any(|column| column.generated.is_some()) {
            true => " INCLUDING GENERATED",
            false => "",
        };
        // Without the checks: a row that is about to be corrected or deleted may violate one that is NOT VALID.
        let mut create = vec![format!(
            "CREATE TABLE {staging} (LIKE {name} INCLUDING DEFAULTS{generated}) ON COMMIT DROP"
        )];
        // A new row gets the numbers of the table's own sequences.
        for column in stored().filter(|column| column.is_identity) {
            create.push(format!(
                "ALTER TABLE {staging} ALTER {} SET DEFAULT nextval(pg_get_serial_sequence({}, {}))",
                sql::identifier(&column.name),
                sql::string(&name),
                sql::string(&column.name)
            ));
        }
        if let Some(key) = &plan.key {
            let key = key.iter().filter_map(|at| plan.columns.get(*at));
            let key: Vec<&str> = key.map(|column| column.name.as_str()).collect();
            create.push(format!("CREATE UNIQUE INDEX ON {staging} ({})", key.join(", ")));
        }
        let columns: Vec<String> = stored().map(|column| sql::identifier(&column.name)).collect();
        let columns = columns.join(", ");
        Some(Arc::new(Self {
            ordered: ordered.iter().map(|index| index.name.clone()).collect(),
            create: create.join("; "),
            staging: plan.redirected(&staging),
            target: plan.target.clone(),
            insert: format!("INSERT INTO {name} ({columns}) OVERRIDING SYSTEM VALUE"),
            columns,
        }))
    }

    /// Whether a violation of this index or constraint may be gone at the commit.
    pub(super) fn covers(&self, constraint: &str) -> bool {
        !self.ordered.contains(constraint)
    }

    /// Adds a change: the rows that it needs move to the temporary table, and it is applied there.
    pub(super) fn change<'p>(
        &'p self,
        statements: &mut StatementBatch<'p>,
        plan: &TablePlan,
        op: &RowOp,
    ) -> Result<(), Failure> {
        let changed = op.before.iter().map(|row| plan.row_condition(row, None));
        let replacing = op
            .after
            .iter()
            .filter(|row| op.mode == ApplyMode::Safe && !row.is_partial());
        for condition in changed.chain(replacing.map(|row| plan.collision_condition(row))) {
            let (columns, condition) = (&self.columns, condition?);
            let statement = format!(
                "WITH moved AS (DELETE FROM {} WHERE {condition} RETURNING {columns}) INSERT INTO {} ({columns}) SELECT * FROM moved",
                self.target, self.staging.target
            );
            statements.push(&self.staging, "update", None, &statement);
        }
        statements.change(&self.staging, op, None)
    }

    /// Adds the statement that moves all waiting rows back, and so checks them.
    pub(super) fn restore<'p>(&'p self, statements: &mut StatementBatch<'p>) {
        let statement = format!(
            "WITH moved AS (DELETE FROM {} RETURNING {}) {} SELECT * FROM moved",
            self.staging.target, self.columns, self.insert
        );
        statements.push(&self.staging, "insert or update", None, &statement);
    }
}
