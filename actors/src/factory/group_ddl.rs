//! Builds the DDL state of a link of a replication group.

use std::{collections::BTreeSet, sync::Arc};

use async_trait::async_trait;
use oms_connector::SinkSettings;
use oms_core::{ComponentId, ComponentKind, Failure, ProjectId, RecordReader, TableName, codes};
use oms_plan::{all_mappings, spec_of};
use oms_proto::{meta::ProjectRecord, v1::ProjectState};

use super::AssignedComponent;
use crate::{
    Metadata,
    components::incr_sync::GeneratedKeyCheck,
    definitions::{GroupLink, GroupSites, LinkHistory},
};

impl AssignedComponent<'_> {
    /// `None` unless the project is a link.
    pub(super) fn group_link(&self) -> Option<Arc<GroupLink>> {
        let project = self.project;
        let group = &project.public.as_ref().filter(|p| !p.group.is_empty())?.group;
        let sites = RecordedSites {
            metadata: self.metadata(),
            group: group.clone(),
            source: project.source_id.clone(),
            destination: project.destination_id.clone(),
            logs_comments: self.source.capabilities().logs_ddl_comments,
            keys: GeneratedKeyCheck {
                metadata: self.metadata(),
                project: self.id.project().clone(),
            },
        };
        let link = GroupLink::new(group.clone(), project.source_id.clone(), Box::new(sites));
        Some(Arc::new(link))
    }
}

/// Reads the group from the metadata at each call: sites join and leave while a link runs.
struct RecordedSites {
    metadata: Metadata,
    group: String,
    source: String,
    destination: String,
    /// The source logs statements as they were sent.
    logs_comments: bool,
    keys: GeneratedKeyCheck,
}

impl RecordedSites {
    /// The histories of the links that write to this link's source.
    fn incoming_histories(&self) -> Result<Vec<LinkHistory>, Failure> {
        let state = self.metadata.state()?;
        let source = self.metadata.data_source(&state, &self.source)?;
        let sink = source.as_destination()?.sink(SinkSettings::default());

        let mut histories = Vec::new();
        for link in state
            .links(&self.group)
            .filter(|link| link.destination_id == self.source)
        {
            let id = link.public.as_ref().and_then(|p| p.id.parse::<ProjectId>().ok());
            let records = id.and_then(|id| sink.records(&ComponentId::new(id, ComponentKind::IncrSync)));
            histories.extend(records.map(|records| (link.source_id.clone(), records)));
        }
        Ok(histories)
    }
}

#[async_trait]
impl GroupSites for RecordedSites {
    fn other_ddl_site(&self) -> Result<Option<String>, Failure> {
        let state = self.metadata.state()?;
        let Some(group) = state.group(&self.group) else {
            return Err(Failure::new(
                codes::api::NOT_FOUND,
                format!("the group {}", self.group),
            ));
        };
        let site = state
            .data_source(&group.ddl_site)
            .and_then(|record| record.public.as_ref());
        let name = site.map_or(&group.ddl_site, |site| &site.name);
        Ok((group.ddl_site != self.source).then(|| name.clone()))
    }

    fn link_from(&self, site: &str) -> Result<Option<(ComponentId, String)>, Failure> {
        let state = self.metadata.state()?;
        let connects =
            |link: &&ProjectRecord| link.source_id == site && link.destination_id == self.destination;
        let link = state
            .links(&self.group)
            .filter(connects)
            .filter_map(|link| link.public.as_ref())
            .find(|link| !matches!(link.state(), ProjectState::Releasing | ProjectState::Released));
        let Some(link) = link else { return Ok(None) };
        let Ok(project) = link.id.parse::<ProjectId>() else {
            return Err(Failure::new(
                codes::api::INTERNAL,
                format!("{:?} is not a project id", link.id),
            ));
        };
        let name = link.spec.as_ref().map_or(&link.id, |spec| &spec.name);
        Ok(Some((
            ComponentId::new(project, ComponentKind::IncrSync),
            name.clone(),
        )))
    }

    fn tables(&self) -> Result<BTreeSet<TableName>, Failure> {
        let state = self.metadata.state()?;
        let tables = state.links(&self.group).flat_map(all_mappings);
        Ok(tables.map(|table| table.source).collect())
    }

    fn histories_at_source(&self) -> Result<Vec<LinkHistory>, Failure> {
        if self.logs_comments {
            return Ok(Vec::new());
        }
        self.incoming_histories()
    }

    fn opposite_history(&self) -> Result<Option<Arc<dyn RecordReader>>, Failure> {
        let mut histories = self.incoming_histories()?.into_iter();
        Ok(histories.find_map(|(site, records)| (site == self.destination).then_some(records)))
    }

    async fn check_generated_keys(&self, tables: Vec<TableName>) -> Result<(), Failure> {
        self.keys.check_new(tables).await
    }

    fn has_journal(&self) -> Result<bool, Failure> {
        let state = self.metadata.state()?;
        let mut links = state.links(&self.group);
        Ok(links.any(|link| spec_of(link).is_bidirectional()))
    }
}
