//! Decodes captured records into row changes.

mod column_plan;
mod coordinates;
mod decimal;
mod json;
pub(super) mod own_writes;
mod table_plan;
mod temporal;
mod value_reader;

use std::{collections::BTreeMap, iter::once_with, sync::Arc};

use bytes::Bytes;
use oms_core::{
    CapturedRecord, DdlContext, DecodeProgress, EventCoordinates, Failure, Gtid, LogDecoder, LogEvent,
    LoggedDdl, Position, RecordFlags, RowChange, TableMap, TableName, codes,
};

use self::{
    own_writes::OwnWrites,
    table_plan::{RowScratch, TablePlan},
};
use super::{
    bytes_reader::BytesReader,
    event::{
        error::EventError,
        event_header::{EventHeader, FLAG_IGNORABLE, HEADER_LENGTH},
        event_kind::{self, EventRole},
        gtid_event::GtidEvent,
        payload::PayloadReader,
        query_event::{QueryEvent, is_word},
        rows_event::RowsEvent,
        table_map::TableMapEvent,
    },
    statement::{
        ProjectNames, StatementClass,
        access::{ObjectAccess, emptied_at_start},
        effects::IndirectWrites,
        statement_text::StatementText,
    },
};
use crate::sink::META_DATABASE;

/// Table maps that are kept for the next transaction.
const KEPT_TABLE_MAPS: usize = 4096;

/// Decodes the records of a [`super::LogFollower`] for the tables of a project.
///
/// The decoder needs no record before a `TXN_FIRST`: what events look like follows from their types, and the follower
/// refuses logs in which it does not.
///
/// A group that is a single statement (a definition, a grant) gives [`LogEvent::Ddl`] if it
/// concerns the project and [`LogEvent::Heartbeat`] if not, never `Begin` and `Commit`, so that the
/// number of commits does not depend on the tables of the project.
///
/// Memory: one event, and of a compressed transaction one event of those inside at a time.
#[derive(Debug)]
pub struct BinlogDecoder {
    tables: Arc<TableMap>,
    names: ProjectNames,
    /// By the number of the table. Few at a time: looked up twice for every event of rows.
    maps: BTreeMap<u64, MappedTable>,
    scratch: RowScratch,
    transaction: u64,
    open: Option<OpenTransaction>,
    payload: Option<PayloadReader>,
    last: Position,
    limit: usize,
    refuse_partial_rows: bool,
    /// Recognizes the transactions that loop prevention leaves out.
    own: Option<OwnWrites>,
    /// The current event's coordinates, if requested.
    coordinates: Option<EventCoordinates>,
}

/// The transaction that is being decoded.
#[derive(Debug, Default)]
struct OpenTransaction {
    id: Option<Gtid>,
    /// `Begin` was given.
    begun: bool,
    /// The transaction bears the mark of a writer whose transactions are left out.
    own: bool,
    /// The transaction changed rows of the project that are left out.
    left_out: bool,
    /// The indirect writes that the capture recorded for the next statement.
    effects: Option<Box<IndirectWrites>>,
    /// The transaction's only statement, if it consists of one.
    statement: Option<Box<LoggedStatement>>,
}

/// A statement that is a group of its own.
#[derive(Debug)]
struct LoggedStatement {
    defines: bool,
    database: String,
    text: String,
    context: DdlContext,
}

/// The table that a table id refers to.
#[derive(Debug)]
struct MappedTable {
    /// The transaction that used it last. A number is only valid in the transaction of its map.
    transaction: u64,
    map: Vec<u8>,
    holds: TableRole,
}

/// The role of a table in the project.
#[derive(Clone, Debug)]
enum TableRole {
    /// Nothing.
    Nothing,
    /// A table of it.
    Rows(Arc<TablePlan>),
    /// The table in which its own writes are marked.
    Marks(Arc<TablePlan>),
    /// The table in which links publish notes.
    Notes(Arc<TablePlan>),
}

impl BinlogDecoder {
    /// A decoder for records after `from`.
    pub fn new(tables: Arc<TableMap>, from: Position) -> Self {
        Self {
            names: ProjectNames::new(tables.clone()),
            tables,
            maps: BTreeMap::new(),
            scratch: RowScratch::default(),
            transaction: 0,
            open: None,
            payload: None,
            last: from,
            limit: (1 << 30) + (16 << 20),
            refuse_partial_rows: false,
            own: None,
            coordinates: None,
        }
    }

