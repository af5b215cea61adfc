//! Reads the applications' writes from one site's log.

use std::{cmp::Ordering, collections::BTreeSet, sync::Arc, time::Duration};

use oms_converge::{KeylessWrite, RowKey, RowWrite, SiteId};
use oms_core::{
    Capture, CapturedRecord, DecodeProgress, ErrorCode, Failure, LogDecoder, LogEvent, LoggedDdl, Position,
    Row, RowChange, TableMap, TableName, codes,
};
use tokio::time::{Instant, timeout_at};

use super::{
    SiteConnection,
    definitions::TopologySchemas,
    foreign_keys::{ForeignKeys, ParentReference},
    keyless,
    table::{SharedTable, completed},
};
use crate::track::ddl_targets;

/// Bytes of a record's rows that are decoded together.
const DECODE_PART_BYTES: usize = 1 << 20;
/// One call ends after this time, or once it has this many writes.
const MAX_READ_TIME: Duration = Duration::from_secs(1);
const WRITES_PER_READ: usize = 10_000;
/// The tables of a transaction whose keys take more are scanned instead.
const TRANSACTION_BYTES: usize = 32 << 20;
/// The memory overhead of a reference, beside its values.
const REFERENCE_BYTES: usize = 320;

/// The site may have lost commits.
const REWOUND_CODES: [ErrorCode; 2] = [codes::src::LOG_DIVERGED, codes::src::SERVER_CHANGED];
/// The log does not name the rows that changed after the position.
const UNREADABLE_CODES: [ErrorCode; 5] = [
    codes::src::LOG_PURGED,
    codes::src::DDL_NOT_LOGGED,
    codes::src::REDEFINED,
    codes::src::LOG_FORMAT,
    codes::src::ROW_IMAGE,
];

/// The result of one read of a site's log.
#[derive(Debug, Default)]
pub(super) struct LogPart {
    pub(super) writes: Vec<RowWrite>,
    pub(super) keyless_writes: Vec<KeylessWrite>,
    pub(super) references: Vec<ParentReference>,
    /// Rows whose new parents the server has checked, and those that SET NULL may have made of changed rows without a key.
    pub(super) checked_children: Vec<RowKey>,
    pub(super) untracked: BTreeSet<u32>,
    /// Tables may have been redefined.
    pub(super) has_ddl: bool,
    /// Reading skipped ahead to the present.
    pub(super) has_gap: bool,
    pub(super) is_rewound: bool,
}

/// The writes of a transaction that has not ended.
#[derive(Debug, Default)]
pub(super) struct OpenTransaction {
    writes: Vec<RowWrite>,
    keyless_writes: Vec<KeylessWrite>,
    references: Vec<ParentReference>,
    checked_children: Vec<RowKey>,
    untracked: BTreeSet<u32>,
    bytes: usize,
}

impl OpenTransaction {
    /// `has_checks`: whether the session had foreign key checks on; `None` if the log does not record it.
    pub(super) fn add(
        &mut self,
        site: SiteId,
        table: &SharedTable,
        foreign_keys: &ForeignKeys,
        change: RowChange,
        has_checks: Option<bool>,
    ) -> Result<(), Failure> {
        if self.bytes > TRANSACTION_BYTES {
            self.untracked.insert(table.number);
            return Ok(());
        }
        let after = match (&change.before, change.after) {
            (Some(before), Some(after)) if after.is_partial() => Some(completed(before, &after)?),
            (_, after) => after,
        };
        if has_checks == Some(true)
            && let Some(row) = &after
            && foreign_keys.gains_parent(table, site, change.before.as_ref(), row)
            && let Some(key) = table.key_of(site, row)
        {
            self.bytes += size_of::<RowKey>() + key.identity.len() + key.values.len();
            self.checked_children.push(key);
        }
        if has_checks != Some(false)
            && let Some(before) = &change.before
        {
            let after = after.as_ref().map(|row| (site, row));
            let references = foreign_keys.changed_by(table, (site, before), after, &mut self.untracked);
            self.bytes += references
                .iter()
                .map(|(_, values)| values.size() + REFERENCE_BYTES)
                .sum::<usize>();
            self.references.extend(references);
        }
        if table.is_keyless() {
            return self.add_keyless(site, table, foreign_keys, change.before.as_ref(), after.as_ref());
        }
        let mut images = [None, None];
        for (image, row) in images.iter_mut().zip([&change.before, &after]) {
            let Some(row) = row else { continue };
            let Some(key) = table.key_of(site, row) else {
                self.untracked.insert(table.number);
                return Ok(());
            };
            self.bytes += size_of::<RowWrite>() + key.identity.len() + key.values.len();
            *image = Some((key, table.version(site, row)));
        }
        let mut write = |key, before, after| {
            self.writes.push(RowWrite {
                site,
                key,
                commit_time_us: 0,
                before,
                after,
            });
        };
        match images {
            [Some((old, before)), Some((new, after))] if old.identity == new.identity => {
                write(new, Some(before), Some(after));
            }
            [deleted, inserted] => {
                if let Some((key, before)) = deleted {
                    write(key, Some(before), None);
                }
                if let Some((key, after)) = inserted {
                    write(key, None, Some(after));
                }
            }
        }
        Ok(())
    }

