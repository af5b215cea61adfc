//! Computes a table's snapshot diff between the two SCNs of a polling cycle.

use oms_core::{Failure, Row, RowBuilder, codes};
use oms_mysql::{
    connection::{Conn, Side, failure},
    snapshot::{MysqlSnapshotReader, image},
};

use super::{
    baselines::PeerBaselines,
    batch::DiffChange,
    emitter::ChangeEmitter,
    own_writes::ReplicatedWrites,
    record_encoder::{ReceiverGone, RecordEncoder},
    scn,
    statement::{CONDITIONS, DiffMethod, DiffScope, ScnInterval},
};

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

/// Emits the changes of one scope between two SCNs: first the deletes, then the rest. `known`: how many rows there
/// were at the beginning, where an earlier cycle counted them. The number of rows at the end, if it is known.
///
/// `readable_from`: the first SCN at which the whole table can be read, if DDL has changed its storage.
///
/// `counts`: rows are counted, and their numbers must add up. Without a delta scan they always are, since that shows whether any
/// is gone.
///
/// A row that stays and passes a value of a unique key on is given as a delete and an insert, so that every such value
/// is free when it is taken, unless the scope is [for messages](DiffScope::for_messages).
///
/// # Errors
/// `OMS-SRC-0020` when the numbers of rows do not add up, or the images of an update have different keys; `OMS-SRC-0008` and `-0019` when an SCN cannot be read.
pub(super) async fn compare(
    connections: &mut PollConnections,
    scope: &DiffScope,
    between: ScnInterval,
    readable_from: Option<u64>,
    known: Option<u64>,
    counts: bool,
    echoes: &ReplicatedWrites,
    record_encoder: &mut RecordEncoder<'_>,
) -> Result<Option<u64>, PollAbort> {
    let PollConnections {
        rows,
        earlier,
        other,
        keys,
    } = connections;
    let at_source = |e| {
        let failed = failure(e, Side::Source).context(&scope.table.name);
        scn::explain_join_refusal(failed, between.from)
    };
    let counts = counts || scope.diff_method() == DiffMethod::Difference;
    let before = match (known, scope.count_before(between.from)) {
        (_, None) => Some(0),
        (None, Some(sql)) if counts => Some(count(other, scope, sql, between.from).await?),
        (known, _) => known,
    };
    let before = match (before, scope.new_left_out(between)) {
        // Rows that are new and left out count as if they had always been there.
        (Some(before), Some(sql)) => Some(before + count(other, scope, sql, between.from).await?),
        (before, _) => before,
    };
    let baselines = match (keys, echoes.for_table(&scope.table.name)) {
        (Some(reader), Some(echoes)) => Some(PeerBaselines::new(reader, echoes, &scope.table)?),
        _ => None,
    };
    let mut emitter = ChangeEmitter::new(scope, record_encoder, baselines);
    let from = readable_from.unwrap_or(between.from);
    emitter
        .emit_transient_deletes(ScnInterval { from, ..between })
        .await?;
    let columns = &scope.table.columns;
    let mut builder = RowBuilder::new();
    let mut held: Vec<(DiffChange, bool)> = Vec::new();
    let (mut held_bytes, mut inserted, mut deleted, mut flowing) = (0, 0u64, 0u64, false);
    let prepared = rows.prep(scope.changed_rows(between)).await.map_err(at_source)?;
    let prepared_earlier = match scope.before_images(between) {
        Some(sql) => Some(earlier.prep(sql).await.map_err(at_source)?),
        None => None,
    };
    let mut result = rows.exec_iter(&prepared, ()).await.map_err(at_source)?;
    let mut earlier_result = match &prepared_earlier {
        Some(prepared) => Some(earlier.exec_iter(prepared, ()).await.map_err(at_source)?),
        None => None,
    };
    let identified_by = scope.identified_by();
    while let Some(wire) = result.next().await.map_err(at_source)? {
        let (new, moved) = (flag(&wire, 0)?, flag(&wire, 1)?);
        let mut read = |wire: &mysql_async::Row, from| {
            image(&mut builder, columns, wire, from, Side::Source).map_err(|e| e.context(&scope.table.name))
        };
        let after = read(&wire, CONDITIONS + identified_by)?;
        let change = if new {
            inserted += 1;
            DiffChange::Insert(after)
        } else if let Some(earlier) = &mut earlier_result {
            let then = earlier.next().await.map_err(at_source)?;
            let then =
                then.filter(|then| (0..identified_by).all(|i| then.as_ref(i) == wire.as_ref(CONDITIONS + i)));
            let then = then.ok_or_else(|| unpaired_images_failure(scope, between))?;
            let before = read(&then, identified_by)?;
            DiffChange::Update { before, after }
        } else {
            let before = read(&wire, CONDITIONS + columns.len())?;
            DiffChange::Update { before, after }
        };

        // No count would show a false pair, and its update would move or delete another row.
        if let DiffChange::Update { before, after } = &change
            && !(flag(&wire, 2)? && scope.identity.other_parts_agree(before, after))
        {
            return Err(unpaired_images_failure(scope, between).into());
        }

        if flowing {
            emitter.emit(change, moved).await?;
            continue;
        }
        held_bytes += change.size();
        held.push((change, moved));
        if held_bytes > HELD_BYTES {
            deleted = delete_gone(other, scope, between, &mut emitter).await?;
            if let Some(moved) = scope.moved_rows(between) {
                delete(other, scope, moved, between, &mut emitter).await?;
            }
            for (change, moved) in std::mem::take(&mut held) {
                emitter.emit(change, moved).await?;
            }
            flowing = true;
        }
    }
    emitter.flush().await?;
    rows.close(prepared).await.map_err(at_source)?;
    if let Some(earlier) = &mut earlier_result
        && earlier.next().await.map_err(at_source)?.is_some()
    {
        return Err(unpaired_images_failure(scope, between).into());
    }
    if let Some(prepared) = prepared_earlier {
        earlier.close(prepared).await.map_err(at_source)?;
    }
    let after = match counts {
        true => Some(count(other, scope, scope.count_after(between.to), between.to).await?),
        false => None,
    };
    if !flowing {
        if after.is_none() || before.map(|n| n + inserted) != after {
            deleted = delete_gone(other, scope, between, &mut emitter).await?;
        }
        emitter.emit_all(held).await?;
    }
    let Some(before) = before else {
        return Ok(None);
    };
    let computed = (before + inserted).checked_sub(deleted);
    if computed.is_none() || after.is_some() && after != computed {
        let after = after.map_or_else(|| "an unknown number of".to_owned(), |n| n.to_string());
        let message = format!(
            "{}: {before} rows at SCN {}, {inserted} inserted, {deleted} deleted, {after} rows at SCN {}",
            scope.table.name, between.from, between.to
        );
        return Err(Failure::new(codes::src::ROUND_INCONSISTENT, message).into());
    }
    Ok(computed)
}

