//! OceanBase as a source whose positions are SCNs. The design is in `node/docs/design/oceanbase-source.md`.
//!
//! A transaction of the redo log and a polling cycle both end at an SCN, where the destination holds a state that the source
//! had. So a capture needs no state but its position. This file implements the source, and refuses a position from which
//! neither can continue.

use std::{collections::BTreeSet, path::PathBuf, sync::Arc, time::Duration};

use async_trait::async_trait;
use oms_connector::SelectionChange;
use oms_core::{
    BackfillValues, Capture, CapturedTables, ContinuityProof, Failure, LayoutHistory, LogDecoder,
    NamedPositions, Position, ProjectId, RetentionReport, ScnPosition, SnapshotReader, Source,
    SourceExtensions, TableMap, TableName, TableSchema, TimeSearch, codes,
};
use oms_mysql_family::{
    capture::time_not_logged,
    catalog::Catalog,
    connection::{Conn, Endpoint, ServerInfo, Side},
    snapshot::MysqlSnapshotReader,
};
use oms_plan::RowNeeds;

use crate::{
    RedoLogAccess,
    capture::{
        follower::{continuity, task::FollowerTask},
        redo::TenantLog,
        scan::audit,
        tenant::{
            decoder::RecordDecoder,
            layout,
            redefinition::redefinitions_since,
            selection::{self, SelectionHistory},
        },
    },
    connection, scn,
    snapshot::{OceanBaseReader, SnapshotProvider},
};

/// Reads from a tenant of OceanBase in MySQL mode, or from seekdb.
///
/// A capture emits the transactions of the redo log, and polling cycles for its gaps: the net difference of the captured
/// tables between two system change numbers (SCNs). Positions compare by SCN; they also hold a checksum of
/// the tables' structure, and where that differs nothing is read (`OMS-SRC-0019`). With [`CapturedTables::Selected`]
/// capture continues instead and the log also has the DDL statements, each before the rows under its new
/// schema.
#[derive(Clone, Debug)]
pub struct OceanBaseSource {
    pub(super) endpoint: Endpoint,
    pub(super) tables: CapturedTables,
    /// The tables are a fixed list, whose DDL is captured only where it redefines one of them.
    pub(super) only_redefinitions: bool,
    pub(super) history: SelectionHistory,
    pub(super) as_of: Option<ScnPosition>,
    pub(super) loop_project: Option<ProjectId>,
    pub(super) for_messages: bool,
    pub(super) row_needs: RowNeeds,
    pub(super) merges_tables: bool,
    pub(super) redo_log: RedoLogAccess,
    pub(super) audit_pause: Duration,
    /// Set if captures emit the source's transactions.
    pub(super) transaction_spill_dir: Option<PathBuf>,
    pub(super) needs_transactions: bool,
    pub(super) refuses_net_changes: bool,
    pub(super) is_content_with_net_changes: bool,
}

impl OceanBaseSource {
    /// A source at this address that captures these tables. Nothing is opened yet.
    pub fn new(endpoint: Endpoint, tables: CapturedTables) -> Self {
        Self {
            endpoint,
            tables,
            only_redefinitions: false,
            history: SelectionHistory::default(),
            as_of: None,
            loop_project: None,
            for_messages: false,
            row_needs: RowNeeds::default(),
            merges_tables: false,
            redo_log: RedoLogAccess::Off,
            audit_pause: audit::FIRST_PAUSE,
            transaction_spill_dir: None,
            needs_transactions: false,
            refuses_net_changes: false,
            is_content_with_net_changes: false,
        }
    }

    /// Makes captures of a fixed list of tables emit the DDL that redefines one and continue, instead of ending there. Other DDL
    /// of that time may be emitted with it.
    #[must_use]
    pub fn with_redefinitions(mut self) -> Self {
        if !self.tables.has_ddl() {
            let listed = self.tables.clone();
            let databases: Vec<String> = listed.databases().into_iter().map(str::to_owned).collect();
            self.tables =
                CapturedTables::selected(databases, Arc::new(move |name: &TableName| listed.has(name)));
            self.only_redefinitions = true;
        }
        self
    }

