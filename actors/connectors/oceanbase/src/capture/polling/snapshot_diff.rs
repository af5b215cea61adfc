//! Computes a table's snapshot diff between the two SCNs of a polling cycle.

use std::collections::HashSet;

use oms_core::{Failure, Row, RowBuilder, codes};
use oms_mysql::{
    connection::{Conn, Endpoint, Side, failure},
    snapshot::{MysqlSnapshotReader, connect_for_images, image},
};

use super::{
    baselines::PeerBaselines,
    row_payload::DiffChange,
    emitter::ChangeEmitter,
    replicated_writes::{ReplicatedWrites, canonical},
    record_encoder::{ReceiverGone, RecordEncoder},
    scn,
    queries::{CONDITIONS, DiffMethod, DiffScope, ScnInterval},
};
use crate::row_identity::RowIdentity;

/// Changes of one table that are held until what is gone is known, in bytes. With more of them, what is gone is asked for
/// first, whether or not anything is.
const HELD_BYTES: usize = 8 << 20;

/// Why a polling cycle ended early.
#[derive(Debug)]
pub(super) enum PollAbort {
    /// Nobody wants it any more.
    Gone,
    /// Polling failed.
    Failed(Failure),
}

impl From<ReceiverGone> for PollAbort {
    fn from(_: ReceiverGone) -> Self {
        Self::Gone
    }
}

impl From<Failure> for PollAbort {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

/// The connections of a polling cycle: while one streams rows, the others serve further queries.
#[derive(Debug)]
pub(super) struct PollConnections {
    pub(super) rows: Conn,
    /// Gives what those rows were, where one statement cannot give both.
    pub(super) earlier: Conn,
    pub(super) other: Conn,
    /// Looks for rows by their keys, where another direction writes, too.
    pub(super) keys: Option<MysqlSnapshotReader>,
}

impl PollConnections {
    /// Connects. `reads_keys`: another direction writes, too.
    pub(super) async fn open(endpoint: &Endpoint, reads_keys: bool) -> Result<Self, Failure> {
        Ok(Self {
            rows: connect_for_images(endpoint, Side::Source).await?,
            earlier: connect_for_images(endpoint, Side::Source).await?,
            other: connect_for_images(endpoint, Side::Source).await?,
            keys: match reads_keys {
                true => Some(MysqlSnapshotReader::open(endpoint.clone(), Side::Source, None).await?),
                false => None,
            },
        })
    }
}

/// The comparison of one scope between two SCNs.
#[derive(Clone, Copy, Debug)]
pub(super) struct ScopeDiff<'d> {
    pub(super) scope: &'d DiffScope,
    /// What is read: the scope itself, or [restricted](DiffScope::restricted_to) parts that have all of its changes.
    pub(super) parts: &'d [DiffScope],
    pub(super) between: ScnInterval,
    /// The first SCN at which the whole table can be read, if DDL has changed its storage.
    pub(super) readable_from: Option<u64>,
    /// The number of rows at the beginning, where an earlier cycle has counted them.
    pub(super) known_rows: Option<u64>,
    /// Rows are counted, and their numbers must add up. A scan that is no delta scan always counts, since that shows whether a row
    /// is gone. Restricted parts never do.
    pub(super) counts: bool,
    pub(super) echoes: &'d ReplicatedWrites,
}

/// What a [`ScopeDiff`] has found.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct DiffTotals {
    /// The number of rows at the end, if it is known.
    pub(super) rows: Option<u64>,
    /// The rows at the end less those at the beginning, if that is known.
    pub(super) growth: Option<i64>,
    /// The images that only one of the SCNs has: one for an insert or delete, and two for an update that changes a value.
    pub(super) images: u64,
}

/// The changes of a scope on their way to the emitter, which must get all deletes first.
struct OrderedChanges<'e, 's> {
    emitter: ChangeEmitter<'e, 's>,
    /// Inserts and updates, and whether each is moved. `None` once the deletes are emitted.
    held: Option<Vec<(DiffChange, bool)>>,
    held_bytes: usize,
    inserted: u64,
    updated: u64,
    deleted: u64,
}

/// Recognizes a row that several parts find, because the log has spelled its key in ways that a collation takes for one.
struct SeenRows<'d> {
    identity: &'d RowIdentity,
    /// `None`: no row can be found twice.
    keys: Option<HashSet<Vec<u8>>>,
}

