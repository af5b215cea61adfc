//! Determines what a statement that was logged as text may write through triggers, views and stored routines.
//!
//! The rules and their limits are in `node/docs/design/binary-log.md`.

use std::{collections::BTreeSet, time::Duration};

use oms_core::{CapturedRecord, Failure, RecordFlags, TableName, codes};

use super::{
    access::{ObjectAccess, RoutineCall, TableWrite, emptied_at_start},
    effects::IndirectWrites,
    statement_text::StatementText,
    stored_objects::{RelationLookup, RoutineLookup, StoredObjects},
    tokens::Token,
    trigger_history::TriggerHistory,
};
use crate::capture::{
    event::{
        error::EventError,
        event_header::{EventHeader, FLAG_THREAD_SPECIFIC},
        event_kind::{self, EventRole},
        query_event::{QueryEvent, is_framing},
    },
    log_stream::{FIRST_EVENT, LogStream},
};

/// How much of the older files of the log is read for triggers that the account cannot see, and for how long.
const MAX_HISTORY_BYTES: u64 = 512 << 20;
const HISTORY_TIMEOUT: Duration = Duration::from_secs(30);

/// A statement that changes rows.
#[derive(Debug)]
pub(crate) struct DmlStatement {
    access: ObjectAccess,
    /// The databases of all tables that it opened, where the log lists them.
    opened: Vec<String>,
    uses_temporary: bool,
    /// The statement has the form in which a server logs that a MEMORY table is empty.
    empties: bool,
}

/// Inspects the statements of one capture for indirect writes.
#[derive(Debug, Default)]
pub(crate) struct StatementInspector {
    objects: StoredObjects,
    since_start: TriggerHistory,
    /// Reaches further back. Read when it is first needed.
    longer: Option<TriggerHistory>,
}

/// A statement of the log, with its session's context.
struct LoggedStatement {
    database: String,
    tokens: Option<Vec<Token>>,
    opened: Vec<String>,
    flags: u16,
}

/// The statement of a record, unless it has none or one that frames a transaction.
fn logged_statement(record: &CapturedRecord, log: &LogStream) -> Result<Option<LoggedStatement>, Failure> {
    let Ok((header, body)) = EventHeader::parse(&record.payload) else {
        return Ok(None);
    };
    if event_kind::role(header.kind) != EventRole::Statement {
        return Ok(None);
    }
    let event = QueryEvent::parse(&header, body, log.max_event()).map_err(|e| e.at(log.position()))?;
    if is_framing(event.statement.trim_ascii()) {
        return Ok(None);
    }
    let name = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let opened = event.session.databases.split(|b| *b == 0);
    Ok(Some(LoggedStatement {
        database: name(event.database),
        tokens: StatementText::from_event(&header, &event, record.flags.has(RecordFlags::TXN_LAST)).tokens(),
        opened: opened.filter(|bytes| !bytes.is_empty()).map(name).collect(),
        flags: header.flags,
    }))
}

/// An access to a table, view or routine.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ObjectUse {
    Write(TableWrite),
    Read(TableName),
    Call(RoutineCall),
}

/// A traversal of the objects that a statement uses, directly or indirectly.
#[derive(Default)]
struct DependencyWalk {
    /// Each with the object that uses it; `None` is the statement.
    waiting: Vec<(ObjectUse, Option<String>)>,
    seen: BTreeSet<ObjectUse>,
    effects: IndirectWrites,
    /// An object that is hidden from the account, and the statement that grants access.
    hidden: Option<(String, String)>,
}

impl DependencyWalk {
    fn add(&mut self, used: ObjectUse, by: Option<&str>) {
        if self.seen.insert(used.clone()) {
            self.waiting.push((used, by.map(str::to_owned)));
        }
    }

    fn add_all(&mut self, access: &ObjectAccess, by: Option<&str>) {
        if let (false, Some(by)) = (access.understood, by) {
            self.effects.anything = Some(format!("{by} is not understood"));
        }
        let writes = access.writes.iter().cloned().map(ObjectUse::Write);
        let reads = access.reads.iter().cloned().map(ObjectUse::Read);
        for used in writes
            .chain(reads)
            .chain(access.calls.iter().cloned().map(ObjectUse::Call))
        {
            self.add(used, by);
        }
    }