    /// Leaves the changes of these transactions out. Such a transaction begins and commits like others, so that transactions keep
    /// their numbers, and has no rows.
    pub fn leaving_out(mut self, own: Option<OwnWrites>) -> Self {
        if own.is_some() {
            self.names = self.names.with_marks(META_DATABASE);
        }
        self.own = own;
        self
    }

    /// Whether rows that lack columns stop the decoder (`OMS-SRC-0015`) instead of being decoded in part.
    pub fn refuse_partial_rows(mut self, refuse: bool) -> Self {
        self.refuse_partial_rows = refuse;
        self
    }

    /// Whether rows follow a [`LogEvent::Coordinates`], and statements have [`DdlContext::coordinates`].
    pub fn with_coordinates(mut self, wanted: bool) -> Self {
        self.coordinates = wanted.then(EventCoordinates::default);
        self
    }

    fn describe_event(&self, kind: u8, end: u32) -> String {
        format!("event of type {kind} ending at {end}, after {}", self.last)
    }

    /// Decodes a record that is content of a transaction and nothing else, as nearly all are. `None`: it is more than that.
    #[inline(always)]
    fn decode_transaction_content(
        &mut self,
        record: &CapturedRecord,
        out: &mut Vec<LogEvent>,
    ) -> Option<Result<(), EventError>> {
        if record.flags != RecordFlags::default() || self.open.is_none() || self.payload.is_some() {
            return None;
        }
        if self.coordinates.is_some() {
            return None;
        }
        let (head, body) = record.payload.split_at_checked(HEADER_LENGTH)?;
        self.content(*head.get(4)?, body, out)
    }

    #[cold]
    fn failed(&self, record: &CapturedRecord, error: EventError) -> Failure {
        match EventHeader::parse(&record.payload) {
            Ok((header, _)) => error.at(self.describe_event(header.kind, header.end)),
            Err(_) => error.at(format_args!("after {}", self.last)),
        }
    }

    fn decode_next_part(
        &mut self,
        record: &CapturedRecord,
        out: &mut Vec<LogEvent>,
        max_bytes: usize,
    ) -> Result<DecodeProgress, Failure> {
        let flags = record.flags;
        if flags.has(RecordFlags::HEARTBEAT) {
            let position = record.position.clone().ok_or_else(|| no_position(&self.last))?;
            self.last.clone_from(&position);
            out.push(LogEvent::Heartbeat {
                position,
                source_time_us: record.source_time_us,
            });
            return Ok(DecodeProgress::Done);
        }
        if flags.has(RecordFlags::CONTEXT) {
            return Ok(DecodeProgress::Done);
        }
        if flags.has(RecordFlags::TXN_ABORT) {
            self.payload = None;
            if self.open.take().is_some_and(|o| o.begun) {
                out.push(LogEvent::Abort);
            }
            return Ok(DecodeProgress::Done);
        }
        let (header, _) = EventHeader::parse(&record.payload).map_err(|e| self.failed(record, e.into()))?;
        let result = self.event_of_record(record, &header, out, max_bytes);
        let progress = result.map_err(|e| self.failed(record, e))?;
        if progress == DecodeProgress::Done && flags.has(RecordFlags::TXN_LAST) {
            self.finish(record, out)?;
        }
        Ok(progress)
    }

    fn event_of_record(
        &mut self,
        record: &CapturedRecord,
        header: &EventHeader,
        out: &mut Vec<LogEvent>,
        max_bytes: usize,
    ) -> Result<DecodeProgress, EventError> {
        if self.payload.is_none() {
            if record.flags.has(RecordFlags::TXN_FIRST) {
                if self.open.is_some() {
                    return Err(EventError::corrupt("a transaction begins inside another"));
                }
                self.begin_transaction();
            } else if self.open.is_none() {
                return Err(EventError::corrupt("a record outside of a transaction"));
            }
            if header.kind != event_kind::TRANSACTION_PAYLOAD {
                let body = record.payload.get(HEADER_LENGTH..).unwrap_or_default();
                let alone = record.flags.has(RecordFlags::TXN_LAST);
                self.event(header, body, alone, out)?;
                return Ok(DecodeProgress::Done);
            }
            let body: Bytes = record.payload.slice(HEADER_LENGTH..);
            if let Some(at) = &mut self.coordinates {
                coordinates::advance(at, header, &body);
            }
            self.payload = Some(PayloadReader::open(&body, self.limit)?);
        }
        self.payload_events(out, max_bytes)
    }

