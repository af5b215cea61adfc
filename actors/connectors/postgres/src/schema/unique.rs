//! Translates the unique indexes that a unique key over the same columns would not enforce.
//!
//! A partial index gets one more part, which is NULL outside its predicate. Values that cannot be parts themselves are represented by
//! their SHA-256. MariaDB has no indexes over expressions, so there each expression becomes an invisible virtual column.

use oms_core::GeneratedKind;
use oms_schema::{
    ColumnDefinition, DEFERRABLE_KEY, DataType, Flavor, GeneratedColumn, IndexDefinition, IndexKind,
    IndexPart, IndexPartKey, Loss, TableDefinition,
};
use oms_sql::quote_identifier;

use super::{
    SelectedTables, column,
    column_types::{self, default_type},
    expression::{self, ExpressionColumns},
    index,
    notes::ConversionNotes,
};
use crate::{
    catalog::{Attribute, Index, Table},
    types::TypeKind,
};

/// Bytes that a key is taken to need for a digest, and for an expression over short columns.
const DIGEST_BYTES: u32 = 256;
const EXPRESSION_BYTES: u32 = 2_048;

/// A part of the destination's key.
#[derive(Debug, PartialEq, Eq)]
enum UniqueKeyPart {
    Column(String),
    Expression(String),
    /// The SHA-256 of an expression.
    Digest(String),
    /// The condition of a partial index.
    Predicate(String),
}

/// The indexes that replace a unique one; their columns are added to `definition`. `None`: [`index::translate`] decides about it.
pub(super) fn translate(
    selected: &SelectedTables<'_>,
    table: &Table,
    index: &Index,
    definition: &mut TableDefinition,
    notes: &mut ConversionNotes,
) -> Option<Vec<IndexDefinition>> {
    if !index.is_unique || !selected.options.keeps_behaviour {
        return None;
    }
    let label = format!("key {}", quote_identifier(&index.name));
    let is_key = table.key_columns(index).is_some();
    let mut attributes = index
        .parts
        .iter()
        .filter_map(|(number, _)| attribute(table, *number));
    let is_folded = attributes.clone().any(|a| needs_lower(a, definition));
    let equates_nulls = clauses(&index.definition).0 && (!is_key || attributes.any(|a| !a.not_null));
    if is_key && !is_folded && !equates_nulls {
        if !column_types::is_hashed(selected, table, index) {
            return None;
        }
        let parts = index
            .parts
            .iter()
            .map(|(number, _)| Some(IndexPart::column(attribute(table, *number)?.name.clone())));
        let mut indexes = vec![IndexDefinition::new(
            IndexKind::Unique,
            index.name.clone(),
            parts.collect::<Option<_>>()?,
        )];
        indexes.extend(lookup(table, index, definition));
        let to = "a unique key by hash, and an index of prefixes";
        notes.changed(&label, "key that is too long for a B-tree", &index.definition, to);
        return Some(indexes);
    }
    let Some(parts) = parts(selected, table, index, definition, equates_nulls) else {
        if is_key && equates_nulls {
            let what = "unique index with NULLS NOT DISTINCT";
            notes.loses(
                Loss::EqualNulls,
                &label,
                what,
                &index.definition,
                "rows with NULL may repeat",
            );
        }
        return None;
    };
    let mut indexes = Vec::new();
    let mut name = index.name.clone();
    let waits = index.is_deferrable && selected.options.switches_over;
    if is_key && !is_folded {
        // Foreign keys may refer to the ordinary key.
        indexes.extend(index::translate(table, index, definition, notes));
        name = suffixed(&name, "nulls");
    } else if waits || parts.iter().any(|part| matches!(part, UniqueKeyPart::Digest(_))) {
        indexes.extend(lookup(table, index, definition));
    }
    let flavor = selected.destination.flavor;
    let parts = parts.into_iter().map(|part| index_part(part, flavor, definition));
    let mut key = IndexDefinition::new(IndexKind::Unique, name, parts.collect());
    if waits {
        key.comment = DEFERRABLE_KEY.to_owned();
    }
    indexes.push(key);
    if index.is_deferrable {
        let to = "checked for each row, so that no statement can swap two values";
        notes.loses(Loss::Deferrable, &label, "deferrable key", &index.definition, to);
    } else {
        notes.changed(
            &label,
            "index",
            &index.definition,
            "a unique key that refuses the same rows",
        );
    }
    Some(indexes)
}

