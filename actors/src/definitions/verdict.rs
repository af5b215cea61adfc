//! Decides whether to skip, execute or reject a DDL statement, from the definitions before it. Does no I/O.

mod planning;

use std::collections::BTreeSet;

use oms_connector::SourceFacts;
use oms_core::{
    DdlStatementKind, Failure, LoggedDdl, TableName, TableSchema, codes,
    table_rules::{KeyProblem, NamePair, key_problems, name_collisions},
};
use oms_schema::{
    AlterClause, ConvertOptions, DdlStatement, DdlStep, DestinationTraits, OtherStatementKind, SchemaTracker,
    StatementContext,
};
use parking_lot::Mutex;

use super::{
    applied::AppliedDefinition,
    destination_index::DestinationIndex,
    entry::DdlEntry,
    history_state::{HistoryState, created_tables, only_announces, without_phase},
    selection::FollowedSelection,
};

/// Decides how to replicate DDL statements, given the settings of both servers and the selection.
#[derive(Debug)]
pub(super) struct DdlPlanner {
    pub(super) facts: SourceFacts,
    pub(super) destination: DestinationTraits,
    pub(super) options: ConvertOptions,
    pub(super) selection: FollowedSelection,
    /// The destination publishes statements instead of executing them.
    pub(super) announces: bool,
    pub(super) destinations: Mutex<DestinationIndex>,
}

/// The decision about one DDL statement, with the tables that it affects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct DdlVerdict {
    pub(super) verdict: DdlAction,
    /// Tables whose definitions are unknown after it.
    pub(super) forgotten: Vec<TableName>,
    /// Selected tables that it is about, before and after.
    pub(super) concerned: BTreeSet<TableName>,
}

/// The action to take at the destination for a DDL statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum DdlAction {
    /// Nothing, with the reason.
    Pass(String),
    /// These steps; the notes say what is not the same.
    Execute {
        steps: Vec<DdlStep>,
        notes: Vec<String>,
        /// The steps give existing rows other values than the source has.
        is_inexact: bool,
        /// The destination's tables after the steps.
        after: Vec<AppliedDefinition>,
    },
    /// The statement cannot be carried over.
    Refuse { code: String, reason: String },
}

impl DdlPlanner {
    pub(super) fn context(&self, ddl: &LoggedDdl) -> StatementContext {
        self.facts.context(&ddl.database, &ddl.context)
    }

    /// The schema of a tracked table; `None` if it is unknown, or has a column that no row can carry.
    pub(super) fn source_schema(&self, tracker: &SchemaTracker, name: &TableName) -> Option<TableSchema> {
        tracker
            .table(name)?
            .to_schema(name.clone(), &|charset| {
                self.facts.traits.default_collation(charset)
            })
            .ok()
    }

    /// Whether a statement can matter for replication, because it names something in a replicated database.
    pub(super) fn concerns(&self, tracker: &SchemaTracker, ddl: &LoggedDdl) -> bool {
        if only_announces(&ddl.statement) {
            return false;
        }
        let Ok(statement) = self.parse(ddl) else {
            return self.unparsed_concerns(tracker, ddl);
        };

        match statement {
            DdlStatement::Other(other) => match &other.trigger {
                Some(trigger) => tracker.fills(trigger),
                None => other.kind == OtherStatementKind::Rows && self.may_replicate(tracker, &ddl.database),
            },
            DdlStatement::DropTable { temporary: true, .. } => false,
            DdlStatement::CreateTable(create) if create.temporary => false,
            DdlStatement::CreateTableLike(create) if create.temporary => false,
            DdlStatement::CreateDatabase { name, .. }
            | DdlStatement::AlterDatabase { name, .. }
            | DdlStatement::DropDatabase { name, .. } => self.may_replicate(tracker, &name),
            statement => statement
                .objects()
                .iter()
                .any(|object| self.may_replicate(tracker, &object.database)),
        }
    }

    fn parse(&self, ddl: &LoggedDdl) -> Result<DdlStatement, oms_schema::SchemaError> {
        DdlStatement::parse(without_phase(&ddl.statement), &self.context(ddl))
    }

