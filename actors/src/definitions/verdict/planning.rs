//! The steps that lead from a logged DDL statement to its verdict.

use std::{collections::BTreeSet, sync::Arc};

use oms_core::{LOST_ROWS, LoggedDdl, TableName, codes};
use oms_schema::{
    ConversionNote, ConvertedDdl, DdlOutcome, DdlRequest, DdlSelection, DdlStatement, DdlStep, Loss,
    SchemaError, SchemaTracker, StatementContext, convert_ddl,
};

use super::{DdlAction, DdlPlanner, DdlVerdict, refuse, unusable_key};
use crate::definitions::{
    applied::AppliedDefinition,
    history_state::{HistoryState, without_phase},
    kept_rows,
    parsed_ddl::mentions,
    selection::TakenNames,
};

/// A statement that the tracker has applied, with the source's definitions before and after it.
struct TrackedDdl<'a> {
    statement: &'a DdlStatement,
    /// The statement as it was logged.
    text: &'a str,
    context: &'a StatementContext,
    before: &'a HistoryState,
    after: &'a SchemaTracker,
    /// See [`DdlVerdict::concerned`].
    concerned: &'a BTreeSet<TableName>,
}

impl DdlVerdict {
    /// A verdict that leaves all definitions known.
    fn new(verdict: DdlAction, concerned: BTreeSet<TableName>) -> Self {
        Self {
            verdict,
            forgotten: Vec::new(),
            concerned,
        }
    }
}

impl DdlPlanner {
    /// Judges a statement by the definitions before it.
    pub(in crate::definitions) fn verdict_for(
        &self,
        before: &HistoryState,
        ddl: &LoggedDdl,
        context: &StatementContext,
    ) -> DdlVerdict {
        let statement = match DdlStatement::parse(without_phase(&ddl.statement), context) {
            Ok(statement) => statement,
            Err(error) => return self.unparsed_verdict(before, &ddl.statement, &error),
        };
        let concerned = self.concerned_tables(before, &statement);

        if let DdlStatement::DropDatabase { name, .. } = &statement
            && concerned.is_empty()
            && !before.detached.iter().any(|table| table.database == *name)
        {
            return DdlVerdict::new(pass("a database without replicated tables"), concerned);
        }
        if ddl.statement.starts_with(LOST_ROWS) && !concerned.is_empty() {
            let reason = "after DDL, polling cannot tell which rows were deleted".to_owned();
            return DdlVerdict::new(refuse(codes::src::REDEFINED.as_str(), reason), concerned);
        }
        if !ddl.context.exact && !concerned.is_empty() {
            return DdlVerdict::new(refuse_inexact_text(), concerned);
        }

        let mut after = before.tracker().clone();
        if let Err(error) = after.apply(&statement, context) {
            return untracked_verdict(&statement, concerned, &error);
        }

        let action = self.choose_action(&TrackedDdl {
            statement: &statement,
            text: &ddl.statement,
            context,
            before,
            after: &after,
            concerned: &concerned,
        });
        DdlVerdict::new(action, concerned)
    }

    /// Refuses a statement that cannot be parsed. It may have changed any replicated table whose name is in its text.
    fn unparsed_verdict(&self, before: &HistoryState, text: &str, error: &SchemaError) -> DdlVerdict {
        let concerned: BTreeSet<TableName> = before
            .tables(&self.selection)
            .into_keys()
            .filter(|name| mentions(text, &name.table))
            .collect();

        DdlVerdict {
            verdict: refuse(error.code().as_str(), error.to_string()),
            forgotten: concerned.iter().cloned().collect(),
            concerned,
        }
    }

    /// The selected tables that a statement names, or drops with their database. The working tables of online schema
    /// change tools do not count.
    fn concerned_tables(&self, before: &HistoryState, statement: &DdlStatement) -> BTreeSet<TableName> {
        let none_taken = TakenNames::default();
        let selection = before.selection(&self.selection, &none_taken);
        let tracker = before.tracker();

        let mut concerned: BTreeSet<TableName> = statement
            .objects()
            .into_iter()
            .filter(|name| selection.destination(name).is_some() && tracker.online_base(name).is_none())
            .cloned()
            .collect();

        if let DdlStatement::DropDatabase { name, .. } = statement {
            let dropped = tracker
                .tables_in(name)
                .map(|(table, _)| TableName::new(name, table));
            concerned.extend(before.tables_among(&self.selection, dropped).into_keys());
        }
        concerned
    }