fn attribute(table: &Table, number: i16) -> Option<&Attribute> {
    table.columns.get(table.column_index(number)?)
}

/// Whether the column is `citext` whose collation at the destination takes other values for equal.
fn needs_lower(attribute: &Attribute, definition: &TableDefinition) -> bool {
    let collation = definition
        .column(&attribute.name)
        .and_then(|c| c.collation.as_deref());
    attribute.folds && collation == Some(column::IGNORES_ACCENTS)
}

/// Whether a CREATE INDEX has NULLS NOT DISTINCT, and its predicate.
fn clauses(definition: &str) -> (bool, Option<&str>) {
    let (mut quote, mut equates_nulls) = (None, false);
    for (at, c) in definition.char_indices() {
        let rest = definition.get(at..).unwrap_or_default();
        match quote {
            Some(open) if open == c => quote = None,
            Some(_) => {}
            None if c == '\'' || c == '"' => quote = Some(c),
            None if rest.starts_with(" WHERE ") => return (equates_nulls, rest.strip_prefix(" WHERE ")),
            None => equates_nulls |= rest.starts_with(" NULLS NOT DISTINCT"),
        }
    }
    (equates_nulls, None)
}

/// `None`: some expression or type has no translation.
fn parts(
    selected: &SelectedTables<'_>,
    table: &Table,
    index: &Index,
    definition: &TableDefinition,
    equates_nulls: bool,
) -> Option<Vec<UniqueKeyPart>> {
    let is_readable = |a: &Attribute| index::is_readable(a, definition);
    let readable = ExpressionColumns::from_attributes(table.columns.iter().filter(|a| is_readable(a)));
    let has_expressions = selected.destination.flavor != Flavor::MariaDb;
    // The prefix distinguishes NULL from every value.
    let digest = |value: String| match equates_nulls {
        true => UniqueKeyPart::Digest(format!("coalesce(concat('v', {value}), '')")),
        false => UniqueKeyPart::Digest(value),
    };
    let mut parts: Vec<(UniqueKeyPart, u32)> = Vec::new();
    for (number, text) in &index.parts {
        let Some(attribute) = attribute(table, *number) else {
            let short = expression::scalar(text, &index::short_columns(table, definition));
            parts.push(match short.filter(|_| has_expressions && !equates_nulls) {
                Some(sql) => (UniqueKeyPart::Expression(sql), EXPRESSION_BYTES),
                None => (digest(expression::scalar(text, &readable)?), DIGEST_BYTES),
            });
            continue;
        };
        let ty = &definition.column(&attribute.name)?.ty;
        let name = quote_identifier(&attribute.name);
        let is_digested = ty.is_large() || (equates_nulls && !attribute.not_null);
        let value = match ty {
            DataType::Json | DataType::Geometry(_) => return None,
            _ if needs_lower(attribute, definition) => format!("lower({name})"),
            // A digest has no collation.
            _ if is_digested && attribute.ty.name == "citext" => format!("lower({name})"),
            _ if is_digested => name,
            _ => {
                parts.push((
                    UniqueKeyPart::Column(attribute.name.clone()),
                    column_types::bytes(ty),
                ));
                continue;
            }
        };
        parts.push((digest(is_readable(attribute).then_some(value)?), DIGEST_BYTES));
    }
    if let Some(text) = clauses(&index.definition).1 {
        let condition = expression::condition(text, &readable, None)?;
        parts.push((UniqueKeyPart::Predicate(condition), 8));
    }
    // Without a primary key, a key of columns alone could become the row key of the way back, which the source does not have.
    let mut needs_expression = !definition.indexes.iter().any(|i| i.kind == IndexKind::Primary)
        && parts
            .iter()
            .all(|(part, _)| matches!(part, UniqueKeyPart::Column(_)));
    let most = column_types::key_bytes(selected);
    while std::mem::take(&mut needs_expression) || parts.iter().map(|(_, bytes)| *bytes).sum::<u32>() > most {
        let digestible = parts
            .iter()
            .enumerate()
            .filter_map(|(at, (part, bytes))| match part {
                UniqueKeyPart::Column(name) => {
                    let attribute = table.columns.iter().find(|a| a.name == *name)?;
                    (is_readable(attribute) && !attribute.folds).then(|| (*bytes, at, quote_identifier(name)))
                }
                UniqueKeyPart::Expression(sql) => Some((*bytes, at, sql.clone())),
                UniqueKeyPart::Digest(_) | UniqueKeyPart::Predicate(_) => None,
            });
        let (_, at, value) = digestible.max()?;
        *parts.get_mut(at)? = (digest(value), DIGEST_BYTES);
    }
    (parts.len() <= index::MAX_KEY_PARTS).then(|| parts.into_iter().map(|(part, _)| part).collect())
}

