//! Marks the tables that a project has switched over to as production, and keeps other projects from emptying or overwriting them.
//!
//! The marks are records at the destination, so every cluster sees them. The release of their project removes them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use oms_connector::DataSource;
use oms_core::{ComponentKind, Failure, Record, Sink, TableName, TableNameMapping, codes, listed};
use oms_meta::MetaState;
use oms_plan::{all_mappings, ignores_existing_rows, spec_of};
use oms_proto::{
    meta::ProjectRecord,
    v1::{ObjectKind, ProjectSpec},
};
use serde::{Deserialize, Serialize};

use super::{DestinationSink, ProjectDestination};
use crate::MetadataStore;

const RECORD_LIST: &str = "production";
/// Keeps a record below 64 KiB with the longest names.
const TABLES_PER_RECORD: usize = 50;

/// The project that has switched over.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Owner {
    pub(super) id: String,
    pub(super) name: String,
    /// As [`MetadataStore::location`].
    pub(super) location: String,
    /// The address of its source.
    source: String,
    /// When it switched over. 0 in the marks of release 0.5.0.
    #[serde(default)]
    pub(super) marked_at_ms: i64,
}

/// The content of a record, as JSON. Later releases read it, so fields are only added.
#[derive(Debug, Serialize, Deserialize)]
struct ProductionMark {
    owner: Owner,
    /// Database and name at the source, then at the destination.
    tables: Vec<[String; 4]>,
}

/// A table of a project that is another project's production.
#[derive(Debug)]
pub(crate) struct ProductionTable {
    pub(crate) mapping: TableNameMapping,
    /// The project reads the very table that this one has replaced, and so would bring outdated rows back.
    pub(crate) has_same_origin: bool,
    pub(super) owner: Arc<Owner>,
}

fn address_of(data_source: &DataSource) -> String {
    let connection = data_source.record.connection.clone().unwrap_or_default();
    let tenant = connection.user.split_once('@').map_or("", |(_, tenant)| tenant);

    format!(
        "{}:{}/{tenant}/{}",
        connection.host.to_lowercase(),
        connection.port,
        connection.database
    )
}

/// Many servers ignore letter case in names.
pub(super) fn folded(database: &str, table: &str) -> TableName {
    TableName::new(database.to_lowercase(), table.to_lowercase())
}

impl ProjectDestination {
    /// Ends incremental synchronization for good, and marks the project's tables under that claim. Idempotent.
    pub(super) async fn mark_production(
        &self,
        metadata: &dyn MetadataStore,
        state: &MetaState,
        record: &ProjectRecord,
    ) -> Result<(), Failure> {
        let DestinationSink::Database(sink) = &self.target else {
            return Ok(());
        };
        let owner = Owner {
            id: self.project.to_string(),
            name: spec_of(record).name,
            location: metadata.location(),
            source: address_of(&metadata.data_source(state, &record.source_id)?),
            marked_at_ms: metadata.now_ms(),
        };
        let records = encode(&owner, &all_mappings(record))?;

        let claim = self.claim_for_good(&**sink, ComponentKind::IncrSync).await?;
        claim.record_writer()?.put(&records).await
    }
}

fn encode(owner: &Owner, tables: &[TableNameMapping]) -> Result<Vec<Record>, Failure> {
    let names = |table: &TableNameMapping| {
        let TableNameMapping { source, destination } = table.clone();
        [
            source.database,
            source.table,
            destination.database,
            destination.table,
        ]
    };

    let mut records = Vec::new();
    for (number, tables) in (0..).zip(tables.chunks(TABLES_PER_RECORD)) {
        let mark = ProductionMark {
            owner: owner.clone(),
            tables: tables.iter().map(names).collect(),
        };
        let content = serde_json::to_vec(&mark)
            .map_err(|e| Failure::new(codes::api::INTERNAL, "a production mark").with_source(e))?;
        records.push(Record {
            list: RECORD_LIST.to_owned(),
            number,
            content: content.into(),
        });
    }
    Ok(records)
}

/// Whether the marks bind a project. A reverse project writes to the database that its switchover has left, whoever switched
/// over to that before.
pub(crate) fn is_bound(spec: &ProjectSpec) -> bool {
    !spec.overwrite_production && spec.reverse_of.is_empty() && !spec.publishes()
}