    /// Continues with the events of a transaction payload until `out` has grown by about `max_bytes`.
    fn payload_events(
        &mut self,
        out: &mut Vec<LogEvent>,
        max_bytes: usize,
    ) -> Result<DecodeProgress, EventError> {
        let Some(mut payload) = self.payload.take() else {
            return Ok(DecodeProgress::Done);
        };
        let mut counted = out.len();
        let mut bytes = 0usize;
        while let Some(event) = payload.next()? {
            let (header, body) = EventHeader::parse(event)?;
            let allowed = matches!(
                event_kind::role(header.kind),
                EventRole::Body | EventRole::Statement | EventRole::StatementInput
            ) || header.kind == event_kind::XID;
            if !allowed {
                return Err(EventError::unknown(format!(
                    "an event of type {} in a transaction payload",
                    header.kind
                )));
            }
            self.event(&header, body, false, out).map_err(|e| {
                e.context(format_args!(
                    "event of type {} in a transaction payload",
                    header.kind
                ))
            })?;
            bytes += out
                .get(counted..)
                .unwrap_or_default()
                .iter()
                .map(size)
                .sum::<usize>();
            counted = out.len();
            if bytes >= max_bytes {
                self.payload = Some(payload);
                return Ok(DecodeProgress::More);
            }
        }
        Ok(DecodeProgress::Done)
    }

    fn begin_transaction(&mut self) {
        self.transaction += 1;
        self.open = Some(OpenTransaction::default());
        if let Some(at) = &mut self.coordinates {
            *at = EventCoordinates::default();
        }
        if self.maps.len() > KEPT_TABLE_MAPS {
            self.maps.clear();
        }
    }

    /// Decodes an event of a kind that describes row changes. `None`: it is of another kind.
    // With each event, so that a call for each is all there is between the choice and the work.
    #[inline(always)]
    fn content(&mut self, kind: u8, body: &[u8], out: &mut Vec<LogEvent>) -> Option<Result<(), EventError>> {
        match kind {
            event_kind::TABLE_MAP => Some(self.table_map(body)),
            event_kind::MARIADB_ANNOTATE_ROWS | event_kind::ROWS_QUERY => Some(Ok(())),
            event_kind::WRITE_ROWS_V1..=event_kind::DELETE_ROWS_V1
            | event_kind::WRITE_ROWS..=event_kind::DELETE_ROWS => Some(self.rows(kind, body, out)),
            _ => None,
        }
    }

    fn event(
        &mut self,
        header: &EventHeader,
        body: &[u8],
        last: bool,
        out: &mut Vec<LogEvent>,
    ) -> Result<(), EventError> {
        if let Some(at) = &mut self.coordinates {
            coordinates::advance(at, header, body);
        }
        if let Some(result) = self.content(header.kind, body, out) {
            return result;
        }
        match event_kind::role(header.kind) {
            EventRole::TransactionName => {
                let named = GtidEvent::parse(header, body)?;
                if let Some(open) = &mut self.open {
                    open.id = named.gtid;
                }
                Ok(())
            }
            EventRole::Statement => self.statement(header, body, last, out),
            EventRole::Body => match header.kind {
                event_kind::TRANSACTION_CONTEXT | event_kind::VIEW_CHANGE => Ok(()),
                _ => self.rows(header.kind, body, out),
            },
            EventRole::End => self.end(header, body),
            EventRole::StatementInput => Ok(()),
            _ if header.kind == IndirectWrites::KIND => {
                if let Some(open) = &mut self.open {
                    open.effects = Some(Box::new(IndirectWrites::parse(body)?));
                }
                Ok(())
            }
            _ if header.flags & FLAG_IGNORABLE != 0 => Ok(()),
            _ => Err(EventError::unknown(format!(
                "events of type {} are not known here",
                header.kind
            ))),
        }
    }

    fn end(&mut self, header: &EventHeader, body: &[u8]) -> Result<(), EventError> {
        if header.kind != event_kind::XA_PREPARE {
            return Ok(());
        }
        let one_phase = BytesReader::new(body).u8()? != 0;
        match &self.open {
            // A capture moves the rows to the commit. They are still here in a file and in the change log of an older version.
            Some(open) if open.begun && !one_phase => Err(EventError::unknown(
                "the rows of a prepared XA transaction were captured by an older version, which cannot tell whether \
                 it was committed",
            )),
            _ => Ok(()),
        }
    }