    fn note_hidden(&mut self, what: String, privileges: &str, database: &str) {
        let grant = format!("GRANT {privileges} ON {}.*", oms_sql::quote_identifier(database));
        self.hidden.get_or_insert((what, grant));
    }
}

impl StatementInspector {
    /// Takes the next statement, and returns whether its effects must be determined.
    pub(crate) fn read(
        &mut self,
        record: &CapturedRecord,
        log: &LogStream,
    ) -> Result<Option<DmlStatement>, Failure> {
        let Some(logged) = logged_statement(record, log)? else {
            return Ok(None);
        };
        let tokens = logged.tokens.as_deref();
        for history in [Some(&mut self.since_start), self.longer.as_mut()]
            .into_iter()
            .flatten()
        {
            history.accept(&logged.database, tokens);
        }
        let Some(access) = tokens.and_then(|tokens| ObjectAccess::of_statement(&logged.database, tokens))
        else {
            self.objects.forget();
            return Ok(None);
        };
        Ok(Some(DmlStatement {
            access,
            opened: logged.opened,
            uses_temporary: logged.flags & FLAG_THREAD_SPECIFIC != 0,
            empties: tokens.and_then(emptied_at_start).is_some(),
        }))
    }

    /// Determines what the statement may write beside the tables that it names.
    ///
    /// # Errors
    /// `OMS-SRC-0007` when the account may not see that. It is the capture that stops, so that a GRANT and a resume help.
    pub(crate) async fn effects(
        &mut self,
        question: DmlStatement,
        log: &LogStream,
    ) -> Result<IndirectWrites, Failure> {
        let mut walk = DependencyWalk::default();
        walk.add_all(&question.access, None);
        while let Some((used, by)) = walk.waiting.pop() {
            match used {
                ObjectUse::Write(write) => {
                    walk.effects.tables.extend(by.map(|by| (write.table.clone(), by)));
                    Box::pin(self.write(&write, &question, log, &mut walk)).await?;
                }
                ObjectUse::Read(name) => {
                    if let RelationLookup::View(view) = self.objects.relation(log.endpoint(), &name).await? {
                        add_view_uses(&name, view.as_deref(), None, &mut walk);
                    }
                }
                ObjectUse::Call(call) => {
                    let kind = if call.procedure { "procedure" } else { "function" };
                    let what = format!("{kind} {}", call.name);
                    match self.objects.routine(log.endpoint(), &call).await? {
                        RoutineLookup::Found(access) => walk.add_all(&access, Some(&what)),
                        RoutineLookup::Missing if call.is_stored => {
                            walk.effects.anything = Some(format!("{what} no longer exists"));
                        }
                        RoutineLookup::Missing => {}
                        RoutineLookup::Hidden => {
                            walk.hidden.get_or_insert((what, "GRANT SELECT ON *.*".into()));
                        }
                    }
                }
            }
        }
        self.objects.close();
        conclude(&question, walk).map_err(|e| e.at(log.position()))
    }