    /// Also accepts positions from before these changes of its tables (oldest first). The first
    /// cycle after such a position leaves out the added tables, and readers as of it refuse them (`OMS-SRC-0019`).
    #[must_use]
    pub fn with_selection_changes(mut self, changes: Vec<SelectionChange>) -> Self {
        self.history = SelectionHistory::new(changes);
        self
    }

    /// Makes readers see all rows as they were at a position, so that the log after it has exactly the changes that they
    /// lack.
    ///
    /// # Errors
    /// `OMS-SRC-0014` when the position is not one of OceanBase.
    pub fn reading_as_of(mut self, position: &Position) -> Result<Self, Failure> {
        self.as_of = Some(scn::from_position(position)?.clone());
        Ok(self)
    }

    /// Leaves out of the log what the projects of this replication topology write, as far as their sinks record it
    /// ([`oms_mysql_family::sink::MysqlSink::journaling`]). A row that both they and others have written since the last cycle is
    /// emitted in its final state, so changes must be applied whatever the destination has of their rows
    /// ([`oms_core::ApplyMode::Safe`]).
    #[must_use]
    pub fn leaving_out(mut self, project: &ProjectId) -> Self {
        self.loop_project = Some(project.clone());
        self
    }

    /// Sets whether the changes become messages. An update then stays one, unless its message key passes from row to row.
    #[must_use]
    pub fn for_messages(self, for_messages: bool) -> Self {
        Self { for_messages, ..self }
    }

    /// Sets what captures may leave out of rows, and the keys of messages.
    #[must_use]
    pub fn with_row_needs(self, row_needs: RowNeeds) -> Self {
        Self { row_needs, ..self }
    }

    /// Sets whether tables are merged into one. A polling cycle then gives the deletes of all tables first.
    #[must_use]
    pub fn merging_tables(self, merges_tables: bool) -> Self {
        Self {
            merges_tables,
            ..self
        }
    }

    /// Reads only the keys that the redo log names, where it can. Without this, every cycle scans.
    #[must_use]
    pub fn with_redo_log(self, redo_log: RedoLogAccess) -> Self {
        Self { redo_log, ..self }
    }

    /// Makes captures emit the transactions of the redo log, and net changes only where it lacks them. Large open transactions are
    /// kept in this directory.
    #[must_use]
    pub fn with_transactions(self, spill_dir: PathBuf) -> Self {
        Self {
            transaction_spill_dir: Some(spill_dir),
            ..self
        }
    }

    /// Sets whether a capture of transactions fails while the log cannot be reached, instead of emitting net changes.
    #[must_use]
    pub fn needing_transactions(self, needs_transactions: bool) -> Self {
        Self {
            needs_transactions,
            ..self
        }
    }

    /// Sets whether a capture of transactions fails at every gap of the log, with `OMS-SRC-0045`, and while the log cannot be reached.
    #[must_use]
    pub fn refusing_net_changes(self, refuses_net_changes: bool) -> Self {
        Self {
            refuses_net_changes,
            ..self
        }
    }

    /// Sets whether net changes will do. A capture then waits for no log, and passes each gap with one cycle to the present.
    #[must_use]
    pub fn content_with_net_changes(self, is_content_with_net_changes: bool) -> Self {
        Self {
            is_content_with_net_changes,
            ..self
        }
    }

    /// Sets the time before a capture's first audit of the redo log. Ten times as much lies between two passes over all tables.
    #[must_use]
    pub fn with_audit_pause(self, audit_pause: Duration) -> Self {
        Self { audit_pause, ..self }
    }

    pub(super) async fn open(&self) -> Result<(Conn, ServerInfo), Failure> {
        connection::open(&self.endpoint).await
    }

