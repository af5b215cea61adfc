//! Runs full table scans concurrently with anti-entropy's rounds, and tracks each until its differences are resolved.

use std::{collections::BTreeSet, time::Duration};

use oms_converge::{AntiEntropy, RowKey};
use oms_core::{Failure, codes};
use tokio::{
    sync::mpsc,
    time::{Instant, timeout_at},
};
use tokio_util::task::AbortOnDropHandle;

use super::sites::TableScanner;

/// Batches of differing keys that may wait for the engine. The scan waits when there are more.
const MAX_QUEUED_BATCHES: usize = 4;
/// For how long one call waits for scans, so that small tables need not take a round each.
const SCAN_WAIT: Duration = Duration::from_millis(100);

struct RunningScan {
    table: u32,
    began: Instant,
    found: mpsc::Receiver<Vec<RowKey>>,
    task: AbortOnDropHandle<Result<u64, Failure>>,
}

/// A scan that has read its whole table.
pub(super) struct EndedScan {
    pub(super) table: u32,
    pub(super) began: Instant,
    pub(super) rows: u64,
    /// Its suspects are settled with this barrier.
    barrier: u64,
}

/// Tables that are scanned one after the other. Dropping it ends the scan.
pub(super) struct ScanQueue {
    scanner: TableScanner,
    rows_per_second: u64,
    waiting: BTreeSet<u32>,
    /// Tables that the sites define differently, and which cannot be scanned in this run.
    left_out: BTreeSet<u32>,
    /// The search for the next table begins here, so that one which is added again and again holds up no other.
    next: u32,
    running: Option<RunningScan>,
    unsettled: Vec<EndedScan>,
    /// A scan met another definition than the sites were opened with. Its table waits for the next run.
    pub(super) is_outdated: bool,
}

impl ScanQueue {
    pub(super) fn new(scanner: TableScanner, rows_per_second: u64, left_out: BTreeSet<u32>) -> Self {
        Self {
            scanner,
            rows_per_second,
            waiting: BTreeSet::new(),
            left_out,
            next: 0,
            running: None,
            unsettled: Vec::new(),
            is_outdated: false,
        }
    }

    /// Asks for scans that begin after this call.
    pub(super) fn add(&mut self, tables: impl IntoIterator<Item = u32>) {
        self.waiting
            .extend(tables.into_iter().filter(|table| !self.left_out.contains(table)));
    }

    /// The tables whose scans are not settled yet.
    pub(super) fn outstanding(&self) -> BTreeSet<u32> {
        let mut tables = self.waiting.clone();
        tables.extend(self.running.as_ref().map(|scan| scan.table));
        tables.extend(self.unsettled.iter().map(|scan| scan.table));
        tables
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.running.is_none() && self.unsettled.is_empty()
    }

    /// Passes what scans find to the engine while that has room, and begins the next scan when one ends.
    pub(super) async fn advance(&mut self, engine: &mut AntiEntropy) -> Result<(), Failure> {
        let deadline = Instant::now() + SCAN_WAIT;
        while !self.is_outdated && engine.has_room() && Instant::now() < deadline {
            if self.running.is_none() {
                self.begin_next();
            }
            let Some(scan) = &mut self.running else { break };
            let Ok(found) = timeout_at(deadline, scan.found.recv()).await else {
                break;
            };
            if let Some(keys) = found {
                engine.suspect(keys);
            } else if let Some(scan) = self.running.take() {
                let rows = match scan.task.await {
                    Ok(Err(failure)) if failure.code() == codes::verify::SITES_DIFFER => {
                        self.waiting.insert(scan.table);
                        self.is_outdated = true;
                        break;
                    }
                    Ok(scanned) => scanned?,
                    Err(error) => {
                        return Err(Failure::new(
                            codes::apply::CRASHED,
                            format!("a scan crashed: {error}"),
                        ));
                    }
                };
                self.unsettled.push(EndedScan {
                    table: scan.table,
                    began: scan.began,
                    rows,
                    barrier: engine.barriers() + 1,
                });
            }
        }
        Ok(())
    }

    fn begin_next(&mut self) {
        // A table is not scanned again while its suspects are being corrected.
        let mut candidates = self
            .waiting
            .range(self.next..)
            .chain(self.waiting.range(..self.next));
        let table = candidates.find(|table| self.unsettled.iter().all(|scan| scan.table != **table));
        let Some(&table) = table else { return };
        self.waiting.remove(&table);
        self.next = table.saturating_add(1);
        let (sender, found) = mpsc::channel(MAX_QUEUED_BATCHES);
        let (scanner, rows_per_second) = (self.scanner.clone(), self.rows_per_second);
        let task = tokio::spawn(async move { Box::pin(scanner.scan(table, rows_per_second, sender)).await });
        self.running = Some(RunningScan {
            table,
            began: Instant::now(),
            found,
            task: AbortOnDropHandle::new(task),
        });
    }

    /// Takes the scans whose suspects are settled with this barrier.
    pub(super) fn take_settled(&mut self, settled: u64) -> Vec<EndedScan> {
        let ended = std::mem::take(&mut self.unsettled).into_iter();
        let (done, open): (Vec<_>, Vec<_>) = ended.partition(|scan| scan.barrier <= settled);
        self.unsettled = open;
        done
    }
}
