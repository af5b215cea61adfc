//! Reads and writes the metrics history files in a node's data directory.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use oms_core::{ComponentKind, Failure, codes};
use oms_proto::{
    meta::TableHistory,
    peer::ComponentTables,
    v1::{GetHistoryRequest, History, Series},
};
use prost::Message as _;

use super::{
    ring::{self, SERIES, Sample},
    table_history::{self, combine, counts, tables},
};

pub(crate) const HISTORY_DIR: &str = "history";
/// The series of a component's file and of a node's, in their stored order.
pub(super) const COMPONENT_SERIES: [&str; SERIES] = [
    "rows_per_second",
    "bytes_per_second",
    "lag_seconds",
    "read_ms_per_row",
    "write_ms_per_row",
    "change_log_bytes",
];
pub(super) const NODE_SERIES: [&str; SERIES] = [
    "cpu_percent",
    "memory_percent",
    "resident_bytes",
    "disk_free_bytes",
    "",
    "",
];
/// The components that have series.
pub(super) const KINDS: [ComponentKind; 4] = [
    ComponentKind::Store,
    ComponentKind::FullImport,
    ComponentKind::IncrSync,
    ComponentKind::FullVerification,
];

/// `PROJECT.KIND.series`, `PROJECT.tables` and `node-N.series`. Calls block.
pub(crate) struct HistoryFiles(PathBuf);

impl HistoryFiles {
    pub(super) fn new(data_dir: &Path) -> Self {
        Self(data_dir.join(HISTORY_DIR))
    }

    /// `of` is a component's id, or `node-N`.
    pub(super) fn record(&self, of: &str, at_ms: i64, sample: &Sample) -> io::Result<()> {
        ring::record(&self.0.join(format!("{of}.series")), at_ms, sample)
    }

    pub(super) fn count(&self, project: &str, reading: ComponentTables, at_ms: i64) -> io::Result<()> {
        let mut history = self.tables(project)?;
        table_history::add(&mut history, reading, at_ms);
        let new = self.0.join(format!("{project}.new"));
        fs::write(&new, history.encode_to_vec())?;
        fs::rename(new, self.0.join(format!("{project}.tables")))
    }

    /// Reads a project's table history; a file damaged by a crash counts as empty.
    fn tables(&self, project: &str) -> io::Result<TableHistory> {
        match fs::read(self.0.join(format!("{project}.tables"))) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(TableHistory::default()),
            bytes => Ok(TableHistory::decode(&*bytes?).unwrap_or_default()),
        }
    }

    /// Reads this node's history for a request that has both times, and a project id or a node.
    pub(crate) fn read(&self, r: &GetHistoryRequest, now_ms: i64) -> Result<History, Failure> {
        let failed =
            |e: io::Error| Failure::new(codes::cluster::METADATA_IO, format!("{}: {e}", self.0.display()));
        let mut history = History {
            step_ms: ring::step_ms(r.from_ms, now_ms),
            ..History::default()
        };
        let files = match r.node {
            0 => KINDS
                .map(|kind| (format!("{}.{kind}", r.project), kind.as_str(), COMPONENT_SERIES))
                .to_vec(),
            node => vec![(format!("node-{node}"), "", NODE_SERIES)],
        };
        for (of, component, names) in files {
            let all = ring::read(&self.0.join(format!("{of}.series")), r.from_ms, r.to_ms, now_ms)
                .map_err(failed)?;
            let seen = names
                .into_iter()
                .zip(all)
                .filter(|(_, points)| !points.is_empty());
            history.series.extend(seen.map(|(name, points)| Series {
                component: component.to_owned(),
                name: name.to_owned(),
                points,
            }));
        }
        if r.node == 0 {
            history.tables =
                table_history::between(self.tables(&r.project).map_err(failed)?, r.from_ms, r.to_ms);
        }
        Ok(history)
    }
}

/// Adds the points that only another node has seen, and takes the higher of two counts.
pub(crate) fn merge_history(into: &mut History, other: History) {
    for series in other.series.into_iter().filter(|_| other.step_ms == into.step_ms) {
        let Some(known) = into
            .series
            .iter_mut()
            .find(|s| (&s.component, &s.name) == (&series.component, &series.name))
        else {
            into.series.push(series);
            continue;
        };
        known.points.extend(series.points);
        known.points.sort_by_key(|point| point.at_ms);
        known.points.dedup_by_key(|point| point.at_ms);
    }
    let mut highest = counts(std::mem::take(&mut into.tables));
    combine(&mut highest, counts(other.tables), u64::max);
    into.tables = tables(highest);
}