    /// Refuses a position that no capture can resume from.
    pub(super) async fn check_resumable(&self, from: &ScnPosition) -> Result<(), Failure> {
        match self.check_comparable(from).await {
            Err(refusal) => Box::pin(self.accept_from_log(from, refusal)).await,
            Ok(()) => Ok(()),
        }
    }

    /// Refuses a position that no polling cycle can start at.
    pub(super) async fn check_comparable(&self, from: &ScnPosition) -> Result<(), Failure> {
        let (mut conn, info) = self.open().await?;
        scn::check_same_server(from, &info)?;
        continuity::await_scn(&mut conn, from.scn).await?;

        let layout = layout::read(&mut conn, &self.tables).await?;
        if self.tables.has_ddl() {
            // Later changes are found while polling. This query shows for all tables whether their earlier rows are retained.
            layout::storage(&mut conn, &self.tables, Some(from.scn)).await?;
        } else {
            let added = self
                .history
                .resume(&mut conn, &self.tables, &layout, from)
                .await?;
            for table in layout.names() {
                if !added.contains(table) {
                    scn::check_retained(&mut conn, table, from.scn).await?;
                }
            }
        }
        Ok(())
    }

    /// Refuses an SCN whose rows cannot be read with the current schemas.
    async fn check_readable_as_of(&self, conn: &mut Conn, as_of: &ScnPosition) -> Result<(), Failure> {
        let layout = layout::read(conn, &self.tables).await?;
        self.history
            .check_readable(conn, &self.tables, &layout, as_of)
            .await
    }
}

#[async_trait]
impl SnapshotProvider for OceanBaseSource {
    /// Only for an import that no capture follows; any other reads as of the start of capture. So it also serves a release
    /// or an account that cannot poll.
    async fn take(&self) -> Result<(Position, Option<u64>), Failure> {
        use codes::src::{LOG_DISABLED, PRIVILEGE_MISSING, TABLE_MISSING};
        match self.current_position().await {
            Ok(position) => {
                let scn = scn::from_position(&position)?.scn;
                Ok((position, Some(scn)))
            }
            Err(refusal) if [LOG_DISABLED, PRIVILEGE_MISSING, TABLE_MISSING].contains(&refusal.code()) => {
                let (_, info) = self.open().await?;
                let before_all = ScnPosition {
                    server: info.server,
                    scn: 0,
                    shape: String::new(),
                    defined: None,
                    proof: ContinuityProof::default(),
                };
                Ok((Position::from(before_all), None))
            }
            Err(failure) => Err(failure),
        }
    }
}

#[async_trait]
impl Source for OceanBaseSource {
    async fn load_tables(&self, names: &[TableName]) -> Result<Vec<TableSchema>, Failure> {
        let (mut conn, info) = self.open().await?;
        let tables = Catalog::new(&mut conn, info.flavor, Side::Source)
            .load_tables(names)
            .await?;
        Ok(tables)
    }

    async fn backfill_values(&self, tables: &[TableSchema]) -> Result<BackfillValues, Failure> {
        let (mut conn, info) = self.open().await?;
        let mut catalog = Catalog::new(&mut conn, info.flavor, Side::Source);
        let values = catalog.backfill_values(tables, std::convert::identity).await?;
        Ok(values)
    }

    async fn current_position(&self) -> Result<Position, Failure> {
        let (mut conn, info) = self.open().await?;
        // Read the SCN first, so that the table layout is not older than it.
        let scn = scn::current(&mut conn).await?;
        let layout = layout::read(&mut conn, &self.tables).await?;
        if let Some(began) = &self.as_of {
            // Rows that were read as of that position must have had the present schemas.
            self.check_readable_as_of(&mut conn, began).await?;
        }

        Ok(Position::from(ScnPosition {
            server: info.server,
            scn,
            shape: self.history.shape(layout.checksum()),
            defined: None,
            proof: ContinuityProof::default(),
        }))
    }

