//! OceanBase as a source, read from its Binlog Service through ODP.
//!
//! The service converts the tenant's log to MySQL's binary log, in commit order, so MySQL's decoder is reused. Three of its
//! differences could lose rows. It converts with a delay, so the current position is found by a marker row ([`marker`]). A
//! recreated log reuses file names and GTIDs, so a dump is requested by offset and must have consecutive GTIDs ([`stream`]).
//! It may leave out DDL, so its log is compared with the tenant's DDL history ([`dropped_ddl`]). The design is in
//! `node/docs/design/oceanbase-source.md`.

mod audited_stream;
mod capture;
mod decoder;
mod dropped_ddl;
mod marker;
mod named_position;
pub(crate) mod service;
mod start_time;
mod stream;

use std::{collections::BTreeSet, sync::Arc};

use async_trait::async_trait;
use audited_stream::AuditedStream;
use capture::ServiceCapture;
use decoder::ServiceDecoder;
use dropped_ddl::DdlAudit;
pub(crate) use marker::missing_privileges;
use oms_core::{
    BackfillValues, Capture, CapturedTables, Failure, LogDecoder, LogScope, LoopFilter, NamedPositions,
    Position, SnapshotReader, Source, SourceExtensions, TableMap, TableName, TableSchema, TimeSearch, codes,
};
use oms_mysql_family::{
    capture::{BinlogDecoder, FilteredCapture, OwnWrites, check_proof},
    catalog::Catalog,
    connection::{Endpoint, Flavor, Side},
    snapshot::MysqlSnapshotReader,
};
use stream::DumpStream;

use crate::{
    connection::open,
    snapshot::{OceanBaseReader, SnapshotProvider},
};

/// Reads from a tenant of OceanBase in MySQL mode whose Binlog Service answers at the same address.
///
/// The service converts the tenant's log some time after each commit. So the end of the log is found by writing a marker row to
/// `omsnode_meta` and waiting for it there.
#[derive(Clone, Debug)]
pub(crate) struct BinlogSource {
    pub(crate) endpoint: Endpoint,
    /// Selects the transactions that its decoders leave out.
    pub(crate) loop_filter: Option<LoopFilter>,
    /// Decoders report the coordinates of rows and statements.
    pub(crate) coordinates: bool,
    /// Decides for its decoders which new tables are selected.
    pub(crate) tables: CapturedTables,
    /// Set if the records of its captures are stored.
    pub(crate) log_scope: Option<Arc<dyn LogScope>>,
}

#[async_trait]
impl SnapshotProvider for BinlogSource {
    async fn take(&self) -> Result<(Position, Option<u64>), Failure> {
        let (position, scn) = Box::pin(marker::snapshot(&self.endpoint)).await?;
        Ok((position, Some(scn)))
    }
}

#[async_trait]
impl Source for BinlogSource {
    async fn load_tables(&self, names: &[TableName]) -> Result<Vec<TableSchema>, Failure> {
        let (mut conn, info) = open(&self.endpoint).await?;
        let mut catalog = Catalog::new(&mut conn, info.flavor, Side::Source);
        let tables = catalog.load_tables(names).await?;
        Ok(tables)
    }

    async fn backfill_values(&self, tables: &[TableSchema]) -> Result<BackfillValues, Failure> {
        let (mut conn, info) = open(&self.endpoint).await?;
        let mut catalog = Catalog::new(&mut conn, info.flavor, Side::Source);
        let values = catalog.backfill_values(tables, std::convert::identity).await?;
        Ok(values)
    }

    async fn current_position(&self) -> Result<Position, Failure> {
        Box::pin(marker::current_position(&self.endpoint)).await
    }

    async fn check_position(&self, position: &Position) -> Result<(), Failure> {
        let (mut conn, info) = open(&self.endpoint).await?;
        service::check_position(&mut conn, &info, position).await?;
        Ok(())
    }

    async fn check_continuity(&self, position: &Position) -> Result<(), Failure> {
        let Position::Binlog(binlog_position) = position else {
            return Ok(());
        };
        match self.check_position(position).await {
            Ok(()) => check_proof(&self.endpoint, Flavor::OceanBase, binlog_position)
                .await
                .map_err(service::explain_refusal),
            Err(failure) if failure.code() == codes::src::SERVER_CHANGED => Ok(()),
            // The service's list does not distinguish a log that was purged from one that was created again.
            Err(failure) => Err(failure),
        }
    }

    async fn open_capture(&self, from: &Position) -> Result<Box<dyn Capture>, Failure> {
        self.check_position(from).await?;
        let stream = Box::pin(DumpStream::after(&self.endpoint, from)).await?;
        let audit = Box::pin(DdlAudit::after(&self.endpoint, from)).await?;
        let stream = AuditedStream::new(stream, audit);
        let capture = ServiceCapture::new(stream, self.endpoint.clone());
        Ok(FilteredCapture::wrap(capture, self.log_scope.clone()))
    }

    fn decoder(&self, tables: Arc<TableMap>, from: &Position) -> Result<Box<dyn LogDecoder>, Failure> {
        let own_writes = self.loop_filter.clone().map(OwnWrites);
        let inner = BinlogDecoder::new(tables.clone(), from.clone())
            .leaving_out(own_writes)
            .with_coordinates(self.coordinates);
        Ok(Box::new(ServiceDecoder {
            inner,
            tables,
            selected: self.tables.clone(),
        }))
    }

    async fn open_snapshot(&self) -> Result<Box<dyn SnapshotReader>, Failure> {
        let inner = MysqlSnapshotReader::open(self.endpoint.clone(), Side::Source, None).await?;
        Ok(Box::new(OceanBaseReader::new(
            inner,
            Box::new(self.clone()),
            None,
            BTreeSet::new(),
        )))
    }

    fn extensions(&self) -> SourceExtensions<'_> {
        SourceExtensions {
            named_positions: Some(self),
            time_search: Some(self),
            comparisons: Some(&self.endpoint),
            ..SourceExtensions::default()
        }
    }
}

#[async_trait]
impl NamedPositions for BinlogSource {
    async fn position_named(&self, text: &str) -> Result<Position, Failure> {
        Box::pin(named_position::position_named(&self.endpoint, text)).await
    }
}

#[async_trait]
impl TimeSearch for BinlogSource {
    async fn position_at(&self, time_us: i64) -> Result<Position, Failure> {
        Box::pin(start_time::position_at(&self.endpoint, time_us)).await
    }
}