    /// A statement that cannot be parsed matters if it ran in a replicated database, or has the name of one in its text.
    fn unparsed_concerns(&self, tracker: &SchemaTracker, ddl: &LoggedDdl) -> bool {
        if self.may_replicate(tracker, &ddl.database) {
            return true;
        }

        // The databases that match a pattern are known only to the tracker.
        let has_patterns = self.selection.new_databases.is_some();
        let mut words = ddl.statement.split(|c: char| !c.is_alphanumeric() && c != '_');
        if has_patterns && words.any(|word| tracker.follows_database(word)) {
            return true;
        }

        let text = ddl.statement.to_lowercase();
        self.selection
            .databases
            .keys()
            .any(|name| text.contains(&name.to_lowercase()))
    }

    /// Whether a database may be replicated. A name that could not be decoded may be that of any.
    fn may_replicate(&self, tracker: &SchemaTracker, database: &str) -> bool {
        database.contains(char::REPLACEMENT_CHARACTER)
            || tracker.follows_database(database)
            || self.selection.database(database).is_some()
    }

    /// The objects of a statement, and all that have the destination of one of them.
    fn with_same_destination(&self, before: &HistoryState, statement: &DdlStatement) -> BTreeSet<TableName> {
        self.destinations
            .lock()
            .with_same_destination(before.tracker(), statement.objects())
    }

    /// The tables that a statement brings whose name at the destination belongs to another table, with the reason.
    fn collisions(
        &self,
        before: &HistoryState,
        after: &SchemaTracker,
        statement: &DdlStatement,
    ) -> Vec<(TableName, String)> {
        let related = self.with_same_destination(before, statement);
        let known = before.tables_among(&self.selection, related.iter().cloned());
        let new_tables: BTreeSet<TableName> = related
            .iter()
            .filter(|name| !known.contains_key(*name) && after.table(name).is_some())
            .cloned()
            .collect();

        let adds_table = statement
            .objects()
            .into_iter()
            .any(|name| new_tables.contains(name));
        if related.len() < 2 || !adds_table {
            return Vec::new();
        }

        let mut next = before.clone();
        next.snapshot.tracker = after.clone();
        for name in created_tables(statement) {
            next.snapshot.left_out_tables.remove(&name);
        }

        // Existing tables come first, so that they keep their names.
        let mut pairs: Vec<NamePair> = next.tables_among(&self.selection, related).into_iter().collect();
        pairs.sort_by_key(|(from, _)| new_tables.contains(from));

        let mut collisions = Vec::new();
        for ((other, taken), (from, to)) in name_collisions(&pairs, self.destination.lower_case_names) {
            let is_merged = self.selection.merges && taken == to;
            if !new_tables.contains(from) || is_merged {
                continue;
            }

            let why = if taken == to {
                ""
            } else {
                ", where names that differ only in case are one"
            };
            let reason = format!(
                "{from}: at the destination it would be {to}, which is {other} already{why}; skip the statement to go \
                 on without {from}"
            );
            collisions.push((from.clone(), reason));
        }
        collisions
    }

    /// The tables whose destination names collide after an entry. They cannot be replicated, whatever is decided.
    pub(super) fn colliding(&self, before: &HistoryState, entry: &DdlEntry) -> Vec<TableName> {
        let Ok(statement) = entry.parse() else {
            return Vec::new();
        };
        let mut after = before.tracker().clone();
        if after.apply(&statement, &entry.context).is_err() {
            return Vec::new();
        }

        let collisions = self.collisions(before, &after, &statement);
        collisions.into_iter().map(|(name, _)| name).collect()
    }

