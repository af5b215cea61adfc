//! Checks a request to delete the topics of rebuilt tables.

use std::collections::BTreeSet;

use oms_core::{Failure, TableName, codes};
use oms_meta::MetaState;
use oms_plan::{mappings, project_topics, spec_of, steps_include};
use oms_proto::{
    meta::ProjectRecord,
    v1::{ProjectState, RecopyMode, StepKind},
};

use super::public;

/// The tables that lose their messages when the topics of the named ones are deleted.
pub(super) fn with_tables_of_same_topics(
    state: &MetaState,
    record: &ProjectRecord,
    mode: RecopyMode,
    named: &BTreeSet<TableName>,
) -> Result<BTreeSet<TableName>, Failure> {
    let spec = spec_of(record);
    let Some(options) = spec.kafka.as_ref().filter(|_| mode == RecopyMode::Rebuild) else {
        let message = "delete_topics: only for a rebuild in a project to Kafka";
        return Err(Failure::new(codes::api::INVALID_ARGUMENT, message));
    };
    if options.existing_topics_only || !steps_include(record, StepKind::StructTransfer) {
        let message = "this project creates no topics, so it deletes none; pause it, delete and create the topic, and resume";
        return Err(Failure::new(codes::api::WRONG_STATE, message));
    }

    let published = project_topics(&spec, options, mappings(record))?;
    let topics: BTreeSet<&str> = published
        .iter()
        .filter(|table| named.contains(&table.source))
        .map(|table| table.topic.as_str())
        .collect();
    refuse_shared_topics(state, record, &topics)?;

    let sharing = published
        .iter()
        .filter(|table| topics.contains(table.topic.as_str()));
    Ok(sharing
        .map(|table| table.source.clone())
        .chain(named.clone())
        .collect())
}

/// Refuses topics that hold another project's messages.
fn refuse_shared_topics(
    state: &MetaState,
    record: &ProjectRecord,
    topics: &BTreeSet<&str>,
) -> Result<(), Failure> {
    let own = public(record)?.id;

    for other in state.projects() {
        let is_other = other.public.as_ref().is_some_and(|project| {
            project.id != own && project.parent != own && project.state() != ProjectState::Released
        });
        let spec = spec_of(other);
        let Some(options) = spec
            .kafka
            .as_ref()
            .filter(|_| is_other && other.destination_id == record.destination_id)
        else {
            continue;
        };

        let published = project_topics(&spec, options, mappings(other))?;
        if let Some(table) = published
            .iter()
            .find(|table| topics.contains(table.topic.as_str()))
        {
            let message = format!(
                "project {} also writes to topic `{}`; pause both, delete the topic yourself, and resume them",
                spec.name, table.topic
            );
            return Err(Failure::new(codes::api::WRONG_STATE, message));
        }
    }
    Ok(())
}
