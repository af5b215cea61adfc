//! Returns changes that the destination rejected: the one that stopped a project, and those that were skipped.

use std::sync::Arc;

use oms_actors::SkippedChange;
use oms_core::{ChangeKind, ComponentId, ComponentKind, Failure, RecordReader, TableName, codes};
use oms_meta::MetaState;
use oms_proto::{
    meta::ProjectRecord,
    v1::{FailedChange, ListSkippedChangesResponse, ObjectName, Project, ProjectState, RowChange},
};
use oms_types::ProjectId;

use super::{ProjectApi, find, public};

/// Skipped changes in a response.
const MAX_LISTED_CHANGES: u16 = 1_000;

impl ProjectApi {
    pub(super) async fn failed_change(&self, name: &str) -> Result<FailedChange, Failure> {
        let state = self.0.visible().await?;
        let record = find(&state, name)?;
        let project = public(record)?;
        let kept = async {
            match self.sync_records(&state, record)? {
                Some(records) => oms_actors::FailedChange::read(&*records).await,
                None => Ok(None),
            }
        };
        let blocker = record.stops.as_ref().and_then(|stops| stops.blocker.clone());
        let Some(blocker) = blocker.filter(|b| b.transaction != 0 && project.state() == ProjectState::Failed)
        else {
            if project.table_states.iter().any(|table| table.error.is_some())
                && let Some(change) = kept.await?.and_then(|kept| of_parked_table(&project, kept))
            {
                return Ok(change);
            }
            let message = format!(
                "no single change is known to stop project {name:?}; `omsnode project show` has its state"
            );
            return Err(Failure::new(codes::api::WRONG_STATE, message));
        };
        let Some(kept) = kept.await?.filter(|kept| kept.transaction == blocker.transaction) else {
            let message = format!(
                "the destination has not kept the key of {}; see `omsnode project logs`",
                blocker.description
            );
            return Err(Failure::new(codes::api::NOT_FOUND, message));
        };
        Ok(FailedChange {
            transaction: blocker.transaction,
            description: blocker.description,
            table: blocker.table.map(|t| ObjectName {
                database: t.database,
                table: t.table,
            }),
            change: row_change(kept.change) as i32,
            condition: kept.condition,
        })
    }

    pub(super) async fn skipped_changes(&self, name: &str) -> Result<ListSkippedChangesResponse, Failure> {
        let state = self.0.visible().await?;
        let record = find(&state, name)?;
        let mut response = ListSkippedChangesResponse::default();
        let Some(records) = self.sync_records(&state, record)? else {
            return Ok(response);
        };
        for table in public(record)?
            .table_states
            .into_iter()
            .filter_map(|status| status.table)
        {
            let name = TableName::new(&table.database, &table.table);
            let skipped = SkippedChange::read(&*records, &name, u32::from(MAX_LISTED_CHANGES) + 1).await?;
            response
                .changes
                .extend(skipped.into_iter().map(|skipped| FailedChange {
                    transaction: 0,
                    description: skipped.cause,
                    table: Some(table.clone()),
                    change: row_change(skipped.change.change) as i32,
                    condition: skipped.change.condition,
                }));
            if response.changes.len() > MAX_LISTED_CHANGES.into() {
                response.changes.truncate(MAX_LISTED_CHANGES.into());
                response.truncated = true;
                break;
            }
        }
        Ok(response)
    }

    fn sync_records(
        &self,
        state: &MetaState,
        record: &ProjectRecord,
    ) -> Result<Option<Arc<dyn RecordReader>>, Failure> {
        let id = public(record)?.id;
        let id: ProjectId = id
            .parse()
            .map_err(|e| Failure::new(codes::api::INTERNAL, format!("{id}: {e}")))?;
        let sink = self.0.data_source(state, &record.destination_id)?.sink()?;
        Ok(sink.records(&ComponentId::new(id, ComponentKind::IncrSync)))
    }
}

/// The last refused change, if its table is still parked for it.
fn of_parked_table(project: &Project, kept: oms_actors::FailedChange) -> Option<FailedChange> {
    let parked = project.table_states.iter().find(|table| {
        let fields = table.error.as_ref().and_then(|error| error.fields.as_ref());
        !kept.position.is_empty() && fields.is_some_and(|fields| fields.position == kept.position)
    })?;
    Some(FailedChange {
        transaction: kept.transaction,
        description: format!("transaction {} ({})", kept.transaction, kept.position),
        table: parked.table.clone(),
        change: row_change(kept.change) as i32,
        condition: kept.condition,
    })
}

fn row_change(kind: ChangeKind) -> RowChange {
    match kind {
        ChangeKind::Insert => RowChange::Insert,
        ChangeKind::Update => RowChange::Update,
        ChangeKind::Delete => RowChange::Delete,
    }
}
