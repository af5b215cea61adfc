//! Resolves a recopy, repair or rebuild request to the set of tables that it affects.

use std::collections::BTreeSet;

use oms_actors::{ProjectEnds, refuse_copy_over_production};
use oms_connector::DataSource;
use oms_core::{Failure, TableName, TableSchema, codes};
use oms_meta::{MetaCommand, MetaState, combined_recopy};
use oms_plan::{
    CascadeTie, all_mappings, cascade_ties, filtered, qualified_name, spec_of, steps_include, table_name,
    tables_with_own_rows, tied_tables, with_descendants,
};
use oms_proto::{
    meta::{ProjectRecord, QualifiedName, Recopy, RequestTableCopy, StartRecopy, TableRequest},
    v1::{ObjectName, RecopyMode, RecopyTablesRequest, RecopyTablesResponse, StepKind},
};

use super::{
    ProjectApi,
    copy_check::{CopyHost, check_copy, copy_host, known_tables},
    find, public,
    repair_scope::RepairScope,
    topic_deletion::with_tables_of_same_topics,
};
use crate::observability::actions::named_tables::not_comparable;

type Tables = BTreeSet<TableName>;

impl ProjectApi {
    pub(super) async fn recopy(&self, request: RecopyTablesRequest) -> Result<RecopyTablesResponse, Failure> {
        let state = self.0.visible().await?;
        let record = find(&state, &request.project)?;
        let mut mode = request.mode();
        let mut named: Tables = request
            .tables
            .iter()
            .map(|t| TableName::new(&t.database, &t.table))
            .collect();
        if mode == RecopyMode::RepairAll {
            mode = RecopyMode::Repair;
            named.extend(listed(record));
        }
        if mode == RecopyMode::Repair && named.is_empty() {
            copy_host(&state, record, mode)?;
            named = differing(record)?;
        }
        if request.delete_topics {
            named = with_tables_of_same_topics(&state, record, mode, &named)?;
        }
        let host = check_copy(&state, record, mode, &named)?;
        ProjectEnds::open(&*self.0.wiring, &state, record)?
            .refuse_moved_address()
            .await?;
        let (project, online) = (public(record)?.id, host == CopyHost::IncrSync);
        let mut tables = TableRequest::default();
        if !named.is_empty() {
            tables = Box::pin(self.affected_tables(&state, record, &named, mode, online)).await?;
        }
        tables.deletes_topics = request.delete_topics;
        let recopy = match host {
            CopyHost::Restart(recopy) => Some(recopy),
            CopyHost::FullImport => Some(Recopy {
                emptied: tables.emptied.clone(),
                repaired: tables.repaired.clone(),
                ..Default::default()
            }),
            CopyHost::IncrSync => None,
        };
        let command = match recopy.as_ref().map(|wanted| combined_recopy(record, wanted)) {
            None => MetaCommand::RequestTableCopy(RequestTableCopy {
                project: project.clone(),
                request: Some(tables.clone()),
                import_epoch: 0,
            }),
            Some(combined) => {
                (tables.emptied, tables.repaired) = (combined.emptied, combined.repaired);
                if combined.all && !combined.capture_only && !combined.resend {
                    tables.emptied = recorded(&listed(record));
                }
                MetaCommand::StartRecopy(StartRecopy {
                    project: project.clone(),
                    recopy,
                })
            }
        };

        let replaced: Tables = tables
            .emptied
            .iter()
            .chain(&tables.rebuilt)
            .map(table_name)
            .collect();
        let repaired: Tables = tables.repaired.iter().map(table_name).collect();
        refuse_copy_over_production(&*self.0.wiring, &state, record, &replaced, &repaired).await?;

        if !request.dry_run {
            self.0.metadata.propose(command).await?;
        }
        let names = |tables: &[QualifiedName]| tables.iter().map(table_name).map(to_object_name).collect();
        Ok(RecopyTablesResponse {
            project: Some(self.get(&project).await?),
            emptied: names(&tables.emptied),
            repaired: names(&tables.repaired),
            rebuilt: names(&tables.rebuilt),
            online,
        })
    }

    /// The definitions of the project's tables that the source still has.
    async fn present_schemas(
        source: &DataSource,
        record: &ProjectRecord,
        named: &Tables,
    ) -> Result<Vec<TableSchema>, Failure> {
        let (listed, spec) = (listed(record), spec_of(record));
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
        // Replicated DDL says what became of these.
        let mut followed = known_tables(record);
        let blocker = record.stops.iter().flat_map(|stops| &stops.blocker);
        followed.extend(
            blocker
                .flat_map(|ddl| ddl.changed.iter().chain(&ddl.dropped))
                .map(table_name),
        );
        if let Some(missing) = named
            .difference(&present)
            .find(|name| !(spec.replicates_ddl() && followed.contains(name)))
        {
            return Err(Failure::new(codes::src::TABLE_MISSING, missing.to_string()));
        }
        if spec.publishes() {
            return Ok(Vec::new());
        }
        filtered(source.reader()?, record)
            .0
            .load_tables(&Vec::from_iter(&listed & &present))
            .await
    }

