//! Resolves a recopy, repair or rebuild request to the set of tables that it affects.

use std::collections::BTreeSet;

use oms_actors::ProjectEnds;
use oms_core::{Capabilities, Failure, TableName, TableSchema, codes};
use oms_meta::{MetaCommand, MetaState, TIED_TO_REPAIR, combined_recopy, takes_table_requests};
use oms_plan::{
    NewTables, Operation, all_mappings, filtered, mappings, qualified_name, spec_of, steps_include,
    table_name, tables_with_own_rows, transformed,
};
use oms_proto::{
    meta::{ProjectRecord, QualifiedName, Recopy, RequestTableCopy, StartRecopy, TableRequest},
    v1::{ObjectName, RecopyMode, RecopyTablesRequest, RecopyTablesResponse, StepKind},
};

use super::{ProjectApi, find, public, repair_scope::RepairScope};

type Tables = BTreeSet<TableName>;

impl ProjectApi {
    pub(super) async fn recopy(&self, request: RecopyTablesRequest) -> Result<RecopyTablesResponse, Failure> {
        let state = self.0.visible().await?;
        let record = find(&state, &request.project)?;
        if request.mode() != RecopyMode::RestartCapture {
            super::refuse_link(&state, record)?;
        }
        let mode = request.mode();
        let (capture_only, resend) = (mode == RecopyMode::RestartCapture, mode == RecopyMode::Resend);
        let kind = Recopy {
            all: mode == RecopyMode::All || capture_only || resend,
            capture_only,
            resend,
            ..Default::default()
        };
        let refusal = |obstacle: String| Failure::new(codes::api::WRONG_STATE, obstacle);
        let by_steps = state.recopy_obstacle(record, &kind);
        if let Some(obstacle) = by_steps.clone()
            && (kind.all || state.table_copy_obstacle(record).is_some())
        {
            return Err(refusal(obstacle));
        }
        ProjectEnds::open(&*self.0.wiring, &state, record)?
            .refuse_moved_address()
            .await?;
        let invalid = |message: &str| Err(Failure::new(codes::api::INVALID_ARGUMENT, message));
        let named: Tables = request
            .tables
            .iter()
            .map(|t| TableName::new(&t.database, &t.table))
            .collect();
        let named = match mode {
            RecopyMode::Repair if named.is_empty() => differing(record)?,
            _ => named,
        };
        if !named.is_empty()
            && let Some(wanted) = Box::pin(self.plan_online(&state, record, &named, mode)).await?
        {
            return self.request_copy(record, wanted, request.dry_run).await;
        }
        if let Some(obstacle) = by_steps {
            return Err(refusal(obstacle));
        }
        let wanted = match (mode, named.is_empty()) {
            (RecopyMode::Unspecified, _) => {
                return invalid("mode: tables, all, repair, rebuild, restart capture or resend");
            }
            (_, false) if kind.all => return invalid("tables: none are named when all are copied"),
            (RecopyMode::Tables | RecopyMode::Repair | RecopyMode::Rebuild, true) => {
                return invalid("tables: name at least one");
            }
            (RecopyMode::All | RecopyMode::RestartCapture | RecopyMode::Resend, true) => kind,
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
        Ok(RecopyTablesResponse {
            project: Some(self.get(&id).await?),
            emptied: emptied.into_iter().map(to_object_name).collect(),
            repaired: all.repaired.iter().map(table_name).map(to_object_name).collect(),
            ..Default::default()
        })
    }

    /// The request for incremental synchronization; `None` if the project's steps must do the copy.
    async fn plan_online(
        &self,
        state: &MetaState,
        record: &ProjectRecord,
        named: &Tables,
        mode: RecopyMode,
    ) -> Result<Option<TableRequest>, Failure> {
        let operation = match mode {
            RecopyMode::Tables | RecopyMode::Repair => Operation::CopyTable,
            RecopyMode::Rebuild => Operation::CopyTable,
            _ => return Ok(None),
        };
        let (source, spec, project) = (
            self.0
                .data_source(state, &record.source_id)?
                .for_project(&spec_of(record)),
            spec_of(record),
            public(record)?,
        );
        let obstacle = if !takes_table_requests(record) {
            Some("incremental synchronization has not begun".to_owned())
        } else {
            super::obstacle(state, record, operation).map(|refusal| refusal.to_string())
        };
        match obstacle {
            Some(obstacle) if mode == RecopyMode::Rebuild => {
                return Err(Failure::new(codes::api::WRONG_STATE, obstacle));
            }
            Some(_) => return Ok(None),
            None => refuse_partial_copy(
                record,
                source.capabilities(),
                mode == RecopyMode::Rebuild || spec.publishes(),
            )?,
        }
        let listed: Tables = all_mappings(record).into_iter().map(|m| m.source).collect();
        let states = project
            .table_states
            .iter()
            .filter_map(|status| status.table.as_ref());
        let detached: Tables = states
            .map(|name| TableName::new(&name.database, &name.table))
            .collect();
        let new = NewTables::of(&spec)?;
        let may_be_new = |name: &TableName| {
            mode == RecopyMode::Rebuild
                && spec.replicates_ddl()
                && project.error.is_some()
                && new.destination(name).is_some()
        };
        if let Some(unknown) = named
            .iter()
            .find(|t| !listed.contains(t) && !detached.contains(t) && !may_be_new(t))
        {
            return Err(not_a_table(unknown));
        }
        // The source may have dropped some since the project's position.
        let databases: BTreeSet<String> = listed.iter().chain(named).map(|t| t.database.clone()).collect();
        let objects = source
            .as_source()?
            .catalog()
            .objects(&Vec::from_iter(databases))
            .await?;
        let present: Tables = objects
            .into_values()
            .flatten()
            .map(|object| object.name)
            .collect();
        let is_known =
            |name: &TableName| listed.contains(name) || detached.contains(name) || present.contains(name);
        if let Some(missing) = named
            .iter()
            .find(|t| !is_known(t) || !present.contains(t) && !spec.replicates_ddl())
        {
            return Err(Failure::new(codes::src::TABLE_MISSING, missing.to_string()));
        }
        let recorded = |tables: &Tables| tables.iter().map(qualified_name).collect();
        let mut request = TableRequest::default();
        if spec.publishes() {
            // Only a table that the stream can continue with stays in it until its rows are sent.
            match mode == RecopyMode::Rebuild || project.error.is_some() || !named.is_disjoint(&detached) {
                true => request.rebuilt = recorded(named),
                false if mode == RecopyMode::Repair && spec.kafka.is_some() => {
                    // Rows without a key can only be sent again after a TRUNCATE.
                    let (source, _) = filtered(source.reader()?, record);
                    let schemas = source.load_tables(&Vec::from_iter(named & &present)).await?;
                    let keyed = schemas.into_iter().filter(|t| t.row_key().is_some());
                    let keyed: Tables = keyed.map(|t| t.name).collect();
                    request.repaired = recorded(&keyed);
                    request.emptied = recorded(&(named - &keyed));
                }
                false => request.emptied = recorded(named),
            }
            return Ok(Some(request));
        }
        let (source, _) = filtered(source.reader()?, record);
        let schemas = source
            .load_tables(&Vec::from_iter(listed.intersection(&present).cloned()))
            .await?;
        let named = &(named | &with_merged(record, &(named & &listed))?);
        let has_ties = schemas.iter().any(|t| !t.cascades.is_empty()) && !source.logs_cascades().await?;
        let keys = schemas.iter().filter(|_| has_ties).flat_map(|child| {
            let parents = child.cascades.iter().map(|key| key.parent.clone());
            parents.map(move |parent| (child.name.clone(), parent))
        });
        let ties: Vec<(TableName, TableName)> = keys.filter(|(_, parent)| listed.contains(parent)).collect();
        let mut tied = named.clone();
        let mut known = 0;
        while has_ties && known < tied.len() {
            known = tied.len();
            add_cascading(&mut tied, &schemas);
            tied.retain(|table| listed.contains(table) || named.contains(table));
            let merged = with_merged(record, &(&tied & &listed))?;
            tied.extend(merged);
        }
        match mode {
            RecopyMode::Rebuild => request.rebuilt = recorded(&tied),
            RecopyMode::Repair => {
                let keyed = schemas.iter().filter(|t| t.row_key_columns().is_some());
                let states = project.table_states.iter().filter_map(|status| {
                    let name = status.table.as_ref()?;
                    Some((TableName::new(&name.database, &name.table), status.state()))
                });
                let followers = project.table_states.iter().filter_map(|status| {
                    let name = status
                        .table
                        .as_ref()
                        .filter(|_| status.reason == TIED_TO_REPAIR)?;
                    Some(TableName::new(&name.database, &name.table))
                });
                let scope = RepairScope {
                    tied,
                    ties,
                    keyed: keyed.map(|t| t.name.clone()).collect(),
                    states: states.collect(),
                    followers: followers.collect(),
                    keeps_rows: !tables_with_own_rows(record).is_disjoint(named),
                };
                request = scope.request(named);
                refuse_emptying_own_rows(record, &request.emptied.iter().map(table_name).collect())?;
            }
            _ => request.emptied = recorded(&tied),
        }
        Ok(Some(request))
    }

    async fn request_copy(
        &self,
        record: &ProjectRecord,
        request: TableRequest,
        dry_run: bool,
    ) -> Result<RecopyTablesResponse, Failure> {
        let id = public(record)?.id;
        if !dry_run {
            let command = RequestTableCopy {
                project: id.clone(),
                request: Some(request.clone()),
                import_epoch: 0,
            };
            self.0
                .metadata
                .propose(MetaCommand::RequestTableCopy(command))
                .await?;
        }
        let names = |tables: &[QualifiedName]| tables.iter().map(table_name).map(to_object_name).collect();
        Ok(RecopyTablesResponse {
            project: Some(self.get(&id).await?),
            emptied: names(&request.emptied),
            repaired: names(&request.repaired),
            rebuilt: names(&request.rebuilt),
            online: true,
        })
    }

    /// Decides which tables are emptied and which are repaired when only some are recopied.
    async fn plan_recopy(
        &self,
        state: &MetaState,
        record: &ProjectRecord,
        named: &Tables,
        repair: bool,
    ) -> Result<Recopy, Failure> {
        let source = self
            .0
            .data_source(state, &record.source_id)?
            .for_project(&spec_of(record));
        let synchronizes = steps_include(record, StepKind::IncrTransfer);
        refuse_partial_copy(record, source.capabilities(), false)?;
        let wrong = |message: String| Err(needs_all(record, &message));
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
        if synchronizes && !repair && source.capabilities().awaits_apply {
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
        if repair {
            refuse_emptying_own_rows(record, &emptied)?;
        }
        Ok(Recopy {
            repaired: named.difference(&emptied).map(qualified_name).collect(),
            emptied: emptied.iter().map(qualified_name).collect(),
            ..Default::default()
        })
    }
}

/// A repair empties the tables that it cannot compare by key.
fn refuse_emptying_own_rows(record: &ProjectRecord, emptied: &Tables) -> Result<(), Failure> {
    let with_own_rows = tables_with_own_rows(record);
    let Some(table) = emptied.intersection(&with_own_rows).next() else {
        return Ok(());
    };
    let message = format!(
        "this repair would empty {table}, which may have rows that only the destination has; correct it by hand, or \
         give those rows up with `omsnode project recopy`"
    );
    Err(Failure::new(codes::api::WRONG_STATE, message))
}

fn to_object_name(name: TableName) -> ObjectName {
    ObjectName {
        database: name.database,
        table: name.table,
    }
}

fn not_a_table(name: &TableName) -> Failure {
    let message = format!("{name} is not a table of this project; name it as the source does");
    Failure::new(codes::api::NOT_FOUND, message)
}

fn needs_all(record: &ProjectRecord, why: &str) -> Failure {
    let message = match spec_of(record).publishes() {
        true => format!("{why}; `omsnode project restart-capture PROJECT --resend` sends all rows again"),
        false => format!("{why}; `omsnode project recopy PROJECT --all` copies all"),
    };
    Failure::new(codes::api::WRONG_STATE, message)
}

/// Refuses to copy some tables after an error that this cannot fix.
pub(super) fn refuse_partial_copy(
    record: &ProjectRecord,
    source: &Capabilities,
    rebuilds: bool,
) -> Result<(), Failure> {
    let error = public(record)?.error.map(|e| e.code).unwrap_or_default();
    let lost = [
        codes::src::LOG_PURGED,
        codes::src::SERVER_CHANGED,
        codes::src::LOG_DIVERGED,
        codes::src::REDEFINED,
        codes::src::DDL_NOT_LOGGED,
        codes::apply::POSITION_BEHIND_STORE,
        codes::hbase::PEER_LOST,
        codes::hbase::BULK_LOAD,
        codes::apply::DESTINATION_REWOUND,
    ];
    if lost.iter().any(|code| code.as_str() == error) {
        return Err(needs_all(
            record,
            &format!("after {error} changes of every table may be missing"),
        ));
    }
    if source.needs_slot
        && !rebuilds
        && !spec_of(record).replicates_ddl()
        && error == codes::apply::DDL_NOT_FOLLOWED.as_str()
    {
        return Err(needs_all(
            record,
            "the replication slot holds the former definition, which only `project rebuild` replaces",
        ));
    }
    Ok(())
}

/// The table of the failed change, the parked and incomplete ones, and those in which the last verification found rows that differ.
fn differing(record: &ProjectRecord) -> Result<Tables, Failure> {
    let differs = record.verified_tables.iter().filter(|t| {
        let lacks_messages = t
            .error
            .as_ref()
            .is_some_and(|e| e.code == codes::verify::TOPIC_INCOMPLETE.as_str());
        lacks_messages || t.source_only + t.destination_only + t.mismatched > 0
    });
    let mut tables: Tables = differs.map(|t| TableName::new(&t.database, &t.table)).collect();
    let failed = record
        .stops
        .as_ref()
        .and_then(|stops| stops.blocker.as_ref()?.table.as_ref());
    tables.extend(failed.map(table_name));
    let states = record.public.iter().flat_map(|project| &project.table_states);
    let parked = states
        .filter(|status| status.error.is_some())
        .filter_map(|status| status.table.as_ref());
    tables.extend(parked.map(|name| TableName::new(&name.database, &name.table)));
    if tables.is_empty() {
        let message = "no change has failed, and no verification has found rows that differ; name the tables";
        return Err(Failure::new(codes::api::WRONG_STATE, message));
    }
    Ok(tables)
}

/// The tables, with all that go to the same ones at the destination.
fn with_merged(record: &ProjectRecord, tables: &Tables) -> Result<Tables, Failure> {
    let all = all_mappings(record);
    let known: BTreeSet<&TableName> = all.iter().map(|m| &m.source).collect();
    if let Some(unknown) = tables.iter().find(|table| !known.contains(table)) {
        return Err(not_a_table(unknown));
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
