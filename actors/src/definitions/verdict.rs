//! Decides whether to skip, execute or reject a DDL statement, from the definitions before it. Does no I/O.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use oms_connector::SourceFacts;
use oms_core::{
    DdlStatementKind, Failure, LoggedDdl, TableName, TableSchema, codes,
    table_rules::{KeyProblem, NamePair, key_problems, name_collisions},
};
use oms_schema::{
    AlterClause, ConvertOptions, DdlOutcome, DdlRequest, DdlSelection, DdlStatement, DdlStep,
    DestinationTraits, Loss, OtherStatementKind, SchemaTracker, StatementContext, convert_ddl,
};
use parking_lot::Mutex;

use super::{
    applied::AppliedDefinition,
    destination_index::DestinationIndex,
    entry::DdlEntry,
    followed::{HistoryState, created_tables, only_announces, without_phase},
    kept_rows,
    selection::{FollowedSelection, TakenNames},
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

    /// Whether a statement can matter for what is followed: whether it names something in a database that is. What
    /// cannot be read matters if the database does.
    pub(super) fn concerns(&self, tracker: &SchemaTracker, ddl: &LoggedDdl) -> bool {
        if only_announces(&ddl.statement) {
            return false;
        }
        let followed = |name: &str| {
            name.contains(char::REPLACEMENT_CHARACTER)
                || tracker.follows_database(name)
                || self.selection.database(name).is_some()
        };
        match DdlStatement::parse(without_phase(&ddl.statement), &self.context(ddl)) {
            Ok(DdlStatement::Other(other)) => match &other.trigger {
                Some(trigger) => tracker.fills(trigger),
                None => other.kind == OtherStatementKind::Rows && followed(&ddl.database),
            },
            Ok(DdlStatement::DropTable { temporary: true, .. }) => false,
            Ok(DdlStatement::CreateTable(create)) if create.temporary => false,
            Ok(DdlStatement::CreateTableLike(create)) if create.temporary => false,
            Ok(
                DdlStatement::CreateDatabase { name, .. }
                | DdlStatement::AlterDatabase { name, .. }
                | DdlStatement::DropDatabase { name, .. },
            ) => followed(&name),
            Ok(statement) => statement
                .objects()
                .iter()
                .any(|object| followed(&object.database)),
            Err(_) => {
                let text = ddl.statement.to_lowercase();
                followed(&ddl.database)
                    || ddl
                        .statement
                        .split(|c: char| !c.is_alphanumeric() && c != '_')
                        .any(|word| self.selection.new_databases.is_some() && tracker.follows_database(word))
                    || self
                        .selection
                        .databases
                        .keys()
                        .any(|name| text.contains(&name.to_lowercase()))
            }
        }
    }

    /// Judges a statement by the definitions before it.
    pub(super) fn judge(
        &self,
        before: &HistoryState,
        ddl: &LoggedDdl,
        context: &StatementContext,
    ) -> DdlVerdict {
        let nothing = TakenNames::default();
        let selection = before.selection(&self.selection, &nothing);
        let tracker = before.tracker();
        let statement = match DdlStatement::parse(without_phase(&ddl.statement), context) {
            Ok(statement) => statement,
            Err(error) => {
                // Any table of the database could be meant.
                let concerned = named_in(&ddl.statement, &before.tables(&self.selection));
                return DdlVerdict {
                    verdict: refuse(error.code().as_str(), error.to_string()),
                    forgotten: concerned.iter().cloned().collect(),
                    concerned,
                };
            }
        };
        let objects: BTreeSet<TableName> = statement.objects().into_iter().cloned().collect();
        let is_tool = |name: &TableName| tracker.online_base(name).is_some();
        let mut concerned: BTreeSet<TableName> = objects
            .iter()
            .filter(|name| selection.destination(name).is_some() && !is_tool(name))
            .cloned()
            .collect();
        if let DdlStatement::DropDatabase { name, .. } = &statement {
            let tables = tracker
                .tables_in(name)
                .map(|(table, _)| TableName::new(name, table));
            concerned.extend(before.tables_among(&self.selection, tables).into_keys());
            if concerned.is_empty() && !before.detached.iter().any(|table| table.database == *name) {
                return DdlVerdict {
                    verdict: DdlAction::Pass("a database without replicated tables".to_owned()),
                    forgotten: Vec::new(),
                    concerned,
                };
            }
        }
        if !ddl.context.exact && !concerned.is_empty() {
            let reason = "its text cannot be read exactly: it has bytes that are no characters of the client's character set, \
                          or a backslash or || under SET STATEMENT sql_mode"
                .to_owned();
            return DdlVerdict {
                verdict: refuse(codes::schema::STATEMENT_NOT_UNDERSTOOD.as_str(), reason),
                forgotten: Vec::new(),
                concerned,
            };
        }
        let mut after = tracker.clone();
        if let Err(error) = after.apply(&statement, context) {
            let verdict = if concerned.is_empty() {
                DdlAction::Pass(format!(
                    "about nothing that is selected, and not replicated: {error}"
                ))
            } else {
                refuse(error.code().as_str(), error.to_string())
            };
            return DdlVerdict {
                verdict,
                forgotten: objects.into_iter().collect(),
                concerned,
            };
        }
        if self.announces && matches!(statement, DdlStatement::CreateView(_)) {
            return DdlVerdict {
                verdict: DdlAction::Pass("a view, which has no rows of its own".to_owned()),
                forgotten: Vec::new(),
                concerned,
            };
        }
        // The log holds the filled table's rows already.
        if let DdlStatement::CreateTable(create) = &statement
            && create.query.is_some()
            && concerned.is_empty()
        {
            return DdlVerdict {
                verdict: DdlAction::Pass("a table that is not selected".to_owned()),
                forgotten: Vec::new(),
                concerned,
            };
        }
        if let Some((_, reason)) = self.collisions(before, &after, &statement).pop() {
            return DdlVerdict {
                verdict: refuse(codes::schema::CONSTRUCT_NOT_SUPPORTED.as_str(), reason),
                forgotten: Vec::new(),
                concerned,
            };
        }
        // A name that the statement frees is not taken.
        let related = self.with_same_destination(before, &statement);
        let views = related
            .iter()
            .filter(|from| after.has_view(from))
            .filter_map(|from| self.selection.named.get_key_value(from));
        let tables = before.tables_among(&self.selection, related.iter().cloned());
        let staying = tables.iter().filter(|(from, _)| after.table(from).is_some());
        let taken = TakenNames::new(views.chain(staying), self.destination.lower_case_names);
        let selection = before.selection(&self.selection, &taken);
        let converted = convert_ddl(&DdlRequest {
            statement: &statement,
            context,
            before: tracker,
            after: &after,
            source: &self.facts.traits,
            destination: &self.destination,
            options: &self.options,
            selection: &selection,
        });
        let verdict = match converted.outcome {
            DdlOutcome::Converted | DdlOutcome::Ignored(_) if self.announces => {
                if concerned.is_empty() {
                    DdlAction::Pass("about nothing that is selected".to_owned())
                } else {
                    DdlAction::Execute {
                        steps: vec![DdlStep::verbatim(&ddl.statement)],
                        notes: Vec::new(),
                        is_inexact: false,
                        after: Vec::new(),
                    }
                }
            }
            DdlOutcome::Nothing(why) | DdlOutcome::Ignored(why) => DdlAction::Pass(why),
            DdlOutcome::Unsupported(refusal) => refuse(refusal.code.as_str(), refusal.reason),
            DdlOutcome::Converted => DdlAction::Execute {
                after: converted.expected,
                is_inexact: converted
                    .notes
                    .iter()
                    .any(|note| note.loss == Some(Loss::FillTime)),
                steps: converted.steps,
                notes: converted
                    .notes
                    .iter()
                    .map(|note| {
                        let to = if note.to.is_empty() { "left out" } else { &note.to };
                        format!("{}: {}: {} becomes {to}", note.object, note.what, note.from)
                    })
                    .collect(),
            },
        };
        let verdict = self.merged_verdict(&statement, before, &after, &concerned, verdict);
        let verdict = kept_rows::verdict(&statement, &self.selection.choices, &concerned).unwrap_or(verdict);
        let verdict = match (verdict, self.transform_mismatch(&after, &concerned)) {
            (refused @ DdlAction::Refuse { .. }, _) | (refused, None) => refused,
            (_, Some(reason)) => refuse(codes::filter::NOT_USABLE.as_str(), reason),
        };
        let verdict = match (verdict, self.lost_key(tracker, &after, &concerned)) {
            (DdlAction::Execute { after, .. }, Some(reason))
                if !self.announces && (after.is_empty() || after.iter().any(computes_key)) =>
            {
                refuse(codes::import::KEY_NOT_USABLE.as_str(), reason)
            }
            (verdict, _) => verdict,
        };
        DdlVerdict {
            verdict,
            forgotten: Vec::new(),
            concerned,
        }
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
        let is_new = |name: &TableName| !known.contains_key(name) && after.table(name).is_some();
        if related.len() < 2 || !statement.objects().into_iter().any(is_new) {
            return Vec::new();
        }
        let mut next = before.clone();
        next.snapshot.tracker = after.clone();
        for name in created_tables(statement) {
            next.snapshot.left_out_tables.remove(&name);
        }
        let mut pairs: Vec<NamePair> = next.tables_among(&self.selection, related).into_iter().collect();
        pairs.sort_by_key(|(from, _)| is_new(from));
        let found = name_collisions(&pairs, self.destination.lower_case_names).into_iter();
        found
            .filter(|((_, taken), (from, to))| is_new(from) && !(self.selection.merges && taken == to))
            .map(|((other, taken), (from, to))| {
                let why = if taken == to { "" } else { ", where names that differ only in case are one" };
                let reason = format!(
                    "{from}: at the destination it would be {to}, which is {other} already{why}; skip the statement to go \
                     on without {from}"
                );
                (from.clone(), reason)
            })
            .collect()
    }

    /// The tables whose destination names collide after an entry. They cannot be replicated, whatever is decided.
    pub(super) fn colliding(&self, before: &HistoryState, entry: &DdlEntry) -> Vec<TableName> {
        let mut after = before.tracker().clone();
        match entry.parse() {
            Ok(statement) if after.apply(&statement, &entry.context).is_ok() => {
                let found = self.collisions(before, &after, &statement).into_iter();
                found.map(|(name, _)| name).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Why a table's row filter or column projection no longer fits its definition.
    fn transform_mismatch(&self, after: &SchemaTracker, concerned: &BTreeSet<TableName>) -> Option<String> {
        let choices = &self.selection.choices;
        let collation = |charset: &str| self.facts.traits.default_collation(charset);
        let chosen = concerned.iter().filter(|name| choices.of(name).is_some());
        let mut tables = chosen.filter_map(|name| Some((name, after.table(name)?)));
        tables.find_map(|(name, definition)| {
            let schema = definition.to_schema(name.clone(), &collation).ok()?;
            choices
                .seen(Arc::new(schema))
                .err()
                .map(|problems| problems.join("; "))
        })
    }

    /// Explains why a table has no usable key after the statement, if it had one before or did not exist.
    fn lost_key(
        &self,
        before: &SchemaTracker,
        after: &SchemaTracker,
        concerned: &BTreeSet<TableName>,
    ) -> Option<String> {
        let collation = |charset: &str| self.facts.traits.default_collation(charset);
        let problem = |tracker: &SchemaTracker, name: &TableName| {
            let schema = tracker.table(name)?.to_schema(name.clone(), &collation).ok()?;
            unusable_key(&schema)
        };
        let mut tables = concerned.iter();
        tables.find_map(|name| problem(after, name).filter(|_| problem(before, name).is_none()))
    }

    /// Whether a statement before the position at which definitions were read first can be left to what was
    /// read: the tables that it makes are `born`, and everything else that it is about must not be selected.
    ///
    /// # Errors
    /// `OMS-APPLY-0012`.
    pub(super) fn before_reading(
        &self,
        tracker: &SchemaTracker,
        ddl: &LoggedDdl,
        born: &mut BTreeSet<TableName>,
    ) -> Result<(), Failure> {
        let early = || {
            Failure::new(
                codes::apply::DDL_TOO_EARLY,
                format!("ending at {}: {}", ddl.position, shortened(&ddl.statement)),
            )
        };
        let statement =
            DdlStatement::parse(without_phase(&ddl.statement), &self.context(ddl)).map_err(|_| early())?;
        let selected = |name: &TableName| {
            !self.selection.removed.contains(name)
                && (self.selection.named.contains_key(name) || (self.selection.new_tables)(name).is_some())
        };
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
            DdlStatement::DropDatabase { name, .. } if tracker.follows_database(name) => return Err(early()),
            _ => {}
        }
        let objects = statement.objects();
        if objects.iter().all(|name| born.contains(name)) {
            return Ok(());
        }
        if objects.iter().any(|name| selected(name)) {
            return Err(early());
        }
        Ok(())
    }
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

fn computes_key((name, table): &AppliedDefinition) -> bool {
    table
        .as_ref()
        .and_then(|table| unusable_key(&table.to_schema(name.clone(), &str::to_owned).ok()?))
        .is_some()
}

/// Whether everything that a statement is about came after the beginning of the log.
pub(super) fn is_about(statement: &DdlStatement, born: &BTreeSet<TableName>) -> bool {
    let objects = statement.objects();
    !objects.is_empty() && objects.iter().all(|name| born.contains(name))
        || created_tables(statement).iter().any(|name| born.contains(name))
}

pub(super) fn refuse(code: &str, reason: String) -> DdlAction {
    DdlAction::Refuse {
        code: code.to_owned(),
        reason,
    }
}

/// Tables that a text may be about.
fn named_in(text: &str, tables: &BTreeMap<TableName, TableName>) -> BTreeSet<TableName> {
    let named = tables
        .keys()
        .filter(|name| super::parsed_ddl::mentions(text, &name.table));
    named.cloned().collect()
}

/// The statement's kind, as messages name it.
pub(super) fn kind(statement: &DdlStatement) -> DdlStatementKind {
    match statement {
        DdlStatement::CreateTable(_) | DdlStatement::CreateTableLike(_) => DdlStatementKind::CreateTable,
        DdlStatement::AlterTable(alter)
            if !alter.clauses.is_empty()
                && alter
                    .clauses
                    .iter()
                    .all(|c| matches!(c, AlterClause::TruncatePartitions(_))) =>
        {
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

/// A statement for a message.
pub(crate) fn shortened(statement: &str) -> String {
    const MAX_SHOWN_CHARS: usize = 400;
    let mut characters = statement.chars();
    let mut text: String = characters.by_ref().take(MAX_SHOWN_CHARS).collect();
    if characters.next().is_some() {
        text.push('…');
    }
    text
}
