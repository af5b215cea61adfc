//! Builds the Kafka Connect schemas of a table's message keys and values.

use std::collections::BTreeSet;

use oms_core::{Column, ColumnType, TableName};

use super::schema::{DECIMAL, SCALE, Schema, SchemaKind};

/// The serialized key and value schemas of a table's messages.
#[derive(Debug, Default)]
pub(crate) struct MessageSchemas {
    /// The key schema; empty if the table has none.
    pub(crate) key: String,
    /// The value schema.
    pub(crate) value: String,
    /// The schema of the null that stands for a deleted row among flat messages in JSON.
    pub(crate) null_value: String,
}

impl MessageSchemas {
    /// For the `schema` beside a payload in JSON.
    pub(crate) fn json(key: Option<&Schema>, value: &Schema) -> Self {
        Self::written(key, value, |schema, out| schema.json(None, out))
    }

    /// For a registry.
    pub(crate) fn avro(key: Option<&Schema>, value: &Schema) -> Self {
        Self::written(key, value, |schema, out| schema.avro(&mut BTreeSet::new(), out))
    }

    fn written(key: Option<&Schema>, value: &Schema, write: impl Fn(&Schema, &mut Vec<u8>)) -> Self {
        let text = |schema: &Schema| {
            let mut out = Vec::new();
            write(schema, &mut out);
            String::from_utf8(out).unwrap_or_default()
        };
        Self {
            key: key.map(text).unwrap_or_default(),
            value: text(value),
            null_value: String::new(),
        }
    }

    /// The schema of a table's message keys. `server` is what Debezium calls the topic prefix.
    pub(crate) fn key_of<'a>(
        server: &str,
        table: &TableName,
        columns: impl Iterator<Item = &'a Column>,
    ) -> Schema {
        let name = format!("{server}.{}.{}.Key", table.database, table.table);
        Schema::named(SchemaKind::Struct(fields(columns)), name, None)
    }

    /// The schema of a table's message values, for the connector of this name.
    pub(crate) fn value_of<'a>(
        server: &str,
        connector: &str,
        table: &TableName,
        columns: impl Iterator<Item = &'a Column>,
    ) -> Schema {
        let prefix = format!("{server}.{}.{}", table.database, table.table);
        let row = Schema::named(
            SchemaKind::Struct(fields(columns)),
            format!("{prefix}.Value"),
            None,
        )
        .optional(true);
        let envelope = vec![
            field("before", row.clone()),
            field("after", row),
            field("source", source_schema(connector)),
            field("transaction", transaction_schema()),
            field("op", plain(SchemaKind::Text)),
            field("ts_ms", maybe(SchemaKind::Int64)),
            field("ts_us", maybe(SchemaKind::Int64)),
            field("ts_ns", maybe(SchemaKind::Int64)),
        ];
        Schema::named(
            SchemaKind::Struct(envelope),
            format!("{prefix}.Envelope"),
            Some(2),
        )
    }
}

fn plain(kind: SchemaKind) -> Schema {
    Schema::new(kind)
}

fn maybe(kind: SchemaKind) -> Schema {
    Schema::new(kind).optional(true)
}

fn field(name: &str, schema: Schema) -> (String, Schema) {
    (name.to_owned(), schema)
}

/// The schema of `source` in the connectors that read a binary log.
pub(crate) fn source_schema(connector: &str) -> Schema {
    let marks = "true,first,first_in_data_collection,last_in_data_collection,last,false,incremental";
    let source = vec![
        field("version", plain(SchemaKind::Text)),
        field("connector", plain(SchemaKind::Text)),
        field("name", plain(SchemaKind::Text)),
        field("ts_ms", plain(SchemaKind::Int64)),
        field(
            "snapshot",
            Schema::named(SchemaKind::Text, "io.debezium.data.Enum", Some(1))
                .optional(true)
                .with("allowed", marks)
                .or_else("false"),
        ),
        field("db", plain(SchemaKind::Text)),
        field("sequence", maybe(SchemaKind::Text)),
        field("ts_us", maybe(SchemaKind::Int64)),
        field("ts_ns", maybe(SchemaKind::Int64)),
        field("table", maybe(SchemaKind::Text)),
        field("server_id", plain(SchemaKind::Int64)),
        field("gtid", maybe(SchemaKind::Text)),
        field("file", plain(SchemaKind::Text)),
        field("pos", plain(SchemaKind::Int64)),
        field("row", plain(SchemaKind::Int32)),
        field("thread", maybe(SchemaKind::Int64)),
        field("query", maybe(SchemaKind::Text)),
    ];
    Schema::named(
        SchemaKind::Struct(source),
        format!("io.debezium.connector.{connector}.Source"),
        Some(1),
    )
}