    fn statement(
        &mut self,
        header: &EventHeader,
        body: &[u8],
        last: bool,
        out: &mut Vec<LogEvent>,
    ) -> Result<(), EventError> {
        let event = QueryEvent::parse(header, body, self.limit)?;
        let text = event.statement.trim_ascii();
        if is_word(text, "BEGIN") || is_word(text, "COMMIT") {
            if let (Some(own), Some(open)) = (&self.own, &mut self.open)
                && open.begun
                && own.seems_own(event.session.sql_mode)
            {
                open.begun = false;
                out.push(LogEvent::Abort);
            }
            return Ok(());
        }
        let database = String::from_utf8_lossy(event.database).into_owned();
        let read = StatementText::from_event(header, &event, last);
        let tokens = read.tokens();
        let effects = self.open.as_mut().and_then(|open| open.effects.take());
        let (mut statement, mut meaning) = (read.text, StatementClass::Definition);
        let (mut defines, mut leads) = (true, false);
        if let Some(tokens) = &tokens {
            meaning = self.names.classify(&database, tokens);
            defines = ProjectNames::may_define_tables(tokens);
            leads = self.tables.follows_definitions() && ProjectNames::creates_table(tokens);
            if let Some(table) = emptied_at_start(tokens).filter(|name| self.names.is_in_memory(name)) {
                statement = format!("TRUNCATE TABLE {table}");
                (meaning, leads) = (StatementClass::Definition, true);
            } else if let Some(access) = ObjectAccess::of_statement(&database, tokens)
                && let Some(what) = self.names.describe_writes(&access, effects.as_deref())
            {
                return Err(EventError::with_code(
                    codes::src::LOG_FORMAT,
                    format!(
                        "a statement ({}, default database `{database}`) was logged as text and {what}",
                        verb(&statement)
                    ),
                ));
            }
        }
        let mut context = DdlContext {
            truncated: Vec::new(),
            sql_mode: read.sql_mode,
            server_collation: event.session.server_collation,
            explicit_timestamps: event.session.explicit_timestamps,
            auto_increment: event.session.auto_increment,
            time_zone: event
                .session
                .time_zone
                .map(|name| String::from_utf8_lossy(name).into_owned()),
            now_us: i64::from(header.timestamp) * 1_000_000 + i64::from(event.session.microseconds),
            exact: read.exact,
            in_transaction: false,
            unrelated: meaning != StatementClass::Definition,
            coordinates: self.coordinates.as_ref().map(|at| {
                let id = self.open.as_ref().and_then(|open| open.id.as_ref());
                Box::new(EventCoordinates {
                    gtid: id.map(ToString::to_string),
                    ..at.clone()
                })
            }),
        };
        let follows = self.tables.follows_definitions() && meaning == StatementClass::Other && defines;
        let begun = self.open.as_ref().is_some_and(|o| o.begun);
        match meaning {
            // A capture leaves out the rows and this statement.
            StatementClass::PartialRollback if begun => Err(EventError::unknown(
                "a transaction that was rolled back to a savepoint was captured by an older version",
            )),
            // CREATE TABLE … SELECT, whose rows follow in the same transaction; the emptying of a MEMORY table.
            StatementClass::Definition | StatementClass::Other if leads && !last && !begun => {
                context.in_transaction = true;
                out.push(LogEvent::Ddl(Box::new(LoggedDdl {
                    database,
                    statement,
                    position: self.last.clone(),
                    source_time_us: i64::from(header.timestamp) * 1_000_000,
                    context,
                })));
                Ok(())
            }
            StatementClass::Definition if !last => Err(EventError::definition(format!(
                "a statement that may change the definition of tables of the project is part of a transaction: {}",
                verb(&statement)
            ))),
            _ => {
                if let Some(open) = &mut self.open
                    && last
                {
                    open.statement = Some(Box::new(LoggedStatement {
                        defines: meaning == StatementClass::Definition || follows,
                        database,
                        text: statement,
                        context,
                    }));
                }
                Ok(())
            }
        }
    }