    fn add_keyless(
        &mut self,
        site: SiteId,
        table: &SharedTable,
        foreign_keys: &ForeignKeys,
        before: Option<&Row>,
        after: Option<&Row>,
    ) -> Result<(), Failure> {
        let mut keys = [None, None];
        for (slot, row) in keys.iter_mut().zip([before, after]) {
            let Some(row) = row else { continue };
            let Some(key) = table.key_of(site, row) else {
                self.untracked.insert(table.number);
                return Ok(());
            };
            let bytes = size_of::<KeylessWrite>() + key.identity.len() + key.values.len();
            self.bytes += bytes;
            *slot = Some(key);
            // If the change crosses the parent's deletion, the sites set NULL in different rows.
            for reference in foreign_keys.of_child(table.number) {
                if reference.sets_null && before.is_some() {
                    let nulled = table.with_nulls(site, row, &reference.columns)?;
                    self.checked_children.extend(table.key_of(site, &nulled));
                    self.bytes += bytes;
                }
            }
        }
        let [old, new] = keys;
        self.keyless_writes.push(KeylessWrite {
            site,
            commit_time_us: 0,
            before: old,
            after: new,
            precedence: after
                .map(|row| table.precedence_of(site, row))
                .unwrap_or_default(),
            is_constrained: after.is_some_and(|row| keyless::is_constrained(table, foreign_keys, site, row)),
        });
        Ok(())
    }

    pub(super) fn commit(self, commit_time_us: i64, part: &mut LogPart) {
        for write in self.keyless_writes {
            part.keyless_writes.push(KeylessWrite {
                commit_time_us,
                ..write
            });
        }
        part.writes.extend(self.writes.into_iter().map(|write| RowWrite {
            commit_time_us,
            ..write
        }));
        part.references.extend(self.references);
        part.checked_children.extend(self.checked_children);
        part.untracked.extend(self.untracked);
    }
}

/// A connection to the log.
struct LogConnection {
    capture: Box<dyn Capture>,
    decoder: Box<dyn LogDecoder>,
    /// The topology's numbers of the decoder's tables, and their names.
    tables: Vec<(u32, TableName)>,
    transaction: OpenTransaction,
    /// [`RowChange::cascades`] records whether the session had foreign key checks on.
    tells_checks: bool,
}

impl LogConnection {
    /// Decodes a record. Returns the tables that can no longer be decoded; if there are any, the stream must be dropped.
    fn decode(
        &mut self,
        record: &CapturedRecord,
        (site, is_polled): (SiteId, bool),
        definitions: &TopologySchemas,
        part: &mut LogPart,
    ) -> Result<Vec<u32>, Failure> {
        let mut events = Vec::new();
        loop {
            let progress = match self.decoder.decode_part(record, &mut events, DECODE_PART_BYTES) {
                Err(failure) if failure.code() == codes::schema::DEFINITION_DIFFERS => {
                    return Ok(self.named_in(&failure));
                }
                progress => progress?,
            };
            for event in events.drain(..) {
                match event {
                    LogEvent::Row(change) => {
                        let number = self
                            .tables
                            .get(change.table as usize)
                            .map_or(u32::MAX, |table| table.0);
                        let table = definitions.table(number)?;
                        let has_checks = self.tells_checks.then_some(change.cascades);
                        self.transaction
                            .add(site, table, &definitions.foreign_keys, change, has_checks)?;
                    }
                    LogEvent::Commit { source_time_us, .. } => {
                        std::mem::take(&mut self.transaction).commit(source_time_us, part);
                    }
                    LogEvent::Begin { .. } | LogEvent::Abort => self.transaction = OpenTransaction::default(),
                    LogEvent::Ddl(ddl) => {
                        let targets = self.targets(&ddl, is_polled);
                        if !targets.is_empty() {
                            return Ok(targets);
                        }
                    }
                    LogEvent::Heartbeat { .. } | LogEvent::Coordinates(_) | LogEvent::Note(_) => {}
                }
            }
            if progress == DecodeProgress::Done {
                return Ok(Vec::new());
            }
        }
    }

    /// A polled source also delivers statements about other tables.
    fn targets(&self, ddl: &LoggedDdl, is_polled: bool) -> Vec<u32> {
        let names: Vec<&[TableName]> = self
            .tables
            .iter()
            .map(|(_, name)| std::slice::from_ref(name))
            .collect();
        let tables = self.tables.iter().zip(ddl_targets(ddl, &names, !is_polled));
        tables
            .filter(|(_, is_target)| *is_target)
            .map(|(table, _)| table.0)
            .collect()
    }

    /// The tables that a failure names, or else all.
    fn named_in(&self, failure: &Failure) -> Vec<u32> {
        let is_named = |name: &TableName| failure.detail().contains(&name.to_string());
        let names_none = !self.tables.iter().any(|(_, name)| is_named(name));
        let tables = self
            .tables
            .iter()
            .filter(|(_, name)| names_none || is_named(name));
        tables.map(|table| table.0).collect()
    }
}

