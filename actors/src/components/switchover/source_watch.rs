//! Watches the former source for writes by other clients, while the reverse project of a switchover runs.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use oms_connector::{DataSource, SourceOptions};
use oms_core::{
    Backoff, Capabilities, CapturedTables, Failure, LoopFilter, LoopPrevention, Position, Source, TableName,
    codes, listed,
};
use oms_meta::{MetaCommand, MetaState, running_watch};
use oms_plan::{all_mappings, position, server_id};
use oms_proto::{
    meta::{ProjectRecord, ReportSwitchover, report_switchover::Outcome as ReportOutcome},
    v1::{ErrorInfo, SourceWatch, WrittenTable},
};
use tokio::time::{Instant, sleep};

use super::{
    quiet::{LoggedWrite, WriteScan},
    source_ddl::changed_by_others,
};
use crate::{Context, Metadata, table_sync::present_tables};

/// The intervals between reports of the position, and of written tables.
const REPORT_POSITION: Duration = Duration::from_secs(5);
const REPORT_WRITES: Duration = Duration::from_secs(1);
/// The pause between two polls of a source without markers is so many times as long as a poll, within these limits.
const POLL_FACTOR: u32 = 9;
const POLL_PAUSE: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(300));
/// Pauses after failures, and the length of a run after which they are short again.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(30));
const HEALTHY_RUN_TIME: Duration = Duration::from_secs(60);
/// A watch that fails while its slot keeps more WAL than this ends, so that the slot is dropped.
const MAX_RETAINED_BYTES: u64 = 1 << 30;

/// The work of the switchover's component once the switchover is done. Its position and its findings are recorded together, so the
/// next owner misses nothing and repeats nothing.
pub(super) struct SourceWatcher<'a> {
    pub(super) metadata: &'a Metadata,
    pub(super) context: &'a Context,
}

/// The writes of others that the watch cannot see at an old database of this kind, and what to do instead.
pub(crate) fn unwatched_writes(old: &Capabilities) -> Option<String> {
    let product = old.product;
    let unseen = match old.loop_prevention {
        LoopPrevention::LogMarker => return None,
        LoopPrevention::Journal if !old.has_only_net_changes() => return None,
        LoopPrevention::Journal => format!(
            "the alert about writes at the old database can miss a row that exists only between two scans, or that reverse replication \
             overwrites before the next: {product} is polled"
        ),
        LoopPrevention::None => format!(
            "the alert about writes at the old database needs the changefeed to keep running. It misses what {product} does not send \
             there, such as physical imports, and a write with the very commit time of one of reverse replication"
        ),
    };
    Some(format!(
        "{unseen}. Revoke the applications' write privileges there after the switchover, and verify the reverse project"
    ))
}

fn written(table: String, position: &Position, by_ddl: bool) -> WrittenTable {
    WrittenTable {
        table,
        position: position.to_string(),
        found_at_ms: 0,
        by_ddl,
    }
}

fn ended(why: impl Into<String>) -> SourceWatch {
    SourceWatch {
        ended: why.into(),
        ..Default::default()
    }
}

