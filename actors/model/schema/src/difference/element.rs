//! The elements of a table, and when two of them have the same effect.

use oms_core::ColumnType;

use super::TablePart;
use crate::{
    CheckDefinition, ColumnDefinition, DataType, DefaultValue, Equivalence, Flavor, ForeignKeyDefinition,
    IndexDefinition, IndexKind, IndexPart, IndexPartKey, PartitionValues, TableDefinition,
    definition::{check_clause, default_clause, index_clause, same_name},
    syntax::{self, compare_expressions},
};

/// A part of a table that can be added or dropped by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Element {
    /// A column.
    Column(Box<ColumnDefinition>),
    /// A key or an index.
    Index(IndexDefinition),
    /// A check.
    Check(CheckDefinition),
    /// A foreign key.
    ForeignKey(ForeignKeyDefinition),
    /// A partition by range or list.
    Partition(String),
}

pub(super) fn elements(table: &TableDefinition) -> Vec<Element> {
    let of_columns = table.columns.iter().filter_map(|column| {
        Some(CheckDefinition {
            name: None,
            expression: column.check.clone()?,
            enforced: true,
        })
    });
    let partitions = table
        .partitioning
        .iter()
        .flat_map(|p| &p.definitions)
        .filter(|p| matches!(p.values, PartitionValues::LessThan(_) | PartitionValues::In(_)));
    let columns = table.columns.iter().map(Element::from);
    columns
        .chain(table.checks.iter().cloned().chain(of_columns).map(Element::Check))
        .chain(table.indexes.iter().cloned().map(Element::Index))
        .chain(table.foreign_keys.iter().cloned().map(Element::ForeignKey))
        .chain(partitions.map(|p| Element::Partition(p.name.clone())))
        .collect()
}

impl From<&ColumnDefinition> for Element {
    fn from(column: &ColumnDefinition) -> Self {
        Self::Column(Box::new(column.clone()))
    }
}

impl Element {
    /// The element's name; empty for a check without one.
    pub fn name(&self) -> &str {
        match self {
            Self::Column(column) => &column.name,
            Self::Index(index) if index.kind == IndexKind::Primary => "PRIMARY",
            Self::Index(index) => &index.name,
            Self::Check(check) => check.name.as_deref().unwrap_or_default(),
            Self::ForeignKey(key) => &key.name,
            Self::Partition(name) => name,
        }
    }

    /// The element's definition, if it is a column.
    pub fn column(&self) -> Option<&ColumnDefinition> {
        match self {
            Self::Column(column) => Some(column),
            _ => None,
        }
    }

    pub(super) fn part(&self) -> TablePart {
        match self {
            Self::Column(_) => TablePart::Column,
            Self::Index(index) if index.is_unique() => TablePart::Unique,
            Self::Index(_) => TablePart::Index,
            Self::Check(_) => TablePart::Check,
            Self::ForeignKey(_) => TablePart::ForeignKey,
            Self::Partition(_) => TablePart::Partition,
        }
    }

    /// Whether both have the same name, or are foreign keys between the same columns.
    pub(super) fn is_version_of(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::ForeignKey(a), Self::ForeignKey(b)) if reference(a) == reference(b) => true,
            _ => {
                std::mem::discriminant(self) == std::mem::discriminant(other)
                    && !self.name().is_empty()
                    && same_name(self.name(), other.name())
            }
        }
    }

    /// Compares the effects, of columns only in one part. The names of constraints and indexes do not count.
    pub(super) fn compare(&self, other: &Self, part: TablePart) -> Equivalence {
        match (self, other) {
            (Self::Column(a), Self::Column(b)) => compare_columns(a, b, part),
            (Self::Index(a), Self::Index(b)) if a.kind == b.kind && a.parts.len() == b.parts.len() => {
                key_parts(a)
                    .into_iter()
                    .zip(key_parts(b))
                    .map(|(a, b)| match (&a.key, &b.key) {
                        (IndexPartKey::Column(x), IndexPartKey::Column(y)) => {
                            (same_name(x, y) && a.prefix == b.prefix).into()
                        }
                        (IndexPartKey::Expression(x), IndexPartKey::Expression(y)) => {
                            compare_expressions(x, y)
                        }
                        _ => Equivalence::Different,
                    })
                    .max()
                    .unwrap_or(Equivalence::Equal)
            }
            (Self::Check(a), Self::Check(b)) if a.enforced == b.enforced => {
                compare_expressions(&a.expression, &b.expression)
            }
            (Self::ForeignKey(a), Self::ForeignKey(b)) => {
                (reference(a) == reference(b) && a.actions() == b.actions()).into()
            }
            (Self::Partition(a), Self::Partition(b)) => same_name(a, b).into(),
            _ => Equivalence::Different,
        }
    }

    /// Whether a constraint or an index reads a column of its own table.
    pub(super) fn reads(&self, column: &str) -> bool {
        let names = match self {
            Self::Check(check) => syntax::words(&check.expression),
            Self::ForeignKey(key) => key.columns.clone(),
            Self::Index(index) => index
                .parts
                .iter()
                .flat_map(|part| match &part.key {
                    IndexPartKey::Column(name) => vec![name.clone()],
                    IndexPartKey::Expression(text) => syntax::words(text),
                })
                .collect(),
            Self::Column(_) | Self::Partition(_) => Vec::new(),
        };
        names.iter().any(|name| same_name(name, column))
    }

    /// The SQL of the element, or of one part of a column.
    pub fn sql(&self, part: TablePart) -> String {
        match (self, part) {
            (Self::Column(c), TablePart::Collation) => {
                format!("collation {}", c.collation.as_deref().unwrap_or("binary"))
            }
            (Self::Column(c), TablePart::Nullability) => {
                if c.nullable { "NULL" } else { "NOT NULL" }.to_owned()
            }
            (Self::Column(c), TablePart::AutoIncrement) => if c.auto_increment {
                "AUTO_INCREMENT"
            } else {
                "no counter"
            }
            .to_owned(),
            (Self::Column(c), TablePart::Generation) => {
                c.generated.as_ref().map_or("not generated".to_owned(), |g| {
                    format!("generated {:?} {}", g.kept, g.expression)
                })
            }
            (Self::Column(c), TablePart::Default) => {
                default_of(c).map_or("no default".to_owned(), default_clause)
                    + c.on_update_now.map_or("", |_| " ON UPDATE CURRENT_TIMESTAMP")
            }
            (Self::Column(c), _) => c.ty.to_string(),
            (Self::Index(index), _) => index_clause(index, Flavor::MySql),
            (Self::Check(check), _) => check_clause(check),
            (Self::ForeignKey(key), _) => key.to_string(),
            (Self::Partition(_), _) => "a partition".to_owned(),
        }
    }
}

