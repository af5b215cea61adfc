//! Lists the write conflicts of bidirectional replication and how each was resolved.

use oms_core::{
    CONFLICTS, ChangeKind as Change, ComponentId, ComponentKind, Failure, Record, RowConflict as Decided,
    codes,
};
use oms_proto::v1::{
    ColumnValue, ConflictWinner, ListConflictsRequest, ListConflictsResponse, RowChange, RowConflict,
};
use oms_types::ProjectId;

use super::{ProjectApi, find, public};

/// Conflicts of an answer, unless another number is asked for, and the most of one.
const LISTED: u32 = 100;
const MOST_LISTED: u32 = 1_000;
/// Conflicts that are read together, and the bytes after which an answer ends: a row may be long.
const READ: u32 = 16;
const ANSWER_BYTES: usize = 2 << 20;

impl ProjectApi {
    pub(super) async fn conflicts(&self, r: ListConflictsRequest) -> Result<ListConflictsResponse, Failure> {
        let state = self.0.visible().await?;
        let record = find(&state, &r.project)?;
        let project = public(record)?;
        if project.spec.as_ref().is_none_or(|s| s.conflicts.is_none()) {
            return Err(Failure::new(
                codes::api::WRONG_STATE,
                format!(
                    "project {:?} has no rule for conflicts (`conflicts` in its spec): it stops where a row is missing or there already",
                    r.project
                ),
            ));
        }
        let id: ProjectId = project
            .id
            .parse()
            .map_err(|e| Failure::new(codes::api::INTERNAL, format!("{}: {e}", project.id)))?;
        // The destination keeps them, so it does not matter which node is asked.
        let reader = self
            .0
            .data_source(&state, &record.destination_id)?
            .sink()?
            .records(&ComponentId::new(id, ComponentKind::IncrSync))
            .ok_or_else(|| Failure::new(codes::api::INTERNAL, "the destination keeps no records"))?;
        let since = u64::try_from(r.since_ms).unwrap_or_default();
        let mut next = r.from.max(Decided::first_number(since.saturating_mul(1_000)));
        let limit = match r.limit {
            0 => LISTED,
            n => n.min(MOST_LISTED),
        };
        let mut answer = ListConflictsResponse::default();
        let mut left = limit;
        let mut bytes = 0;
        while left > 0 && bytes < ANSWER_BYTES {
            let records = reader.read(CONFLICTS, next, left.min(READ)).await?;
            if records.is_empty() {
                return Ok(answer);
            }
            for record in records {
                next = record.number + 1;
                left -= 1;
                bytes += record.content.len();
                answer.conflicts.push(shown(&record)?);
            }
        }
        answer.next = next;
        Ok(answer)
    }
}

fn shown(record: &Record) -> Result<RowConflict, Failure> {
    let decided: Decided = serde_json::from_slice(&record.content).map_err(|e| {
        let words = format!("decision {} about a conflict cannot be read", record.number);
        Failure::new(codes::api::INTERNAL, words).with_source(e)
    })?;
    let values = |cells: Vec<(String, String)>| {
        let value = |(column, value)| ColumnValue { column, value };
        cells.into_iter().map(value).collect()
    };
    Ok(RowConflict {
        number: record.number,
        at_ms: i64::try_from(decided.at_us / 1_000).unwrap_or(i64::MAX),
        database: decided.table.database,
        table: decided.table.table,
        change: match decided.change {
            Change::Insert => RowChange::Insert,
            Change::Update => RowChange::Update,
            Change::Delete => RowChange::Delete,
        } as i32,
        winner: match decided.source_won {
            true => ConflictWinner::Source,
            false => ConflictWinner::Destination,
        } as i32,
        key: values(decided.key),
        lost: values(decided.lost.unwrap_or_default()),
    })
}
