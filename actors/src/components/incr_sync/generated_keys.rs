//! Stops a link while the sites of its topology can generate the same AUTO_INCREMENT value.

use std::time::Duration;

use futures::future::join_all;
use oms_connector::AutoIncrement;
use oms_core::{ComponentKind, Failure, PrecheckKey, PrecheckStatus, ProjectId, TableName, codes};
use oms_meta::{MetaState, sites_in};
use oms_plan::{skips_precheck, spec_of};
use oms_proto::{meta::ProjectRecord, v1::SiteState};

use crate::{
    Metadata,
    prechecks::auto_increment::{any_collide, item, tables_at},
};

/// How long a site may take to name its settings. A link never waits for a site that is down.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// The pause between two reads of the settings at a link's own ends.
const WATCH_INTERVAL: Duration = Duration::from_secs(10);

/// The check of one project, which passes while nothing replicates back to its source.
#[derive(Clone)]
pub(crate) struct GeneratedKeyCheck {
    pub(crate) metadata: Metadata,
    pub(crate) project: ProjectId,
}

/// The ids of the sites that take writes; none if the project is not bidirectional, or the user skips the check.
fn writing_sites(state: &MetaState, own: &ProjectRecord) -> Vec<String> {
    let skips = |record: &ProjectRecord| skips_precheck(&spec_of(record), PrecheckKey::DbAutoIncrement);

    if let Some(group) = state.group_of(own) {
        // The links of a leaving site must drain whatever its settings are.
        let staying = [
            sites_in(group, SiteState::Active),
            sites_in(group, SiteState::Joining),
        ]
        .concat();
        return if skips(own) { Vec::new() } else { staying };
    }

    let Some(topology) = state.topology(own) else {
        return Vec::new();
    };
    // A reverse project has a Store once it has passed its precheck.
    let is_checked = |id: &String| {
        state.component(id, ComponentKind::Store).is_some() && !state.project(id).is_some_and(skips)
    };
    if topology.links.iter().all(is_checked) {
        topology.sites
    } else {
        Vec::new()
    }
}

impl GeneratedKeyCheck {
    /// Checks the tables that the project replicates.
    ///
    /// # Errors
    /// `OMS-APPLY-0025`, and those of reading the destination's columns.
    pub(crate) async fn check(&self) -> Result<(), Failure> {
        let state = self.metadata.state()?;
        let Some(own) = state.project(self.project.as_str()) else {
            return Ok(());
        };
        let sites = self.settings(&state, &writing_sites(&state, own)).await;
        if !any_collide(&sites) {
            return Ok(());
        }

        // Reading columns is slow with many tables. The opposite link reads those of this link's source.
        let tables = tables_at(&own.selection, false);
        let Some((_, destination)) = self.read(&state, &own.destination_id, &tables).await? else {
            return Ok(());
        };
        refuse_collision(sites, destination.tables)
    }

    /// Checks a DDL statement that gives these tables an AUTO_INCREMENT column.
    ///
    /// # Errors
    /// `OMS-APPLY-0025`.
    pub(crate) async fn check_new(&self, tables: Vec<TableName>) -> Result<(), Failure> {
        let state = self.metadata.state()?;
        let Some(own) = state.project(self.project.as_str()) else {
            return Ok(());
        };
        refuse_collision(self.settings(&state, &writing_sites(&state, own)).await, tables)
    }

    /// Repeats the check when an end of the link answers again or has other settings, as after its restart. Ends with a collision.
    pub(super) async fn watch(&self) -> Failure {
        let mut checked = Vec::new();
        loop {
            tokio::time::sleep(WATCH_INTERVAL).await;
            let present = self.settings_of_ends().await;
            if present == checked {
                continue;
            }

            match self.check().await {
                Ok(()) => checked = present,
                Err(failure) if failure.is_transient() => {
                    tracing::debug!(project = %self.project, "checking AUTO_INCREMENT: {failure}");
                }
                Err(failure) => return failure,
            }
        }
    }

    async fn settings_of_ends(&self) -> Vec<(String, AutoIncrement)> {
        let Ok(state) = self.metadata.state() else {
            return Vec::new();
        };
        let Some(own) = state.project(self.project.as_str()) else {
            return Vec::new();
        };

        let mut ends = writing_sites(&state, own);
        ends.retain(|id| *id == own.source_id || *id == own.destination_id);
        self.settings(&state, &ends).await
    }

    /// The names and settings of those sites that answer. The links of the others check again when they are back.
    async fn settings(&self, state: &MetaState, sites: &[String]) -> Vec<(String, AutoIncrement)> {
        let reads = sites
            .iter()
            .map(|id| tokio::time::timeout(ANSWER_TIMEOUT, self.read(state, id, &[])));
        let answers = join_all(reads).await.into_iter();
        answers.filter_map(|answer| answer.ok()?.ok()?).collect()
    }

    /// `None` for a database without AUTO_INCREMENT.
    async fn read(
        &self,
        state: &MetaState,
        id: &str,
        tables: &[TableName],
    ) -> Result<Option<(String, AutoIncrement)>, Failure> {
        let end = self.metadata.data_source(state, id)?;
        let Some(site) = end.as_destination()?.site() else {
            return Ok(None);
        };
        Ok(Some((
            end.record.name.clone(),
            site.auto_increment(tables).await?,
        )))
    }
}

/// Fails if there are tables with generated keys, and two of the sites can generate the same.
fn refuse_collision(mut sites: Vec<(String, AutoIncrement)>, tables: Vec<TableName>) -> Result<(), Failure> {
    if let Some((_, first)) = sites.first_mut() {
        first.tables = tables;
    }

    match item(&sites) {
        Some(item) if item.status == PrecheckStatus::Failed => Err(Failure::new(
            codes::apply::KEYS_MAY_COLLIDE,
            format!("{}. {}", item.message, item.action),
        )),
        _ => Ok(()),
    }
}
