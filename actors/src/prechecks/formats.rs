//! Checks that the message format can represent the tables' columns.

use std::sync::Arc;

use oms_codec::TablePlan;
use oms_core::{
    Failure, PrecheckItem, PrecheckKey, PrecheckSide, PrecheckStatus, Projection, Source, TableName,
    TableNameMapping, codes, listed,
};
use oms_plan::{MessageOrigin, message_settings, published_tables};
use oms_proto::v1::KafkaOptions;

/// Whether the format can hold the tables' columns, and can begin a rebuild where the project `rebuilds` unasked.
pub(crate) async fn item(
    options: &KafkaOptions,
    rebuilds: bool,
    source: &dyn Source,
    seen: &Projection,
    mappings: &[TableNameMapping],
) -> PrecheckItem {
    let key = PrecheckKey::MqFormat;
    let names: Vec<TableName> = mappings.iter().map(|m| m.source.clone()).collect();
    let schemas = match source.load_tables(&names).await {
        Ok(schemas) => schemas,
        Err(failure) => {
            return PrecheckItem {
                side: PrecheckSide::Source,
                status: PrecheckStatus::NotChecked,
                ..PrecheckItem::failed(key, PrecheckSide::Destination, &failure, "").skippable()
            };
        }
    };
    let tables = match published_tables(options, mappings.to_vec()) {
        Ok(tables) => tables,
        Err(failure) => {
            return PrecheckItem::failed(key, PrecheckSide::Destination, &failure, "Correct `kafka.topic`.");
        }
    };
    // The origin makes no column possible or impossible.
    let settings = message_settings(options, &MessageOrigin::default());
    let mut refused = Vec::new();
    for (schema, table) in schemas.into_iter().zip(&tables) {
        let made = seen(schema).and_then(|schema| {
            TablePlan::new(Arc::new(schema), &settings, None, &table.key_columns).map_err(Failure::from)
        });
        if let Err(failure) = made {
            refused.push(failure.detail().to_owned());
        }
    }
    if refused.is_empty()
        && let Some(message) = oms_plan::indistinct_tables(options, &tables)
    {
        let failure = Failure::new(codes::message::LOSS_NOT_ACCEPTED, message);
        let action = "Give each of them its own topic in `kafka.topics`. If their rows have different keys, skip this item.";
        return PrecheckItem::failed(key, PrecheckSide::Destination, &failure, action).skippable();
    }
    if refused.is_empty() && rebuilds && !settings.can_truncate() {
        let message = format!(
            "{} has no TRUNCATE message: when a table is sent again after DDL or lost changes, consumers keep rows that the source \
             no longer has",
            settings.format.name()
        );
        return PrecheckItem {
            status: PrecheckStatus::Warning,
            action: "Choose another format or encoding, or set `incremental.rebuild: ask` and `incremental.lost_changes: stop`."
                .to_owned(),
            ..PrecheckItem::passed(key, PrecheckSide::Destination, message)
        };
    }
    if refused.is_empty() {
        return PrecheckItem::passed(
            key,
            PrecheckSide::Destination,
            format!("{} can hold every column", settings.format.name()),
        );
    }
    let failure = Failure::new(codes::message::TABLE, listed(&refused));
    PrecheckItem::failed(
        key,
        PrecheckSide::Destination,
        &failure,
        "Leave the columns out with `omit_columns`, or choose another format.",
    )
}
