//! Scans a key range region by region, and continues across region splits and moves.

use std::sync::Arc;

use bytes::Bytes;
use oms_core::Failure;
use prost::Message;

use super::{Cluster, RegionRetries, scanner::RegionScanner};
use crate::{
    connection::wire::{
        Cell, CellKey,
        messages::{Column, ColumnRangeFilter, Filter, FilterList, KeyOnlyFilter, Scan},
    },
    family::Family,
};

/// `FilterList.Operator.MUST_PASS_ALL`.
const MUST_PASS_ALL: i32 = 1;

/// Gives each cell with `after < key <= through` once, in order.
pub(crate) struct RangeScan {
    cluster: Arc<Cluster>,
    family: Family,
    max_versions: u32,
    keys_only: bool,
    /// The last key that was given.
    after: Option<CellKey>,
    through: Option<CellKey>,
    /// The row at which the next scanner begins; `None` at the end.
    from: Option<Bytes>,
    /// With the row at which the one after it begins.
    open: Option<(RegionScanner, Option<Bytes>)>,
}

impl RangeScan {
    pub(crate) fn new(
        cluster: Arc<Cluster>,
        family: Family,
        max_versions: u32,
        after: Option<CellKey>,
        through: Option<CellKey>,
    ) -> Self {
        Self {
            cluster,
            family,
            max_versions,
            keys_only: false,
            after,
            through,
            from: Some(Bytes::new()),
            open: None,
        }
    }

    /// Makes the scan return empty values.
    pub(crate) fn keys_only(self) -> Self {
        Self {
            keys_only: true,
            ..self
        }
    }

    /// The next cells, at least one; `None` at the end.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<Cell>>, Failure> {
        let mut retries = RegionRetries::default();
        while self.from.is_some() {
            match self.step().await {
                Ok(cells) if cells.is_empty() => {}
                Ok(cells) => return Ok(Some(cells)),
                Err(failure) => {
                    retries
                        .back_off(failure, &self.cluster, &self.family.table)
                        .await?
                }
            }
        }
        Ok(None)
    }

    /// One call, without a retry; the cells may be none.
    pub(crate) async fn step(&mut self) -> Result<Vec<Cell>, Failure> {
        let (mut scanner, next) = match self.open.take() {
            Some(open) => open,
            None => self.begin().await?,
        };
        let Some(mut cells) = scanner.next().await? else {
            scanner.close(&self.cluster).await;
            self.from = next.filter(|row| self.through.as_ref().is_none_or(|end| *row <= end.row));
            return Ok(Vec::new());
        };
        let is_behind = |cell: &Cell| self.through.as_ref().is_some_and(|end| cell.key > *end);
        if cells.last().is_some_and(is_behind) {
            scanner.close(&self.cluster).await;
            self.from = None;
        } else {
            self.open = Some((scanner, next));
        }
        cells.retain(|cell| self.after.as_ref().is_none_or(|after| cell.key > *after) && !is_behind(cell));
        if let Some(last) = cells.last() {
            self.after = Some(last.key.clone());
        }
        Ok(cells)
    }

    /// Frees its scanner before the end.
    pub(crate) async fn close(self) {
        if let Some((scanner, _)) = self.open {
            scanner.close(&self.cluster).await;
        }
    }

    async fn begin(&self) -> Result<(RegionScanner, Option<Bytes>), Failure> {
        let from = self.from.clone().unwrap_or_default();
        // The rest of a row is read by a scanner of its own, which passes over the columns before: rows may be very wide.
        let within = self.after.as_ref().filter(|after| after.row >= from);
        let start_row = within.map_or(from, |after| after.row.clone());
        let region = self.cluster.region_of(&self.family.table, &start_row).await?;
        let mut filters = Vec::new();
        let (stop_row, next) = match within {
            Some(after) => {
                let range = ColumnRangeFilter {
                    min_column: after.qualifier.clone(),
                    min_inclusive: true,
                };
                filters.extend((!after.qualifier.is_empty()).then(|| filter("ColumnRangeFilter", &range)));
                (row_after(&after.row), Some(row_after(&after.row)))
            }
            None => (
                self.through
                    .as_ref()
                    .map(|end| row_after(&end.row))
                    .unwrap_or_default(),
                Some(region.end.clone()).filter(|end| !end.is_empty()),
            ),
        };
        filters.extend(
            self.keys_only
                .then(|| filter("KeyOnlyFilter", &KeyOnlyFilter::default())),
        );
        let scan = Scan {
            columns: vec![Column {
                family: self.family.family.clone(),
                qualifiers: Vec::new(),
            }],
            start_row,
            stop_row,
            filter: match filters.len() {
                0 | 1 => filters.pop(),
                _ => Some(filter(
                    "FilterList",
                    &FilterList {
                        operator: MUST_PASS_ALL,
                        filters,
                    },
                )),
            },
            max_versions: self.max_versions,
            // A copy would push what applications read out of the cache.
            cache_blocks: false,
            ..Scan::default()
        };
        Ok((RegionScanner::new(&self.cluster, &region, scan).await?, next))
    }
}

fn filter(class: &str, settings: &impl Message) -> Filter {
    Filter {
        class: format!("org.apache.hadoop.hbase.filter.{class}"),
        serialized: settings.encode_to_vec().into(),
    }
}

/// The least row key that is greater.
fn row_after(row: &[u8]) -> Bytes {
    [row, &[0]].concat().into()
}