fn reference(key: &ForeignKeyDefinition) -> String {
    format!("{:?}", (&key.columns, &key.database, &key.table, &key.referenced)).to_lowercase()
}

/// The order of a unique key's columns does not change which rows it refuses.
fn key_parts(index: &IndexDefinition) -> Vec<&IndexPart> {
    let mut parts = Vec::from_iter(&index.parts);
    parts.sort_by_key(|part| match &part.key {
        IndexPartKey::Column(name) if index.is_unique() => name.to_lowercase(),
        _ => String::new(),
    });
    parts
}

/// A column's type, with its members as every catalog can print them.
pub(super) fn row_type(column: &ColumnDefinition, charset: &str) -> Option<ColumnType> {
    let mut ty = column.ty.to_column_type(charset, "")?;
    match &mut ty {
        ColumnType::Enum { members, .. } | ColumnType::Set { members, .. } => members
            .iter_mut()
            .for_each(|member| member.retain(|c| c != '?' && c <= '\u{FFFF}')),
        ColumnType::Geometry { kind } => {
            *kind = kind
                .to_lowercase()
                .replace("geomcollection", "geometrycollection")
        }
        _ => {}
    }
    Some(ty)
}

fn compare_columns(a: &ColumnDefinition, b: &ColumnDefinition, part: TablePart) -> Equivalence {
    match part {
        TablePart::Type => (row_type(a, "") == row_type(b, "")).into(),
        TablePart::Collation => a
            .collation
            .as_ref()
            .zip(b.collation.as_ref())
            .is_none_or(|(a, b)| a.replace("utf8mb3", "utf8") == b.replace("utf8mb3", "utf8"))
            .into(),
        TablePart::Nullability => (a.nullable == b.nullable).into(),
        TablePart::AutoIncrement => (a.auto_increment == b.auto_increment).into(),
        TablePart::Generation => match (&a.generated, &b.generated) {
            (Some(a), Some(b)) if a.kept == b.kept => compare_expressions(&a.expression, &b.expression),
            (a, b) => (a == b).into(),
        },
        TablePart::Default if [a, b].iter().any(|c| c.generated.is_some() || c.auto_increment) => {
            Equivalence::Equal
        }
        TablePart::Default => compare_defaults(a, b),
        _ => same_name(&a.name, &b.name).into(),
    }
}

fn default_of(column: &ColumnDefinition) -> Option<&DefaultValue> {
    column.default.as_ref().filter(|default| match default {
        DefaultValue::Null => false,
        DefaultValue::Expression(text) => !text.eq_ignore_ascii_case("null"),
        _ => true,
    })
}

/// Servers print floats, bytes, instants and escapes each in their own way.
fn compare_defaults(a: &ColumnDefinition, b: &ColumnDefinition) -> Equivalence {
    use DefaultValue::{Expression, Number, Text};
    let is_plain =
        |text: &str| !text.contains(|c: char| c.is_control() || c > '\u{FFFF}' || "?'\\".contains(c));
    match (default_of(a), default_of(b)) {
        _ if a.on_update_now.is_some() != b.on_update_now.is_some() => Equivalence::Different,
        (x, y) if x == y => Equivalence::Equal,
        (None, _) | (_, None) => Equivalence::Different,
        (Some(Text(x) | Number(x)), Some(Text(y) | Number(y))) => {
            match (&a.ty, x.parse::<f64>(), y.parse::<f64>()) {
                _ if x == y => Equivalence::Equal,
                (DataType::Integer { .. } | DataType::Decimal { .. }, Ok(x), Ok(y)) => (x == y).into(),
                (DataType::Date | DataType::DateTime(_) | DataType::Time(_), ..)
                    if x.split('.').next() != y.split('.').next() =>
                {
                    Equivalence::Different
                }
                (ty, ..)
                    if ty.is_character()
                        && a.charset.as_deref() != Some("binary")
                        && is_plain(x)
                        && is_plain(y) =>
                {
                    (x.trim_end() == y.trim_end()).into()
                }
                _ => Equivalence::Unknown,
            }
        }
        (Some(Expression(x)), Some(Expression(y))) => compare_expressions(x, y),
        _ => Equivalence::Unknown,
    }
}