    /// The named tables and those that must be copied with them, by what is done with each.
    async fn affected_tables(
        &self,
        state: &MetaState,
        record: &ProjectRecord,
        named: &Tables,
        mode: RecopyMode,
        online: bool,
    ) -> Result<TableRequest, Failure> {
        let (spec, project) = (spec_of(record), public(record)?);
        let source = self.0.data_source(state, &record.source_id)?.for_project(&spec);
        let schemas = Self::present_schemas(&source, record, named).await?;
        let states = project.table_states.iter().filter_map(|status| {
            let name = status.table.as_ref()?;
            Some((TableName::new(&name.database, &name.table), status))
        });
        let mut request = TableRequest::default();
        if spec.publishes() {
            // Only a table that the stream can continue with stays in it until its rows are sent.
            if mode == RecopyMode::Rebuild
                || project.error.is_some()
                || not_comparable(record).iter().any(|name| named.contains(name))
                || states.clone().any(|(name, _)| named.contains(&name))
            {
                request.rebuilt = recorded(named);
            } else if mode == RecopyMode::Repair && spec.kafka.is_some() {
                let schemas = filtered(source.reader()?, record)
                    .0
                    .load_tables(&Vec::from_iter(named.clone()))
                    .await?;
                (request.repaired, request.emptied) =
                    (recorded(&keyed(&schemas)), recorded(&(named - &keyed(&schemas))));
            } else {
                request.emptied = recorded(named);
            }
            return Ok(request);
        }
        let (listed, synchronizes) = (listed(record), steps_include(record, StepKind::IncrTransfer));
        let mut ties = cascade_ties(&schemas);
        ties.retain(|(_, parent)| synchronizes && listed.contains(parent));
        if !ties.is_empty() && source.reader()?.logs_cascades().await? {
            ties.clear();
        }
        let merges = merge_ties(record);
        let named = tied_tables(named.clone(), &merges);
        let all_ties = [ties.as_slice(), &merges].concat();
        let tied = match online && mode != RecopyMode::Repair {
            true => with_descendants(named.clone(), &all_ties),
            false => tied_tables(named.clone(), &all_ties),
        };
        match mode {
            RecopyMode::Repair if online => {
                let followers = states.clone().filter(|(_, status)| status.needs_no_copy);
                let scope = RepairScope {
                    tied,
                    ties,
                    keyed: keyed(&schemas),
                    followers: followers.map(|(name, _)| name).collect(),
                    states: states.map(|(name, status)| (name, status.state())).collect(),
                    keeps_rows: !tables_with_own_rows(record).is_disjoint(&named),
                };
                request = scope.request(&named);
            }
            RecopyMode::Repair if synchronizes => {
                let emptied = tied_tables(&named - &keyed(&schemas), &all_ties);
                (request.emptied, request.repaired) = (recorded(&emptied), recorded(&(&named - &emptied)));
            }
            RecopyMode::Rebuild => request.rebuilt = recorded(&tied),
            _ => request.emptied = recorded(&tied),
        }
        if mode == RecopyMode::Repair {
            refuse_emptying_own_rows(record, &request.emptied.iter().map(table_name).collect())?;
        }
        Ok(request)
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
    tables.extend(not_comparable(record));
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

/// Ties merged tables to each other: their rows cannot be told apart.
fn merge_ties(record: &ProjectRecord) -> Vec<CascadeTie> {
    let mut ties = Vec::new();
    for (first, members) in oms_plan::merged(record).iter() {
        ties.extend(
            members
                .iter()
                .flat_map(|member| [(first.clone(), member.clone()), (member.clone(), first.clone())]),
        );
    }
    ties
}

fn listed(record: &ProjectRecord) -> Tables {
    all_mappings(record)
        .into_iter()
        .map(|table| table.source)
        .collect()
}

fn keyed(schemas: &[TableSchema]) -> Tables {
    schemas
        .iter()
        .filter(|table| table.row_key_columns().is_some())
        .map(|table| table.name.clone())
        .collect()
}

fn recorded(tables: &Tables) -> Vec<QualifiedName> {
    tables.iter().map(qualified_name).collect()
}