impl SeenRows<'_> {
    fn is_new(&mut self, row: &Row) -> bool {
        let keys = self.keys.as_mut();
        keys.is_none_or(|keys| keys.insert(canonical(self.identity.values_in(row))))
    }
}

impl<'d> ScopeDiff<'d> {
    /// A scan of the whole scope that knows nothing of earlier cycles.
    pub(super) fn new(scope: &'d DiffScope, between: ScnInterval, echoes: &'d ReplicatedWrites) -> Self {
        Self {
            scope,
            parts: std::slice::from_ref(scope),
            between,
            readable_from: None,
            known_rows: None,
            counts: true,
            echoes,
        }
    }

    /// Emits the changes: first the deletes, then the rest.
    ///
    /// A row that stays and passes a value of a unique key on is given as a delete and an insert, so that every such value
    /// is free when it is taken, unless the scope is [for messages](DiffScope::for_messages).
    ///
    /// # Errors
    /// `OMS-SRC-0020` when the numbers of rows do not add up, or the images of an update have different keys; `OMS-SRC-0008` and `-0019` when an SCN cannot be read.
    pub(super) async fn emit(
        &self,
        connections: &mut PollConnections,
        record_encoder: &mut RecordEncoder<'_>,
    ) -> Result<DiffTotals, PollAbort> {
        let PollConnections {
            rows,
            earlier,
            other,
            keys,
        } = connections;
        let before = self.rows_before(other).await?;
        let left_out = self.new_rows_left_out(other, before).await?;

        let baselines = match (keys, self.echoes.for_table(&self.scope.table.name)) {
            (Some(reader), Some(echoes)) => Some(PeerBaselines::new(reader, echoes, &self.scope.table)?),
            _ => None,
        };
        let mut changes = OrderedChanges {
            emitter: ChangeEmitter::new(self.scope, record_encoder, baselines),
            held: Some(Vec::new()),
            held_bytes: 0,
            inserted: 0,
            updated: 0,
            deleted: 0,
        };
        let readable = ScnInterval {
            from: self.readable_from.unwrap_or(self.between.from),
            ..self.between
        };
        changes.emitter.emit_transient_deletes(readable).await?;

        let mut seen = self.seen_rows();
        for part in self.parts {
            self.read_changed_rows(part, [rows, earlier, other], &mut seen, &mut changes)
                .await?;
        }
        changes.emitter.flush().await?;

        // Rows that are new and left out count as if they had always been there.
        let before = before.zip(left_out).map(|(before, left_out)| before + left_out);
        let after = match self.is_counted() {
            true => Some(
                count(
                    other,
                    self.scope,
                    self.scope.count_after(self.between.to),
                    self.between.to,
                )
                .await?,
            ),
            false => None,
        };
        if let Some(held) = changes.held.take() {
            if after.is_none() || before.map(|rows| rows + changes.inserted) != after {
                changes.deleted = self
                    .delete(other, DiffScope::deleted_rows, &mut changes.emitter)
                    .await?;
            }
            changes.emitter.emit_all(held).await?;
        }

        Ok(DiffTotals {
            rows: self.check_rows(before, after, &changes)?,
            growth: left_out
                .map(|rows| (rows + changes.inserted).cast_signed() - changes.deleted.cast_signed()),
            images: changes.inserted + changes.deleted + 2 * changes.updated,
        })
    }

    /// The totals alone.
    pub(super) async fn totals(&self, connections: &mut PollConnections) -> Result<DiffTotals, PollAbort> {
        Box::pin(self.emit(connections, &mut RecordEncoder::discarding())).await
    }

    fn is_restricted(&self) -> bool {
        self.parts.iter().all(DiffScope::is_restricted)
    }

    fn is_counted(&self) -> bool {
        !self.is_restricted() && (self.counts || self.scope.diff_method() == DiffMethod::Difference)
    }

