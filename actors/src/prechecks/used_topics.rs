//! Checks that a new project's topics have no messages, whose rows it would never delete.

use std::collections::BTreeSet;

use oms_connector::DataSource;
use oms_core::{
    Failure, MessageSink, PrecheckItem, PrecheckKey, PrecheckSide, TableName, TableNameMapping, codes, listed,
};
use oms_meta::MetaState;
use oms_plan::{message_options, project_topics, table_name};
use oms_proto::{
    meta::{ProjectRecord, SelectedObject},
    v1::{self, ChangedObject, ProjectSpec},
};

use super::{items::api_item, retry::repeat_item};

const KEY: PrecheckKey = PrecheckKey::MqTopicEmpty;

/// The item `MQ_TOPIC_EMPTY`, given the other items. `own` is the project's id if it has one already.
///
/// There is none unless a queue has answered, and none for a project with a `start_position`, which continues its topics.
///
/// # Errors
/// `OMS-API-0001` when the destination is no queue.
pub async fn used_topics_item(
    state: &MetaState,
    spec: &ProjectSpec,
    destination: &DataSource,
    selection: &[SelectedObject],
    own: &str,
    others: &[v1::PrecheckItem],
) -> Result<Option<v1::PrecheckItem>, Failure> {
    let is_connected = |item: &v1::PrecheckItem| {
        PrecheckKey::MqConnect.matches(&item.key) && item.status() == v1::PrecheckStatus::Passed
    };
    if !others.iter().any(is_connected) || !spec.start_position.is_empty() {
        return Ok(None);
    }

    let parents = topics_of(spec, tables_of_parent(state, own));
    let topics = &topics_of(spec, selected_tables(selection)) - &parents;
    let sink = destination.as_queue()?.sink(spec);
    let item = repeat_item(|| item(spec, &*sink, &topics)).await;

    let skipped = spec.precheck.as_ref().map(|options| options.skip.as_slice());
    Ok(Some(api_item(&item, skipped.unwrap_or_default())))
}

fn selected_tables(selection: &[SelectedObject]) -> Vec<TableNameMapping> {
    let mapping = |object: &SelectedObject| {
        Some(TableNameMapping {
            source: table_name(object.source.as_ref()?),
            destination: table_name(object.destination.as_ref()?),
        })
    };
    selection
        .iter()
        .filter(|object| !object.view)
        .filter_map(mapping)
        .collect()
}

/// For the sub-project of an addition: the tables that its project has or had. The project corrects their topics itself.
fn tables_of_parent(state: &MetaState, own: &str) -> Vec<TableNameMapping> {
    let parent = |record: &ProjectRecord| state.project(&record.public.as_ref()?.parent);
    let Some(parent) = state.project(own).and_then(parent) else {
        return Vec::new();
    };

    let changes = parent.public.iter().flat_map(|project| &project.changes);
    let earlier = changes.filter(|change| change.kind() == v1::ObjectChangeKind::Remove);
    let mapping = |object: &ChangedObject| TableNameMapping {
        source: TableName::new(&object.database, &object.table),
        destination: TableName::new(&object.destination_database, &object.destination_table),
    };

    let mut tables = selected_tables(&parent.selection);
    tables.extend(earlier.flat_map(|change| &change.objects).map(mapping));
    tables
}

/// Names that no topic can have are another item's matter.
fn topics_of(spec: &ProjectSpec, tables: Vec<TableNameMapping>) -> BTreeSet<String> {
    let options = message_options(spec).unwrap_or_default();
    let published = project_topics(spec, &options, tables).unwrap_or_default();
    published.into_iter().map(|table| table.topic).collect()
}

async fn item(spec: &ProjectSpec, sink: &dyn MessageSink, topics: &BTreeSet<String>) -> PrecheckItem {
    let side = PrecheckSide::Destination;
    let used = match used_topics(sink, topics).await {
        Ok(used) if used.is_empty() => return PrecheckItem::passed(KEY, side, "no topic has messages"),
        Ok(used) => used,
        Err(failure) => {
            let failure = failure.context("it is unknown whether the topics have messages");
            let action = "Let the account describe the topics.";
            return PrecheckItem::failed(KEY, side, &failure, action).skippable();
        }
    };

    let message = format!(
        "these topics have messages, and no row that the source has lost since would be deleted: {}",
        listed(&used)
    );
    let correction = match spec.kafka {
        Some(_) => "run `omsnode project verify PROJECT --wait` and `omsnode project repair PROJECT`",
        None => "run `omsnode project rebuild PROJECT --table DB.TABLE` for each table",
    };
    let action = format!(
        "Choose other topics, or delete these. Or add `{KEY}` to `precheck.skip`, and once the project runs, {correction}."
    );
    let failure = Failure::new(codes::message::TOPIC_NOT_EMPTY, message);
    PrecheckItem::failed(KEY, side, &failure, &action).skippable()
}

/// The quoted names of those topics that have had messages.
async fn used_topics(sink: &dyn MessageSink, topics: &BTreeSet<String>) -> Result<Vec<String>, Failure> {
    let names: Vec<&str> = topics.iter().map(String::as_str).collect();
    let listed = sink.listed_partitions(&names).await?;

    // Asking for the offsets of a missing topic waits for it.
    let mut existing = Vec::new();
    for topic in topics {
        if listed.contains_key(topic) || sink.partitions(topic).await?.is_some() {
            existing.push(topic.clone());
        }
    }

    let mut ends = sink.all_end_offsets(existing).await?;
    ends.retain(|_, ends| ends.values().any(|end| *end > 0));
    Ok(ends.keys().map(|topic| format!("`{topic}`")).collect())
}