    async fn write(
        &mut self,
        write: &TableWrite,
        question: &DmlStatement,
        log: &LogStream,
        walk: &mut DependencyWalk,
    ) -> Result<(), Failure> {
        let table = &write.table;
        let (mut triggers, exists, is_seen, holds_checksums) =
            match self.objects.relation(log.endpoint(), table).await? {
                RelationLookup::View(view) => {
                    add_view_uses(table, view.as_deref(), Some(write), walk);
                    return Ok(());
                }
                RelationLookup::Table { in_memory: true, .. } if question.empties => return Ok(()),
                RelationLookup::Table {
                    triggers,
                    holds_checksums,
                    ..
                } => {
                    let is_seen = triggers.is_some();
                    (triggers.unwrap_or_default(), true, is_seen, holds_checksums)
                }
                // Temporary, or dropped since.
                RelationLookup::Missing {
                    may_read,
                    sees_triggers,
                } => (
                    Vec::new(),
                    false,
                    sees_triggers || may_read && question.uses_temporary,
                    false,
                ),
            };
        // Servers allow no triggers in their own database, where managed services write heartbeats.
        let is_known = is_seen || table.database == "mysql" || self.since_start.knows(table, exists);
        if !is_known && self.longer.is_none() {
            self.longer = Some(Box::pin(longer_history(log)).await?);
        }
        let longer = self.longer.as_ref();
        if !is_known && !holds_checksums && !longer.is_some_and(|history| history.knows(table, exists)) {
            walk.note_hidden(
                format!("the triggers of {table}"),
                "SELECT, TRIGGER",
                &table.database,
            );
        }
        let logged = [Some(&self.since_start), longer].into_iter().flatten();
        triggers.extend(logged.flat_map(|history| history.triggers_on(table)).cloned());
        for trigger in triggers.iter().filter(|t| t.fired_by.overlaps(write.changes)) {
            walk.add_all(&trigger.access, Some(&format!("trigger {}", trigger.name)));
        }
        Ok(())
    }
}

/// A view calls its functions when it is read, and passes a write on to its tables.
fn add_view_uses(
    name: &TableName,
    view: Option<&ObjectAccess>,
    write: Option<&TableWrite>,
    walk: &mut DependencyWalk,
) {
    let what = format!("view {name}");
    let Some(view) = view else {
        return walk.note_hidden(what, "SELECT, SHOW VIEW", &name.database);
    };
    walk.add_all(view, Some(&what));
    if let Some(&TableWrite { changes, .. }) = write {
        for table in view.reads.iter().cloned() {
            walk.add(ObjectUse::Write(TableWrite { table, changes }), Some(&what));
        }
    }
}

fn conclude(question: &DmlStatement, walk: DependencyWalk) -> Result<IndirectWrites, EventError> {
    let mut effects = walk.effects;
    let Some((what, grant)) = walk.hidden else {
        return Ok(effects);
    };
    let why = format!("the account cannot see {what}");
    let is_target = |database: &String| {
        question
            .access
            .writes
            .iter()
            .any(|w| w.table.database == *database)
    };
    if question.opened.is_empty() || !question.opened.iter().all(is_target) {
        let named = question.access.writes.first();
        let named = named.map_or(String::new(), |write| format!(" that writes {}", write.table));
        return Err(EventError::with_code(
            codes::src::LOG_FORMAT,
            format!(
                "a statement{named} was logged as text, and {why}. A change of the project's tables in this form \
                 cannot be applied. If it made none, {grant} to the account at the source and resume"
            ),
        ));
    }
    // Whatever ran stayed within the databases that the statement names.
    effects.databases = (question.opened.iter())
        .map(|name| (name.clone(), why.clone()))
        .collect();
    Ok(effects)
}

/// The history from an older file up to where the log is read. Empty if that cannot be had in time.
async fn longer_history(log: &LogStream) -> Result<TriggerHistory, Failure> {
    let read = async {
        let files = log.files_so_far().await?;
        let mut bytes = 0;
        let older = files.iter().skip(1).take_while(|(_, size)| {
            bytes += size;
            bytes <= MAX_HISTORY_BYTES
        });
        let first = older.last().map_or(&log.position().file, |(name, _)| name);
        let mut stream = log.open_second(first, FIRST_EVENT).await?;
        let mut history = TriggerHistory::default();
        while stream.position() < log.position() {
            let record = stream.next().await?;
            if let Some(logged) = logged_statement(&record, &stream)? {
                history.accept(&logged.database, logged.tokens.as_deref());
            }
        }
        Ok::<_, Failure>(history)
    };
    match tokio::time::timeout(HISTORY_TIMEOUT, read).await {
        Ok(Ok(history)) => return Ok(history),
        Ok(Err(failure)) if failure.is_transient() => return Err(failure),
        Ok(Err(failure)) => tracing::warn!("the source's log cannot be searched for triggers: {failure}"),
        Err(_) => tracing::warn!("searching the source's log for triggers takes too long"),
    }
    Ok(TriggerHistory::default())
}
