//! Checks whether the source's tables have been written to since a position.

use std::{collections::BTreeSet, sync::Arc};

use oms_core::{
    CapturedRecord, DecodeProgress, Failure, LogDecoder, LogEvent, LoggedDdl, Position, Source, TableMap,
    TableSchema,
};

use super::source_ddl::concerns_project;
use crate::switchover_ends::SwitchoverDatabases;

/// Writes that are named.
const MAX_NAMED_WRITES: usize = 10;
/// Bytes of a record's rows that are looked at together.
const DECODE_PART_BYTES: usize = 1 << 20;

/// Whether the source's log holds changes of the tables after a position.
#[derive(Debug)]
pub(super) enum SourceActivity {
    /// No change of the tables up to here, which was the end of the log when the look began.
    Quiet(Position),
    /// There are changes. The text names their tables and positions.
    Written(String),
}

/// A committed change of the tables.
pub(super) enum LoggedWrite {
    /// Rows of a table, by its quoted name.
    Rows { table: String, position: Position },
    /// A statement.
    Ddl(Box<LoggedDdl>),
}

/// Finds the changes of some tables in the records of a log.
pub(super) struct WriteScan {
    tables: Arc<TableMap>,
    decoder: Box<dyn LogDecoder>,
    /// Tables that the transaction under way has changed.
    open: BTreeSet<u32>,
}

impl WriteScan {
    /// For the records after a position.
    pub(super) fn new(
        source: &dyn Source,
        schemas: Vec<TableSchema>,
        from: &Position,
    ) -> Result<Self, Failure> {
        let tables = Arc::new(TableMap::new(schemas.into_iter().map(Arc::new).collect()));
        Ok(Self {
            decoder: source.decoder(tables.clone(), from)?,
            tables,
            open: BTreeSet::new(),
        })
    }

    /// The changes that the next record commits.
    pub(super) fn take(&mut self, record: &CapturedRecord) -> Result<Vec<LoggedWrite>, Failure> {
        let (mut events, mut writes) = (Vec::new(), Vec::new());
        loop {
            let progress = self.decoder.decode_part(record, &mut events, DECODE_PART_BYTES)?;
            for event in events.drain(..) {
                self.note(event, &mut writes);
            }
            if progress == DecodeProgress::Done {
                return Ok(writes);
            }
        }
    }

    fn note(&mut self, event: LogEvent, writes: &mut Vec<LoggedWrite>) {
        match event {
            LogEvent::Begin { .. } | LogEvent::Abort => self.open.clear(),
            LogEvent::Row(change) => {
                self.open.insert(change.table);
            }
            LogEvent::Commit { position, .. } => {
                for index in std::mem::take(&mut self.open) {
                    let table = self.tables.get(index).map(|t| t.name.to_string());
                    writes.push(LoggedWrite::Rows {
                        table: table.unwrap_or_else(|| format!("table {index}")),
                        position: position.clone(),
                    });
                }
            }
            LogEvent::Ddl(ddl) => writes.push(LoggedWrite::Ddl(ddl)),
            LogEvent::Heartbeat { .. } | LogEvent::Coordinates(_) | LogEvent::Note(_) => {}
        }
    }
}

/// Reads the log from `stop` to its end of now.
///
/// # Errors
/// Those of reading a source's log: also that it cannot be read from there any more.
pub(super) async fn look(
    ends: &SwitchoverDatabases,
    source: Arc<dyn Source>,
    stop: &Position,
) -> Result<SourceActivity, Failure> {
    let end = source.current_position().await?;
    if *stop >= end {
        return Ok(SourceActivity::Quiet(end));
    }

    let schemas = source.load_tables(&ends.scope.tables()).await?;
    let mut scan = WriteScan::new(&*source, schemas, stop)?;
    let mut capture = source.open_capture(stop).await?;
    let mut named = Vec::new();
    loop {
        let record = capture.next().await?;
        for write in scan.take(&record)? {
            match write {
                LoggedWrite::Rows { table, position } => named.push(format!("{table} at {position}")),
                LoggedWrite::Ddl(ddl) if concerns_project(ends, &source, &ddl).await? => {
                    named.push(match ddl.database.as_str() {
                        "" => format!("DDL at {}", ddl.position),
                        database => format!("DDL in database `{database}` at {}", ddl.position),
                    });
                }
                LoggedWrite::Ddl(_) => {}
            }
        }

        let reached = record.position.is_some_and(|p| p >= end);
        if reached || named.len() >= MAX_NAMED_WRITES {
            break;
        }
    }
    if named.is_empty() {
        return Ok(SourceActivity::Quiet(end));
    }
    let more = if named.len() >= MAX_NAMED_WRITES {
        ", and perhaps more"
    } else {
        ""
    };
    named.truncate(MAX_NAMED_WRITES);
    Ok(SourceActivity::Written(format!(
        "after the stop position {stop} the source was written: {}{more}",
        named.join("; ")
    )))
}
