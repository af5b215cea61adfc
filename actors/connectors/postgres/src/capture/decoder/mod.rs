//! Decodes captured pgoutput records into log events.

mod any_payload;
mod relation;
mod table;
#[cfg(test)]
mod tests;

use std::{collections::HashMap, sync::Arc};

use oms_core::{
    CapturedRecord, DdlContext, EventCoordinates, Failure, LogDecoder, LogEvent, LoggedDdl, LoopFilter,
    Position, ProjectId, RecordFlags, RowBuilder, TableName, codes,
};

pub use self::any_payload::decode_any;
use self::relation::{Relation, RelationRole};
pub(crate) use self::table::DecodedTable;
use super::slot::{Redefinition, RedefinitionKind};
use crate::{
    capture::{
        coordinates::read_transaction,
        frame::{self, FieldReader, Truncation},
    },
    sql,
};

/// The name of a replication origin of omsnode is this and a component's id.
pub(crate) const ORIGIN_PREFIX: &str = "omsnode:";

/// The transaction that is being decoded.
#[derive(Clone, Copy)]
struct OpenTransaction {
    /// Where the transaction's commit record begins.
    lsn: u64,
    /// The other direction of the link wrote it.
    is_echo: bool,
    has_rows: bool,
}

/// Decodes the changes of the given tables.
///
/// With a loop filter it skips the transactions of the project's replication topology: those whose origin is
/// [`ORIGIN_PREFIX`] and a component's id, and those whose first change is to a published table in the schema
/// `omsnode_meta` whose first column is such an id.
pub(crate) struct PgoutputDecoder {
    tables: Vec<Arc<DecodedTable>>,
    numbers: HashMap<TableName, u32>,
    relations: HashMap<u32, Relation>,
    loop_filter: Option<LoopFilter>,
    open: Option<OpenTransaction>,
    /// The coordinates of the next change, if its transaction was captured with them.
    coordinates: Option<EventCoordinates>,
    builder: RowBuilder,
    scratch: Vec<u8>,
    /// Set if a later change of any table, also a new one, must make the reader load its tables again.
    pub(crate) catalog_read_at: Option<u64>,
}

fn corrupt() -> Failure {
    Failure::new(codes::src::CORRUPT_EVENT, "a message of pgoutput cannot be read")
}

impl PgoutputDecoder {
    pub(crate) fn new(tables: Vec<Arc<DecodedTable>>, loop_filter: Option<LoopFilter>) -> Self {
        let numbers = tables.iter().map(|table| table.name.clone()).zip(0..).collect();
        Self {
            tables,
            numbers,
            relations: HashMap::new(),
            loop_filter,
            open: None,
            coordinates: None,
            builder: RowBuilder::new(),
            scratch: Vec::new(),
            catalog_read_at: None,
        }
    }

    /// Decodes one frame. Whether it gave an event that has the record's position.
    fn frame(
        &mut self,
        tag: u8,
        body: &[u8],
        record: &CapturedRecord,
        out: &mut Vec<LogEvent>,
    ) -> Result<bool, Failure> {
        match (tag, self.open) {
            (frame::BEGIN, None) => {
                self.open = Some(OpenTransaction {
                    lsn: FieldReader(body).u64().ok_or_else(corrupt)?,
                    is_echo: false,
                    has_rows: false,
                });
                self.coordinates = None;
                out.push(LogEvent::Begin { id: None });
            }
            (frame::TRANSACTION, _) => self.coordinates = Some(read_transaction(body).ok_or_else(corrupt)?),
            (frame::LSN, _) => {
                let at = self.coordinates.as_mut().ok_or_else(corrupt)?;
                at.offset = FieldReader(body).u64().ok_or_else(corrupt)?;
            }
            (frame::ORIGIN, Some(_)) => {
                self.mark(body.strip_prefix(ORIGIN_PREFIX.as_bytes()).unwrap_or_default())?
            }
            (frame::RELATION, Some(open)) => self.describe(body, open.lsn)?,
            (frame::INSERT | frame::UPDATE | frame::DELETE, Some(open)) => {
                self.change(tag, FieldReader(body), open, out)?
            }
            (frame::REDEFINITION, _) => {
                let Redefinition { table, how } = serde_json::from_slice(body).map_err(|_| corrupt())?;
                let known = self
                    .numbers
                    .get(&table)
                    .and_then(|number| self.tables.get(*number as usize));
                match (known, how) {
                    (Some(_), RedefinitionKind::Incompatibly(how)) => {
                        return Err(
                            Failure::new(codes::apply::DDL_NOT_FOLLOWED, format!("{table} {how}"))
                                .of_table(&table),
                        );
                    }
                    (Some(known), RedefinitionKind::Columns(at) | RedefinitionKind::Recorded(at))
                        if known.read_at < at =>
                    {
                        return Err(Failure::new(codes::src::COLUMNS_CHANGED, table.to_string()));
                    }
                    (None, RedefinitionKind::Columns(at) | RedefinitionKind::Recorded(at))
                        if self.catalog_read_at.is_some_and(|read| read < at) =>
                    {
                        return Err(Failure::new(codes::src::COLUMNS_CHANGED, table.to_string()));
                    }
                    _ => {}
                }
            }
            (frame::TRUNCATE, None) => return self.truncate(body, record, out),
            _ => return Err(corrupt()),
        }
        Ok(false)
    }

