//! Stores the definition that replication last gave each destination table. This baseline tells omsnode's keys, indexes and
//! defaults from the user's, and outlasts a restart of capture.

use std::collections::BTreeMap;

use oms_core::{ComponentId, ComponentKind, Failure, RecordReader, RecordWriter, Sink, TableName};
use oms_plan::server_id;
use oms_schema::TableDefinition;
use oms_types::ProjectId;

use super::archive::{MAX_PARTS, parts, values};

const APPLIED_LIST: &str = "applied-definitions";
const TABLES_PER_TRANSACTION: usize = 100;

/// A table at the destination, with its definition unless it was dropped.
pub(crate) type AppliedDefinition = (TableName, Option<TableDefinition>);

/// The number of a table's first record, from hashes of its database and its name.
fn first_record(name: &TableName) -> u64 {
    let database_hash = u64::from(server_id(&name.database) & 0x3f_ffff);
    let table_hash = u64::from(server_id(&name.table));
    ((database_hash << 32) | table_hash) * MAX_PARTS
}

/// Reads the applied definitions of a project's tables.
pub(crate) async fn load_applied(
    sink: &dyn Sink,
    project: &ProjectId,
) -> Result<BTreeMap<TableName, TableDefinition>, Failure> {
    let Some(reader) = sink.records(&ComponentId::new(project.clone(), ComponentKind::IncrSync)) else {
        return Ok(BTreeMap::new());
    };

    let all: Vec<AppliedDefinition> = values(&*reader, APPLIED_LIST, 0, usize::MAX).await?;
    Ok(all
        .into_iter()
        .filter_map(|(name, table)| Some((name, table?)))
        .collect())
}

pub(super) async fn has_applied(reader: &dyn RecordReader, name: &TableName) -> Result<bool, Failure> {
    let first = first_record(name);
    let records = reader.read(APPLIED_LIST, first, 1).await?;
    Ok(records.iter().any(|record| record.number == first))
}

/// Stores applied definitions under a claim of incremental synchronization, and removes the records of dropped tables.
pub(crate) async fn save_applied(
    writer: &dyn RecordWriter,
    tables: &[AppliedDefinition],
) -> Result<(), Failure> {
    for batch in tables.chunks(TABLES_PER_TRANSACTION) {
        let mut records = Vec::new();
        for table in batch {
            let (name, definition) = table;
            let first = first_record(name);
            if definition.is_some() {
                records.extend(parts(APPLIED_LIST, first, table)?);
            } else {
                writer
                    .remove_range(APPLIED_LIST, first..first + MAX_PARTS)
                    .await?;
            }
        }
        writer.put(&records).await?;
    }
    Ok(())
}
