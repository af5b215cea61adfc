//! Previews the topics and messages of a Kafka or RocketMQ spec without creating a project.

use std::{collections::BTreeMap, sync::Arc};

use oms_codec::Encoder;
use oms_connector::DataSource;
use oms_core::{Failure, TableName, TableNameMapping, TableSchema};
use oms_meta::{MetaState, steps_of};
use oms_plan::{
    Publication, PublishedTable, creates_topics, message_options, publication, topic_plan, transforms,
};
use oms_proto::v1::{
    ChosenRows, DdlSynchronization, ErrorInfo, KafkaOptions, MessageFormat, MessagePartition, MessagePreview,
    ObjectKind, ObjectName, ObjectState, PreviewItem, ProjectSpec, SchemaObject, StepKind, TopicPreview,
};
use oms_publish::example;

use super::{chosen, programs, to_unselected_object};
use crate::api::project::{
    ProjectApi,
    create::{ResolvedSelection, check_transforms},
};

impl ProjectApi {
    /// The topics that such a project would write to, what a message of each table would look like, and what stays at the
    /// source. Reads both sides only; no row is read.
    pub(super) async fn preview_messages(
        &self,
        state: &MetaState,
        spec: &ProjectSpec,
    ) -> Result<Vec<PreviewItem>, Failure> {
        let options = message_options(spec).unwrap_or_default();
        let (source, destination) = self.ends(state, spec)?;
        let ResolvedSelection { resolved, existing } = ResolvedSelection::resolve(spec, &source).await?;
        let shapes = check_transforms(spec, &source, &resolved.selected).await?;
        let listed = transforms(spec, &resolved.selected);
        let mut unselected = resolved.unselected;
        let mut mappings = Vec::new();
        for object in &resolved.selected {
            let (Some(from), Some(to)) = (&object.source, &object.destination) else {
                continue;
            };
            if object.view {
                let why = "a view has no rows of its own; the changes of its tables are sent";
                unselected.push(to_unselected_object("view", &from.database, &from.table, why));
            } else {
                mappings.push(TableNameMapping {
                    source: TableName::new(&from.database, &from.table),
                    destination: TableName::new(&to.database, &to.table),
                });
            }
        }
        unselected.extend(programs(&source, existing.keys()).await?);
        let (origin, dialect) = source.as_source().map(|s| (s.message_origin(), s.dialect()))?;
        let publication = publication(spec, &options, &origin, mappings)?;
        let topics = topics(spec, &options, &publication, &destination).await?;
        let names: Vec<TableName> = publication.tables.iter().map(|t| t.source.clone()).collect();
        let plain = source.reader()?.load_tables(&names).await?;
        let missing = unpublished_data(spec, &publication);
        let now_ms = self.0.metadata.now_ms();
        let mut items = Vec::new();
        for (table, plain) in publication.tables.iter().zip(plain) {
            let shape = shapes.get(&table.source);
            let schema = shape.map_or_else(|| Arc::new(plain), |shape| shape.seen().clone());
            let partitions = topics.get(&table.topic).map_or(1, |t| t.partitions);
            let of_table = example(
                &publication,
                &schema,
                &table.published,
                partitions,
                Arc::new(move || now_ms),
            );
            let choice = shape.and_then(|shape| Some(chosen(listed.get(&table.source)?, shape, &*dialect)));
            let mut notes = missing.clone();
            notes.extend(oms_codec::postgres_notes(&schema, &publication.settings.debezium));
            items.push(item(&options, table, &schema, of_table, choice, &notes));
        }
        let mut all: Vec<PreviewItem> = topics
            .into_values()
            .map(|topic| PreviewItem {
                topic: Some(topic),
                ..Default::default()
            })
            .collect();
        all.extend(items);
        all.extend(unselected.into_iter().map(|object| PreviewItem {
            unselected: Some(object),
            ..Default::default()
        }));
        Ok(all)
    }
}

