//! Locates the region and the region server of a row.

use std::sync::Arc;

use bytes::Bytes;
use oms_core::{Failure, codes};
use prost::Message as _;

use super::{Cluster, scanner::RegionScanner, zookeeper::without_magic};
use crate::connection::wire::{
    Cell, malformed,
    messages::{Column, RegionInfo, RegionSpecifier, Scan},
};

/// The rows from `start` up to but excluding `end`; an empty bound is open. A region name always denotes the same
/// bounds.
#[derive(Clone, Debug, Default)]
pub(super) struct Region {
    pub(super) name: Bytes,
    pub(super) start: Bytes,
    pub(super) end: Bytes,
    /// `host:port`; empty before it was first opened.
    pub(super) server: String,
}

impl Region {
    pub(super) fn specifier(&self) -> RegionSpecifier {
        RegionSpecifier {
            kind: 1,
            name: self.name.clone(),
        }
    }

    /// Whether the log calls it so. A name ends with `.ENCODED.`.
    pub(super) fn is_encoded_as(&self, encoded: &[u8]) -> bool {
        self.name
            .strip_suffix(b".")
            .is_some_and(|name| name.ends_with(encoded))
    }
}

impl Cluster {
    /// The region that had the row when `hbase:meta` was last read.
    pub(super) async fn region_of(&self, table: &str, row: &[u8]) -> Result<Region, Failure> {
        let regions = self.regions_of(table).await?;
        let behind = regions.partition_point(|region| region.start <= row);
        let region = behind.checked_sub(1).and_then(|at| regions.get(at));
        let serving = region.filter(|r| (r.end.is_empty() || r.end > row) && !r.server.is_empty());
        serving
            .cloned()
            .ok_or_else(|| Failure::new(codes::src::TRANSIENT, "hbase:meta has no region for a row"))
    }

    /// Whether a table exists. Every user may read `hbase:meta`, whereas the master hides system tables.
    pub(crate) async fn has_table(&self, table: &str) -> Result<bool, Failure> {
        Ok(!self.regions_of(table).await?.is_empty())
    }

    /// A table's regions, ordered by start row.
    pub(super) async fn regions_of(&self, table: &str) -> Result<Arc<[Region]>, Failure> {
        if let Some(known) = self.regions.lock().get(table) {
            return Ok(known.clone());
        }
        let meta = Region {
            name: Bytes::from_static(b"hbase:meta,,1"),
            server: self.server_of("meta-region-server").await?,
            ..Region::default()
        };
        let scan = Scan {
            columns: vec![Column {
                family: Bytes::from_static(b"info"),
                qualifiers: vec![Bytes::from_static(b"regioninfo"), Bytes::from_static(b"server")],
            }],
            start_row: format!("{table},,").into(),
            // No name of a table lies between this one and itself with a space.
            stop_row: format!("{table} ,,").into(),
            max_versions: 1,
            cache_blocks: true,
            ..Scan::default()
        };
        let mut regions = Vec::new();
        let mut scanner = RegionScanner::new(self, &meta, scan).await?;
        while let Some(cells) = scanner.next().await? {
            cells
                .iter()
                .try_for_each(|cell| add_meta_cell(&mut regions, cell))?;
        }
        scanner.close(self).await;
        let regions: Arc<[Region]> = regions.into();
        self.regions.lock().insert(table.to_owned(), regions.clone());
        Ok(regions)
    }
}

fn add_meta_cell(regions: &mut Vec<Region>, cell: &Cell) -> Result<(), Failure> {
    if cell.key.qualifier == "server" {
        if let Some(region) = regions.last_mut().filter(|region| region.name == cell.key.row) {
            region.server = String::from_utf8_lossy(&cell.value).into_owned();
        }
        return Ok(());
    }
    let message = without_magic(&cell.value).ok_or_else(|| malformed("a row of hbase:meta"))?;
    let info = RegionInfo::decode(message).map_err(malformed)?;
    if !info.split && !info.offline {
        regions.push(Region {
            name: cell.key.row.clone(),
            start: info.start_key,
            end: info.end_key,
            server: String::new(),
        });
    }
    Ok(())
}
