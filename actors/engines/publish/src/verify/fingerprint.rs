//! Reduces a row of the source or of a message to its key and a hash of each value.
//!
//! A source row is encoded as the project would send it and then read like any message, so no type needs a decoder.

use std::{
    borrow::Cow,
    collections::HashMap,
    hash::{BuildHasher as _, RandomState},
    sync::Arc,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use oms_codec::{Change, ChangeMetadata, DbType, Dialect, Encoder, Format, MessageSettings, TablePlan};
use oms_core::{Column, ColumnType, Failure, Row, RowBuilder, TablePair, TableSchema, Value, codes};
use oms_schema::{ColumnDefinition, constant_default};

use super::{
    avro::AvroSchema,
    column_history::ColumnHistory,
    decoder::{SchemaCache, json_text},
    envelope::{MessageEffect, MessageEnvelope},
    fold::MessagePlace,
    json_object::JsonObject,
    units::ColumnUnits,
};
use crate::example::example_row;

/// The hash of a value that the source did not log. No value has it.
pub(super) const UNCHANGED: u64 = 0;
/// Separates the values of a key. JSON escapes it.
pub(super) const KEY_SEPARATOR: &str = "\u{1}";

/// A row as it is compared.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct RowFingerprint {
    /// A hash of the table and the key; of all values if the table has no key.
    pub(super) identity: u128,
    /// The JSON texts of the key's values.
    pub(super) key: String,
    /// A hash of each value; none if the table has no key.
    pub(super) cells: Vec<u64>,
}

/// Removes from a value's text what differs between snapshot rows and changes, or after its column was widened.
#[derive(Clone, Copy, Debug)]
enum NormalForm {
    Exact,
    /// Without quotes, and without zeros at the end of a fraction.
    Number,
    /// Without leading zeros.
    HexBits,
    Base64Bits,
    /// A JSON document in a string, without the spaces between its tokens.
    CompactJson,
}

impl NormalForm {
    fn for_type(ty: &ColumnType, settings: &MessageSettings) -> Self {
        match ty {
            ColumnType::Integer { .. }
            | ColumnType::Decimal { .. }
            | ColumnType::Time { .. }
            | ColumnType::DateTime { .. }
            | ColumnType::Timestamp { .. } => Self::Number,
            ColumnType::Bit { .. } if settings.dialect == Dialect::Oms => match settings.format {
                Format::Debezium | Format::DebeziumFlatten | Format::DebeziumSmt => Self::HexBits,
                _ => Self::Base64Bits,
            },
            ColumnType::Json if settings.is_debezium_3() => Self::CompactJson,
            _ => Self::Exact,
        }
    }

    fn apply(self, text: &str) -> Cow<'_, str> {
        let bare = text.trim_matches('"');
        match self {
            _ if text == "null" => text.into(),
            Self::Exact => text.into(),
            Self::Number if bare.starts_with("0E-") => "0".into(),
            // Base64 can spell `null`.
            Self::Number if bare == "null" => text.into(),
            Self::Number => {
                let Some((whole, fraction)) = bare.split_once('.') else {
                    return bare.into();
                };
                let digits = fraction.bytes().take_while(u8::is_ascii_digit).count();
                let (digits, rest) = fraction.split_at(digits);
                let digits = digits.trim_end_matches('0');
                let point = if digits.is_empty() { "" } else { "." };
                format!("{whole}{point}{digits}{rest}").into()
            }
            Self::CompactJson => match serde_json::from_str::<String>(text) {
                // The quotes keep the document `null` apart from NULL.
                Ok(document) => format!("\"{}\"", oms_codec::compact_json(&document)).into(),
                Err(_) => text.into(),
            },
            Self::HexBits => format!("0x{}", bare.trim_start_matches('0')).into(),
            Self::Base64Bits => match STANDARD.decode(bare) {
                Ok(bytes) if bytes.len() <= 8 => {
                    let bits = bytes
                        .iter()
                        .fold(0u64, |bits, byte| (bits << 8) | u64::from(*byte));
                    bits.to_string().into()
                }
                _ => text.into(),
            },
        }
    }
}