/// The topics of the tables as they are, or as they would be created.
async fn topics(
    spec: &ProjectSpec,
    options: &KafkaOptions,
    publication: &Publication,
    destination: &DataSource,
) -> Result<BTreeMap<String, TopicPreview>, Failure> {
    let queue = destination.as_queue()?.sink(spec);
    let mut all = BTreeMap::<String, TopicPreview>::new();
    for table in &publication.tables {
        let name = ObjectName {
            database: table.source.database.clone(),
            table: table.source.table.clone(),
        };
        if let Some(known) = all.get_mut(&table.topic) {
            known.tables.push(name);
            continue;
        }
        let there = queue.partitions(&table.topic).await?;
        let plan = topic_plan(&table.topic, options);
        let partitions = there.unwrap_or(plan.partitions);
        let problem = if there.is_none() && !creates_topics(spec, options) {
            "is missing, and the project creates no topics".to_owned()
        } else if options.partition() == MessagePartition::One && options.partition_number >= partitions {
            format!("has no partition number {}", options.partition_number)
        } else {
            String::new()
        };
        let topic = TopicPreview {
            name: table.topic.clone(),
            exists: there.is_some(),
            partitions,
            replication: plan.replication.filter(|_| there.is_none()).unwrap_or_default(),
            tables: vec![name],
            problem,
        };
        all.insert(table.topic.clone(), topic);
    }
    Ok(all)
}

/// Lists the kinds of data that no table will publish.
fn unpublished_data(spec: &ProjectSpec, publication: &Publication) -> Vec<String> {
    let steps = steps_of(spec);
    let has = |kind: StepKind| steps.iter().any(|s| s.kind() == kind);
    let mut all = Vec::new();
    if !has(StepKind::FullTransfer) {
        all.push("rows that exist are not sent: the step `full` is left out".to_owned());
    }
    if !has(StepKind::IncrTransfer) {
        all.push("changes are not sent: the step `incremental` is left out".to_owned());
        return all;
    }
    let follows = spec
        .incremental
        .is_some_and(|i| i.ddl() == DdlSynchronization::Follow);
    let told = Encoder::new(publication.settings.clone()).is_ok_and(|e| e.has_ddl());
    if follows && !told {
        let format = publication.settings.format.name();
        all.push(format!(
            "its DDL is tracked and not sent: {format} has no message for it"
        ));
    }
    all
}

/// A table, with an example of its messages or why there are none.
fn item(
    options: &KafkaOptions,
    table: &PublishedTable,
    schema: &TableSchema,
    example: Result<Vec<oms_core::Message>, Failure>,
    choice: Option<ChosenRows>,
    missing: &[String],
) -> PreviewItem {
    let mut object = SchemaObject {
        kind: ObjectKind::Table as i32,
        database: table.source.database.clone(),
        table: table.source.table.clone(),
        destination_database: table.published.database.clone(),
        destination_table: table.published.table.clone(),
        state: ObjectState::Ready as i32,
        ..Default::default()
    };
    let first = match example {
        Ok(messages) => messages.into_iter().next(),
        Err(failure) => {
            object.set_state(ObjectState::NotSupported);
            object.error = Some(ErrorInfo {
                code: failure.code().as_str().to_owned(),
                message: failure.detail().to_owned(),
                failed_at_ms: 0,
                fields: None,
            });
            None
        }
    };
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let (key, value) = first.map_or_else(Default::default, |m| {
        (text(&m.key), m.value.as_deref().map(text).unwrap_or_default())
    });
    let format = match options.format() {
        MessageFormat::Unspecified => MessageFormat::Default,
        other => other,
    };
    PreviewItem {
        estimated_rows: schema.estimated_rows,
        estimated_bytes: schema.estimated_bytes,
        object: Some(object),
        choice,
        message: Some(MessagePreview {
            topic: table.topic.clone(),
            format: format.name().to_owned(),
            key_columns: key_columns(options, table, schema),
            key,
            value,
            notes: missing.to_vec(),
        }),
        ..Default::default()
    }
}

fn key_columns(options: &KafkaOptions, table: &PublishedTable, schema: &TableSchema) -> Vec<String> {
    if options.partition() == MessagePartition::Table {
        return Vec::new();
    }
    if !table.key_columns.is_empty() {
        return table.key_columns.clone();
    }
    let columns = schema
        .declared_key()
        .or_else(|| schema.row_key_columns())
        .unwrap_or_default();
    let names = columns.into_iter().filter_map(|i| schema.columns.get(i));
    names.map(|c| c.name.clone()).collect()
}