    fn describe(&mut self, body: &[u8], lsn: u64) -> Result<(), Failure> {
        let mut fields = FieldReader(body);
        let (schema, name) = fields.name().zip(fields.name()).ok_or_else(corrupt)?;
        let oid = FieldReader(fields.0).u32().ok_or_else(corrupt)?;
        if self
            .relations
            .get(&oid)
            .is_some_and(|known| known.holds_for(body, lsn))
        {
            return Ok(());
        }
        let number = self.numbers.get(&TableName::new(schema, name));
        let table = number.and_then(|number| Some((*number, self.tables.get(*number as usize)?)));
        self.relations.insert(oid, Relation::new(body, table, lsn)?);
        Ok(())
    }

    fn change(
        &mut self,
        tag: u8,
        mut fields: FieldReader<'_>,
        open: OpenTransaction,
        out: &mut Vec<LogEvent>,
    ) -> Result<(), Failure> {
        let relation = fields
            .u32()
            .and_then(|oid| self.relations.get(&oid))
            .ok_or_else(corrupt)?;
        match &relation.role {
            RelationRole::Other => {}
            RelationRole::Marker => self.mark(relation::first_value(fields).unwrap_or_default())?,
            RelationRole::Table(layout) => {
                self.open = Some(OpenTransaction {
                    has_rows: true,
                    ..open
                });
                if !open.is_echo {
                    out.extend(self.coordinates.clone().map(Box::new).map(LogEvent::Coordinates));
                    out.push(LogEvent::Row(
                        layout
                            .change(tag, fields, &mut self.builder, &mut self.scratch)
                            .ok_or_else(corrupt)?,
                    ));
                }
            }
        }
        Ok(())
    }

    /// Notes that this component has written the transaction.
    fn mark(&mut self, component: &[u8]) -> Result<(), Failure> {
        let (Some(filter), Some(open)) = (&self.loop_filter, &mut self.open) else {
            return Ok(());
        };
        let project = component
            .split(|byte| *byte == b'.')
            .next()
            .and_then(|id| std::str::from_utf8(id).ok()?.parse::<ProjectId>().ok());
        if open.is_echo || project.is_none_or(|project| project.family() != filter.project().family()) {
            return Ok(());
        }
        open.is_echo = true;
        match open.has_rows {
            true => Err(Failure::new(
                codes::src::MARK_TOO_LATE,
                "a transaction of the other direction",
            )),
            false => Ok(()),
        }
    }

    fn truncate(
        &self,
        body: &[u8],
        record: &CapturedRecord,
        out: &mut Vec<LogEvent>,
    ) -> Result<bool, Failure> {
        let Truncation { mut tables, partly } = serde_json::from_slice(body).map_err(|_| corrupt())?;
        if let Some(table) = partly.iter().find(|table| self.numbers.contains_key(table)) {
            return Err(Failure::new(
                codes::apply::DDL_NOT_FOLLOWED,
                format!("{table} had some of its partitions truncated"),
            )
            .of_table(table));
        }
        tables.retain(|table| self.numbers.contains_key(table));
        let Some(first) = tables.first() else {
            return Ok(false);
        };
        out.push(LogEvent::Ddl(Box::new(LoggedDdl {
            database: first.database.clone(),
            statement: format!(
                "TRUNCATE TABLE {}",
                tables.iter().map(sql::table).collect::<Vec<_>>().join(", ")
            ),
            position: position(record)?,
            source_time_us: record.source_time_us,
            context: DdlContext {
                exact: true,
                truncated: tables,
                coordinates: self.coordinates.clone().map(Box::new),
                ..DdlContext::default()
            },
        })));
        Ok(true)
    }
}

fn position(record: &CapturedRecord) -> Result<Position, Failure> {
    record.position.clone().ok_or_else(corrupt)
}

impl LogDecoder for PgoutputDecoder {
    fn decode(&mut self, record: &CapturedRecord, out: &mut Vec<LogEvent>) -> Result<(), Failure> {
        if record.flags.has(RecordFlags::TXN_ABORT) {
            out.extend(self.open.take().map(|_| LogEvent::Abort));
            return Ok(());
        }
        let (mut frames, mut is_placed) = (FieldReader(&record.payload), false);
        while let Some(tag) = frames.byte() {
            let decoded = frames
                .length_prefixed()
                .ok_or_else(corrupt)
                .and_then(|body| self.frame(tag, body, record, out));
            is_placed |= decoded.map_err(|failure| match (self.open, &record.position) {
                (Some(open), _) => failure.context(format_args!("at LSN {}", sql::lsn_text(open.lsn))),
                (None, Some(position)) => failure.context(format_args!("at {position}")),
                (None, None) => failure,
            })?;
        }
        if is_placed || !(record.flags.has(RecordFlags::TXN_LAST) || record.flags.has(RecordFlags::HEARTBEAT))
        {
            return Ok(());
        }
        let (position, source_time_us) = (position(record)?, record.source_time_us);
        match self.open.take() {
            None => out.push(LogEvent::Heartbeat {
                position,
                source_time_us,
            }),
            Some(_) if record.flags.has(RecordFlags::HEARTBEAT) => return Err(corrupt()),
            Some(open) => {
                if let Some(filter) = self.loop_filter.as_ref().filter(|_| open.is_echo) {
                    filter.count(open.has_rows);
                }
                out.push(LogEvent::Commit {
                    position,
                    source_time_us,
                });
            }
        }
        Ok(())
    }
}