/// The texts of a zero YEAR or TIMESTAMP in a change and in a snapshot row, which Debezium's MySQL connector spells differently.
fn zero_texts(table: &TableSchema, column: &Column, settings: &MessageSettings) -> Option<[String; 2]> {
    let zero = match column.ty {
        _ if !settings.is_debezium_3() || settings.db_type == DbType::Postgresql => return None,
        ColumnType::Year => Value::Year(0),
        ColumnType::Timestamp { .. } => Value::Timestamp(0),
        _ => return None,
    };
    let alone = TableSchema {
        columns: vec![column.clone()].into(),
        keys: Vec::new(),
        ..table.clone()
    };
    let table = &TablePlan::new(Arc::new(alone), settings, None, &[]).ok()?;
    let avro = table
        .avro_schemas()
        .and_then(|schemas| AvroSchema::parse(schemas.value));
    let (encoder, row) = (
        Encoder::new(settings.clone()).ok()?,
        &RowBuilder::build([zero].into_iter()).ok()?,
    );
    let text_of = |change: Change<'_>| -> Option<String> {
        let mut message = Vec::new();
        let _ = encoder
            .encode(&change, &ChangeMetadata::default(), &mut message)
            .ok()?;
        let text = json_text(&message, avro.as_ref())?;
        let envelope = MessageEnvelope::read(settings, &text)?;
        let MessageEffect::Row { after, .. } = &envelope.effect else {
            return None;
        };
        let (_, value) = after.as_ref()?.0.first()?;
        Some((*value).to_owned())
    };
    let texts = [
        text_of(Change::Insert { table, after: row })?,
        text_of(Change::Full { table, row })?,
    ];
    (texts[0] != texts[1]).then_some(texts)
}

/// Makes the fingerprints of a table's rows, in its present columns.
pub(super) struct TableFingerprints {
    pub(super) source: Arc<TableSchema>,
    encoder: Encoder,
    plan: TablePlan,
    avro: Option<AvroSchema>,
    hasher: RandomState,
    /// Columns by their names in messages.
    columns: HashMap<String, usize>,
    forms: Vec<NormalForm>,
    key: Option<Vec<usize>>,
    /// By column and partition: the offset of the DDL message that added the column, and the value that it gives earlier rows.
    defaults: HashMap<(usize, u32), (u64, String)>,
    /// The columns whose NULL is sent as their default.
    defaulted: Vec<usize>,
    /// For each column, the texts of its zero value in a change and in a snapshot row, if they differ.
    zeros: Vec<Option<[String; 2]>>,
    /// Whether the project sends substitutes for values that no message can hold.
    pub(super) replaces_invalid_values: bool,
}

impl TableFingerprints {
    pub(super) fn new(
        pair: &TablePair,
        settings: &MessageSettings,
        key_columns: &[String],
        hasher: RandomState,
    ) -> Result<Self, Failure> {
        let mut schema = TableSchema::clone(&pair.source);
        schema.name = pair.destination.name.clone();
        let plan = TablePlan::new(Arc::new(schema), settings, None, key_columns)?;
        let avro = plan
            .avro_schemas()
            .and_then(|schemas| AvroSchema::parse(schemas.value));
        let columns = &pair.source.columns;
        let names = match &avro {
            Some(schema) => schema.columns.clone(),
            None => columns.iter().map(|column| column.name.clone()).collect(),
        };
        Ok(Self {
            source: pair.source.clone(),
            encoder: Encoder::new(settings.clone())?,
            defaulted: plan.defaulted_columns().map(|(index, _)| index).collect(),
            zeros: columns
                .iter()
                .map(|column| zero_texts(&pair.source, column, settings))
                .collect(),
            plan,
            avro,
            hasher,
            columns: names.into_iter().zip(0..columns.len()).collect(),
            forms: columns
                .iter()
                .map(|c| NormalForm::for_type(&c.ty, settings))
                .collect(),
            // Debezium's key of a message can be one by which replication finds no rows, and consumers go by it.
            key: pair
                .source
                .declared_key()
                .filter(|_| key_columns.is_empty())
                .or_else(|| pair.source.row_key_columns()),
            defaults: HashMap::new(),
            replaces_invalid_values: false,
        })
    }

    pub(super) fn has_key(&self) -> bool {
        self.key.is_some()
    }

