//! The flat form of change events, as the transformation `ExtractNewRecordState` writes it.

use super::{
    envelope::{self, MemberValue},
    message::write_struct,
};
use crate::{
    Change, ChangeMetadata, CodecError, DbType, EncodeOutcome, Encoder, Encoding, Format, MessageSettings,
    TablePlan,
    connect::{MessageSchemas, Schema, SchemaKind, ValueWriter, avro_name},
    format::{
        EnvelopeInput, EnvelopeResult, RowImages,
        upstream::{MessagePart, head},
    },
    json,
};

/// The settings of `ExtractNewRecordState`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FlatSettings {
    /// `delete.tombstone.handling.mode`.
    pub deletes: DeleteMode,
    /// `add.fields`.
    pub fields: Vec<AddedMember>,
    /// `add.headers`.
    pub headers: Vec<AddedMember>,
}

/// The messages about a deleted row.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DeleteMode {
    /// A value that is null: in JSON the text `null`, and in Avro a tombstone.
    #[default]
    Tombstone,
    /// None.
    Drop,
    /// The old row, with `__deleted`.
    Rewrite,
    /// As `Rewrite`, and then a tombstone.
    RewriteWithTombstone,
    /// A tombstone.
    DeleteToTombstone,
}

impl FlatSettings {
    /// The field that marks a deleted row.
    pub const DELETED_FIELD: &'static str = "__deleted";

    /// Whether rows have [`Self::DELETED_FIELD`].
    pub fn marks_deletes(&self) -> bool {
        matches!(
            self.deletes,
            DeleteMode::Rewrite | DeleteMode::RewriteWithTombstone
        )
    }

    /// The names of the added fields that hold the operation.
    pub fn operation_fields(&self) -> impl Iterator<Item = &str> {
        let operations = self.fields.iter().filter(|added| added.path == "op");
        operations.map(|added| added.name.as_str())
    }
}

/// A member of the envelope that is added to a row or to its headers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddedMember {
    /// The name of the field or header.
    pub name: String,
    /// Such as `op` or `source.table`.
    path: String,
    /// `"name":`
    label: Vec<u8>,
}

impl AddedMember {
    /// Parses `MEMBER` or `MEMBER:NAME`. `None` unless some connector's envelope has the member.
    pub fn parse(prefix: &str, text: &str) -> Option<Self> {
        let text = text.trim();
        let (member, name) = match text.split_once(':') {
            Some((_, name)) if name.is_empty() || name.contains(':') => return None,
            Some((member, name)) => (member, format!("{prefix}{name}")),
            None => (text, format!("{prefix}{}", text.replace('.', "_"))),
        };
        let path = match member {
            "op" | "source.op" => "op".to_owned(),
            "ts_ms" | "ts_us" | "ts_ns" => member.to_owned(),
            "id" | "total_order" | "data_collection_order" => format!("transaction.{member}"),
            _ if member.contains('.') => member.to_owned(),
            _ => format!("source.{member}"),
        };
        let mut label = Vec::new();
        json::string(&name, &mut label);
        label.push(b':');
        let added = Self { name, path, label };
        let has_it = |db_type: DbType| {
            added
                .schema(&MessageSettings::new(Format::Debezium, db_type))
                .is_some()
        };
        let is_known = has_it(DbType::Mysql) || has_it(DbType::Postgresql);
        is_known.then_some(added)
    }

    /// `None` if the connector's envelope lacks the member, which is then left out.
    fn schema(&self, settings: &MessageSettings) -> Option<Schema> {
        let (parent, member) = match self.path.split_once('.') {
            None if self.path == "op" => return Some(Schema::new(SchemaKind::Text).optional(true)),
            None => return Some(Schema::new(SchemaKind::Int64).optional(true)),
            Some(("source", member)) => (envelope::source_schema(settings), member),
            Some(("transaction", member)) => (envelope::transaction_schema(), member),
            Some(_) => return None,
        };
        let SchemaKind::Struct(fields) = parent.kind else {
            return None;
        };
        let (_, schema) = fields.into_iter().find(|(name, _)| name == member)?;
        Some(schema.without_default().optional(true))
    }
}

/// The schemas of the fields that follow the columns.
fn added_fields(flat: &FlatSettings, settings: &MessageSettings) -> Vec<(String, Schema)> {
    let text = Schema::new(SchemaKind::Text).optional(true);
    let deleted = flat
        .marks_deletes()
        .then(|| (FlatSettings::DELETED_FIELD.to_owned(), text));
    let added = flat
        .fields
        .iter()
        .filter_map(|added| Some((added.name.clone(), added.schema(settings)?)));
    deleted.into_iter().chain(added).collect()
}

