//! Reports what a project and its switchover change at the source, and what the switchover leaves to the user.

use oms_connector::{RehearsedObjects, SourceOptions};
use oms_core::{Failure, ProjectId};
use oms_meta::has_step;
use oms_plan::{Findings, ItemKind, Operation, items::NOT_REHEARSED, route_obstacle};
use oms_proto::v1::{
    CaptureMethod,
    FindingSeverity::{Blocker, NotChecked, Note, Warning},
    StepKind,
};

use super::Assessor;
use crate::{
    components::switchover::{reverse_missing, unwatched_writes},
    switchover_ends::SwitchoverDatabases,
};

pub(super) const KEY: &str = "SWITCHOVER";
const SOURCE_CHANGES: &str = "SOURCE_CHANGES";
const LEFT_TO_USER: &str = "objects that the switchover leaves to you";
const AT_SWITCHOVER: &str = "changes that a switchover makes to the source";

impl Assessor<'_> {
    /// `has_tables`: the destination has all tables already.
    pub(super) async fn switchover(
        &self,
        has_tables: bool,
        rehearsed: &mut RehearsedObjects,
        findings: &mut Findings,
    ) -> Result<(), Failure> {
        self.changes_by_project(findings)?;
        let ends = (self.source.capabilities(), self.destination.capabilities());
        if let Some(obstacle) = route_obstacle(Operation::Switchover, &self.spec, ends) {
            findings.entry(Note, KEY, &obstacle.to_string());
            return Ok(());
        }
        if !has_step(&self.spec, StepKind::IncrTransfer) {
            let title =
                "objects that do not move: without incremental synchronization there is no switchover";
            return self.list_routines(title, findings).await;
        }
        if let Some(warning) = unwatched_writes(self.source.capabilities()) {
            findings.entry(Warning, KEY, &warning);
        }
        let mut change = |what: &str, when: &str| {
            findings
                .entry(Warning, SOURCE_CHANGES, AT_SWITCHOVER)
                .subject(what, when);
        };
        if self.source.capabilities().write_freeze {
            change("it is set read-only, and stays so", "with --set-read-only");
        }
        change(
            "omsnode_meta is created, and the destination's changes are written to the tables",
            "unless reverse replication is left out",
        );
        let databases = SwitchoverDatabases::of(self.metadata, self.state, self.record)?;
        let objects = databases.server_objects()?;
        let preview = objects.preview_read_only().await?;
        for what in &preview.source_changes {
            change(what, "");
        }
        if let Some(refusal) = &preview.source_refusal {
            findings.entry(Warning, KEY, refusal);
        }
        if let Some(refusal) = &preview.destination_refusal {
            // A server may refuse the test only because it lacks the database.
            findings.entry(if has_tables { Blocker } else { Warning }, KEY, refusal);
        }
        match objects.list().await {
            Ok(listed) => {
                for item in listed.items {
                    if item.blocks_traffic {
                        findings
                            .entry(Warning, KEY, "accounts that could not log in at the destination")
                            .action("Switch over with --move-accounts, or create them yourself. Until then, traffic is not moved.")
                            .subject(&item.name, &item.error);
                        continue;
                    }
                    if item.needs_user() {
                        let detail = if item.error.is_empty() {
                            &item.what
                        } else {
                            &item.error
                        };
                        findings
                            .entry(Warning, KEY, LEFT_TO_USER)
                            .subject(&item.name, detail);
                        rehearsed.insert(item.name.clone(), Err(detail.clone()));
                        continue;
                    }
                    if item.what.starts_with(NOT_REHEARSED) {
                        findings
                            .entry(
                                NotChecked,
                                KEY,
                                "stored programs that could not be tried at the destination",
                            )
                            .action(
                                "Assess again after the schema migration, with the privileges that `omsnode grants` prints.",
                            )
                            .subject(&item.name, &item.what);
                        continue;
                    }
                    rehearsed.insert(item.name.clone(), Ok(()));
                    findings
                        .entry(
                            Note,
                            KEY,
                            "objects that the destination gets only at the switchover",
                        )
                        .subject(&item.name, &item.what);
                }
            }
            // Sequences are compared with the counters of the destination's tables, which may not exist yet.
            Err(failure) => {
                findings.failed(KEY, "what the switchover moves besides rows", &failure);
                if !self.source.as_source()?.catalog().routines_move() {
                    self.list_routines(LEFT_TO_USER, findings).await?;
                }
            }
        }
        if !has_tables {
            let title = "reverse replication: the destination does not have the tables yet";
            findings
                .entry(NotChecked, KEY, title)
                .action("Assess again after the schema migration.");
            return Ok(());
        }
        let now_us = self.metadata.now_ms().saturating_mul(1_000);
        for missing in Box::pin(reverse_missing(self.state, &databases, now_us)).await {
            findings
                .entry(Warning, KEY, "what reverse replication lacks")
                .action("Fix it, or switch over without a fallback.")
                .subject(&missing, "");
        }
        Ok(())
    }

    fn changes_by_project(&self, findings: &mut Findings) -> Result<(), Failure> {
        let mut changes = Vec::new();
        if has_step(&self.spec, StepKind::IncrTransfer) {
            let id = self
                .record
                .public
                .as_ref()
                .map_or("", |project| project.id.as_str());
            let source = self.source.as_source()?.source(SourceOptions {
                project: id.parse::<ProjectId>().ok(),
                ..SourceOptions::default()
            })?;
            changes.extend(source.keeps().map(|kept| {
                format!("it creates, under a name with the project's id, and keeps until its release: {kept}")
            }));
            let alters_tables = self.spec.incremental.is_some_and(|i| i.set_replica_identity);
            if alters_tables && self.source.capabilities().needs_slot {
                changes.push(
                    "it sets REPLICA IDENTITY FULL for the tables that DB_REPLICA_IDENTITY names, each under a short exclusive \
                     lock, and undoes that at its release"
                        .to_owned(),
                );
            }
            let connection = self.source.record.connection.as_ref();
            if connection.is_some_and(|c| c.capture() == CaptureMethod::Binlog) {
                changes.push("it writes markers to omsnode_meta".to_owned());
            }
        }
        if self.spec.full.is_some_and(|full| full.lock_keyless_tables) {
            changes.push(
                "it locks tables without transactions and without a key while it copies them".to_owned(),
            );
        }
        if changes.is_empty() {
            findings.entry(
                Note,
                SOURCE_CHANGES,
                "until a switchover, the project only reads the source",
            );
        }
        for change in &changes {
            findings
                .entry(
                    Warning,
                    SOURCE_CHANGES,
                    "changes that the project makes to the source",
                )
                .subject(change, "");
        }
        Ok(())
    }

    async fn list_routines(&self, title: &str, findings: &mut Findings) -> Result<(), Failure> {
        let mut databases: Vec<String> = self.tables.iter().map(|m| m.source.database.clone()).collect();
        databases.sort();
        databases.dedup();
        for routine in self.source.as_source()?.catalog().routines(&databases).await? {
            let name = ItemKind::named(&routine.kind)
                .item_in(&routine.database, &routine.name)
                .to_string();
            findings.entry(Warning, KEY, title).subject(&name, "");
        }
        Ok(())
    }
}
