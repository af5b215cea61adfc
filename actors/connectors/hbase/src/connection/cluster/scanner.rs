//! A scanner of one region.

use oms_core::Failure;

use super::{Cluster, regions::Region};
use crate::connection::wire::{
    Cell, Connection, RpcService, malformed,
    messages::{Scan, ScanRequest, ScanResponse},
};

/// About the most bytes and rows of one answer. A wider row comes in parts.
const RESPONSE_LIMITS: (u64, u32) = (1 << 20, 10_000);

/// A scanner of one region. It must be dropped after an error; the server expires it within a minute.
pub(super) struct RegionScanner {
    connection: Connection,
    request: ScanRequest,
    ended: bool,
}

impl RegionScanner {
    pub(super) async fn new(cluster: &Cluster, region: &Region, scan: Scan) -> Result<Self, Failure> {
        let request = ScanRequest {
            region: Some(region.specifier()),
            scan: Some(Scan {
                max_result_size: RESPONSE_LIMITS.0,
                allow_partial_results: true,
                ..scan
            }),
            number_of_rows: RESPONSE_LIMITS.1,
            next_call_seq: Some(0),
            handles_partials: true,
            handles_heartbeats: true,
            ..ScanRequest::default()
        };
        let connection = cluster.connection(&region.server, RpcService::Client).await?;
        Ok(Self {
            connection,
            request,
            ended: false,
        })
    }

    /// The next cells, perhaps none; `None` at the end of the scan or of the region.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<Cell>>, Failure> {
        if self.ended {
            return Ok(None);
        }
        let answer: ScanResponse = self.connection.call("Scan", &self.request).await?;
        if answer
            .results
            .iter()
            .any(|result| !result.inline_cells.is_empty())
        {
            return Err(malformed("cells outside the cell block"));
        }
        self.ended = match (answer.more_results, answer.more_results_in_region) {
            (Some(false), _) | (_, Some(false)) => true,
            (_, Some(true)) => false,
            (_, None) => {
                return Err(malformed(
                    "a scan does not say whether it goes on; HBase 1.1 or later is needed",
                ));
            }
        };
        let request = &mut self.request;
        (request.region, request.scan) = (None, None);
        request.scanner_id = request.scanner_id.or(answer.scanner_id);
        request.next_call_seq = request.next_call_seq.map(|number| number + 1);
        let mut cells = Vec::new();
        while let Some(cell) = self.connection.cell().await? {
            cells.push(cell);
        }
        Ok(Some(cells))
    }

    /// Frees it at the server, which may have done so already.
    pub(super) async fn close(mut self, cluster: &Cluster) {
        let request = ScanRequest {
            scanner_id: self.request.scanner_id,
            close_scanner: true,
            ..ScanRequest::default()
        };
        if request.scanner_id.is_none() || self.connection.call::<()>("Scan", &request).await.is_ok() {
            cluster.return_to_pool(self.connection);
        }
    }
}
