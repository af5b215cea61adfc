//! Determines what a statement that was logged as text may write through triggers, views and stored routines.
//!
//! The walk starts at the objects that the statement names, and follows every branch to any depth, so it errs towards too
//! many tables. An object that the account cannot see is never taken to be absent. Then the statement counts as writing
//! all databases that it opened, if the log lists them and they are all its targets; otherwise the capture stops. The
//! result is stored in the change log, so that decoding needs no query to the source.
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
    trigger_history::{Trigger, TriggerHistory},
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
    may_empty_memory_table: bool,
}

/// Inspects the statements of one capture for indirect writes.
#[derive(Debug, Default)]
pub(crate) struct StatementInspector {
    objects: StoredObjects,
    /// The triggers that the log has shown since the capture started.
    since_start: TriggerHistory,
    /// A history that begins in an older file. It is read when it is first needed.
    longer_history: Option<TriggerHistory>,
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

/// What the catalog shows of a written table.
struct CatalogTable {
    exists: bool,
    /// No trigger of the table is hidden from the account.
    sees_triggers: bool,
    triggers: Vec<Trigger>,
    /// The table has the columns of a checksum tool's results, and is assumed to have no hidden triggers.
    holds_checksums: bool,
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
    /// The uses that remain to be followed, each with the object that makes it; `None` is the statement.
    pending: Vec<(ObjectUse, Option<String>)>,
    seen: BTreeSet<ObjectUse>,
    effects: IndirectWrites,
    /// An object that is hidden from the account, and the statement that grants access.
    hidden: Option<(String, String)>,
}

impl DependencyWalk {
    fn add(&mut self, used: ObjectUse, by: Option<&str>) {
        if self.seen.insert(used.clone()) {
            self.pending.push((used, by.map(str::to_owned)));
        }
    }