    /// A column that is NULL in this source row, and has its default in messages.
    pub(super) fn hidden_null(&self, row: &Row) -> Option<&str> {
        let index = self
            .defaulted
            .iter()
            .find(|index| matches!(row.get(**index), Value::Null))?;
        Some(self.source.columns.get(*index)?.name.as_str())
    }

    /// The names of the key's columns.
    pub(super) fn key_names(&self) -> Vec<String> {
        let columns = self
            .key
            .iter()
            .flatten()
            .filter_map(|i| self.source.columns.get(*i));
        columns.map(|column| column.name.clone()).collect()
    }

    /// Learns the values that the topic's DDL messages give earlier rows. The source's catalog is not asked: no consumer sees it.
    pub(super) fn learn_defaults(&mut self, history: &ColumnHistory, schemas: &mut SchemaCache) {
        for (place, name, definition) in history.added_columns() {
            if let Some(&index) = self.columns.get(&name)
                && let Some(text) = self.default_text(index, definition, schemas)
            {
                self.defaults
                    .insert((index, place.partition), (place.offset, text));
            }
        }
    }

    /// The normalized value that adding a column gives existing rows, if that is a plain constant.
    fn default_text(
        &self,
        index: usize,
        added: &ColumnDefinition,
        schemas: &mut SchemaCache,
    ) -> Option<String> {
        let ty = &self.source.columns.get(index)?.ty;
        let constant = constant_default(added, ty);
        let value = match (&constant, ty) {
            (Some(row), _) => row.get(0),
            _ if added.default.is_some() || added.auto_increment || added.generated.is_some() => return None,
            (None, ColumnType::Integer { unsigned: true, .. }) => Value::UInt(0),
            (None, ColumnType::Integer { .. }) => Value::Int(0),
            (None, ColumnType::Char { .. } | ColumnType::VarChar { .. } | ColumnType::Text { .. }) => {
                Value::Text(b"")
            }
            _ => return None,
        };

        let example = example_row(&self.source).ok()?;
        let values = (0..example.len()).map(|at| if at == index { value } else { example.get(at) });
        let row = RowBuilder::build(values).ok()?;
        self.texts_of(&row, schemas).ok()?.into_iter().nth(index)
    }

    /// The value of a column that a message lacks.
    fn missing_text(&self, index: usize, place: MessagePlace) -> &str {
        match self.defaults.get(&(index, place.partition)) {
            Some((added_at, text)) if place.offset < *added_at => text,
            _ => "null",
        }
    }

    /// The normalized values of a source row, as a message would have them.
    fn texts_of(&self, row: &Row, schemas: &mut SchemaCache) -> Result<Vec<String>, Failure> {
        let (mut message, table) = (Vec::new(), &self.plan);
        let change = Change::Insert { table, after: row };
        let metadata = ChangeMetadata::default();
        let _ = match self.encoder.encode(&change, &metadata, &mut message) {
            Err(_) if self.replaces_invalid_values => {
                self.encoder.encode_replacing(&change, &metadata, &mut message)?.0
            }
            encoded => encoded?,
        };
        let mut read = || {
            let text = json_text(&message, self.avro.as_ref())?;
            let envelope = MessageEnvelope::read(self.encoder.settings(), &text)?;
            let MessageEffect::Row { after, .. } = &envelope.effect else {
                return None;
            };
            let texts = self.texts(after.as_ref()?, &schemas.units(envelope.schema));
            texts.into_iter().collect::<Option<Vec<String>>>()
        };
        read().ok_or_else(|| {
            let detail = format!("{}: a row's own message cannot be read back", self.source.name);
            Failure::new(codes::verify::INTERNAL, detail)
        })
    }

    /// The normalized values of an image, by column. Members that are no column are left out.
    fn texts(&self, image: &JsonObject<'_>, units: &ColumnUnits) -> Vec<Option<String>> {
        let mut texts = vec![None; self.forms.len()];
        for (name, text) in &image.0 {
            let Some(&index) = self.columns.get(name) else {
                continue;
            };
            let text: &str = match self.zeros.get(index) {
                Some(Some([in_change, in_snapshot])) if in_change.as_str() == *text => in_snapshot,
                _ => text,
            };
            let absolute = units.get(name).and_then(|unit| unit.absolute(text));
            if let (Some(slot), Some(form)) = (texts.get_mut(index), self.forms.get(index)) {
                *slot = Some(form.apply(absolute.as_deref().unwrap_or(text)).into_owned());
            }
        }
        texts
    }

