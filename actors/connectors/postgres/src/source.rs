//! A database as a source of rows and changes.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use async_trait::async_trait;
use oms_charset::{Collation, Padding};
use oms_connector::SourceOptions;
use oms_core::{
    BackfillValues, Capture, CollationName, ColumnComparison, Comparisons, DecoderStates, Failure,
    LogDecoder, LogRetention, LogSlot, LsnPosition, NamedPositions, Position, RetentionReport,
    SnapshotReader, Source, SourceExtensions, SqlFamily, SqlSettings, TableMap, TableName, TableSchema,
    codes,
};
use parking_lot::Mutex;

use crate::{
    capture::{
        self, SlotUse,
        decoder::{DecodedTable, PgoutputDecoder},
        slot::{ExistingSlot, Slot},
        wal,
    },
    catalog,
    connection::{Endpoint, Session, Side},
    sink::publish_marker,
    snapshot::PostgresSnapshotReader,
    sql,
};

/// The PostgreSQL source. Every call opens a connection of its own; captures and readers keep theirs.
#[derive(derive_more::Debug)]
#[debug("PostgresSource({endpoint:?})")]
pub(crate) struct PostgresSource {
    endpoint: Endpoint,
    options: SourceOptions,
    /// Whether this is the Store's source. Others read from a copy of the slot, and leave the Store alone.
    is_prepared: AtomicBool,
    /// The metadata of loaded tables that decoders need beyond a [`TableSchema`].
    loaded: Mutex<BTreeMap<TableName, Arc<DecodedTable>>>,
    /// The LSN before the last load.
    loaded_at: AtomicU64,
}

impl PostgresSource {
    pub(crate) fn new(endpoint: Endpoint, options: SourceOptions) -> Self {
        Self {
            endpoint,
            options,
            is_prepared: AtomicBool::new(false),
            loaded: Mutex::default(),
            loaded_at: AtomicU64::new(0),
        }
    }

    async fn session(&self) -> Result<Session, Failure> {
        Session::open(&self.endpoint, Side::Source).await
    }

    fn slot(&self) -> Result<Slot, Failure> {
        let project = self.options.project.as_ref();
        project
            .map(Slot::for_project)
            .ok_or_else(|| Failure::new(codes::api::INTERNAL, "only a project has a replication slot"))
    }
}

#[async_trait]
impl Source for PostgresSource {
    async fn load_tables(&self, names: &[TableName]) -> Result<Vec<TableSchema>, Failure> {
        let session = self.session().await?;
        let read_at = wal::inserted(&session).await?.position.lsn;
        let tables = session.values.convert(catalog::load(&session, names).await?)?;

        let former = match self.slot() {
            Ok(slot) if self.options.replicates_ddl || self.options.for_messages => {
                slot.former_definitions(&session).await?
            }
            _ => BTreeMap::new(),
        };
        let decoded = tables.iter().map(|table| {
            let decoded = DecodedTable::from_table(table, read_at, former.get(&table.relation.oid));
            (table.name().clone(), Arc::new(decoded))
        });
        self.loaded.lock().extend(decoded);
        self.loaded_at.store(read_at, Ordering::Relaxed);
        Ok(tables.iter().map(catalog::Table::schema).collect())
    }

    async fn backfill_values(&self, tables: &[TableSchema]) -> Result<BackfillValues, Failure> {
        let loaded = self.loaded.lock();
        let policy = &self.endpoint.values;
        let tables = tables
            .iter()
            .filter_map(|table| Some(loaded.get(&table.name)?.with_policy(table, policy)));
        Ok(tables.flat_map(|table| table.backfill_values()).collect())
    }

    async fn current_position(&self) -> Result<Position, Failure> {
        Ok(wal::reachable_end(&self.session().await?).await?.position.into())
    }

    async fn start_position(&self) -> Result<Position, Failure> {
        let session = self.session().await?;
        let start = wal::reachable_end(&session).await?.position;
        wal::wait_for_open_transactions(&session).await?;
        Ok(start.into())
    }

    async fn check_position(&self, position: &Position) -> Result<(), Failure> {
        self.slot()?
            .check(&self.session().await?, wal::lsn_position(position)?)
            .await
            .map(drop)
    }

    /// Only a capture can compare the last transaction, since that takes the slot.
    async fn check_continuity(&self, position: &Position) -> Result<(), Failure> {
        let session = self.session().await?;
        let end = wal::inserted(&session).await?.position;
        match position {
            Position::Lsn(at) if **at > end => Err(wal::diverged(**at, &format!("it now ends at {end}"))),
            Position::Lsn(at) if at.system == end.system && at.proof.0.is_some() => {
                Box::pin(capture::check_timeline(&self.endpoint, session.version, **at)).await
            }
            _ => Ok(()),
        }
    }

    async fn open_capture(&self, from: &Position) -> Result<Box<dyn Capture>, Failure> {
        let slot_use = if self.options.takes_slot || self.is_prepared.load(Ordering::Relaxed) {
            SlotUse::Own
        } else {
            SlotUse::Copy
        };
        Box::pin(capture::open(
            &self.endpoint,
            self.slot()?,
            slot_use,
            wal::lsn_position(from)?,
            &self.options.tables,
            self.options.coordinates,
        ))
        .await
    }