/// Refuses a table of which a row would have two fields of one name.
pub(crate) fn check_names(plan: &TablePlan, settings: &MessageSettings) -> Result<(), CodecError> {
    let Some(flat) = settings.flat() else {
        return Ok(());
    };
    let spelled = |name: &str| match settings.encoding {
        Encoding::Avro => avro_name(name),
        Encoding::Json => name.to_owned(),
    };
    let mut names: Vec<String> = plan.sent().map(|c| spelled(&c.column.name)).collect();
    for (name, _) in added_fields(flat, settings) {
        if names.contains(&spelled(&name)) {
            return Err(CodecError::Setting(format!(
                "{}: flat rows would have the field `{name}` twice; give the added field another name",
                plan.name()
            )));
        }
        names.push(spelled(&name));
    }
    Ok(())
}

/// The schema of flat values, given that of the envelope's rows.
pub(super) fn value_schema(mut row: Schema, flat: &FlatSettings, settings: &MessageSettings) -> Schema {
    if let SchemaKind::Struct(fields) = &mut row.kind {
        fields.extend(added_fields(flat, settings));
    }
    row.optional(false)
}

/// Appends the flat value of a change. A tombstone is a message without bytes.
pub(super) fn value(
    input: &EnvelopeInput<'_>,
    flat: &FlatSettings,
    images: &RowImages<'_>,
    out: &mut Vec<u8>,
) -> EnvelopeResult {
    let (table, is_delete) = (images.table, images.after.is_none());
    let Some(row) = images.latest() else {
        return Ok(EncodeOutcome::Nothing);
    };
    if is_delete && !flat.marks_deletes() {
        match (flat.deletes, table.encoding) {
            (DeleteMode::Drop, _) => return Ok(EncodeOutcome::Nothing),
            (DeleteMode::Tombstone, Encoding::Json) => null_value(table.schemas.as_ref(), out),
            _ => {}
        }
        return Ok(EncodeOutcome::Message);
    }
    let wrapped = head(table, MessagePart::Value, out);
    let mut writer = ValueWriter::new(out, table.encoding);
    writer.in_snapshot = images.full;
    write_struct(table, table.sent(), row, !is_delete, &mut writer)?;
    if !writer.is_avro() {
        // The closing brace: more fields follow.
        writer.out.pop();
    }
    if flat.marks_deletes() {
        writer.field(b"\"__deleted\":");
        writer.some();
        writer.text(if is_delete { "true" } else { "false" });
    }
    for added in &flat.fields {
        let Some(value) = envelope::member(input, images, &added.path) else {
            continue;
        };
        writer.field(&added.label);
        match value {
            MemberValue::Null => writer.null(),
            MemberValue::Text(text) => {
                writer.some();
                writer.text(&text);
            }
            MemberValue::Integer(number) => {
                writer.some();
                writer.integer(number);
            }
        }
    }
    writer.close();
    if wrapped {
        out.push(b'}');
    }
    Ok(EncodeOutcome::Message)
}

/// `JsonConverter` writes a null that has a schema as text.
fn null_value(schemas: Option<&MessageSchemas>, out: &mut Vec<u8>) {
    match schemas.filter(|schemas| !schemas.value.is_empty()) {
        Some(schemas) => {
            json::raw("{\"schema\":", out);
            json::raw(&schemas.null_value, out);
            json::raw(",\"payload\":null}", out);
        }
        None => json::raw("null", out),
    }
}

impl Encoder {
    /// The value of each of [`FlatSettings::headers`] for a change; `None` for a member that is null or missing.
    pub fn added_headers(&self, change: &Change<'_>, metadata: &ChangeMetadata<'_>) -> Vec<Option<String>> {
        let settings = self.settings();
        let (Some(flat), Some(images)) = (settings.flat(), RowImages::from_change(change)) else {
            return Vec::new();
        };
        let input = EnvelopeInput {
            settings,
            metadata,
            change,
        };
        let text = |added: &AddedMember| match envelope::member(&input, &images, &added.path)? {
            MemberValue::Null => None,
            MemberValue::Text(text) => Some(text.into_owned()),
            MemberValue::Integer(number) => Some(number.to_string()),
        };
        flat.headers.iter().map(text).collect()
    }
}