    /// Converts the statement, and then lets merged tables, filters and keys overrule the result.
    fn choose_action(&self, ddl: &TrackedDdl<'_>) -> DdlAction {
        if self.announces && matches!(ddl.statement, DdlStatement::CreateView(_)) {
            return pass("a view, which has no rows of its own");
        }
        // The rows of CREATE TABLE … SELECT are in the log already.
        if let DdlStatement::CreateTable(create) = ddl.statement
            && create.query.is_some()
            && ddl.concerned.is_empty()
        {
            return pass("a table that is not selected");
        }
        if let Some((_, reason)) = self.collisions(ddl.before, ddl.after, ddl.statement).pop() {
            return refuse(codes::schema::CONSTRUCT_NOT_SUPPORTED.as_str(), reason);
        }

        let converted = self.convert(ddl);
        let action = self.action_for(ddl, converted);

        let action = self.merged_verdict(ddl.statement, ddl.before, ddl.after, ddl.concerned, action);
        let action =
            kept_rows::verdict(ddl.statement, &self.selection.choices, ddl.concerned).unwrap_or(action);
        let action = self.check_transforms(ddl, action);
        self.check_keys(ddl, action)
    }

    /// Converts the statement to the destination's dialect and names.
    fn convert(&self, ddl: &TrackedDdl<'_>) -> ConvertedDdl {
        let taken = self.taken_names(ddl);
        let selection = ddl.before.selection(&self.selection, &taken);

        convert_ddl(&DdlRequest {
            statement: ddl.statement,
            context: ddl.context,
            before: ddl.before.tracker(),
            after: ddl.after,
            source: &self.facts.traits,
            destination: &self.destination,
            options: &self.options,
            selection: &selection,
        })
    }

    /// The destination names that the statement's objects may clash with. A name that it frees is not among them.
    fn taken_names(&self, ddl: &TrackedDdl<'_>) -> TakenNames {
        let related = self.with_same_destination(ddl.before, ddl.statement);
        let tables = ddl.before.tables_among(&self.selection, related.iter().cloned());

        let remaining_views = related
            .iter()
            .filter(|from| ddl.after.has_view(from))
            .filter_map(|from| self.selection.named.get_key_value(from));
        let remaining_tables = tables.iter().filter(|(from, _)| ddl.after.table(from).is_some());

        TakenNames::new(
            remaining_views.chain(remaining_tables),
            self.destination.lower_case_names,
        )
    }

    /// The action that the outcome of the conversion calls for.
    fn action_for(&self, ddl: &TrackedDdl<'_>, converted: ConvertedDdl) -> DdlAction {
        match converted.outcome {
            DdlOutcome::Converted | DdlOutcome::Ignored(_) if self.announces => publish_verbatim(ddl),
            DdlOutcome::Nothing(why) | DdlOutcome::Ignored(why) => DdlAction::Pass(why),
            DdlOutcome::Unsupported(refusal) => refuse(refusal.code.as_str(), refusal.reason),
            DdlOutcome::Converted => DdlAction::Execute {
                steps: converted.steps,
                notes: converted.notes.iter().map(note_text).collect(),
                is_inexact: converted
                    .notes
                    .iter()
                    .any(|note| note.loss == Some(Loss::FillTime)),
                after: converted.expected,
            },
        }
    }

    /// Refuses a statement that breaks a row filter or column projection. An earlier refusal stands.
    fn check_transforms(&self, ddl: &TrackedDdl<'_>, action: DdlAction) -> DdlAction {
        if matches!(action, DdlAction::Refuse { .. }) {
            return action;
        }

        let mismatch = ddl
            .concerned
            .iter()
            .find_map(|name| self.transform_mismatch(ddl, name));
        match mismatch {
            Some(reason) => refuse(codes::filter::NOT_USABLE.as_str(), reason),
            None => action,
        }
    }

