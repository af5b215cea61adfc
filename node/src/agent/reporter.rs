//! Writes the state and results that components report to the metadata.

use async_trait::async_trait;
use oms_actors::{ReportedFact, Reporter, RunState, SyncBlocker};
use oms_core::{ComponentId, ComponentKind, Epoch, ErrorCode, Failure, TableName, TableNameMapping, codes};
use oms_meta::MetaCommand;
use oms_proto::{
    meta::{
        self, ComponentFacts, QualifiedName, ReportBlocker, ReportComponent, SelectedObject,
        SetFollowedTables, SetVerifiedTables, SnapshotPosition,
    },
    v1::{ComponentState, ErrorInfo, StepState, VerificationResult, VerifiedTable},
};
use oms_types::Disposition;
use oms_verify::{TableResult, TableVerdict};

use crate::metadata::Metadata;

/// Tables of one command.
const TABLES_PER_COMMAND: usize = 500;

/// Reports under the epoch that the component was started with.
pub(crate) struct MetaReporter {
    pub(crate) metadata: Metadata,
    pub(crate) id: ComponentId,
    pub(crate) epoch: Epoch,
}

impl MetaReporter {
    async fn send(&self, change: impl FnOnce(&mut ReportComponent)) -> Result<(), Failure> {
        let mut report = ReportComponent {
            project: self.id.project().to_string(),
            kind: self.id.kind().as_str().to_owned(),
            epoch: self.epoch.0,
            ..Default::default()
        };
        change(&mut report);
        self.metadata
            .propose(MetaCommand::ReportComponent(report))
            .await
            .map(drop)
    }

    /// Records the results of verified tables, in commands of bounded size.
    async fn tables(&self, tables: &[TableResult]) -> Result<(), Failure> {
        let mut first = true;
        for chunk in tables.chunks(500) {
            let command = SetVerifiedTables {
                project: self.id.project().to_string(),
                epoch: self.epoch.0,
                tables: chunk.iter().map(verified_table).collect(),
                replace: std::mem::take(&mut first),
            };
            self.metadata
                .propose(MetaCommand::SetVerifiedTables(command))
                .await?;
        }
        Ok(())
    }

    /// Records which tables came and went, in commands of bounded size.
    async fn report_table_changes(
        &self,
        added: Vec<TableNameMapping>,
        gone: Vec<TableName>,
    ) -> Result<(), Failure> {
        let name = |table: &TableName| QualifiedName {
            database: table.database.clone(),
            table: table.table.clone(),
        };
        let command = |added: &[TableNameMapping], gone: &[TableName]| SetFollowedTables {
            project: self.id.project().to_string(),
            epoch: self.epoch.0,
            added: added
                .iter()
                .map(|m| SelectedObject {
                    source: Some(name(&m.source)),
                    destination: Some(name(&m.destination)),
                    view: false,
                    gone: false,
                })
                .collect(),
            gone: gone.iter().map(name).collect(),
            forgotten: Vec::new(),
        };
        // Removed tables come first: a new table may take its place at the destination.
        let commands = gone
            .chunks(TABLES_PER_COMMAND)
            .map(|gone| command(&[], gone))
            .chain(added.chunks(TABLES_PER_COMMAND).map(|added| command(added, &[])));
        for command in commands {
            self.metadata
                .propose(MetaCommand::SetFollowedTables(command))
                .await?;
        }
        Ok(())
    }

    /// Marks dropped tables as gone, and removes those from the metadata that it need not remember.
    async fn report_dropped(&self, tables: &[TableName]) -> Result<(), Failure> {
        for gone in tables.chunks(TABLES_PER_COMMAND) {
            let command = SetFollowedTables {
                project: self.id.project().to_string(),
                epoch: self.epoch.0,
                added: Vec::new(),
                gone: gone.iter().map(oms_plan::qualified_name).collect(),
                forgotten: self
                    .forgettable(gone)?
                    .iter()
                    .map(oms_plan::qualified_name)
                    .collect(),
            };
            self.metadata
                .propose(MetaCommand::SetFollowedTables(command))
                .await?;
        }
        Ok(())
    }