    #[inline(never)]
    fn table_map(&mut self, body: &[u8]) -> Result<(), EventError> {
        let (id, map) = TableMapEvent::split(body)?;
        if let Some(known) = self.maps.get_mut(&id)
            && known.map == map
        {
            known.transaction = self.transaction;
            return Ok(());
        }
        let event = TableMapEvent::parse(body)?;
        let (Ok(database), Ok(table)) = (
            std::str::from_utf8(event.database),
            std::str::from_utf8(event.table),
        ) else {
            return Err(EventError::corrupt("the name of a table is not UTF-8"));
        };
        let known = self.tables.find(&TableName::new(database, table));
        let (mut map, is_own) = (map.to_vec(), self.open.as_ref().is_some_and(|open| open.own));
        let holds = match known.and_then(|index| Some((index, self.tables.get(index)?))) {
            Some((index, schema)) => match TablePlan::new(index, schema, &event) {
                Ok(plan) => TableRole::Rows(Arc::new(plan)),
                // These rows are left out, whatever their definition. Without its map, the entry serves no other transaction.
                Err(_) if is_own => {
                    map.clear();
                    TableRole::Nothing
                }
                Err(error) => return Err(error.about_table(&schema.name)),
            },
            None => match &self.own {
                Some(own) => match (own.plan(&event)?, own.notes_plan(&event)?) {
                    (Some(plan), _) => TableRole::Marks(Arc::new(plan)),
                    (_, Some(plan)) => TableRole::Notes(Arc::new(plan)),
                    _ => TableRole::Nothing,
                },
                None => TableRole::Nothing,
            },
        };
        self.maps.insert(
            event.table_id,
            MappedTable {
                transaction: self.transaction,
                map,
                holds,
            },
        );
        Ok(())
    }

    #[inline(never)]
    fn rows(&mut self, kind: u8, body: &[u8], out: &mut Vec<LogEvent>) -> Result<(), EventError> {
        let Some(id) = RowsEvent::table_id(body)? else {
            return Ok(());
        };
        let (plan, marks) = match self.maps.get(&id) {
            Some(table) if table.transaction == self.transaction => match &table.holds {
                TableRole::Rows(plan) => (plan, false),
                TableRole::Marks(plan) => (plan, true),
                TableRole::Notes(plan) => return self.notes(&plan.clone(), kind, body, out),
                TableRole::Nothing => return Ok(()),
            },
            _ => {
                return Err(EventError::corrupt(format!(
                    "rows of table number {id}, which has no table map"
                )));
            }
        };
        if let Some(open) = self.open.as_mut().filter(|open| open.own) {
            open.left_out |= !marks;
            return Ok(());
        }
        let event = RowsEvent::parse(kind, body, self.limit)?;
        if event.columns != plan.event_columns() {
            return Err(EventError::corrupt(format!(
                "{}: rows and table map differ",
                plan.name
            )));
        }
        let carried = event.present.count() + event.present_after.count();
        if event.rows.is_empty() || carried == 0 {
            // Rows of no columns take no bytes: there is no telling how many they are.
            return Err(EventError::with_code(
                codes::src::ROW_IMAGE,
                format!(
                    "{}: the log holds rows without any column (binlog_row_image)",
                    plan.name
                ),
            ));
        }
        if self.refuse_partial_rows && !marks {
            let missing = plan
                .first_missing_column(event.present)
                .or_else(|| plan.first_missing_column(event.present_after));
            if let Some(column) = missing {
                return Err(EventError::with_code(
                    codes::src::ROW_IMAGE,
                    format!(
                        "{}: the log holds rows without column {column} (binlog_row_image was not FULL in the \
                         session that wrote them)",
                        plan.name
                    ),
                ).about_table(&plan.name));
            }
        }
        let Some(open) = &mut self.open else {
            return Err(EventError::corrupt("rows outside of a transaction"));
        };
        if !open.begun && !marks {
            open.begun = true;
            out.extend(once_with(|| LogEvent::Begin { id: open.id.take() }));
        }
        if let Some(at) = self.coordinates.as_ref().filter(|_| !marks) {
            out.push(LogEvent::Coordinates(Box::new(at.clone())));
        }
        let mut r = BytesReader::new(&event.rows);
        let mut before_rest = usize::MAX;
        while !r.is_empty() {
            // A row without any column takes no bytes and would come for ever.
            if r.len() == before_rest {
                return Err(EventError::corrupt(format!(
                    "{}: rows without columns",
                    plan.name
                )));
            }
            before_rest = r.len();
            if !marks {
                // Read into its place: moving a row about costs as much as reading a number.
                out.extend(once_with(|| LogEvent::Row(RowChange::EMPTY)));
                if let Some(LogEvent::Row(change)) = out.last_mut() {
                    change.table = plan.index;
                    if let Err(error) = plan.read_change(&mut r, &event, &mut self.scratch, change) {
                        out.pop();
                        return Err(error.about_table(&plan.name));
                    }
                }
                continue;
            }
            let mut mark = RowChange::EMPTY;
            plan.read_change(&mut r, &event, &mut self.scratch, &mut mark)?;
            let made = match &self.own {
                Some(own) => own.is_own_change(&mark)?,
                None => false,
            };
            // The reader already has changes of this transaction, and cannot undo them.
            if made && open.begun {
                return Err(EventError::with_code(
                    codes::src::MARK_TOO_LATE,
                    "a transaction of the other direction of this link has changes before its loop-prevention marker",
                ));
            }
            open.own |= made;
        }
        Ok(())
    }

