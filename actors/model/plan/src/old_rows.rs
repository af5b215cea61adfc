//! Derives from a spec which old values the source must log.

use oms_codec::Format;
use oms_core::{OldRowNeeds, TableNameMapping};
use oms_proto::{
    meta::SelectedObject,
    v1::{Connection, ProjectSpec},
};

use crate::{MessageOrigin, message_options, message_settings, published_tables, table_name, transforms};

/// The project's requirements for before images. `destination` is the connection of its destination.
pub fn old_row_needs(
    spec: &ProjectSpec,
    selection: &[SelectedObject],
    destination: Option<&Connection>,
) -> OldRowNeeds {
    let mut needs = OldRowNeeds {
        whole_rows: spec.conflicts.is_some(),
        for_messages: spec.publishes(),
        ..OldRowNeeds::default()
    };
    for (table, shape) in transforms(spec, selection) {
        let read = shape.columns_read();
        if read.is_empty() {
            continue;
        }
        // An update that enters a filter becomes an insert, whose message must have all values.
        if needs.for_messages && shape.filter.is_some() {
            needs.tables.push(table);
        } else {
            needs.columns.push((table, read));
        }
    }
    let Some(options) = message_options(spec) else {
        return needs;
    };
    // Old brokers drop the header that distinguishes a value that was not logged from NULL.
    let has_headers = destination.is_none_or(|connection| connection.broker_version.is_empty());
    let settings = message_settings(&options, &MessageOrigin::default());
    needs.whole_rows |= !has_headers || settings.needs_old_rows();
    // OMS's consumers get the whole old row where the project may ask for it.
    needs.whole_rows |= matches!(settings.format, Format::Default | Format::DefaultWithSchema)
        && spec.incremental.is_some_and(|i| i.set_replica_identity);
    let mapping = |object: &SelectedObject| {
        Some(TableNameMapping {
            source: table_name(object.source.as_ref()?),
            destination: table_name(object.destination.as_ref()?),
        })
    };
    let mappings = selection.iter().filter(|o| !o.view).filter_map(mapping).collect();
    match published_tables(&options, mappings) {
        Ok(tables) => {
            let keyed = tables.into_iter().filter(|table| !table.key_columns.is_empty());
            needs
                .columns
                .extend(keyed.map(|table| (table.source, table.key_columns)));
        }
        Err(_) => needs.whole_rows = true,
    }
    needs
}

#[cfg(test)]
mod tests {
    use oms_proto::v1::{KafkaOptions, MessageFormat};

    use super::*;

    #[test]
    fn only_some_formats_and_brokers_need_whole_rows() {
        let is_whole = |format: MessageFormat, broker_version: &str| {
            let spec = ProjectSpec {
                kafka: Some(KafkaOptions {
                    format: format as i32,
                    ..Default::default()
                }),
                ..Default::default()
            };
            let connection = Connection {
                broker_version: broker_version.to_owned(),
                ..Default::default()
            };
            old_row_needs(&spec, &[], Some(&connection)).whole_rows
        };
        assert!(!is_whole(MessageFormat::Default, ""));
        assert!(is_whole(MessageFormat::Shareplex, "") && is_whole(MessageFormat::Canal, "0.10"));
        assert!(!is_whole(MessageFormat::Canal, "") && !is_whole(MessageFormat::Debezium, ""));
        assert!(old_row_needs(&ProjectSpec::default(), &[], None).is_empty());
    }
}