impl SourceWatcher<'_> {
    fn record<'s>(&self, state: &'s MetaState) -> Option<&'s ProjectRecord> {
        state.project(self.context.id.project().as_str())
    }

    fn watch<'s>(&self, state: &'s MetaState) -> Option<&'s SourceWatch> {
        running_watch(self.record(state)?.public.as_ref()?)
    }

    pub(super) fn reverse<'s>(&self, state: &'s MetaState) -> Option<&'s ProjectRecord> {
        state.opposite_project(self.record(state)?.public.as_ref()?)
    }

    /// Whether the project has a watch that has not ended.
    pub(super) fn is_due(&self) -> Result<bool, Failure> {
        Ok(self.watch(&*self.metadata.state()?).is_some())
    }

    /// Watches until the reverse project has ended, or the watch cannot continue, and reports that.
    ///
    /// # Errors
    /// Only those of the metadata. Those of the source are reported, and tried again.
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let last = tokio::select! {
            biased;
            last = self.until_reverse_ends() => last?,
            last = Box::pin(self.until_given_up()) => last?,
            failure = Box::pin(self.report_missing_tables()) => return Err(failure),
        };
        self.report(last).await
    }

    async fn until_reverse_ends(&self) -> Result<SourceWatch, Failure> {
        loop {
            let changed = self.metadata.next_change();
            if self.reverse(&*self.metadata.state()?).is_none() {
                return Ok(ended("the reverse project has ended"));
            }
            if !changed.await {
                return std::future::pending().await;
            }
        }
    }

    async fn until_given_up(&self) -> Result<SourceWatch, Failure> {
        let mut failures = 0u32;
        loop {
            let began = Instant::now();
            let failure = match Box::pin(self.read()).await {
                Err(failure) if !failure.is_fenced() => failure,
                last => return last,
            };
            self.context
                .log
                .warn(format!("watching the old database: {failure}"));
            let found = Box::pin(self.after(&failure)).await.ok().flatten();
            let found = found.unwrap_or_else(|| SourceWatch {
                failure: Some(self.error(&failure, "")),
                ..Default::default()
            });
            if !found.ended.is_empty() {
                return Ok(found);
            }
            self.report(found).await?;
            failures = if began.elapsed() >= HEALTHY_RUN_TIME {
                0
            } else {
                failures.saturating_add(1)
            };
            sleep(BACKOFF.pause(failures)).await;
        }
    }

    /// Decides what a failure means: the end of the watch, or a gap in it. `None`: it may pass, and nothing is missed.
    async fn after(&self, failure: &Failure) -> Result<Option<SourceWatch>, Failure> {
        let database = self.database()?;
        if database.capabilities().needs_slot {
            let is_lost = failure.code() == codes::src::LOG_PURGED;
            if is_lost
                || self
                    .log(&database)?
                    .retained_bytes()
                    .await?
                    .is_some_and(|bytes| bytes > MAX_RETAINED_BYTES)
            {
                return Ok(Some(SourceWatch {
                    gap: Some(self.error(failure, "; the watch has ended")),
                    ..ended("its replication slot cannot be read")
                }));
            }
        }
        if failure.is_transient() || failure.code() == codes::src::PRIVILEGE_MISSING {
            return Ok(None);
        }
        let end = database.reader()?.current_position().await?;
        Ok(Some(SourceWatch {
            position: end.encode(),
            gap: Some(self.error(failure, &format!("; the watch goes on at {end}"))),
            ..Default::default()
        }))
    }

    fn error(&self, failure: &Failure, consequence: &str) -> ErrorInfo {
        let message = format!("{}{consequence}", failure.text());
        ErrorInfo::new(failure.code(), message, &failure.fields(), self.metadata.now_ms())
    }

    pub(super) fn database(&self) -> Result<DataSource, Failure> {
        let state = self.metadata.state()?;
        let id = self.record(&state).map_or("", |record| record.source_id.as_str());
        self.metadata.data_source(&state, id)
    }

    /// The tables that the reverse project writes now; its DDL adds and removes some.
    fn tables(&self) -> Result<Vec<TableName>, Failure> {
        let state = self.metadata.state()?;
        let tables = self.reverse(&state).map(all_mappings).unwrap_or_default();
        Ok(tables.into_iter().map(|table| table.destination).collect())
    }

    /// The old database's log without the writes of the reverse project.
    fn log(&self, database: &DataSource) -> Result<Arc<dyn Source>, Failure> {
        let id = &self.context.id;
        database.as_source()?.source(SourceOptions {
            reader_id: server_id(&id.to_string()),
            project: Some(id.project().clone()),
            takes_slot: true,
            tables: CapturedTables::these(self.tables()?),
            partial_rows: true,
            loop_filter: Some(LoopFilter::of(id.project()).guessing()),
            ..SourceOptions::default()
        })
    }

    /// Reads from the recorded position on. It returns only if there is nothing to watch.
    async fn read(&self) -> Result<SourceWatch, Failure> {
        let state = self.metadata.latest().await?;
        let Some(from) = position(self.watch(&state).map(|watch| watch.position.as_str()))? else {
            return Ok(ended("it has no position"));
        };
        drop(state);
        let database = self.database()?;
        match database.capabilities().loop_prevention == LoopPrevention::LogMarker {
            true => self.stream(&database, from).await,
            false => self.poll(&database, from).await,
        }
    }

    async fn stream(&self, database: &DataSource, from: Position) -> Result<SourceWatch, Failure> {
        let (source, mut names) = (self.log(database)?, self.tables()?);
        source.check_continuity(&from).await?;
        source.check_position(&from).await?;
        let mut scan = WriteScan::new(&*source, present_tables(&*source, &names).await?, &from)?;
        let mut capture = source.open_capture(&from).await?;
        let (mut found, mut is_redefined) = (BTreeMap::new(), false);
        let (mut position_due, mut writes_due) = (Instant::now(), Instant::now());
        let mut reported: Option<Position> = None;
        loop {
            let record = capture.next().await?;
            for write in scan.take(&record)? {
                match write {
                    LoggedWrite::Rows { table, position } => {
                        found.entry((table, false)).or_insert(position);
                    }
                    LoggedWrite::Ddl(ddl) => {
                        is_redefined = true;
                        for table in Box::pin(changed_by_others(database, &source, &ddl, &names)).await? {
                            found
                                .entry((table.to_string(), true))
                                .or_insert_with(|| ddl.position.clone());
                        }
                    }
                }
            }
            let Some(at) = record.position else { continue };
            let now = Instant::now();
            if now >= position_due || (!found.is_empty() && now >= writes_due) {
                position_due = now + REPORT_POSITION;
                if !found.is_empty() {
                    writes_due = now + REPORT_WRITES;
                }
                if reported.as_ref() != Some(&at) {
                    let tables = std::mem::take(&mut found).into_iter();
                    let tables = tables
                        .map(|((table, by_ddl), position)| written(table, &position, by_ddl))
                        .collect();
                    self.report_writes(tables, &at).await?;
                    reported = Some(at.clone());
                }
                // Only now may the slot pass what was read.
                if database.capabilities().needs_slot {
                    capture.acknowledge(&at).await?;
                    capture.confirm(&at);
                }
                let present = self.tables()?;
                is_redefined |= present != names;
                names = present;
            }
            if std::mem::take(&mut is_redefined) {
                scan = WriteScan::new(&*source, present_tables(&*source, &names).await?, &at)?;
            }
        }
    }

    async fn poll(&self, database: &DataSource, mut from: Position) -> Result<SourceWatch, Failure> {
        let mut has_warned = false;
        loop {
            let (began, tables) = (Instant::now(), self.tables()?);
            let asking = database
                .as_source()?
                .written_by_others(self.context.id.project(), &tables, &from);
            let Some(found) = asking.await? else {
                let product = database.capabilities().product;
                return Ok(ended(format!("{product} does not show who has written a row")));
            };
            if let Err(failure) = &found.redefined
                && !std::mem::replace(&mut has_warned, true)
            {
                self.context
                    .log
                    .warn(format!("DDL at the old database is not watched: {failure}"));
            }
            // Before the position, so that it is not lost with this owner.
            if !found.untraced.is_empty() {
                let names: Vec<String> = found.untraced.iter().map(TableName::to_string).collect();
                let detail = format!("{}, between {from} and {}", listed(&names), found.until);
                let failure = Failure::new(codes::switchover::DELETES_UNTRACED, detail);
                let gap = SourceWatch {
                    gap: Some(self.error(&failure, "")),
                    ..Default::default()
                };
                self.report(gap).await?;
            }
            let until = found.until;
            let by_rows = found.written.iter().map(|table| (table, false));
            let tables: Vec<WrittenTable> = by_rows
                .chain(found.redefined.iter().flatten().map(|table| (table, true)))
                .map(|(table, by_ddl)| written(table.to_string(), &until, by_ddl))
                .collect();
            self.report_writes(tables, &until).await?;
            from = until;
            sleep(
                began
                    .elapsed()
                    .saturating_mul(POLL_FACTOR)
                    .clamp(POLL_PAUSE.0, POLL_PAUSE.1),
            )
            .await;
        }
    }

    async fn report_writes(&self, written: Vec<WrittenTable>, until: &Position) -> Result<(), Failure> {
        self.context
            .progress
            .update(|p| p.detail = format!("the old database is watched up to {until}"));
        let found = SourceWatch {
            position: until.encode(),
            written,
            ..Default::default()
        };
        self.report(found).await
    }

    pub(super) async fn report(&self, found: SourceWatch) -> Result<(), Failure> {
        let report = ReportSwitchover {
            project: self.context.id.project().to_string(),
            epoch: self.context.epoch.0,
            outcome: Some(ReportOutcome::Watched(found)),
            ..Default::default()
        };
        match self.metadata.propose(MetaCommand::ReportSwitchover(report)).await {
            // The watch has ended, and the component is about to be stopped.
            Err(failure) if failure.code() == codes::api::CONFLICT => Ok(()),
            proposed => proposed,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_source_without_its_log_is_called_polled() {
        let warning = |prefers_transactions| {
            unwatched_writes(&Capabilities {
                net_changes: true,
                prefers_transactions,
                loop_prevention: LoopPrevention::Journal,
                ..Capabilities::NONE
            })
        };

        assert!(warning(false).unwrap().contains("is polled"));
        assert_eq!(warning(true), None);
    }
}
