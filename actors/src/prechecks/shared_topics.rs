//! Checks whether consumers could confuse the messages of projects that share a topic.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{PrecheckItem, PrecheckKey, PrecheckSide, PrecheckStatus, TableName, codes, listed};
use oms_meta::MetaState;
use oms_plan::{mappings, message_options, published};
use oms_proto::{
    meta::{ProjectRecord, SelectedObject},
    v1::{self, Connection, KafkaOptions, MessageFormat, Project, ProjectSpec, ProjectState},
};

use super::items::api_item;

const KEY: PrecheckKey = PrecheckKey::MqTopicShared;

/// The topics that a project writes to, and the tables in each by their names in messages.
fn topics(options: &KafkaOptions, project: &ProjectRecord) -> BTreeMap<String, BTreeSet<TableName>> {
    let names = mappings(project).into_iter().map(|m| (m.source, m.destination));
    let mut all = BTreeMap::<_, BTreeSet<_>>::new();
    // Names that no topic can have are another item's matter.
    for table in published(options, names).unwrap_or_default() {
        all.entry(table.topic).or_default().insert(table.published);
    }
    all
}

/// `host:port` of the brokers that a data source names.
fn brokers(state: &MetaState, id: &str) -> BTreeSet<String> {
    let connection =
        |id: &str| -> Option<Connection> { state.data_source(id)?.public.as_ref()?.connection.clone() };
    let Some(connection) = connection(id) else {
        return BTreeSet::new();
    };
    let broker = |broker: &str| {
        let broker = broker.trim().to_lowercase();
        match broker.rsplit_once(':') {
            Some(_) => broker,
            None => format!("{broker}:{}", connection.port),
        }
    };
    connection.host.split(',').map(broker).collect()
}

/// The item about a project to a queue; none for others. `own` is the project's id if it has one already, and its family's are not
/// others.
pub fn shared_topics_item(
    state: &MetaState,
    spec: &ProjectSpec,
    destination: &str,
    selection: &[SelectedObject],
    own: &str,
) -> Option<v1::PrecheckItem> {
    let options = &message_options(spec)?;
    let wanted = ProjectRecord {
        selection: selection.to_vec(),
        ..Default::default()
    };
    let wanted = topics(options, &wanted);
    let ours = brokers(state, destination);
    let related = |p: &Project| {
        let parent = state
            .project(own)
            .and_then(|r| r.public.as_ref())
            .map(|p| p.parent.as_str());
        p.id == own || (!own.is_empty() && p.parent == own) || parent == Some(p.id.as_str())
    };
    // The later of two projects is warned: the earlier may have sent messages already.
    let place = |p: &Project| (p.created_at_ms, p.id.clone());
    let own_place = state.project(own).and_then(|r| r.public.as_ref()).map(place);
    let is_later = |p: &Project| own_place.as_ref().is_some_and(|own| place(p) > *own);
    let names_tables = format(options) != MessageFormat::DebeziumSmt;
    let (mut mistaken, mut mixed) = (Vec::new(), Vec::new());
    let mut unnamed = Vec::new();
    for record in state.projects() {
        let Some((project, theirs)) = record
            .public
            .as_ref()
            .and_then(|p| Some((p, message_options(p.spec.as_ref()?)?)))
        else {
            continue;
        };
        let ended = project.state() == ProjectState::Released;
        if ended
            || related(project)
            || is_later(project)
            || ours.is_disjoint(&brokers(state, &record.destination_id))
        {
            continue;
        }
        let name = project.spec.as_ref().map(|s| s.name.as_str()).unwrap_or_default();
        for (topic, tables) in topics(&theirs, record) {
            let Some(common) = wanted.get(&topic) else {
                continue;
            };
            let both: Vec<String> = common.intersection(&tables).map(ToString::to_string).collect();
            if !both.is_empty() {
                mistaken.push(format!(
                    "project {name:?} sends {} to `{topic}`, too",
                    listed(&both)
                ));
            } else if format(&theirs) != format(options) {
                let (here, there) = (format(options).name(), format(&theirs).name());
                mixed.push(format!(
                    "`{topic}` has messages in {there} of project {name:?} and would get {here}"
                ));
            } else if !names_tables {
                unnamed.push(format!("`{topic}` gets other tables from project {name:?}"));
            }
        }
    }
    if !names_tables {
        for (topic, _) in wanted.iter().filter(|(_, tables)| tables.len() > 1) {
            unnamed.push(format!("`{topic}` gets several tables"));
        }
    }
    let item = |status, code, message: String, action: &str| PrecheckItem {
        key: KEY,
        side: PrecheckSide::Destination,
        status,
        skippable: true,
        code,
        message,
        action: action.to_owned(),
        read_only: false,
    };
    let skipped = spec
        .precheck
        .as_ref()
        .map(|p| p.skip.as_slice())
        .unwrap_or_default();
    let found = if !mistaken.is_empty() {
        item(
            PrecheckStatus::Failed,
            Some(codes::api::OVERLAPPING_OBJECTS),
            format!(
                "{}: readers would take both for changes of one table",
                listed(&mistaken)
            ),
            "Give the tables another topic (`topic`) or another name in messages (`rename_to`). If readers tell them apart, or \
             the rows have different keys, skip this item.",
        )
    } else if !unnamed.is_empty() {
        item(
            PrecheckStatus::Failed,
            Some(codes::message::LOSS_NOT_ACCEPTED),
            format!(
                "{}, and debezium_smt does not name a message's table",
                listed(&unnamed)
            ),
            "Give each table its own topic (`topic`), or choose another format. If readers tell the tables apart, skip this item.",
        )
    } else if !mixed.is_empty() {
        let action = "Give the tables other topics, unless readers of these expect it.";
        item(PrecheckStatus::Warning, None, listed(&mixed), action)
    } else {
        let message = "no reader can take a table's messages for another's".to_owned();
        item(PrecheckStatus::Passed, None, message, "")
    };
    Some(api_item(&found, skipped))
}

fn format(options: &KafkaOptions) -> MessageFormat {
    match options.format() {
        MessageFormat::Unspecified => MessageFormat::Default,
        other => other,
    }
}
