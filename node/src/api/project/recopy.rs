//! Resolves a recopy or repair request to the set of tables that it affects.

use std::collections::BTreeSet;

use oms_core::{Failure, TableName, TableSchema, codes};
use oms_meta::{MetaCommand, MetaState, combined_recopy};
use oms_plan::{all_mappings, mappings, steps_include, table_name, transformed};
use oms_proto::{
    meta::{ProjectRecord, QualifiedName, Recopy, StartRecopy},
    v1::{ObjectName, RecopyMode, RecopyTablesRequest, RecopyTablesResponse, StepKind},
};

use super::{ProjectApi, find, public};

type Tables = BTreeSet<TableName>;

impl ProjectApi {
    pub(super) async fn recopy(&self, request: RecopyTablesRequest) -> Result<RecopyTablesResponse, Failure> {
        let state = self.0.visible().await?;
        let record = find(&state, &request.project)?;
        let mode = request.mode();
        let (capture_only, resend) = (mode == RecopyMode::RestartCapture, mode == RecopyMode::Resend);
        let kind = Recopy {
            all: mode == RecopyMode::All || capture_only || resend,
            capture_only,
            resend,
            ..Default::default()
        };
        if let Some(obstacle) = state.recopy_obstacle(record, &kind) {
            return Err(Failure::new(codes::api::WRONG_STATE, obstacle));
        }
        let invalid = |words: &str| Err(Failure::new(codes::api::INVALID_ARGUMENT, words));
        let named: Tables = request
            .tables
            .iter()
            .map(|t| TableName::new(&t.database, &t.table))
            .collect();
        let wanted = match (mode, named.is_empty()) {
            (RecopyMode::Unspecified, _) => {
                return invalid("mode: tables, all, repair, restart capture or resend");
            }
            (_, false) if kind.all => return invalid("tables: none are named when all are copied"),
            (RecopyMode::Tables, true) => return invalid("tables: name at least one"),
            (RecopyMode::All | RecopyMode::RestartCapture | RecopyMode::Resend, true) => kind,
            (RecopyMode::Repair, true) => {
                self.plan_recopy(&state, record, &differing(record)?, true)
                    .await?
            }
            (mode, false) => {
                self.plan_recopy(&state, record, &named, mode == RecopyMode::Repair)
                    .await?
            }
        };
        let all = combined_recopy(record, &wanted);
        let emptied: Tables = match all.all && !capture_only && !resend {
            true => all_mappings(record).into_iter().map(|m| m.source).collect(),
            false => all.emptied.iter().map(table_name).collect(),
        };
        let id = public(record)?.id;
        if !request.dry_run {
            let command = StartRecopy {
                project: id.clone(),
                recopy: Some(wanted),
            };
            self.0.metadata.propose(MetaCommand::StartRecopy(command)).await?;
        }
        let shown = |t: TableName| ObjectName {
            database: t.database,
            table: t.table,
        };
        Ok(RecopyTablesResponse {
            project: Some(self.get(&id).await?),
            emptied: emptied.into_iter().map(shown).collect(),
            repaired: all.repaired.iter().map(table_name).map(shown).collect(),
        })
    }

