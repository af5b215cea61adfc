//! Returns the change that the destination rejected and that stopped a project.

use oms_core::{ChangeKind, ComponentId, ComponentKind, Failure, codes};
use oms_proto::v1::{FailedChange, ObjectName, ProjectState, RowChange};
use oms_types::ProjectId;

use super::{ProjectApi, find, public};

impl ProjectApi {
    pub(super) async fn failed_change(&self, name: &str) -> Result<FailedChange, Failure> {
        let state = self.0.visible().await?;
        let record = find(&state, name)?;
        let project = public(record)?;
        let blocker = record.stops.as_ref().and_then(|stops| stops.blocker.clone());
        let Some(blocker) = blocker.filter(|b| b.transaction != 0 && project.state() == ProjectState::Failed)
        else {
            let words = format!(
                "no single change is known to stop project {name:?}; `omsnode project show` has its state"
            );
            return Err(Failure::new(codes::api::WRONG_STATE, words));
        };
        let id: ProjectId = project
            .id
            .parse()
            .map_err(|e| Failure::new(codes::api::INTERNAL, format!("{}: {e}", project.id)))?;
        let sink = self.0.data_source(&state, &record.destination_id)?.sink()?;
        let kept = match sink.records(&ComponentId::new(id, ComponentKind::IncrSync)) {
            Some(records) => oms_actors::FailedChange::read(&*records).await?,
            None => None,
        };
        let Some(kept) = kept.filter(|kept| kept.transaction == blocker.transaction) else {
            let words = format!(
                "the destination has not kept the key of {}; see `omsnode project logs`",
                blocker.description
            );
            return Err(Failure::new(codes::api::NOT_FOUND, words));
        };
        Ok(FailedChange {
            transaction: blocker.transaction,
            description: blocker.description,
            table: blocker.table.map(|t| ObjectName {
                database: t.database,
                table: t.table,
            }),
            change: match kept.change {
                ChangeKind::Insert => RowChange::Insert,
                ChangeKind::Update => RowChange::Update,
                ChangeKind::Delete => RowChange::Delete,
            } as i32,
            condition: kept.condition,
        })
    }
}