    /// Why a table's row filter or column projection no longer fits its definition.
    fn transform_mismatch(&self, ddl: &TrackedDdl<'_>, name: &TableName) -> Option<String> {
        let choices = &self.selection.choices;
        // A table without a transform always fits.
        choices.of(name)?;

        let after = Arc::new(self.source_schema(ddl.after, name)?);
        if let Err(problems) = choices.seen(after.clone()) {
            return Some(problems.join("; "));
        }

        let before = self.source_schema(ddl.before.tracker(), name)?;
        choices.changed_comparison(&before, &after)
    }

    /// Refuses to execute a statement after which a table's key no longer finds its rows at the destination.
    fn check_keys(&self, ddl: &TrackedDdl<'_>, action: DdlAction) -> DdlAction {
        let DdlAction::Execute { after, .. } = &action else {
            return action;
        };
        let may_compute_key = after.is_empty() || after.iter().any(computes_key);
        if self.announces || !may_compute_key {
            return action;
        }

        match ddl.concerned.iter().find_map(|name| self.lost_key(ddl, name)) {
            Some(reason) => refuse(codes::import::KEY_NOT_USABLE.as_str(), reason),
            None => action,
        }
    }

    /// Explains why a table has no usable key after the statement, if it had one before or did not exist.
    fn lost_key(&self, ddl: &TrackedDdl<'_>, name: &TableName) -> Option<String> {
        let problem = self.key_problem(ddl.after, name)?;

        let was_unusable = self.key_problem(ddl.before.tracker(), name).is_some();
        if was_unusable {
            return None;
        }
        Some(problem)
    }

    fn key_problem(&self, tracker: &SchemaTracker, name: &TableName) -> Option<String> {
        unusable_key(&self.source_schema(tracker, name)?)
    }
}

fn pass(why: &str) -> DdlAction {
    DdlAction::Pass(why.to_owned())
}

fn refuse_inexact_text() -> DdlAction {
    let reason = "its text cannot be read exactly: it has bytes that are no characters of the client's character set, \
                  or a backslash or || under SET STATEMENT sql_mode";
    refuse(
        codes::schema::STATEMENT_NOT_UNDERSTOOD.as_str(),
        reason.to_owned(),
    )
}

/// The verdict on a statement that the tracker cannot apply. The definitions of its objects are unknown after it.
fn untracked_verdict(
    statement: &DdlStatement,
    concerned: BTreeSet<TableName>,
    error: &SchemaError,
) -> DdlVerdict {
    let verdict = if concerned.is_empty() {
        DdlAction::Pass(format!(
            "about nothing that is selected, and not replicated: {error}"
        ))
    } else {
        refuse(error.code().as_str(), error.to_string())
    };
    let objects: BTreeSet<TableName> = statement.objects().into_iter().cloned().collect();

    DdlVerdict {
        verdict,
        forgotten: objects.into_iter().collect(),
        concerned,
    }
}

/// A queue gets the source's own text, if the statement is about a selected table.
fn publish_verbatim(ddl: &TrackedDdl<'_>) -> DdlAction {
    if ddl.concerned.is_empty() {
        return pass("about nothing that is selected");
    }

    DdlAction::Execute {
        steps: vec![DdlStep::verbatim(ddl.text)],
        notes: Vec::new(),
        is_inexact: false,
        after: Vec::new(),
    }
}

fn note_text(note: &ConversionNote) -> String {
    let to = if note.to.is_empty() { "left out" } else { &note.to };
    format!("{}: {}: {} becomes {to}", note.object, note.what, note.from)
}

/// Whether the key of a destination table has a generated column.
fn computes_key((name, table): &AppliedDefinition) -> bool {
    let Some(table) = table else {
        return false;
    };
    table
        .to_schema(name.clone(), &str::to_owned)
        .is_ok_and(|schema| unusable_key(&schema).is_some())
}