    /// What is emptied and what is repaired for some of the tables.
    async fn plan_recopy(
        &self,
        state: &MetaState,
        record: &ProjectRecord,
        named: &Tables,
        repair: bool,
    ) -> Result<Recopy, Failure> {
        let source = self.0.data_source(state, &record.source_id)?;
        let synchronizes = steps_include(record, StepKind::IncrTransfer);
        let error = public(record)?.error.map(|e| e.code).unwrap_or_default();
        let lost = [
            codes::src::LOG_PURGED,
            codes::src::SERVER_CHANGED,
            codes::src::LOG_DIVERGED,
            codes::apply::POSITION_BEHIND_STORE,
            codes::hbase::PEER_LOST,
            codes::hbase::BULK_LOAD,
            codes::apply::DESTINATION_REWOUND,
        ];
        let wrong = |words: String| {
            Err(Failure::new(
                codes::api::WRONG_STATE,
                words + "; `omsnode project recopy PROJECT --all` copies all",
            ))
        };
        if lost.iter().any(|code| code.as_str() == error) {
            return wrong(format!("after {error} changes of every table may be missing"));
        }
        if source.capabilities().needs_slot && error == codes::apply::DDL_NOT_FOLLOWED.as_str() {
            return wrong("the replication slot holds the former definition".to_owned());
        }
        if synchronizes && source.capabilities().net_changes {
            return wrong(format!(
                "single tables of {} cannot be copied while it is polled for changes",
                source.capabilities().product
            ));
        }
        if synchronizes && source.capabilities().as_of_reads {
            return wrong(format!(
                "single tables of {} cannot be copied, because rows are read as of the start of capture",
                source.capabilities().product
            ));
        }
        if synchronizes && !repair && source.capabilities().cells {
            return wrong(format!(
                "single tables of {} cannot be copied while it replicates, only repaired",
                source.capabilities().product
            ));
        }
        let named = with_merged(record, named)?;
        let (source, _) = transformed(source.reader()?, record);
        let names: Vec<TableName> = mappings(record).into_iter().map(|m| m.source).collect();
        let schemas = source.load_tables(&names).await?;
        let is_copied = |t: &&TableSchema| {
            named.contains(&t.name) && !(repair && synchronizes && t.row_key_columns().is_some())
        };
        let mut emptied: Tables = schemas.iter().filter(is_copied).map(|t| t.name.clone()).collect();
        if synchronizes && !source.logs_cascades().await? {
            add_cascading(&mut emptied, &schemas);
            emptied.retain(|table| names.contains(table));
        }
        let emptied = with_merged(record, &emptied)?;
        let recorded = |t: &TableName| QualifiedName {
            database: t.database.clone(),
            table: t.table.clone(),
        };
        Ok(Recopy {
            repaired: named.difference(&emptied).map(recorded).collect(),
            emptied: emptied.iter().map(recorded).collect(),
            ..Default::default()
        })
    }
}

/// The table of the failed change, and those in which the last verification found rows that differ.
fn differing(record: &ProjectRecord) -> Result<Tables, Failure> {
    let differs = record
        .verified_tables
        .iter()
        .filter(|t| t.source_only + t.destination_only + t.mismatched > 0);
    let mut tables: Tables = differs.map(|t| TableName::new(&t.database, &t.table)).collect();
    let failed = record
        .stops
        .as_ref()
        .and_then(|stops| stops.blocker.as_ref()?.table.as_ref());
    tables.extend(failed.map(table_name));
    if tables.is_empty() {
        let words = "no change has failed, and no verification has found rows that differ; name the tables";
        return Err(Failure::new(codes::api::WRONG_STATE, words));
    }
    Ok(tables)
}

/// The tables, with all that go to the same ones at the destination.
fn with_merged(record: &ProjectRecord, tables: &Tables) -> Result<Tables, Failure> {
    let all = all_mappings(record);
    let known: BTreeSet<&TableName> = all.iter().map(|m| &m.source).collect();
    if let Some(unknown) = tables.iter().find(|table| !known.contains(table)) {
        let words = format!("{unknown} is not a table of this project; name it as the source does");
        return Err(Failure::new(codes::api::NOT_FOUND, words));
    }
    let named = all.iter().filter(|m| tables.contains(&m.source));
    let destinations: BTreeSet<&TableName> = named.map(|m| &m.destination).collect();
    Ok(all
        .iter()
        .filter(|m| destinations.contains(&m.destination))
        .map(|m| m.source.clone())
        .collect())
}

/// Adds the tables that foreign keys with actions tie to these: what such a key does is reproduced only with both of its ends.
fn add_cascading(tables: &mut Tables, schemas: &[TableSchema]) {
    loop {
        let before = tables.len();
        for child in schemas {
            for key in &child.cascades {
                if tables.contains(&child.name) || tables.contains(&key.parent) {
                    tables.extend([child.name.clone(), key.parent.clone()]);
                }
            }
        }
        if tables.len() == before {
            return;
        }
    }
}