/// The server has paired the images of different rows.
fn unpaired_images_failure(scope: &DiffScope, between: ScnInterval) -> Failure {
    let message = format!(
        "{}: the images of the rows that changed between SCN {} and SCN {} are not of the same rows",
        scope.table.name, between.from, between.to
    );
    Failure::new(codes::src::ROUND_INCONSISTENT, message)
}

/// Gives the rows that are gone as deleted; how many.
async fn delete_gone(
    conn: &mut Conn,
    scope: &DiffScope,
    between: ScnInterval,
    emitter: &mut ChangeEmitter<'_, '_>,
) -> Result<u64, PollAbort> {
    match scope.deleted_rows(between) {
        Some(sql) => delete(conn, scope, sql, between, emitter).await,
        None => Ok(0),
    }
}

/// Gives the rows of a statement as deleted; how many.
async fn delete(
    conn: &mut Conn,
    scope: &DiffScope,
    sql: String,
    between: ScnInterval,
    emitter: &mut ChangeEmitter<'_, '_>,
) -> Result<u64, PollAbort> {
    let at_source = |e| {
        let failed = failure(e, Side::Source).context(&scope.table.name);
        scn::explain_join_refusal(failed, between.from)
    };
    let mut builder = RowBuilder::new();
    let mut deleted = 0;
    let prepared = conn.prep(sql).await.map_err(at_source)?;
    let mut result = conn.exec_iter(&prepared, ()).await.map_err(at_source)?;
    while let Some(wire) = result.next().await.map_err(at_source)? {
        let before: Row = image(&mut builder, &scope.table.columns, &wire, 0, Side::Source)
            .map_err(|e| e.context(&scope.table.name))?;
        emitter.emit(DiffChange::Delete(before), false).await?;
        deleted += 1;
    }
    emitter.flush().await?;
    conn.close(prepared).await.map_err(at_source)?;
    Ok(deleted)
}

async fn count(conn: &mut Conn, scope: &DiffScope, sql: String, scn: u64) -> Result<u64, Failure> {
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
