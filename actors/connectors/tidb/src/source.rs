//! TiDB as a source of rows and changes.

use std::{path::PathBuf, sync::Arc};

use async_trait::async_trait;
use oms_connector::SourceOptions;
use oms_core::{
    BackfillValues, Capture, CapturedTables, ContinuityProof, Failure, LogDecoder, LogRetention,
    NamedPositions, Position, RetentionReport, SnapshotReader, Source, SourceExtensions, TableMap, TableName,
    TableSchema, TsoPosition, codes,
};
use oms_mysql_family::{
    catalog::Catalog,
    connection::{Conn, Endpoint, Flavor, ServerInfo, Side, connect},
    snapshot::MysqlSnapshotReader,
};
use tokio::sync::OnceCell;

use crate::{
    capture::{
        TopicCapture,
        changefeed::{self, Changefeed},
        continuity,
        decoder::EntryDecoder,
        named_position,
    },
    snapshot::{PinnedReads, TidbReader},
    tso,
};

/// Reads rows from TiDB, and changes from its changefeed.
#[derive(Debug)]
pub(crate) struct TidbSource {
    endpoint: Endpoint,
    changefeed: Option<Changefeed>,
    tables: CapturedTables,
    replicates_ddl: bool,
    spill_dir: PathBuf,
    pinned: PinnedReads,
    /// The TSO that all its readers share: the one asked for, or that of the first reader.
    snapshot: OnceCell<u64>,
}

impl TidbSource {
    /// Connects to nothing.
    ///
    /// # Errors
    /// `OMS-SRC-0014` when `as_of` is no position of TiDB.
    pub(crate) fn new(
        endpoint: Endpoint,
        changefeed: Option<Changefeed>,
        options: SourceOptions,
    ) -> Result<Self, Failure> {
        let as_of = options.as_of.as_ref().map(tso::from_position).transpose()?;
        Ok(Self {
            endpoint,
            changefeed,
            spill_dir: options.spill_dir.unwrap_or_else(std::env::temp_dir),
            pinned: match (as_of.is_some() || options.imports, options.standby) {
                (true, _) => PinnedReads::All,
                (false, true) => PinnedReads::Chunks,
                (false, false) => PinnedReads::Nothing,
            },
            snapshot: OnceCell::new_with(as_of.map(|at| at.tso)),
            tables: options.tables,
            replicates_ddl: options.replicates_ddl,
        })
    }

    fn changefeed(&self) -> Result<&Changefeed, Failure> {
        self.changefeed.as_ref().ok_or_else(changefeed::not_configured)
    }

    async fn now(&self) -> Result<u64, Failure> {
        tso::current(&mut open(&self.endpoint).await?).await
    }
}

/// A connection for reading.
///
/// # Errors
/// Those of connecting; `OMS-SRC-0014` when the server is not TiDB.
pub(crate) async fn open(endpoint: &Endpoint) -> Result<Conn, Failure> {
    let mut conn = connect(endpoint, Side::Source).await?;
    let info = ServerInfo::probe(&mut conn, Side::Source).await?;
    if info.flavor == Flavor::TiDb {
        return Ok(conn);
    }
    let message = format!("{} ({}) answers, not TiDB", info.flavor.name(), info.version);
    Err(Failure::new(codes::src::SERVER_CHANGED, message))
}

#[async_trait]
impl Source for TidbSource {
    async fn load_tables(&self, names: &[TableName]) -> Result<Vec<TableSchema>, Failure> {
        let mut conn = open(&self.endpoint).await?;
        Catalog::new(&mut conn, Flavor::TiDb, Side::Source)
            .load_tables(names)
            .await
    }

    async fn backfill_values(&self, tables: &[TableSchema]) -> Result<BackfillValues, Failure> {
        let mut conn = open(&self.endpoint).await?;
        Catalog::new(&mut conn, Flavor::TiDb, Side::Source)
            .backfill_values(tables, |shown| crate::schema::translate(&shown, "table").text)
            .await
    }

    async fn current_position(&self) -> Result<Position, Failure> {
        let mut position = TsoPosition::default();
        // The offsets first: whatever commits after the TSO is written after them.
        if let Some(changefeed) = &self.changefeed {
            let watermarks = changefeed.watermarks().await?;
            position.offsets = watermarks.into_iter().map(|(_, end)| end).collect();
            changefeed.topic.name().clone_into(&mut position.topic);
        }
        position.tso = self.now().await?;
        Ok(position.into())
    }

    async fn start_position(&self) -> Result<Position, Failure> {
        let proof = ContinuityProof(continuity::newest_message(self.changefeed()?).await?);
        let now = tso::from_position(&self.current_position().await?)?.clone();
        Ok(TsoPosition { proof, ..now }.into())
    }

    async fn check_position(&self, position: &Position) -> Result<(), Failure> {
        self.changefeed()?
            .offsets_after(tso::from_position(position)?)
            .await
            .map(drop)
    }

    async fn check_continuity(&self, position: &Position) -> Result<(), Failure> {
        match (&self.changefeed, position) {
            (Some(changefeed), Position::Tso(at)) => continuity::check(changefeed, at).await,
            _ => Ok(()),
        }
    }

    async fn open_capture(&self, from: &Position) -> Result<Box<dyn Capture>, Failure> {
        let capture = TopicCapture::start(
            self.changefeed()?,
            self.endpoint.clone(),
            &self.tables,
            self.spill_dir.clone(),
            tso::from_position(from)?.clone(),
        );
        Ok(Box::new(capture.await?))
    }

    fn decoder(&self, tables: Arc<TableMap>, _: &Position) -> Result<Box<dyn LogDecoder>, Failure> {
        let mut decoder = EntryDecoder::new(&tables);
        decoder.replicates_ddl = self.replicates_ddl;
        Ok(Box::new(decoder))
    }

    async fn open_snapshot(&self) -> Result<Box<dyn SnapshotReader>, Failure> {
        // Also proves that the server is TiDB: another one would show the present instead.
        let now = self.now().await?;
        let snapshot = *self.snapshot.get_or_init(|| async { now }).await;
        let inner = MysqlSnapshotReader::open(self.endpoint.clone(), Side::Source, None).await?;
        Ok(Box::new(TidbReader::new(inner, self.pinned, snapshot)))
    }

    fn extensions(&self) -> SourceExtensions<'_> {
        SourceExtensions {
            named_positions: Some(self),
            retention: Some(self),
            comparisons: Some(&self.endpoint),
            ..SourceExtensions::default()
        }
    }
}

#[async_trait]
impl NamedPositions for TidbSource {
    async fn position_named(&self, text: &str) -> Result<Position, Failure> {
        Ok(named_position::find(self.changefeed()?, text, self.now().await?)
            .await?
            .into())
    }
}

#[async_trait]
impl RetentionReport for TidbSource {
    async fn kept_for(&self, _: &Position) -> Result<Option<std::time::Duration>, Failure> {
        Ok(None)
    }

    async fn log_retention(&self) -> Result<LogRetention, Failure> {
        Ok(LogRetention {
            age: self.changefeed()?.topic.retention().await?,
            bytes: None,
        })
    }
}