pub(crate) fn transaction_schema() -> Schema {
    let transaction = vec![
        field("id", plain(SchemaKind::Text)),
        field("total_order", plain(SchemaKind::Int64)),
        field("data_collection_order", plain(SchemaKind::Int64)),
    ];
    Schema::named(SchemaKind::Struct(transaction), "event.block", Some(1)).optional(true)
}

fn fields<'a>(columns: impl Iterator<Item = &'a Column>) -> Vec<(String, Schema)> {
    columns
        .map(|c| (c.name.clone(), column_schema(&c.ty).optional(c.nullable)))
        .collect()
}

/// Debezium's default schema for a column: exact numbers, times as fine as the column's.
pub(crate) fn column_schema(ty: &ColumnType) -> Schema {
    let of = Schema::new;
    let meaning = |kind, name: &str| Schema::named(kind, name, Some(1));
    match ty {
        ColumnType::Integer { bytes: 1, .. }
        | ColumnType::Integer {
            bytes: 2,
            unsigned: false,
        } => of(SchemaKind::Int16),
        ColumnType::Integer { bytes: 2 | 3, .. }
        | ColumnType::Integer {
            bytes: 4,
            unsigned: false,
        } => of(SchemaKind::Int32),
        ColumnType::Integer { .. } => of(SchemaKind::Int64),
        ColumnType::Year => meaning(SchemaKind::Int32, "io.debezium.time.Year"),
        ColumnType::Float => of(SchemaKind::Float),
        ColumnType::Double => of(SchemaKind::Double),
        ColumnType::Decimal { precision, scale, .. } => meaning(SchemaKind::Bytes, DECIMAL)
            .with(SCALE, scale.to_string())
            .with("connect.decimal.precision", precision.to_string()),
        ColumnType::Bit { bits: 1 } => of(SchemaKind::Boolean),
        ColumnType::Bit { bits } => {
            meaning(SchemaKind::Bytes, "io.debezium.data.Bits").with("length", bits.to_string())
        }
        ColumnType::Char { .. }
        | ColumnType::VarChar { .. }
        | ColumnType::Text { .. }
        | ColumnType::Inet4
        | ColumnType::Inet6 => of(SchemaKind::Text),
        ColumnType::Binary { .. } | ColumnType::VarBinary { .. } | ColumnType::Blob { .. } => {
            of(SchemaKind::Bytes)
        }
        ColumnType::Enum { members, .. } => {
            meaning(SchemaKind::Text, "io.debezium.data.Enum").with("allowed", allowed(members))
        }
        ColumnType::Set { members, .. } => {
            meaning(SchemaKind::Text, "io.debezium.data.EnumSet").with("allowed", allowed(members))
        }
        ColumnType::Date => meaning(SchemaKind::Int32, "io.debezium.time.Date"),
        ColumnType::Time { .. } => meaning(SchemaKind::Int64, "io.debezium.time.MicroTime"),
        ColumnType::DateTime { fraction: 0..=3 } => meaning(SchemaKind::Int64, "io.debezium.time.Timestamp"),
        ColumnType::DateTime { .. } => meaning(SchemaKind::Int64, "io.debezium.time.MicroTimestamp"),
        ColumnType::Timestamp { .. } => meaning(SchemaKind::Text, "io.debezium.time.ZonedTimestamp"),
        ColumnType::Json => meaning(SchemaKind::Text, "io.debezium.data.Json"),
        ColumnType::Uuid => meaning(SchemaKind::Text, "io.debezium.data.Uuid"),
        ColumnType::Geometry { kind } if is_point(kind) => {
            let fields = vec![
                ("x".to_owned(), of(SchemaKind::Double)),
                ("y".to_owned(), of(SchemaKind::Double)),
                ("wkb".to_owned(), of(SchemaKind::Bytes).optional(true)),
                ("srid".to_owned(), of(SchemaKind::Int32).optional(true)),
            ];
            meaning(SchemaKind::Struct(fields), "io.debezium.data.geometry.Point")
                .documented("Geometry (POINT)")
        }
        ColumnType::Geometry { .. } => {
            let fields = vec![
                ("wkb".to_owned(), of(SchemaKind::Bytes)),
                ("srid".to_owned(), of(SchemaKind::Int32).optional(true)),
            ];
            meaning(SchemaKind::Struct(fields), "io.debezium.data.geometry.Geometry").documented("Geometry")
        }
    }
}

/// Whether a geometry column holds points only, which have a form of their own.
pub(crate) fn is_point(kind: &str) -> bool {
    kind.eq_ignore_ascii_case("point")
}

/// The members in one text: what separates them is escaped in them.
fn allowed(members: &[String]) -> String {
    let escaped: Vec<_> = members
        .iter()
        .map(|m| m.replace('\\', "\\\\").replace(',', "\\,"))
        .collect();
    escaped.join(",")
}