    async fn check_position(&self, position: &Position) -> Result<(), Failure> {
        self.check_resumable(scn::from_position(position)?).await
    }

    async fn start_position(&self) -> Result<Position, Failure> {
        // The proof costs a scan of all tables, and only readers that want transactions check it.
        if self.is_content_with_net_changes {
            return self.current_position().await;
        }

        let mut start = scn::from_position(&self.current_position().await?)?.clone();
        let (mut conn, _) = self.open().await?;
        let names: Vec<TableName> = layout::read(&mut conn, &self.tables)
            .await?
            .names()
            .cloned()
            .collect();
        start.proof = ContinuityProof(Some(continuity::newest_row(&mut conn, &names, start.scn).await?));
        Ok(start.into())
    }

    async fn check_continuity(&self, position: &Position) -> Result<(), Failure> {
        let (mut conn, info) = self.open().await?;
        if let Position::Scn(scn_position) = position
            && scn_position.server == info.server
        {
            let log = TenantLog::of(&self.endpoint, &info, &self.redo_log);
            let checked = continuity::check(&mut conn, &log, &self.tables, &self.history, scn_position).await;
            checked.inspect_err(|_| log.forget_keys())?;
        }
        Ok(())
    }

    async fn open_capture(&self, from: &Position) -> Result<Box<dyn Capture>, Failure> {
        let from = scn::from_position(from)?.clone();
        self.check_resumable(&from).await?;
        Ok(Box::new(FollowerTask::start(self.clone(), from)))
    }

    fn decoder(&self, tables: Arc<TableMap>, _: &Position) -> Result<Box<dyn LogDecoder>, Failure> {
        Ok(Box::new(RecordDecoder::new(tables)))
    }

    async fn open_snapshot(&self) -> Result<Box<dyn SnapshotReader>, Failure> {
        if let Some(as_of) = &self.as_of {
            let (mut conn, info) = self.open().await?;
            scn::check_same_server(as_of, &info)?;
            self.check_readable_as_of(&mut conn, as_of).await?;
        }
        let inner = MysqlSnapshotReader::open(self.endpoint.clone(), Side::Source, None).await?;
        let added = self
            .as_of
            .as_ref()
            .map(|scn_position| self.history.added_since(scn_position));
        Ok(Box::new(OceanBaseReader::new(
            inner,
            Box::new(self.clone()),
            self.as_of.clone(),
            added.unwrap_or_default(),
        )))
    }

    fn extensions(&self) -> SourceExtensions<'_> {
        SourceExtensions {
            named_positions: Some(self),
            time_search: Some(self),
            retention: Some(self),
            layout_history: Some(self),
            comparisons: Some(&self.endpoint),
            ..SourceExtensions::default()
        }
    }
}

#[async_trait]
impl NamedPositions for OceanBaseSource {
    async fn position_named(&self, text: &str) -> Result<Position, Failure> {
        let now = scn::from_position(&self.current_position().await?)?.clone();
        let Some(scn) = text.trim().parse().ok().filter(|scn| *scn <= now.scn) else {
            let message = format!("{text:?} is no SCN of the past; the present one is {}", now.scn);
            return Err(Failure::new(codes::api::INVALID_ARGUMENT, message));
        };
        self.position_of(scn, now).await
    }
}

