//! The stops that a life may meet, and their ways out as `node/docs/guide/troubleshoot.md` gives them.

use std::collections::BTreeSet;

use anyhow::{Context, ensure};
use oms_proto::v1::Project;
use rand::Rng;

use super::project::{Life, tables};

/// More stops than this in one life mean that a way out leads nowhere.
const MAX_STOPS: usize = 25;

/// An event that justifies a stop. Pauses, kills, crashes and backlogs justify none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cause {
    ManualDdl,
    SourceWentBack,
    DestinationWentBack,
    MetadataWentBack,
    /// Metadata from the middle of a copy was restored, so DDL since then has run during that copy.
    DdlDuringCopy,
    /// `recopy --all` has passed over a part of the log, and with it over tables that came or went.
    LogSkipped,
}

#[derive(Clone, Copy)]
enum WayOut {
    ApplyDdl,
    RecopyAll,
    RemoveTables,
}

/// Each error code with the causes that justify it, and its way out. Any other stop fails the test.
const STOPS: &[(&str, &[Cause], WayOut)] = {
    use {Cause::*, WayOut::*};
    &[
        ("OMS-APPLY-0003", &[ManualDdl], ApplyDdl),
        (
            "OMS-APPLY-0006",
            &[SourceWentBack, DestinationWentBack, MetadataWentBack],
            RecopyAll,
        ),
        (
            "OMS-APPLY-0016",
            &[DestinationWentBack, MetadataWentBack],
            RecopyAll,
        ),
        ("OMS-APPLY-0012", &[DdlDuringCopy], RecopyAll),
        ("OMS-DST-0009", &[DestinationWentBack, DdlDuringCopy], RecopyAll),
        ("OMS-DST-0010", &[DdlDuringCopy], RecopyAll),
        ("OMS-SCHEMA-0001", &[LogSkipped], RemoveTables),
        ("OMS-SRC-0008", &[SourceWentBack], RecopyAll),
        ("OMS-SRC-0011", &[DdlDuringCopy], RecopyAll),
        ("OMS-SRC-0014", &[SourceWentBack], RecopyAll),
        ("OMS-SRC-0035", &[SourceWentBack], RecopyAll),
    ]
};

impl Life<'_> {
    /// Takes the way out of a failed project's stop, without waiting for its effect.
    pub(super) async fn take_way_out(&mut self, project: &Project) -> anyhow::Result<()> {
        let error = project.error.clone().unwrap_or_default();
        let stop = format!("{} {}", error.code, error.message);
        self.trace.add(format!("stopped: {stop}"));
        self.stops.push(error.code.clone());
        self.judge.check_rows(self.destination).await?;
        ensure!(self.stops.len() <= MAX_STOPS, "no way out: {stop}");
        let (_, _, way_out) = STOPS
            .iter()
            .find(|(code, causes, _)| *code == error.code && causes.iter().any(|c| self.causes.contains(c)))
            .with_context(|| format!("unjustified stop: {stop}"))?;
        if ["OMS-SRC-0035", "OMS-APPLY-0016"].contains(&error.code.as_str()) {
            let is_equal = project.verification.as_ref().is_some_and(|v| v.consistent);
            ensure!(!is_equal, "rule 2: omsnode still says equal after {stop}");
        }
        // Users try this first. It must do no harm, and clears a stop that a restore has outdated.
        if self.tries_resume_first() {
            return self.attempt("project resume life").await.map(drop);
        }
        match way_out {
            WayOut::ApplyDdl => self.apply_ddl(&error.message).await,
            WayOut::RecopyAll => self.recopy_all().await,
            WayOut::RemoveTables => self.remove_tables(&error.message).await,
        }
    }

    fn tries_resume_first(&mut self) -> bool {
        let is_repeated = matches!(self.stops.as_slice(), [.., before, last] if before == last);
        std::mem::take(&mut self.is_stop_stale) || (!is_repeated && self.timing.random_bool(0.3))
    }

    async fn apply_ddl(&mut self, message: &str) -> anyhow::Result<()> {
        let named = self
            .source_ddl
            .iter()
            .find(|statement| message.contains(*statement));
        let statement = named
            .with_context(|| format!("the stop names no statement: {message}"))?
            .clone();
        if self.applied_ddl.insert(statement.clone()) {
            self.at_destination(&statement).await?;
        }
        self.command("project resume life --ddl-applied").await
    }

    async fn recopy_all(&mut self) -> anyhow::Result<()> {
        // Tables whose definitions may have changed must be dropped first.
        if !self.source_ddl.is_empty() {
            for table in tables(self.destination).await? {
                self.at_destination(&format!("DROP TABLE IF EXISTS {}", table.name))
                    .await?;
            }
        }
        self.causes.insert(Cause::LogSkipped);
        self.is_copying = true;
        self.command("project recopy life --all").await
    }

    async fn remove_tables(&mut self, message: &str) -> anyhow::Result<()> {
        let present = tables(self.source).await?;
        let named = message
            .split("`life`.`")
            .skip(1)
            .filter_map(|rest| rest.split('`').next());
        let gone: BTreeSet<&str> = named
            .filter(|name| present.iter().all(|t| t.name != *name))
            .collect();
        ensure!(!gone.is_empty(), "unjustified stop: {message}");
        for table in gone {
            self.command(&format!(
                "project object remove life --database life --table {table}"
            ))
            .await?;
        }
        self.command("project resume life").await
    }
}
