//! Builds the preview's notes on where a PostgreSQL table's messages differ from Debezium's, or from its rows.

use oms_core::{Column, PostgresColumn, PostgresType, TableSchema};

use super::{scalar::ScalarForm, types};
use crate::{
    Encoder,
    debezium3::{DebeziumSettings, DecimalMode},
};

/// The notes about a table in the dialect `debezium_3`; none unless it is PostgreSQL's.
pub fn postgres_notes(table: &TableSchema, settings: &DebeziumSettings) -> Vec<String> {
    let form = |ty: &PostgresType| types::scalar(ty, settings).map(|(_, form)| form);
    let mut notes = Vec::new();
    let mut note = |applies: &dyn Fn(&PostgresColumn) -> bool, text: &str| {
        let is_named = |column: &&Column| column.declared.postgres.as_deref().is_some_and(applies);
        let names = table.columns.iter().filter(is_named);
        let names: Vec<String> = names.map(|column| format!("`{}`", column.name)).collect();
        if !names.is_empty() {
            notes.push(format!("{}: {text}", names.join(", ")));
        }
    };
    let header = Encoder::REPLACED_HEADER;
    note(
        &|c| form(&c.ty).is_none() && c.ty.name != "sparsevec",
        "Debezium leaves out this type; it is sent as PostgreSQL's text, unless `omit_columns` names the column",
    );
    note(
        &|c| c.ty.name == "sparsevec",
        "it is sent as PostgreSQL's text, not as Debezium's struct",
    );
    note(
        &|c| c.ty.is_array && form(&c.ty).is_some() && !types::has_array_mapping(&c.ty),
        "Debezium sends no values of this array type; they are sent, unless `omit_columns` names the column",
    );
    note(
        &|c| c.ty.is_array && !types::has_optional_elements(&c.ty),
        &format!(
            "Debezium's schema allows no NULL element; such an array is sent as NULL or empty, and named in the header {header}"
        ),
    );
    note(
        &|c| {
            matches!(
                form(&c.ty),
                Some(ScalarForm::Decimal {
                    mode: DecimalMode::Precise,
                    ..
                })
            )
        },
        &format!(
            "NaN and infinities are sent as NULL, the default or 0, and named in the header {header}; \
             `kafka.debezium.decimal_handling: string` keeps them"
        ),
    );
    note(
        &|c| c.key_part.is_some(),
        "messages have this primary key, as Debezium's do; if it is deferrable and rows exchange keys in one transaction, \
         a delete can follow the new row of its key",
    );
    let mut declared = table
        .columns
        .iter()
        .filter_map(|c| c.declared.postgres.as_deref());
    if declared.any(|column| column.is_partitioned) {
        notes.push(
            "its partitions share one topic, as with Debezium's `publish.via.partition.root: true`"
                .to_owned(),
        );
    }
    notes
}

/// The server's text of an example value, where the column's [`oms_core::ColumnType`] does not determine its form.
pub fn postgres_example(ty: &PostgresType) -> Option<&'static str> {
    if ty.is_array {
        return Some("{}");
    }
    match types::scalar(ty, &DebeziumSettings::default())?.1 {
        form @ (ScalarForm::Decimal { .. }
        | ScalarForm::ZonedTime
        | ScalarForm::Interval(_)
        | ScalarForm::Bits
        | ScalarForm::Hstore
        | ScalarForm::Point
        | ScalarForm::Geometry
        | ScalarForm::Vector { .. }) => Some(form.zero_text()),
        _ => None,
    }
}