    fn add_all(&mut self, access: &ObjectAccess, by: Option<&str>) {
        if !access.understood
            && let Some(by) = by
        {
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
    /// Tracks the next statement's effect on triggers. Returns the statement if it is DML, whose effects must be determined.
    pub(crate) fn read(
        &mut self,
        record: &CapturedRecord,
        log: &LogStream,
    ) -> Result<Option<DmlStatement>, Failure> {
        let Some(logged) = logged_statement(record, log)? else {
            return Ok(None);
        };

        let tokens = logged.tokens.as_deref();
        for history in [Some(&mut self.since_start), self.longer_history.as_mut()]
            .into_iter()
            .flatten()
        {
            history.accept(&logged.database, tokens);
        }

        let Some(access) = tokens.and_then(|tokens| ObjectAccess::of_statement(&logged.database, tokens))
        else {
            // The statement may be DDL, which makes the cached lookups stale.
            self.objects.forget();
            return Ok(None);
        };
        Ok(Some(DmlStatement {
            access,
            opened: logged.opened,
            uses_temporary: logged.flags & FLAG_THREAD_SPECIFIC != 0,
            may_empty_memory_table: tokens.and_then(emptied_at_start).is_some(),
        }))
    }

    /// Determines what the statement may write beside the tables that it names.
    ///
    /// # Errors
    /// `OMS-SRC-0007` when the account may not see that. It is the capture that stops, so that a GRANT and a resume help.
    pub(crate) async fn effects(
        &mut self,
        statement: DmlStatement,
        log: &LogStream,
    ) -> Result<IndirectWrites, Failure> {
        let mut walk = DependencyWalk::default();
        walk.add_all(&statement.access, None);
        while let Some((used, by)) = walk.pending.pop() {
            match used {
                ObjectUse::Write(write) => {
                    walk.effects.tables.extend(by.map(|by| (write.table.clone(), by)));
                    Box::pin(self.follow_write(&write, &statement, log, &mut walk)).await?;
                }
                ObjectUse::Read(name) => {
                    if let RelationLookup::View(view) = self.objects.relation(log.endpoint(), &name).await? {
                        add_view_uses(&name, view.as_deref(), None, &mut walk);
                    }
                }
                ObjectUse::Call(call) => self.follow_call(&call, log, &mut walk).await?,
            }
        }

        self.objects.close();
        conclude(&statement, walk).map_err(|e| e.at(log.position()))
    }

    /// Adds what a called routine uses to the walk.
    async fn follow_call(
        &mut self,
        call: &RoutineCall,
        log: &LogStream,
        walk: &mut DependencyWalk,
    ) -> Result<(), Failure> {
        let kind = if call.procedure { "procedure" } else { "function" };
        let what = format!("{kind} {}", call.name);

        match self.objects.routine(log.endpoint(), call).await? {
            RoutineLookup::Found(access) => walk.add_all(&access, Some(&what)),
            RoutineLookup::Missing if call.is_stored => {
                walk.effects.anything = Some(format!("{what} no longer exists"));
            }
            RoutineLookup::Missing => {}
            RoutineLookup::Hidden => {
                walk.hidden.get_or_insert((what, "GRANT SELECT ON *.*".into()));
            }
        }
        Ok(())
    }

    /// Adds to the walk what a written view uses, or what the triggers that the write fires use.
    async fn follow_write(
        &mut self,
        write: &TableWrite,
        statement: &DmlStatement,
        log: &LogStream,
        walk: &mut DependencyWalk,
    ) -> Result<(), Failure> {
        let table = &write.table;
        let catalog = match self.objects.relation(log.endpoint(), table).await? {
            RelationLookup::View(view) => {
                add_view_uses(table, view.as_deref(), Some(write), walk);
                return Ok(());
            }
            RelationLookup::Table { in_memory: true, .. } if statement.may_empty_memory_table => {
                return Ok(());
            }
            RelationLookup::Table {
                triggers,
                holds_checksums,
                ..
            } => CatalogTable {
                exists: true,
                sees_triggers: triggers.is_some(),
                triggers: triggers.unwrap_or_default(),
                holds_checksums,
            },
            // The table is temporary, or has been dropped since.
            RelationLookup::Missing {
                may_read,
                sees_triggers,
            } => CatalogTable {
                exists: false,
                sees_triggers: sees_triggers || may_read && statement.uses_temporary,
                triggers: Vec::new(),
                holds_checksums: false,
            },
        };

        // Servers allow no triggers in their own database, where managed services write heartbeats.
        let is_known = catalog.sees_triggers
            || table.database == "mysql"
            || self.since_start.knows(table, catalog.exists);
        if !is_known && self.longer_history.is_none() {
            self.longer_history = Some(Box::pin(read_longer_history(log)).await?);
        }
        let longer = self.longer_history.as_ref();
        if !is_known
            && !catalog.holds_checksums
            && !longer.is_some_and(|history| history.knows(table, catalog.exists))
        {
            walk.note_hidden(
                format!("the triggers of {table}"),
                "SELECT, TRIGGER",
                &table.database,
            );
        }

        // The catalog shows only the current triggers, so those that the log has shown count too.
        let mut triggers = catalog.triggers;
        let histories = [Some(&self.since_start), longer].into_iter().flatten();
        triggers.extend(histories.flat_map(|history| history.triggers_on(table)).cloned());
        for trigger in triggers
            .iter()
            .filter(|trigger| trigger.fired_by.overlaps(write.changes))
        {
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

/// Returns the effects that a walk has found. Fails if it met a hidden object whose writes the log does not confine.
fn conclude(statement: &DmlStatement, walk: DependencyWalk) -> Result<IndirectWrites, EventError> {
    let mut effects = walk.effects;
    let Some((what, grant)) = walk.hidden else {
        return Ok(effects);
    };

    let why = format!("the account cannot see {what}");
    let is_target = |database: &String| {
        statement
            .access
            .writes
            .iter()
            .any(|write| write.table.database == *database)
    };
    if statement.opened.is_empty() || !statement.opened.iter().all(is_target) {
        let named = statement.access.writes.first();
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
    effects.databases = (statement.opened.iter())
        .map(|name| (name.clone(), why.clone()))
        .collect();
    Ok(effects)
}

/// Reads the trigger history from an older file up to the current position. It is empty if that takes too long, or fails
/// for good.
async fn read_longer_history(log: &LogStream) -> Result<TriggerHistory, Failure> {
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