    /// Checks a statement that was logged before the definitions were first read, so that they include it already. The
    /// tables that it creates are added to `born`; any other table that it is about must not be selected.
    ///
    /// # Errors
    /// `OMS-APPLY-0012`.
    pub(super) fn before_reading(
        &self,
        tracker: &SchemaTracker,
        ddl: &LoggedDdl,
        born: &mut BTreeSet<TableName>,
    ) -> Result<(), Failure> {
        let statement = self.parse(ddl).map_err(|_| too_early(ddl))?;

        match &statement {
            DdlStatement::CreateTable(create)
                if !self.selection.named.contains_key(&create.table) && !create.temporary =>
            {
                born.insert(create.table.clone());
                return Ok(());
            }
            DdlStatement::CreateTableLike(create)
                if !self.selection.named.contains_key(&create.table) && !create.temporary =>
            {
                born.insert(create.table.clone());
                return Ok(());
            }
            // The table was there when the project was created.
            DdlStatement::CreateTable(create) if create.if_not_exists => return Ok(()),
            DdlStatement::CreateTableLike(create) if create.if_not_exists => return Ok(()),
            DdlStatement::DropDatabase { name, .. } if tracker.follows_database(name) => {
                return Err(too_early(ddl));
            }
            _ => {}
        }

        let objects = statement.objects();
        if objects.iter().all(|name| born.contains(name)) {
            return Ok(());
        }
        if objects.iter().any(|name| self.is_selected(name)) {
            return Err(too_early(ddl));
        }
        Ok(())
    }

    /// Whether the spec selects an object, by its name or by a rule for new tables.
    fn is_selected(&self, name: &TableName) -> bool {
        !self.selection.removed.contains(name) && self.selection.mapped(name).is_some()
    }
}

fn too_early(ddl: &LoggedDdl) -> Failure {
    Failure::new(
        codes::apply::DDL_TOO_EARLY,
        format!("ending at {}: {}", ddl.position, shortened(&ddl.statement)),
    )
}

/// Why the key of a table does not find its rows at the destination: the precheck refuses such tables, too.
pub(super) fn unusable_key(table: &TableSchema) -> Option<String> {
    let (column, _) = key_problems(table)
        .into_iter()
        .find(|(_, problem)| *problem == KeyProblem::Generated)?;
    Some(format!(
        "rows of {} are found by column {:?}, which is computed, and the destination computes its own",
        table.name, column.name
    ))
}

/// Whether a statement creates a table in `born`, or is about such tables only.
pub(super) fn is_about(statement: &DdlStatement, born: &BTreeSet<TableName>) -> bool {
    let objects = statement.objects();
    let names_only_born = !objects.is_empty() && objects.iter().all(|name| born.contains(name));
    names_only_born || created_tables(statement).iter().any(|name| born.contains(name))
}

pub(super) fn refuse(code: &str, reason: String) -> DdlAction {
    DdlAction::Refuse {
        code: code.to_owned(),
        reason,
    }
}

/// The statement's kind, as messages name it.
pub(super) fn kind(statement: &DdlStatement) -> DdlStatementKind {
    match statement {
        DdlStatement::CreateTable(_) | DdlStatement::CreateTableLike(_) => DdlStatementKind::CreateTable,
        DdlStatement::AlterTable(alter) if only_truncates_partitions(&alter.clauses) => {
            DdlStatementKind::TruncatePartition
        }
        DdlStatement::AlterTable(_) => DdlStatementKind::AlterTable,
        DdlStatement::DropTable { .. } => DdlStatementKind::DropTable,
        DdlStatement::TruncateTable { .. } => DdlStatementKind::TruncateTable,
        DdlStatement::RenameTable { .. } => DdlStatementKind::RenameTable,
        DdlStatement::CreateIndex { .. } => DdlStatementKind::CreateIndex,
        DdlStatement::DropIndex { .. } => DdlStatementKind::DropIndex,
        _ => DdlStatementKind::Other,
    }
}

fn only_truncates_partitions(clauses: &[AlterClause]) -> bool {
    !clauses.is_empty()
        && clauses
            .iter()
            .all(|clause| matches!(clause, AlterClause::TruncatePartitions(_)))
}

/// Cuts a statement to the length that a message shows.
pub(crate) fn shortened(statement: &str) -> String {
    const MAX_SHOWN_CHARS: usize = 400;

    let mut characters = statement.chars();
    let mut text: String = characters.by_ref().take(MAX_SHOWN_CHARS).collect();
    if characters.next().is_some() {
        text.push('…');
    }
    text
}
