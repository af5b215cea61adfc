//! Compares all rows of a table at all sites.

use std::sync::Arc;

use async_trait::async_trait;
use oms_converge::{RowKey, SiteId};
use oms_core::{Failure, Sink, SnapshotReader};
use tokio::sync::mpsc;

use super::{definitions::TopologySchemas, keyless_scan, table::SharedTable};
use crate::{DifferenceKey, ReadRateLimit, ReaderFactory, Reconciler, Side, VerifyError, VerifyOptions};

/// Reads site 0 as the source and another site as the destination.
struct SitePair([Arc<dyn Sink>; 2]);

#[async_trait]
impl ReaderFactory for SitePair {
    async fn open(&self, side: Side) -> Result<Box<dyn SnapshotReader>, Failure> {
        self.0[usize::from(side == Side::Destination)]
            .open_snapshot()
            .await
    }
}

/// Finds the keys whose rows may differ between sites, on connections of its own.
#[derive(Clone)]
pub struct TableScanner {
    pub(super) definitions: Arc<TopologySchemas>,
}

impl std::fmt::Debug for TableScanner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TableScanner").finish_non_exhaustive()
    }
}

impl TableScanner {
    /// Compares every other site with site 0, and returns the number of rows there. Nothing is re-checked, and a key may be sent
    /// twice. `rows_per_second` limits each site; 0 is no limit. Ends early, without an error, when keys cannot be sent.
    ///
    /// # Errors
    /// Those of the databases; `OMS-VERIFY-0009` while the sites define the table differently.
    pub async fn scan(
        &self,
        table: u32,
        rows_per_second: u64,
        found: mpsc::Sender<Vec<RowKey>>,
    ) -> Result<u64, Failure> {
        let table = self.definitions.table(table)?;
        let mut rows = 0;
        for site in 1..self.definitions.sites.len() {
            match Box::pin(self.compare(table, site, rows_per_second, &found)).await {
                Ok(compared) => rows = compared.max(rows),
                Err(failure) => return Err(Box::pin(self.definitions.explain(failure)).await),
            }
        }
        Ok(rows)
    }

    async fn compare(
        &self,
        table: &SharedTable,
        site: SiteId,
        rows_per_second: u64,
        found: &mpsc::Sender<Vec<RowKey>>,
    ) -> Result<u64, Failure> {
        let (rule, sites) = (table.rule(site), &self.definitions.sites);
        let pacing = ReadRateLimit {
            // The limit counts both sides.
            rows_per_second: (rows_per_second > 0).then_some(rows_per_second.saturating_mul(2)),
            bytes_per_second: None,
        };
        if table.is_keyless() {
            return Box::pin(keyless_scan::compare(sites, table, site, pacing, found)).await;
        }
        let readers = Arc::new(SitePair([sites[0].sink.clone(), sites[site].sink.clone()]));
        let options = VerifyOptions {
            pacing,
            ..VerifyOptions::default()
        };
        let reconciler = Reconciler::new(rule.pair.clone(), readers, rule.charsets.clone(), true);
        let (sender, mut differing) = mpsc::channel::<Vec<DifferenceKey>>(1);
        let forward = async move {
            while let Some(keys) = differing.recv().await {
                let keys = row_keys(table, site, &keys)?;
                if found.send(keys).await.is_err() {
                    break;
                }
            }
            Ok::<(), Failure>(())
        };
        let compare = Box::pin(reconciler.with_options(options).find_keys(sender));
        let (rows, ()) = futures::try_join!(compare, forward)?;
        Ok(rows)
    }
}

fn row_keys(table: &SharedTable, other: SiteId, keys: &[DifferenceKey]) -> Result<Vec<RowKey>, VerifyError> {
    let row_key = |difference: &DifferenceKey| {
        let key = match difference {
            DifferenceKey::Key {
                side: Side::Source,
                key,
            } => table.key_from(0, key),
            DifferenceKey::Key {
                side: Side::Destination,
                key,
            } => table.key_from(other, key),
            DifferenceKey::Digest(_) => None,
        };
        key.ok_or_else(|| VerifyError::NotComparable {
            table: table.schema(0).name.clone(),
            detail: "a row has a key that the other sites' column types cannot hold".to_owned(),
        })
    };
    keys.iter().map(row_key).collect()
}
