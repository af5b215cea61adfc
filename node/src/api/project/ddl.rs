//! Lists the source's DDL statements and records the user's decisions about them.

use std::sync::Arc;

use oms_actors::{DdlEntry, EntryState, SchemaHistoryReader};
use oms_core::{ComponentId, ComponentKind, Failure, codes};
use oms_meta::MetaCommand;
use oms_proto::{
    meta::{DecideDdl, ProjectRecord},
    v1::{DdlDecision, DdlState, DdlStatement, DecideDdlRequest, ListDdlRequest, ListDdlResponse},
};
use oms_publish::NoteRecords;
use oms_types::ProjectId;

use super::{ProjectApi, find, public};

/// Statements of an answer, unless another number is asked for.
const DEFAULT_LIMIT: u32 = 100;
/// The most statements of an answer.
const MAX_LIMIT: u32 = 1_000;
/// Bytes of texts after which an answer ends.
const ANSWER_BYTES: usize = 2 << 20;

impl ProjectApi {
    /// The history of a project; the destination keeps it, so any node can be asked.
    async fn history(&self, name: &str) -> Result<(ProjectRecord, SchemaHistoryReader), Failure> {
        let state = self.0.visible().await?;
        let record = find(&state, name)?;
        let project = public(record)?;
        let id: ProjectId = project
            .id
            .parse()
            .map_err(|e| Failure::new(codes::api::INTERNAL, format!("{}: {e}", project.id)))?;
        let destination = self.0.data_source(&state, &record.destination_id)?;
        let component = ComponentId::new(id, ComponentKind::IncrSync);
        if let Some(spec) = project.spec.as_ref().filter(|spec| spec.publishes()) {
            let reader = Arc::new(NoteRecords::new(destination.as_queue()?.sink(spec), component));
            return Ok((record.clone(), SchemaHistoryReader::new(reader)));
        }
        let reader = destination
            .sink()?
            .records(&component)
            .ok_or_else(|| Failure::new(codes::api::INTERNAL, "the destination keeps no records"))?;
        Ok((record.clone(), SchemaHistoryReader::new(reader)))
    }

    pub(super) async fn ddl_statements(&self, r: ListDdlRequest) -> Result<ListDdlResponse, Failure> {
        let (record, history) = self.history(&r.project).await?;
        let limit = match r.limit {
            0 => DEFAULT_LIMIT,
            n => n.min(MAX_LIMIT),
        };
        let limit = usize::try_from(limit).unwrap_or(usize::MAX);
        let mut answer = ListDdlResponse::default();
        let mut next = r.from.max(1);
        let mut bytes = 0;
        loop {
            let entries = history.entries(next, limit.min(64)).await?;
            if entries.is_empty() {
                return Ok(answer);
            }
            for entry in entries {
                next = entry.number + 1;
                if !r.all && entry.state == EntryState::Passed {
                    continue;
                }
                bytes += entry.statement.len() + entry.steps.iter().map(|s| s.sql.len()).sum::<usize>();
                answer.statements.push(to_ddl_statement(&record, entry));
                if answer.statements.len() >= limit || bytes >= ANSWER_BYTES {
                    answer.next = next;
                    return Ok(answer);
                }
            }
        }
    }

    /// Skips the statement that has stopped the project at a table of the destination's own. Returns whether there is one.
    pub(super) async fn accept_taken_name(&self, project: &str) -> Result<bool, Failure> {
        let state = self.0.visible().await?;
        let record = find(&state, project)?;
        let error = record.public.as_ref().and_then(|project| project.error.as_ref());
        let is_waiting = error.is_some_and(|error| error.code == codes::apply::DDL_UNDECIDED.as_str());

        let blocker = record.stops.as_ref().and_then(|stops| stops.blocker.as_ref());
        let blocker = blocker.filter(|blocker| blocker.cause == codes::apply::TABLE_NAME_TAKEN.as_str());
        let Some(blocker) = blocker.filter(|_| is_waiting) else {
            return Ok(false);
        };

        let skip = DecideDdlRequest {
            project: project.to_owned(),
            number: blocker.statement,
            decision: DdlDecision::Skip as i32,
            statements: Vec::new(),
        };
        self.decided_ddl(skip).await?;
        Ok(true)
    }

    pub(super) async fn decided_ddl(&self, r: DecideDdlRequest) -> Result<DdlStatement, Failure> {
        let invalid = |message: &str| Err(Failure::new(codes::api::INVALID_ARGUMENT, message.to_owned()));
        let statements: Vec<String> = match r.decision() {
            DdlDecision::Unspecified => return invalid("decision: skip or edit"),
            DdlDecision::Skip if !r.statements.is_empty() => {
                return invalid("statements: nothing is executed when a statement is skipped");
            }
            DdlDecision::Skip => Vec::new(),
            DdlDecision::Edit if r.statements.iter().all(|s| s.trim().is_empty()) => {
                return invalid("statements: an edit needs at least one; skip executes none");
            }
            DdlDecision::Edit => r.statements.iter().map(|s| s.trim().to_owned()).collect(),
        };
        let (record, history) = self.history(&r.project).await?;
        let found = history.entries(r.number, 1).await?.into_iter().next();
        let Some(entry) = found.filter(|entry| entry.number == r.number) else {
            return Err(Failure::new(
                codes::api::NOT_FOUND,
                format!("project {:?} has met no statement {}", r.project, r.number),
            ));
        };
        if !entry.awaits_decision() {
            return Err(Failure::new(
                codes::api::WRONG_STATE,
                format!(
                    "statement {} is {}; only a logged one that stopped the project is decided about",
                    r.number,
                    state(entry.state).name()
                ),
            ));
        }
        let project = public(&record)?.id;
        let command = DecideDdl {
            project: project.clone(),
            number: r.number,
            statements,
        };
        self.0.metadata.propose(MetaCommand::DecideDdl(command)).await?;
        let state = self.0.visible().await?;
        Ok(to_ddl_statement(find(&state, &project)?, entry))
    }
}

fn state(state: EntryState) -> DdlState {
    match state {
        EntryState::Waiting => DdlState::Waiting,
        EntryState::Running => DdlState::Running,
        EntryState::Done => DdlState::Done,
        EntryState::Skipped => DdlState::Skipped,
        EntryState::Passed => DdlState::Passed,
    }
}

fn to_ddl_statement(record: &ProjectRecord, entry: DdlEntry) -> DdlStatement {
    let decision = record.ddl_decisions.iter().find(|d| d.number == entry.number);
    let decision = match decision {
        None => DdlDecision::Unspecified,
        Some(d) if d.statements.is_empty() => DdlDecision::Skip,
        Some(_) => DdlDecision::Edit,
    };
    DdlStatement {
        number: entry.number,
        state: state(entry.state) as i32,
        position: entry.position.to_string(),
        executed_at_ms: entry.source_time_us / 1_000,
        database: entry.database,
        statement: entry.statement,
        steps_done: u32::try_from(entry.done).unwrap_or(u32::MAX),
        steps: entry.steps.into_iter().map(|s| s.sql).collect(),
        notes: entry.notes,
        outcome: entry.outcome,
        error_code: entry.error_code,
        started_at_ms: entry.started_at_ms,
        ended_at_ms: entry.ended_at_ms,
        decision: decision as i32,
    }
}