    fn seen_rows(&self) -> SeenRows<'d> {
        let identity = &self.scope.identity;
        SeenRows {
            identity,
            keys: (self.parts.len() > 1 && identity.has_other_spellings()).then(HashSet::new),
        }
    }

    async fn rows_before(&self, conn: &mut Conn) -> Result<Option<u64>, Failure> {
        let from = self.between.from;
        Ok(match (self.known_rows, self.scope.count_before(from)) {
            (_, None) => Some(0),
            (None, Some(sql)) if self.is_counted() => Some(count(conn, self.scope, sql, from).await?),
            (known, _) => known,
        })
    }

    /// The number of rows that the other direction has inserted. `None` if a scan for it is of no use, or parts may count a row twice.
    async fn new_rows_left_out(&self, conn: &mut Conn, before: Option<u64>) -> Result<Option<u64>, Failure> {
        let mut sum = 0;
        for sql in self
            .parts
            .iter()
            .filter_map(|part| part.new_left_out(self.between))
        {
            if self.seen_rows().keys.is_some() || before.is_none() && !self.is_restricted() {
                return Ok(None);
            }
            sum += count(conn, self.scope, sql, self.between.from).await?;
        }
        Ok(Some(sum))
    }

    fn at_source(&self, error: mysql_async::Error) -> Failure {
        let failed = failure(error, Side::Source).context(&self.scope.table.name);
        scn::explain_join_refusal(failed, self.between.from)
    }

    fn image(&self, builder: &mut RowBuilder, wire: &mysql_async::Row, from: usize) -> Result<Row, Failure> {
        let table = &self.scope.table;
        image(builder, &table.columns, wire, from, Side::Source).map_err(|e| e.context(&table.name))
    }

    /// Reads the inserts and updates of one part.
    async fn read_changed_rows(
        &self,
        part: &DiffScope,
        [rows, earlier, other]: [&mut Conn; 3],
        seen: &mut SeenRows<'_>,
        changes: &mut OrderedChanges<'_, '_>,
    ) -> Result<(), PollAbort> {
        let at_source = |error| self.at_source(error);
        let prepared = rows
            .prep(part.changed_rows(self.between))
            .await
            .map_err(at_source)?;
        let prepared_earlier = match part.before_images(self.between) {
            Some(sql) => Some(earlier.prep(sql).await.map_err(at_source)?),
            None => None,
        };
        let mut result = rows.exec_iter(&prepared, ()).await.map_err(at_source)?;
        let mut earlier_result = match &prepared_earlier {
            Some(prepared) => Some(earlier.exec_iter(prepared, ()).await.map_err(at_source)?),
            None => None,
        };

        let mut builder = RowBuilder::new();
        while let Some(wire) = result.next().await.map_err(at_source)? {
            let earlier_wire = match &mut earlier_result {
                Some(earlier) if !flag(&wire, 0)? => {
                    let next = earlier.next().await.map_err(at_source)?;
                    Some(next.ok_or_else(|| unpaired_images_failure(part, self.between))?)
                }
                _ => None,
            };
            let change = self.decode_change(&mut builder, &wire, earlier_wire.as_ref())?;

            let is_new = match &change {
                DiffChange::Insert(after) | DiffChange::Update { after, .. } => seen.is_new(after),
                DiffChange::Delete(_) => true,
            };
            if is_new {
                self.add(change, flag(&wire, 1)?, other, changes).await?;
            }
        }

        rows.close(prepared).await.map_err(at_source)?;
        if let Some(earlier) = &mut earlier_result
            && earlier.next().await.map_err(at_source)?.is_some()
        {
            return Err(unpaired_images_failure(part, self.between).into());
        }
        if let Some(prepared) = prepared_earlier {
            earlier.close(prepared).await.map_err(at_source)?;
        }
        Ok(())
    }

    /// Decodes a row of [`DiffScope::changed_rows`], with its row of [`DiffScope::before_images`] if there is one.
    fn decode_change(
        &self,
        builder: &mut RowBuilder,
        wire: &mysql_async::Row,
        earlier: Option<&mysql_async::Row>,
    ) -> Result<DiffChange, Failure> {
        let identified_by = self.scope.identified_by();
        let after = self.image(builder, wire, CONDITIONS + identified_by)?;
        if flag(wire, 0)? {
            return Ok(DiffChange::Insert(after));
        }

        let before = match earlier {
            Some(then) if (0..identified_by).all(|i| then.as_ref(i) == wire.as_ref(CONDITIONS + i)) => {
                self.image(builder, then, identified_by)?
            }
            Some(_) => return Err(unpaired_images_failure(self.scope, self.between)),
            None => self.image(builder, wire, CONDITIONS + self.scope.table.columns.len())?,
        };

        // No count would show a false pair, and its update would move or delete another row.
        if !(flag(wire, 2)? && self.scope.identity.other_parts_agree(&before, &after)) {
            return Err(unpaired_images_failure(self.scope, self.between));
        }
        Ok(DiffChange::Update { before, after })
    }

    /// Holds an insert or update back. Beyond [`HELD_BYTES`], emits all deletes, and from then on each change as it comes.
    async fn add(
        &self,
        change: DiffChange,
        is_moved: bool,
        conn: &mut Conn,
        changes: &mut OrderedChanges<'_, '_>,
    ) -> Result<(), PollAbort> {
        match &change {
            DiffChange::Insert(_) => changes.inserted += 1,
            // A compaction may give rows its SCN without changing them.
            DiffChange::Update { before, after } if before != after => changes.updated += 1,
            DiffChange::Update { .. } | DiffChange::Delete(_) => {}
        }

        let Some(held) = &mut changes.held else {
            return changes.emitter.emit(change, is_moved).await;
        };
        changes.held_bytes += change.size();
        held.push((change, is_moved));
        if changes.held_bytes <= HELD_BYTES {
            return Ok(());
        }

        changes.deleted = self
            .delete(conn, DiffScope::deleted_rows, &mut changes.emitter)
            .await?;
        self.delete(conn, DiffScope::moved_rows, &mut changes.emitter)
            .await?;
        for (change, is_moved) in changes.held.take().unwrap_or_default() {
            changes.emitter.emit(change, is_moved).await?;
        }
        Ok(())
    }

    /// Emits the rows of each part's query as deleted, and returns their number.
    async fn delete(
        &self,
        conn: &mut Conn,
        query: fn(&DiffScope, ScnInterval) -> Option<String>,
        emitter: &mut ChangeEmitter<'_, '_>,
    ) -> Result<u64, PollAbort> {
        let at_source = |error| self.at_source(error);
        let mut builder = RowBuilder::new();
        let mut seen = self.seen_rows();
        let mut deleted = 0;

        for sql in self.parts.iter().filter_map(|part| query(part, self.between)) {
            let prepared = conn.prep(sql).await.map_err(at_source)?;
            let mut result = conn.exec_iter(&prepared, ()).await.map_err(at_source)?;
            while let Some(wire) = result.next().await.map_err(at_source)? {
                let before = self.image(&mut builder, &wire, 0)?;
                if seen.is_new(&before) {
                    emitter.emit(DiffChange::Delete(before), false).await?;
                    deleted += 1;
                }
            }
            emitter.flush().await?;
            conn.close(prepared).await.map_err(at_source)?;
        }
        Ok(deleted)
    }

    /// The number of rows at the end, if that at the beginning is known. It must be the counted one.
    fn check_rows(
        &self,
        before: Option<u64>,
        after: Option<u64>,
        changes: &OrderedChanges<'_, '_>,
    ) -> Result<Option<u64>, Failure> {
        let Some(before) = before else {
            return Ok(None);
        };
        let computed = (before + changes.inserted).checked_sub(changes.deleted);
        if computed.is_some() && (after.is_none() || after == computed) {
            return Ok(computed);
        }

        let after = after.map_or_else(|| "an unknown number of".to_owned(), |n| n.to_string());
        let message = format!(
            "{}: {before} rows at SCN {}, {} inserted, {} deleted, {after} rows at SCN {}",
            self.scope.table.name, self.between.from, changes.inserted, changes.deleted, self.between.to
        );
        Err(Failure::new(codes::src::ROUND_INCONSISTENT, message))
    }
}

