//! Waits until an edit is visible to reads. A region server logs an edit, and so may replicate it, before it becomes
//! visible.

use bytes::Bytes;
use oms_core::{Failure, codes};
use prost::Message as _;

use super::{Cluster, RegionRetries, regions::Region};
use crate::{
    connection::wire::{
        RpcService,
        messages::{
            BinaryComparator, ByteArrayComparable, ColumnValue, Comparator, Condition, MutateRequest,
            Mutation, QualifierValue, Scan, ScanRequest, ScanResponse,
        },
    },
    family::Family,
};

/// `CompareType.EQUAL`.
const COMPARE_EQUAL: i32 = 2;
/// `MutationType.DELETE`.
const MUTATION_DELETE: i32 = 3;

impl Cluster {
    /// Returns when reads of the family's table see the edits of a region up to a sequence number.
    pub(crate) async fn wait_until_visible(
        &self,
        family: &Family,
        encoded_region: &[u8],
        sequence: u64,
    ) -> Result<(), Failure> {
        let mut retries = RegionRetries::default();
        while let Err(failure) = self.visible(family, encoded_region, sequence).await {
            retries.back_off(failure, self, &family.table).await?;
        }
        Ok(())
    }

    async fn visible(&self, family: &Family, encoded: &[u8], sequence: u64) -> Result<(), Failure> {
        let find = async || -> Result<Option<Region>, Failure> {
            let regions = self.regions_of(&family.table).await?;
            Ok(regions
                .iter()
                .find(|region| region.is_encoded_as(encoded))
                .cloned())
        };
        let mut region = find().await?;
        if region.is_none() {
            self.regions.lock().remove(&family.table);
            region = find().await?;
        }
        // The region was split or merged, and closed for that.
        let Some(region) = region else { return Ok(()) };
        let scan = Scan {
            start_row: region.start.clone(),
            max_versions: 1,
            ..Scan::default()
        };
        let request = ScanRequest {
            region: Some(region.specifier()),
            scan: Some(scan),
            close_scanner: true,
            ..ScanRequest::default()
        };
        let opened: ScanResponse = self
            .call(&region.server, RpcService::Client, "Scan", &request)
            .await?;
        match opened.read_point {
            Some(point) if point >= sequence => Ok(()),
            Some(_) => Err(Failure::new(
                codes::src::TRANSIENT,
                "a region does not show what it has replicated",
            )),
            None => self.wait_for_writes(family, &region).await,
        }
    }

    /// Before 1.4 a server reports no read point, but waits for all earlier writes of the region before it checks a condition.
    /// This one is never true, so nothing is written.
    async fn wait_for_writes(&self, family: &Family, region: &Region) -> Result<(), Failure> {
        let row = match region.start.is_empty() {
            true => Bytes::from_static(&[0]),
            false => region.start.clone(),
        };
        if region.end == row {
            // No row fits into it.
            return Ok(());
        }
        let random = Bytes::copy_from_slice(uuid::Uuid::new_v4().as_bytes());
        let expected = BinaryComparator {
            comparable: ByteArrayComparable {
                value: random.clone(),
            },
        };
        let column = ColumnValue {
            family: family.family.clone(),
            qualifiers: vec![QualifierValue {
                qualifier: random.clone(),
                ..QualifierValue::default()
            }],
        };
        let request = MutateRequest {
            region: region.specifier(),
            mutation: Mutation {
                row: row.clone(),
                kind: MUTATION_DELETE,
                columns: vec![column],
            },
            condition: Condition {
                row,
                family: family.family.clone(),
                qualifier: random,
                compare_type: COMPARE_EQUAL,
                comparator: Comparator {
                    class: "org.apache.hadoop.hbase.filter.BinaryComparator".to_owned(),
                    serialized: expected.encode_to_vec().into(),
                },
            },
        };
        match self
            .call(&region.server, RpcService::Client, "Mutate", &request)
            .await
        {
            // The region was opened again to become read-only.
            Err(failure) if failure.code() == codes::src::STATEMENT_FAILED => Ok(()),
            checked => checked,
        }
    }
}