    fn forgettable(&self, dropped: &[TableName]) -> Result<Vec<TableName>, Failure> {
        let state = self.metadata.state()?;
        match state.project(self.id.project().as_str()) {
            Some(project) => oms_plan::forgettable_tables(project, dropped),
            None => Ok(Vec::new()),
        }
    }

    /// Records what stops the project.
    async fn report_blocker(&self, blocker: SyncBlocker) -> Result<(), Failure> {
        let state = self.metadata.state()?;
        let names = |tables: &[TableName]| -> Vec<QualifiedName> {
            let kept = tables.iter().take(TABLES_PER_COMMAND);
            kept.map(oms_plan::qualified_name).collect()
        };
        let blocker = match blocker {
            SyncBlocker::Transaction {
                number,
                table,
                keyless,
                description,
            } => meta::Blocker {
                description,
                transaction: number,
                keyless,
                table: Some(QualifiedName {
                    database: table.database,
                    table: table.table,
                }),
                ..Default::default()
            },
            SyncBlocker::Ddl {
                at,
                tables,
                description,
            } => meta::Blocker {
                description,
                position: at.position.encode(),
                in_transaction: at.in_transaction,
                changed: names(&tables.changed),
                dropped: names(&tables.dropped),
                ..Default::default()
            },
            SyncBlocker::WaitingDdl {
                at,
                tables,
                number,
                cause,
            } => {
                let record = state.project(self.id.project().as_str());
                let known = record.and_then(|record| record.stops.as_ref()?.blocker.as_ref());
                // A statement that stopped the project before DDL was replicated can still be confirmed as applied.
                let mut blocker = known
                    .filter(|known| known.position == at.position.encode())
                    .cloned()
                    .unwrap_or_default();
                (blocker.changed, blocker.dropped) = (names(&tables.changed), names(&tables.dropped));
                (blocker.statement, blocker.cause) = (number, cause);
                blocker
            }
        };
        let report = ReportBlocker {
            project: self.id.project().to_string(),
            epoch: self.epoch.0,
            blocker: Some(blocker),
        };
        self.metadata
            .propose(MetaCommand::ReportBlocker(report))
            .await
            .map(drop)
    }

    /// Facts that only one kind of component has.
    pub(crate) async fn typed(&self, facts: ComponentFacts) -> Result<(), Failure> {
        self.send(|r| r.facts = Some(facts)).await
    }
}

/// Whether a component's failure expires the verification. Every stop of capture or apply does, such as a refused row, a lost
/// log or a database that went back, except those that only delay changes.
fn expires_verification(kind: ComponentKind, code: ErrorCode) -> bool {
    let delays = [
        codes::src::ACCESS_DENIED,
        codes::src::PRIVILEGE_MISSING,
        codes::src::TLS_REQUIRED,
        codes::src::CERTIFICATE_REFUSED,
        codes::dst::ACCESS_DENIED,
        codes::dst::PRIVILEGE_MISSING,
        codes::dst::TLS_REQUIRED,
        codes::dst::CERTIFICATE_REFUSED,
        codes::apply::KEYS_MAY_COLLIDE,
        // The decision about the statement expires it.
        codes::apply::DDL_NOT_FOLLOWED,
        codes::apply::DDL_UNDECIDED,
        codes::apply::DDL_AT_OTHER_SITE,
    ];
    matches!(kind, ComponentKind::Store | ComponentKind::IncrSync)
        && code.disposition() == Disposition::StopAndAsk
        && !delays.contains(&code)
}

fn verified_table(t: &TableResult) -> VerifiedTable {
    let state = match t.verdict {
        TableVerdict::Unfinished => StepState::Running,
        TableVerdict::Consistent | TableVerdict::Different => StepState::Finished,
        TableVerdict::Failed => StepState::Failed,
    };
    VerifiedTable {
        database: t.source.database.clone(),
        table: t.source.table.clone(),
        destination_database: t.destination.database.clone(),
        destination_table: t.destination.table.clone(),
        state: state as i32,
        rows: t.rows,
        source_only: t.source_only,
        destination_only: t.destination_only,
        mismatched: t.mismatched,
        partial_run: 0,
        error: t.error_code.as_ref().map(|code| {
            ErrorInfo {
                code: code.clone(),
                message: t.error.clone().unwrap_or_default(),
                ..Default::default()
            }
            .about_table(&t.source.database, &t.source.table)
        }),
    }
}