fn index_part(part: UniqueKeyPart, flavor: Flavor, definition: &mut TableDefinition) -> IndexPart {
    let digest = |value: &str| (format!("unhex(sha2({value}, 256))"), DataType::VarBinary(32));
    let (mut sql, ty) = match part {
        UniqueKeyPart::Column(name) => return IndexPart::column(name),
        UniqueKeyPart::Expression(sql) if flavor != Flavor::MariaDb => return expression_part(sql),
        UniqueKeyPart::Expression(value) | UniqueKeyPart::Digest(value) => digest(&value),
        UniqueKeyPart::Predicate(condition) => (
            format!("case when {condition} then 1 end"),
            default_type(&TypeKind::Boolean),
        ),
    };
    if flavor != Flavor::MariaDb {
        return expression_part(sql);
    }
    // MariaDB indexes no expression that depends on the mode PAD_CHAR_TO_FULL_LENGTH.
    for padded in definition
        .columns
        .iter()
        .filter(|c| matches!(c.ty, DataType::Char(_)))
    {
        let name = quote_identifier(&padded.name);
        sql = sql.replace(&name, &format!("rtrim({name})"));
    }
    let name = format!("omsnode_key_{:016x}", checksum(&sql));
    if definition.column(&name).is_none() {
        definition.columns.push(ColumnDefinition {
            generated: Some(GeneratedColumn {
                expression: sql,
                kept: GeneratedKind::Virtual,
            }),
            invisible: true,
            ..ColumnDefinition::new(&name, ty)
        });
    }
    IndexPart::column(name)
}

fn expression_part(sql: String) -> IndexPart {
    IndexPart {
        key: IndexPartKey::Expression(sql),
        ..IndexPart::column("")
    }
}

/// FNV-1a, for names that are the same in every plan.
fn checksum(text: &str) -> u64 {
    text.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |sum, byte| {
        (sum ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

/// A name of at most 64 characters.
fn suffixed(name: &str, suffix: &str) -> String {
    if name.chars().count() + suffix.len() < 64 {
        return format!("{name}_{suffix}");
    }
    let stem: String = name.chars().take(40).collect();
    format!("{stem}_{:016x}_{suffix}", checksum(name))
}

/// The index by which queries find rows, where the unique key does not serve them.
fn lookup(table: &Table, index: &Index, definition: &TableDefinition) -> Option<IndexDefinition> {
    let plain = Index {
        name: suffixed(&index.name, "lookup"),
        is_primary: false,
        is_unique: false,
        ..index.clone()
    };
    index::translate(table, &plain, definition, &mut ConversionNotes::default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clauses_are_found_outside_of_quotes() {
        let index = "CREATE UNIQUE INDEX \"a WHERE b\" ON s.t USING btree (concat(a, ' WHERE '))";
        assert_eq!(clauses(index), (false, None));
        let partial = format!("{index} NULLS NOT DISTINCT WHERE (a <> ' WHERE ')");
        assert_eq!(clauses(&partial), (true, Some("(a <> ' WHERE ')")));
    }

    #[test]
    fn mariadb_gets_one_invisible_column_for_each_expression() {
        let mut table = TableDefinition::default();
        table.columns.push(ColumnDefinition::new("u", DataType::Char(36)));
        let predicate = || UniqueKeyPart::Predicate("(`u` IS NULL)".to_owned());
        let part = index_part(predicate(), Flavor::MariaDb, &mut table);
        assert_eq!(index_part(predicate(), Flavor::MariaDb, &mut table), part);
        assert_eq!(table.columns.len(), 2);
        let generated = table.columns[1].generated.as_ref().unwrap();
        assert_eq!(generated.expression, "case when (rtrim(`u`) IS NULL) then 1 end");
        let part = index_part(predicate(), Flavor::OceanBase, &mut table);
        assert_eq!(
            part,
            expression_part("case when (`u` IS NULL) then 1 end".to_owned())
        );
        assert_eq!(suffixed(&"a".repeat(63), "lookup").len(), 64);
    }
}