    fn decoder(&self, tables: Arc<TableMap>, _: &Position) -> Result<Box<dyn LogDecoder>, Failure> {
        let loaded = self.loaded.lock();
        let decoded = tables.iter().map(|table| {
            let found = loaded.get(&table.name).filter(|loaded| loaded.is(table));
            found
                .map(|found| found.with_policy(table, &self.endpoint.values))
                .ok_or_else(|| Failure::new(codes::src::COLUMNS_CHANGED, table.name.to_string()))
        });
        let mut decoder = PgoutputDecoder::new(
            decoded.collect::<Result<_, _>>()?,
            self.options.loop_filter.clone(),
        );
        decoder.catalog_read_at = tables
            .follows_definitions()
            .then(|| self.loaded_at.load(Ordering::Relaxed));
        Ok(Box::new(decoder))
    }

    async fn open_snapshot(&self) -> Result<Box<dyn SnapshotReader>, Failure> {
        let start = self.options.as_of.as_ref().map(wal::lsn_position).transpose()?;
        let reader = PostgresSnapshotReader::open(&self.endpoint, Side::Source, self.slot().ok()).await?;
        Ok(Box::new(reader.captured_from(start).await?))
    }

    fn extensions(&self) -> SourceExtensions<'_> {
        SourceExtensions {
            slot: Some(self),
            named_positions: Some(self),
            retention: Some(self),
            decoder_states: Some(self),
            comparisons: Some(self),
            ..SourceExtensions::default()
        }
    }
}

#[async_trait]
impl LogSlot for PostgresSource {
    async fn prepare(&self) -> Result<(), Failure> {
        let session = self.session().await?;
        self.slot()?.create(&session, &self.options).await?;
        // Before the start position is taken, so that every later write of the other direction is marked.
        if let Some(project) = &self.options.project {
            publish_marker(&session, project).await?;
        }
        self.is_prepared.store(true, Ordering::Relaxed);
        Ok(())
    }

    async fn release(&self) -> Result<(), Failure> {
        self.slot()?.remove(&self.session().await?).await
    }

    fn keeps(&self) -> Option<String> {
        self.slot()
            .ok()
            .map(|slot| slot.describe(&self.endpoint.database))
    }

    async fn retained_bytes(&self) -> Result<Option<u64>, Failure> {
        let state = self.slot()?.state(&self.session().await?).await?;
        Ok(state.map(|state| state.retained_bytes))
    }
}

#[async_trait]
impl NamedPositions for PostgresSource {
    async fn position_named(&self, text: &str) -> Result<Position, Failure> {
        let (existing, session) = (ExistingSlot::parse(text)?, self.session().await?);
        let tables = &self.options.tables;
        let lsn = match self.is_prepared.load(Ordering::Relaxed) {
            true => Box::pin(self.slot()?.adopt(&session, &existing, tables)).await?,
            false => Box::pin(existing.check(&session, tables)).await?.0,
        };
        let end = wal::inserted(&session).await?.position;
        Ok(LsnPosition { lsn, ..end }.into())
    }
}

#[async_trait]
impl RetentionReport for PostgresSource {
    async fn kept_for(&self, _: &Position) -> Result<Option<std::time::Duration>, Failure> {
        Ok(None)
    }

    async fn log_retention(&self) -> Result<LogRetention, Failure> {
        let query =
            "SELECT coalesce((SELECT setting FROM pg_settings WHERE name = 'max_slot_wal_keep_size'), '')";
        let [megabytes] = self.session().await?.texts(query).await?;
        Ok(LogRetention {
            age: None,
            bytes: megabytes.parse::<u64>().ok().map(|megabytes| megabytes << 20),
        })
    }
}

/// Filters compare only texts of deterministic collations, which are equal if their bytes are.
#[async_trait]
impl Comparisons for PostgresSource {
    fn family(&self) -> SqlFamily {
        SqlFamily::Postgres
    }

    fn column(&self, table: &TableSchema, index: usize) -> ColumnComparison {
        let loaded = self.loaded.lock();
        let loaded = loaded.get(&table.name);
        loaded
            .and_then(|loaded| loaded.comparison(table, index, &self.endpoint.values))
            .unwrap_or_default()
    }

    async fn settings(&self) -> Result<SqlSettings, Failure> {
        let query = "SELECT reset_val, current_setting('server_encoding') FROM pg_settings \
                     WHERE name = 'standard_conforming_strings'";
        let [conforming_strings, encoding] = self.session().await?.texts(query).await?;
        Ok(SqlSettings {
            other_backslashes: conforming_strings != "on",
            counts_bytes: encoding == "SQL_ASCII",
            ..SqlSettings::default()
        })
    }

    async fn collation(&self, _: &CollationName) -> Result<Option<Arc<Collation>>, Failure> {
        Ok(Some(Arc::new(Collation::by_code_points(Padding::None))))
    }

    async fn like_matches(&self, _: &CollationName, character: char) -> Result<Option<Vec<char>>, Failure> {
        Ok(Some(vec![character]))
    }

    async fn utc_offset(&self, seconds: i64) -> Result<Option<i64>, Failure> {
        let session = self.session().await?;

        // The zone that the session began with holds again, for this statement only.
        let query = format!(
            "SELECT extract(timezone FROM to_timestamp({seconds}))::int WHERE set_config('TimeZone', {}, true) <> ''",
            sql::string(&session.time_zone)
        );
        let [offset] = session.texts(&query).await?;
        Ok(offset.parse().ok())
    }
}

impl DecoderStates for PostgresSource {
    fn decoder_state(&self, table: &TableName) -> Option<String> {
        serde_json::to_string(self.loaded.lock().get(table)?).ok()
    }

    fn restore_decoder_state(&self, table: &TableName, state: &str) {
        let mut loaded = self.loaded.lock();
        match serde_json::from_str(state) {
            Ok(decoded) => loaded.insert(table.clone(), decoded),
            Err(_) => loaded.remove(table),
        };
    }
}