    /// The members of an image that are no column, and the columns that it lacks. `None` unless there are both.
    pub(super) fn other_columns<'i>(&self, image: &'i JsonObject<'_>) -> Option<(Vec<&'i str>, Vec<usize>)> {
        let names = image.0.iter().map(|(name, _)| name.as_str());
        // Formats begin the names of their own members with two underscores.
        let others: Vec<&str> = names
            .filter(|name| !self.columns.contains_key(*name) && !name.starts_with("__"))
            .collect();
        if others.is_empty() {
            return None;
        }
        let absent = self.columns.iter().filter(|(name, _)| image.get(name).is_none());
        let lacking: Vec<usize> = absent.map(|(_, index)| *index).collect();
        (!lacking.is_empty()).then_some((others, lacking))
    }

    /// The fingerprint of a source row.
    pub(super) fn of_row(&self, row: &Row, schemas: &mut SchemaCache) -> Result<RowFingerprint, Failure> {
        Ok(self.fingerprint(&self.texts_of(row, schemas)?))
    }

    /// The fingerprint of a message's image. `unchanged` is the header that lists the columns without a logged value.
    /// `None` if the image lacks a column of the key.
    pub(super) fn of_image(
        &self,
        image: &JsonObject<'_>,
        units: &ColumnUnits,
        place: MessagePlace,
        unchanged: Option<&str>,
    ) -> Option<RowFingerprint> {
        let texts = self.texts(image, units);
        let is_known = |index: &usize| matches!(texts.get(*index), Some(Some(text)) if text != "null");
        if !self.key.iter().flatten().all(is_known) {
            return None;
        }
        let texts: Vec<String> = (0..)
            .zip(texts)
            .map(|(index, text)| text.unwrap_or_else(|| self.missing_text(index, place).to_owned()))
            .collect();
        let mut fingerprint = self.fingerprint(&texts);
        for name in unchanged.into_iter().flat_map(|names| names.split(',')) {
            let index = self.source.column_index(name);
            if let Some(cell) = index.and_then(|index| fingerprint.cells.get_mut(index)) {
                *cell = UNCHANGED;
            }
        }
        Some(fingerprint)
    }

    fn fingerprint(&self, texts: &[String]) -> RowFingerprint {
        let identity = |values: &str| {
            let half = |number: u8| u128::from(self.hasher.hash_one((number, &self.source.name, values)));
            (half(0) << 64) | half(1)
        };
        let Some(key) = &self.key else {
            return RowFingerprint {
                identity: identity(&texts.join(KEY_SEPARATOR)),
                ..RowFingerprint::default()
            };
        };
        let values = key
            .iter()
            .filter_map(|index| texts.get(*index))
            .map(String::as_str);
        let key = values.collect::<Vec<_>>().join(KEY_SEPARATOR);
        RowFingerprint {
            identity: identity(&key),
            key,
            cells: texts
                .iter()
                .map(|text| self.hasher.hash_one(text).max(1))
                .collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_notation_of_a_value_is_normalized() {
        let same = |form: NormalForm, a: &str, b: &str| form.apply(a) == form.apply(b);
        assert!(same(NormalForm::Number, "1.50", "\"1.500\""));
        assert!(same(NormalForm::Number, "0E-8", "0.00"));
        assert!(same(NormalForm::Number, "\"10:20:30Z\"", "\"10:20:30.000Z\""));
        assert!(same(NormalForm::CompactJson, "\"[1, 2]\"", "\"[1,2]\""));
        assert!(same(NormalForm::HexBits, "\"0005\"", "\"05\""));
        assert!(same(NormalForm::Base64Bits, "\"AAU=\"", "\"BQ==\""));
        assert!(!same(NormalForm::Number, "10", "100"));
        assert!(!same(NormalForm::Number, "1.5E-10", "1.5E-1"));
        assert!(!same(NormalForm::Number, "null", "\"null\""));
        assert!(!same(NormalForm::Exact, "\"1.50\"", "\"1.5\""));
    }
}