#[async_trait]
impl Reporter for MetaReporter {
    async fn state(&self, state: &RunState, summary: &str) -> Result<(), Failure> {
        let now = self.metadata.now_ms();
        self.send(|r| {
            r.state = match state {
                RunState::Running => ComponentState::Running,
                RunState::Stopped => ComponentState::Stopped,
                RunState::Completed => ComponentState::Completed,
                RunState::Failed(..) => ComponentState::Failed,
            } as i32;
            if let RunState::Failed(code, message, fields) = state {
                r.error = Some(ErrorInfo::new(*code, message.clone(), fields, now));
            }
            if !summary.is_empty() {
                r.facts = Some(ComponentFacts {
                    summary: summary.to_owned(),
                    ..Default::default()
                });
            }
            if let RunState::Failed(code, ..) = state
                && expires_verification(self.id.kind(), *code)
            {
                r.facts.get_or_insert_default().verification_expired = format!("{} ({code})", code.title());
            }
        })
        .await
    }

    async fn facts(&self, facts: ReportedFact) -> Result<(), Failure> {
        let facts = match facts {
            ReportedFact::TablesDropped(tables) => return self.report_dropped(&tables).await,
            ReportedFact::Tables { added, gone } => return self.report_table_changes(added, gone).await,
            ReportedFact::Blocked(blocker) => return self.report_blocker(blocker).await,
            ReportedFact::StoreStart(position) => ComponentFacts {
                store_start: position.encode(),
                ..Default::default()
            },
            ReportedFact::SharedStart(position) => ComponentFacts {
                store_start: position.encode(),
                shares_log: true,
                ..Default::default()
            },
            ReportedFact::Verified { summary, tables } => {
                self.tables(&tables).await?;
                let verification = VerificationResult {
                    run: summary.run,
                    tables: summary.tables,
                    rows: summary.rows,
                    source_only: summary.source_only,
                    destination_only: summary.destination_only,
                    mismatched: summary.mismatched,
                    failed_tables: summary.failed_tables,
                    consistent: summary.consistent,
                };
                ComponentFacts {
                    verification: Some(verification),
                    ..Default::default()
                }
            }
            ReportedFact::Applied(position) => ComponentFacts {
                applied: position.encode(),
                ..Default::default()
            },
            ReportedFact::Settled(position) => ComponentFacts {
                settled: position.encode(),
                applied: position.encode(),
                ..Default::default()
            },
            // Not as `applied`, which would speak of the destination.
            ReportedFact::Tracked(position) => ComponentFacts {
                settled: position.encode(),
                ..Default::default()
            },
            ReportedFact::VerificationExpired(reason) => ComponentFacts {
                verification_expired: reason,
                ..Default::default()
            },
            ReportedFact::WritesDiscarded(tables) => ComponentFacts {
                discarded_writes: Some(tables),
                ..Default::default()
            },
            ReportedFact::OrphansKept(tables) => ComponentFacts {
                orphans: Some(tables),
                ..Default::default()
            },
            ReportedFact::CaughtUp => ComponentFacts {
                caught_up: true,
                ..Default::default()
            },
            ReportedFact::Imported {
                safe_until,
                snapshots,
            } => ComponentFacts {
                safe_until: safe_until.encode(),
                snapshots: snapshots
                    .into_iter()
                    .map(|(table, position)| SnapshotPosition {
                        table: Some(QualifiedName {
                            database: table.database,
                            table: table.table,
                        }),
                        position: position.encode(),
                    })
                    .collect(),
                ..Default::default()
            },
        };
        self.typed(facts).await
    }

    async fn removed(&self) -> Result<(), Failure> {
        self.send(|r| r.removed = true).await
    }
}