#[async_trait]
impl TimeSearch for OceanBaseSource {
    /// An SCN is a commit time in nanoseconds.
    async fn position_at(&self, time_us: i64) -> Result<Position, Failure> {
        let now = scn::from_position(&self.current_position().await?)?.clone();
        let time_ns = u64::try_from(time_us).unwrap_or_default().saturating_mul(1_000);
        let scn = time_ns.saturating_sub(1).min(now.scn);

        match self.position_of(scn, now.clone()).await {
            // Before a table's creation, the server complains of its definition instead.
            Err(failure) if !failure.is_transient() => {
                let retention = self.log_retention().await?.age.unwrap_or_default();
                let earliest_us = (now.scn / 1_000).saturating_sub(retention.as_secs() * 1_000_000);
                let earliest_us = i64::try_from(earliest_us).unwrap_or(i64::MAX);
                // A table that was renamed since is refused within `undo_retention` too.
                if time_us >= earliest_us
                    || self.transaction_spill_dir.is_some() && failure.code() == codes::src::LOG_PURGED
                {
                    return Err(failure);
                }
                Err(time_not_logged(time_us, earliest_us).context("`undo_retention`"))
            }
            found => found,
        }
    }
}

impl OceanBaseSource {
    /// The position of an SCN of the past, if a capture can begin there.
    async fn position_of(&self, scn: u64, now: ScnPosition) -> Result<Position, Failure> {
        // The position gets the present checksum, so the layout must have been the same at its SCN.
        let position = ScnPosition { scn, ..now };
        match self.check_same_layout(scn, now.scn).await {
            Ok(()) => self.check_resumable(&position).await?,
            Err(refusal) => Box::pin(self.accept_from_log(&position, refusal)).await?,
        }
        Ok(position.into())
    }

    async fn check_same_layout(&self, scn: u64, now: u64) -> Result<(), Failure> {
        let (mut conn, _) = self.open().await?;
        let mut layouts = Vec::new();
        for as_of in [scn, now] {
            let storage = layout::storage(&mut conn, &self.tables, Some(as_of)).await?;
            let mut columns = layout::DictionaryColumns::new();
            if self.tables.has_ddl() {
                columns = layout::columns(&mut conn, &self.tables, as_of).await?;
                columns
                    .values_mut()
                    .for_each(|list| list.sort_by(|left, right| left.name.cmp(&right.name)));
            }
            layouts.push((storage, columns));
        }

        if layouts.first() != layouts.last() {
            let message = format!("a table was created, truncated or redefined after SCN {scn}");
            return Err(Failure::new(codes::src::REDEFINED, message));
        }
        Ok(())
    }
}

#[async_trait]
impl LayoutHistory for OceanBaseSource {
    async fn unchanged_since(&self, position: &Position) -> Result<(BTreeSet<TableName>, Position), Failure> {
        let scn_position = scn::from_position(position)?;
        let (mut conn, info) = self.open().await?;
        scn::check_same_server(scn_position, &info)?;

        let layout = selection::unchanged_layout(&mut conn, &self.tables, scn_position.scn).await?;
        // The dictionary does not show a statement that a later one has undone.
        let (statements, _) =
            redefinitions_since(&mut conn, scn_position.scn, info.lower_case_table_names == 1).await?;
        let layout =
            layout.restricted_to(|name| !statements.iter().any(|statement| statement.concerns(name)));

        let restricted = ScnPosition {
            shape: self.history.shape(layout.checksum()),
            defined: None,
            proof: ContinuityProof::default(),
            ..scn_position.clone()
        };
        Ok((layout.names().cloned().collect(), restricted.into()))
    }
}

#[async_trait]
impl RetentionReport for OceanBaseSource {
    async fn kept_for(&self, position: &Position) -> Result<Option<Duration>, Failure> {
        let from = scn::from_position(position)?;
        let (mut conn, _) = self.open().await?;
        let kept = scn::undo_retention(&mut conn).await?;
        let now = scn::current(&mut conn).await?;
        let passed = Duration::from_nanos(now.saturating_sub(from.scn));
        Ok(kept.map(|seconds| Duration::from_secs(seconds).saturating_sub(passed)))
    }

    async fn log_retention(&self) -> Result<oms_core::LogRetention, Failure> {
        let (mut conn, _) = self.open().await?;
        let age = scn::undo_retention(&mut conn).await?.map(Duration::from_secs);
        Ok(oms_core::LogRetention { age, bytes: None })
    }
}
