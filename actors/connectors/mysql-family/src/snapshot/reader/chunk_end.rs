//! Finds the end of a chunk by scanning about as many keys as the chunk has.

use oms_core::{ChunkRange, Failure, Row, RowBuilder, codes};

use super::MysqlSnapshotReader;
use crate::{
    connection::Flavor,
    snapshot::{
        key_column::{BoundKind, Direction},
        table_key::TableKey,
    },
};

/// For smaller chunks, the statements of a sample cost more than the keys that they save.
const MIN_SAMPLED_ROWS: u64 = 100;

impl MysqlSnapshotReader {
    /// Implements [`oms_core::SnapshotReader::chunk_end`].
    ///
    /// One scan gives key order only for one run of columns, among the keys that are equal before it. So the keys after
    /// `(1, 5)` in an index `(a, b DESC)` are scanned as `a = 1 AND b > 5`, and if those are too few, as `a > 1`.
    pub(super) async fn scan_to_chunk_end(
        &mut self,
        key: &TableKey<'_>,
        after: Option<&Row>,
        rows: u64,
    ) -> Result<Option<Row>, Failure> {
        if let Some(after) = after {
            key.check(after)?;
            if let Some(end) = self.sampled_chunk_end(key, after, rows).await? {
                return Ok(Some(end));
            }
        }

        for run in key.runs(key.ranged_columns()).into_iter().rev() {
            let mut conditions = Vec::new();
            if let Some(after) = after {
                conditions = key.with_prefix(after, run.start)?;
                conditions.push(key.beyond(
                    after,
                    run.clone(),
                    Direction::Ascending,
                    BoundKind::Exclusive,
                )?);
            } else if run.start > 0 {
                continue;
            }

            let order = key.scan_order(run.start, Direction::Ascending);
            if let Some(found) = self.nth_key(key, conditions, &order, rows).await? {
                let end = self
                    .first_with_prefix(key, found, run.end, &[], Direction::Ascending)
                    .await?;
                return rounded_up(key, end).map(Some);
            }
        }
        Ok(None)
    }

    /// Finds the end in a partitioned table of OceanBase, which answers ORDER BY with LIMIT by reading that many keys of every
    /// partition. A scan without an order reads one partition, and its last key limits the ordered scan.
    /// `None` for other tables, and if too few keys remain.
    async fn sampled_chunk_end(
        &mut self,
        key: &TableKey<'_>,
        after: &Row,
        rows: u64,
    ) -> Result<Option<Row>, Failure> {
        if self.flavor != Flavor::OceanBase || rows < MIN_SAMPLED_ROWS || !key.is_fully_ranged() {
            return Ok(None);
        }
        let partitions = self.partition_count(&key.table.name).await?;
        if partitions == 1 {
            return Ok(None);
        }

        // Keys with the same leading values come first, because all of them may be in one partition.
        for prefix in (0..key.parts.len()).rev() {
            let mut conditions = key.with_prefix(after, prefix)?;
            conditions.push(key.after(after, prefix)?);

            let mut sampled = rows.div_ceil(partitions);
            while let Some(limit) = self.nth_key(key, conditions.clone(), "", sampled).await? {
                let range = ChunkRange {
                    after: Some(after.clone()),
                    through: Some(limit),
                };
                let order = key.order_by(Direction::Ascending);
                let scanned = self.scan_keys(key, key.within(&range)?, &order, rows).await?;
                if scanned.count >= rows.div_ceil(2) {
                    return Ok(scanned.last);
                }
                if sampled == rows {
                    break;
                }
                sampled = (sampled.saturating_mul(rows) / scanned.count.max(1)).min(rows);
            }
        }
        Ok(None)
    }
}

/// Gives a bound the greatest value in its first column without ranges, so that the next chunk need not read the rows with
/// the same leading values again.
fn rounded_up(key: &TableKey<'_>, bound: Row) -> Result<Row, Failure> {
    let column = key.ranged_columns();
    let Some(greatest) = key.parts.get(column).and_then(|part| part.greatest_member()) else {
        return Ok(bound);
    };

    let values = (0..bound.len()).map(|at| if at == column { greatest } else { bound.get(at) });
    RowBuilder::build(values)
        .map_err(|e| Failure::new(codes::import::KEY_NOT_USABLE, "a key cannot be held").with_source(e))
}