/// Reads one site's log from barrier to barrier.
pub(super) struct SiteLog {
    site: SiteId,
    connection: SiteConnection,
    /// All writes up to here were returned.
    pub(super) position: Position,
    /// The earliest position of the next barrier; `None` until the first read after a barrier.
    end: Option<Position>,
    /// Tables that are not decoded up to that barrier, because their definitions there are unknown.
    skipped: BTreeSet<u32>,
    stream: Option<LogConnection>,
}

impl SiteLog {
    pub(super) fn new(site: SiteId, connection: SiteConnection, position: Position) -> Self {
        Self {
            site,
            connection,
            position,
            end: None,
            skipped: BTreeSet::new(),
            stream: None,
        }
    }

    pub(super) fn is_at_end(&self) -> bool {
        self.end.as_ref().is_some_and(|end| self.position >= *end)
    }

    /// Makes the next read take a new end. Returns the tables that were not decoded up to here.
    pub(super) fn pass_barrier(&mut self) -> BTreeSet<u32> {
        self.end = None;
        if !self.skipped.is_empty() {
            self.stream = None;
        }
        std::mem::take(&mut self.skipped)
    }

    /// Reads a bounded amount towards the end.
    pub(super) async fn read(&mut self, definitions: &TopologySchemas) -> Result<LogPart, Failure> {
        let mut part = LogPart::default();
        let Err(failure) = self.read_on(definitions, &mut part).await else {
            return Ok(part);
        };
        let failure = failure.context(&self.connection.name);
        part.is_rewound = REWOUND_CODES.contains(&failure.code());
        if !part.is_rewound && !UNREADABLE_CODES.contains(&failure.code()) {
            return Err(failure);
        }
        tracing::warn!("anti-entropy skips a part of a log and scans all tables: {failure}");
        self.skip_to_present().await?;
        (part.has_gap, part.has_ddl) = (true, true);
        part.untracked.extend(definitions.numbers());
        Ok(part)
    }

    async fn skip_to_present(&mut self) -> Result<(), Failure> {
        self.stream = None;
        self.position = self.connection.log.start_position().await?;
        self.end = Some(self.position.clone());
        Ok(())
    }

    async fn read_on(&mut self, definitions: &TopologySchemas, part: &mut LogPart) -> Result<(), Failure> {
        if self.end.is_none() {
            let end = self.connection.log.log_end().await?;
            check_order(&self.position, &end)?;
            self.end = Some(end);
        }
        let deadline = Instant::now() + MAX_READ_TIME;
        while !self.is_at_end()
            && part.writes.len() + part.keyless_writes.len() < WRITES_PER_READ
            && Instant::now() < deadline
        {
            if self.stream.is_none() {
                self.connect(definitions).await?;
            }
            let Some(stream) = &mut self.stream else {
                return self.skip_to_present().await;
            };
            let Ok(record) = timeout_at(deadline, stream.capture.next()).await else {
                break;
            };
            let record = record?;
            let lost = stream.decode(&record, (self.site, self.connection.is_polled), definitions, part)?;
            if !lost.is_empty() {
                // The transaction is read again by a decoder that does not know these tables.
                self.stream = None;
                self.skipped.extend(&lost);
                part.untracked.extend(lost);
                part.has_ddl = true;
            } else if let Some(position) = record.position {
                self.position = position;
            }
        }
        Ok(())
    }

    /// Opens the stream, unless no table is left to decode.
    async fn connect(&mut self, definitions: &TopologySchemas) -> Result<(), Failure> {
        let (mut schemas, mut tables) = (Vec::new(), Vec::new());
        for table in definitions.shared() {
            if !self.skipped.contains(&table.number) {
                let schema = table.schema(self.site);
                tables.push((table.number, schema.name.clone()));
                schemas.push(schema.clone());
            }
        }
        if tables.is_empty() {
            return Ok(());
        }
        let log = self.connection.log.clone();
        log.check_continuity(&self.position).await?;
        log.check_position(&self.position).await?;
        let tells_checks = !log.logs_cascades().await?;
        let capture = log.open_capture(&self.position).await?;
        self.stream = Some(LogConnection {
            capture,
            decoder: log.decoder(Arc::new(TableMap::new(schemas)), &self.position)?,
            tables,
            transaction: OpenTransaction::default(),
            tells_checks,
        });
        Ok(())
    }
}

/// Refuses a log whose end does not follow what was read. A promoted replica may have other rows, whatever its GTIDs say.
fn check_order(read: &Position, end: &Position) -> Result<(), Failure> {
    let is_replaced =
        matches!((read, end), (Position::Binlog(a), Position::Binlog(b)) if a.server != b.server);
    let code = match read.partial_cmp(end) {
        Some(Ordering::Less | Ordering::Equal) if !is_replaced => return Ok(()),
        Some(Ordering::Greater) if !is_replaced => codes::src::LOG_DIVERGED,
        _ => codes::src::SERVER_CHANGED,
    };
    Err(Failure::new(
        code,
        format!("the log was read to {read} and now ends at {end}"),
    ))
}