/// The server has paired the images of different rows.
fn unpaired_images_failure(scope: &DiffScope, between: ScnInterval) -> Failure {
    let message = format!(
        "{}: the images of the rows that changed between SCN {} and SCN {} are not of the same rows",
        scope.table.name, between.from, between.to
    );
    Failure::new(codes::src::ROUND_INCONSISTENT, message)
}

/// Runs a query that counts rows of a scope at an SCN.
pub(super) async fn count(conn: &mut Conn, scope: &DiffScope, sql: String, scn: u64) -> Result<u64, Failure> {
    let counted: Option<u64> = conn.query_first(sql).await.map_err(|e| {
        let failed = failure(e, Side::Source).context(&scope.table.name);
        scn::explain_refusal(failed, scn)
    })?;
    counted.ok_or_else(|| Failure::new(codes::src::ROUND_INCONSISTENT, "a count without a row"))
}

fn flag(wire: &mysql_async::Row, index: usize) -> Result<bool, Failure> {
    match wire.as_ref(index) {
        Some(mysql_async::Value::Int(n)) => Ok(*n != 0),
        Some(mysql_async::Value::UInt(n)) => Ok(*n != 0),
        // `NULL` of a comparison with a row that is not there.
        Some(mysql_async::Value::NULL) => Ok(false),
        _ => Err(Failure::new(
            codes::schema::DEFINITION_DIFFERS,
            "a condition is no truth value",
        )),
    }
}