    fn notes(
        &mut self,
        plan: &TablePlan,
        kind: u8,
        body: &[u8],
        out: &mut Vec<LogEvent>,
    ) -> Result<(), EventError> {
        let (Some(own), Some(open)) = (&self.own, self.open.as_mut().filter(|open| open.own)) else {
            return Ok(());
        };
        let event = RowsEvent::parse(kind, body, self.limit)?;
        if event.columns != plan.event_columns() {
            return Err(EventError::corrupt(format!(
                "{}: rows and table map differ",
                plan.name
            )));
        }
        // A note is the only row of its statement.
        let mut change = RowChange::EMPTY;
        plan.read_change(
            &mut BytesReader::new(&event.rows),
            &event,
            &mut self.scratch,
            &mut change,
        )?;
        if let Some(note) = own.note(&change) {
            if !std::mem::replace(&mut open.begun, true) {
                out.push(LogEvent::Begin { id: open.id.take() });
            }
            out.push(LogEvent::Note(note));
        }
        Ok(())
    }

    fn finish(&mut self, record: &CapturedRecord, out: &mut Vec<LogEvent>) -> Result<(), Failure> {
        let position = record.position.clone().ok_or_else(|| no_position(&self.last))?;
        let source_time_us = record.source_time_us;
        self.last.clone_from(&position);
        // A transaction of rows, as nearly all are: nothing of it has to be moved out.
        if self.open.as_ref().is_some_and(|open| open.begun && !open.own) {
            self.open = None;
            out.extend(once_with(|| LogEvent::Commit {
                position,
                source_time_us,
            }));
            return Ok(());
        }
        let open = self.open.take().unwrap_or_default();
        if let Some(own) = self.own.as_ref().filter(|_| open.own) {
            own.count(open.left_out);
        }
        if let Some(logged) = open.statement
            && !open.begun
        {
            out.push(if logged.defines {
                LogEvent::Ddl(Box::new(LoggedDdl {
                    database: logged.database,
                    statement: logged.text,
                    position,
                    source_time_us,
                    context: logged.context,
                }))
            } else {
                LogEvent::Heartbeat {
                    position,
                    source_time_us,
                }
            });
            return Ok(());
        }
        if !open.begun {
            out.push(LogEvent::Begin { id: open.id });
        }
        out.push(LogEvent::Commit {
            position,
            source_time_us,
        });
        Ok(())
    }
}

impl LogDecoder for BinlogDecoder {
    #[inline]
    fn decode(&mut self, record: &CapturedRecord, out: &mut Vec<LogEvent>) -> Result<(), Failure> {
        match self.decode_transaction_content(record, out) {
            Some(Ok(())) => return Ok(()),
            Some(Err(error)) => return Err(self.failed(record, error)),
            None => {}
        }
        while self.decode_next_part(record, out, usize::MAX)? == DecodeProgress::More {}
        Ok(())
    }

    fn decode_part(
        &mut self,
        record: &CapturedRecord,
        out: &mut Vec<LogEvent>,
        max_bytes: usize,
    ) -> Result<DecodeProgress, Failure> {
        match self.decode_transaction_content(record, out) {
            Some(Ok(())) => Ok(DecodeProgress::Done),
            Some(Err(error)) => Err(self.failed(record, error)),
            None => self.decode_next_part(record, out, max_bytes),
        }
    }
}

fn no_position(last: &Position) -> Failure {
    Failure::new(
        codes::src::CORRUPT_EVENT,
        format!("a record that needs a position has none, after {last}"),
    )
}

fn size(event: &LogEvent) -> usize {
    match event {
        LogEvent::Row(change) => [&change.before, &change.after]
            .into_iter()
            .flatten()
            .map(|r| r.size() + 64)
            .sum(),
        LogEvent::Note(note) => note.len(),
        _ => 64,
    }
}

/// The first words of a statement, which hold no values.
fn verb(statement: &str) -> String {
    let words = statement.split_whitespace().take(2);
    words
        .map(|w| {
            w.chars()
                .take_while(|c| c.is_ascii_alphabetic() || *c == '_')
                .collect::<String>()
        })
        .collect::<Vec<_>>()
        .join(" ")
}
