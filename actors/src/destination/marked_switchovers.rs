//! Lists the switchovers to a database by its production marks. They include those that this cluster's records lack: of another
//! cluster, or from after the backup that this one was restored from.

use std::collections::BTreeSet;

use oms_connector::DataSource;
use oms_core::{Failure, TableName, TableNameMapping};
use oms_meta::{MetaState, has_step};
use oms_plan::{all_mappings, ignores_existing_rows, spec_of};
use oms_proto::{meta::ProjectRecord, v1::StepKind};

use super::production::{ProductionTable, created_tables, folded, marked_tables};
use crate::{MetadataStore, ProjectEnds};

/// A switchover to the tables of a project.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MarkedSwitchover {
    /// The id of the project that has switched over.
    pub project: String,
    /// That project's name.
    pub name: String,
    /// Where that project's state is.
    pub location: String,
    /// 0 if the mark does not say.
    pub at_ms: i64,
    /// Whether it came from the other end of the asking project.
    pub has_same_origin: bool,
}

/// An end of a project.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProjectEnd {
    /// The database that the project reads.
    Source,
    /// The database that the project writes.
    Destination,
}

/// The switchovers that are marked at one end of a project. Read-only.
///
/// # Errors
/// Those of reading that database.
pub async fn marked_switchovers(
    metadata: &dyn MetadataStore,
    state: &MetaState,
    record: &ProjectRecord,
    end: ProjectEnd,
) -> Result<Vec<MarkedSwitchover>, Failure> {
    let ProjectEnds { source, destination } = ProjectEnds::open(metadata, state, record)?;
    let mut tables = all_mappings(record);
    let (marked_end, other_end) = match end {
        ProjectEnd::Destination => (destination, source),
        ProjectEnd::Source => {
            for TableNameMapping { source, destination } in &mut tables {
                std::mem::swap(source, destination);
            }
            (source, destination)
        }
    };

    // Nothing switches over to a queue, or to a database that omsnode cannot write.
    let Ok(sink) = marked_end.sink() else {
        return Ok(Vec::new());
    };
    let mut marked = marked_tables(&*sink, &other_end, &tables).await?;
    match end {
        ProjectEnd::Source => marked.retain(|table| table.has_same_origin),
        ProjectEnd::Destination => drop_void_marks(&mut marked, record, &marked_end).await?,
    }

    let mut switchovers: Vec<MarkedSwitchover> = marked.iter().map(switchover_of).collect();
    switchovers.dedup();
    Ok(switchovers)
}

fn switchover_of(table: &ProductionTable) -> MarkedSwitchover {
    MarkedSwitchover {
        project: table.owner.id.clone(),
        name: table.owner.name.clone(),
        location: table.owner.location.clone(),
        at_ms: table.owner.marked_at_ms,
        has_same_origin: table.has_same_origin,
    }
}

/// Drops the marks of tables that are gone, that the project has replaced, or into which it merges another source.
async fn drop_void_marks(
    marked: &mut Vec<ProductionTable>,
    record: &ProjectRecord,
    destination: &DataSource,
) -> Result<(), Failure> {
    let Some(project) = &record.public else {
        return Ok(());
    };
    let spec = spec_of(record);
    let merges = ignores_existing_rows(&spec) || !has_step(&spec, StepKind::FullTransfer);
    let created = created_tables(record);

    marked.retain(|table| {
        let is_older = table.owner.id != project.id && table.owner.marked_at_ms < project.created_at_ms;
        let is_replaced = spec.overwrite_production || created.contains(&table.mapping.destination);
        !(is_older && is_replaced) && (table.has_same_origin || !merges)
    });

    let (Ok(database), false) = (destination.as_source(), marked.is_empty()) else {
        return Ok(());
    };
    let names = marked.iter().map(|table| &table.mapping.destination);
    let databases: BTreeSet<String> = names.map(|name| name.database.clone()).collect();
    let objects = database.catalog().objects(&Vec::from_iter(databases)).await?;
    let existing: BTreeSet<TableName> = objects
        .values()
        .flatten()
        .map(|object| folded(&object.name.database, &object.name.table))
        .collect();

    marked.retain(|table| {
        let name = &table.mapping.destination;
        existing.contains(&folded(&name.database, &name.table))
    });
    Ok(())
}