/// Those of `tables` that are marked. They need not exist any more.
pub(crate) async fn marked_tables(
    sink: &dyn Sink,
    source: &DataSource,
    tables: &[TableNameMapping],
) -> Result<Vec<ProductionTable>, Failure> {
    let mut by_destination: BTreeMap<TableName, Vec<(TableName, Arc<Owner>)>> = BTreeMap::new();
    for content in sink.records_of_ended(RECORD_LIST).await? {
        let mark: ProductionMark = serde_json::from_slice(&content).map_err(|e| {
            let detail = "a mark in omsnode_meta.record_v1 cannot be read, so any table may be production";
            Failure::new(codes::apply::PRODUCTION_TABLES, detail).with_source(e)
        })?;
        let owner = Arc::new(mark.owner);
        for [source_database, source_table, database, table] in &mark.tables {
            let origins = by_destination.entry(folded(database, table)).or_default();
            origins.push((folded(source_database, source_table), owner.clone()));
        }
    }

    let address = address_of(source);
    let mut marked = Vec::new();
    for mapping in tables {
        let read = folded(&mapping.source.database, &mapping.source.table);
        let written = folded(&mapping.destination.database, &mapping.destination.table);
        for (origin, owner) in by_destination.get(&written).into_iter().flatten() {
            marked.push(ProductionTable {
                mapping: mapping.clone(),
                has_same_origin: *origin == read && owner.source == address,
                owner: owner.clone(),
            });
        }
    }
    Ok(marked)
}

/// Names the tables with their owners.
pub(crate) fn describe(tables: &[ProductionTable]) -> String {
    let mut by_owner: BTreeMap<&Owner, BTreeSet<String>> = BTreeMap::new();
    for table in tables {
        let names = by_owner.entry(&table.owner).or_default();
        names.insert(table.mapping.destination.to_string());
    }

    let sentences = by_owner.into_iter().map(|(owner, names)| {
        format!(
            "project {:?} ({}), whose state is in {}, has switched over to {}",
            owner.name,
            owner.id,
            owner.location,
            listed(&Vec::from_iter(names))
        )
    });
    sentences.collect::<Vec<_>>().join(". ")
}

/// The destination's tables that the project's schema migration has created.
pub(super) fn created_tables(record: &ProjectRecord) -> BTreeSet<TableName> {
    record
        .objects
        .iter()
        .filter(|object| object.kind() == ObjectKind::Table && object.started_at_ms != 0)
        .map(|object| TableName::new(&object.destination_database, &object.destination_table))
        .collect()
}

/// Fails with `OMS-APPLY-0021` if the project `harms` a table that is another project's production.
async fn refuse(
    metadata: &dyn MetadataStore,
    state: &MetaState,
    record: &ProjectRecord,
    harms: impl Fn(&ProductionTable) -> bool,
) -> Result<(), Failure> {
    if !is_bound(&spec_of(record)) {
        return Ok(());
    }
    let source = metadata.data_source(state, &record.source_id)?;
    let sink = metadata.data_source(state, &record.destination_id)?.sink()?;
    let mut tables = marked_tables(&*sink, &source, &all_mappings(record)).await?;

    // A table that this project has created is not the one that was marked: that was dropped, as after a rehearsal.
    let created = created_tables(record);
    let own_id = record.public.as_ref().map_or("", |project| project.id.as_str());
    tables.retain(|table| {
        table.owner.id != own_id && !created.contains(&table.mapping.destination) && harms(table)
    });

    match tables.is_empty() {
        true => Ok(()),
        false => Err(Failure::new(codes::apply::PRODUCTION_TABLES, describe(&tables))),
    }
}

/// Checks a component before each run, since the other project may have switched over after this one's precheck.
pub(super) async fn refuse_run(
    metadata: &dyn MetadataStore,
    state: &MetaState,
    record: &ProjectRecord,
    kind: ComponentKind,
) -> Result<(), Failure> {
    let replaces_rows = match kind {
        ComponentKind::FullImport => record.existing_rows_accepted,
        ComponentKind::IncrSync => false,
        _ => return Ok(()),
    };

    Box::pin(refuse(metadata, state, record, |table| {
        replaces_rows || table.has_same_origin
    }))
    .await
}

/// Checks a request that empties or rebuilds the tables `replaced`, and repairs others. Names are the source's.
///
/// # Errors
/// `OMS-APPLY-0021`, and those of reading the destination.
pub async fn refuse_copy_over_production(
    metadata: &dyn MetadataStore,
    state: &MetaState,
    record: &ProjectRecord,
    replaced: &BTreeSet<TableName>,
    repaired: &BTreeSet<TableName>,
) -> Result<(), Failure> {
    let keeps_other_rows = ignores_existing_rows(&spec_of(record));
    let harms = |table: &ProductionTable| {
        let is_merge = keeps_other_rows && !table.has_same_origin;
        replaced.contains(&table.mapping.source) || repaired.contains(&table.mapping.source) && !is_merge
    };

    Box::pin(refuse(metadata, state, record, harms)).await
}
