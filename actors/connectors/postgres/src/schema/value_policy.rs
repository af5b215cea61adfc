//! Applies the section `values` of a project's spec to the catalogue's columns.

use oms_core::{Failure, TableName, TableSchema, codes};
use oms_plan::options::values::{TargetType, column_name};
use oms_proto::v1::{UnfitValueAction, ValueOptions, ValueRule};

use crate::{
    catalog::{Attribute, Table},
    types::{Substitution, TypeKind},
};

/// Characters that hold the text of any floating-point number, date or timestamp.
const SHORT_TEXT: u32 = 40;

/// A project's conversions of columns and values. The default converts nothing.
#[derive(Debug, Default)]
pub(crate) struct ValuePolicy {
    options: ValueOptions,
    /// Whether columns are declared with PostgreSQL's own types, and values lose nothing of them.
    is_native: bool,
}

/// The name by which a rule selects columns of this kind.
fn type_name(kind: &TypeKind) -> Option<&'static str> {
    Some(match kind {
        TypeKind::Numeric { .. } => "numeric",
        TypeKind::Float => "real",
        TypeKind::Double => "double precision",
        TypeKind::Date => "date",
        TypeKind::Timestamp(_) => "timestamp",
        TypeKind::TimestampTz(_) => "timestamptz",
        TypeKind::Jsonb => "jsonb",
        TypeKind::Point => "point",
        TypeKind::PostGis => "geometry",
        TypeKind::Text(_) | TypeKind::Padded(_) | TypeKind::Array(_) => "text",
        _ => return None,
    })
}

fn converted(kind: &TypeKind, target: TargetType) -> Option<TypeKind> {
    Some(match (kind, target) {
        (TypeKind::Numeric { .. }, TargetType::Double) => TypeKind::Double,
        (TypeKind::Numeric { .. }, TargetType::Numeric(precision, scale)) => TypeKind::Numeric {
            precision,
            scale,
            bounded: true,
        },
        (_, TargetType::Double | TargetType::Numeric(..)) => return None,
        (TypeKind::Text(_) | TypeKind::Padded(_), _) => kind.clone(),
        (
            TypeKind::Float
            | TypeKind::Double
            | TypeKind::Date
            | TypeKind::Timestamp(_)
            | TypeKind::TimestampTz(_),
            _,
        ) => TypeKind::Text(Some(SHORT_TEXT)),
        (TypeKind::Numeric { .. } | TypeKind::Jsonb | TypeKind::Point | TypeKind::PostGis, _) => {
            TypeKind::Text(None)
        }
        _ => return None,
    })
}

fn is_unique(table: &Table, column: &Attribute) -> bool {
    let mut unique = table.indexes.iter().filter(|index| index.is_unique);
    unique.any(|index| index.parts.iter().any(|(number, _)| *number == column.number))
}

/// Why the column cannot move as the contents of its large objects.
pub(crate) fn large_object_obstacle(table: &Table, column: &Attribute) -> Option<&'static str> {
    if column.ty.kind != TypeKind::Unsigned || column.generated.is_some() {
        Some("is no plain column of type oid")
    } else if table.row_key().is_none() {
        // The old contents, by which its rows would be found, are in no log.
        Some("is in a table without a key")
    } else {
        is_unique(table, column).then_some("is part of a unique key")
    }
}

impl ValuePolicy {
    pub(crate) fn new(options: ValueOptions) -> Self {
        Self {
            options,
            is_native: false,
        }
    }

    /// As [`oms_connector::Database::with_native_types`].
    pub(crate) fn with_native_types(&self) -> Self {
        Self {
            options: self.options.clone(),
            is_native: true,
        }
    }

    pub(crate) fn has_large_objects(&self) -> bool {
        !self.options.large_objects.is_empty()
    }

    pub(crate) fn is_large_object(&self, table: &TableName, column: &str) -> bool {
        self.options.large_objects.contains(&column_name(table, column))
    }

    /// The column's own rule, and that of its type.
    fn rules(&self, table: &TableName, column: &str, kind: &TypeKind) -> [Option<&ValueRule>; 2] {
        let (name, ty) = (column_name(table, column), type_name(kind));
        [
            self.options.rules.iter().find(|rule| rule.column == name),
            self.options
                .rules
                .iter()
                .find(|rule| Some(rule.r#type.as_str()) == ty),
        ]
    }

    /// Gives the tables' columns the types that the project wants. The keys stay the same, since the slot relies on them.
    ///
    /// # Errors
    /// `OMS-SRC-0038` if the spec names a column that cannot have its rule.
    pub(crate) fn convert(&self, mut tables: Vec<Table>) -> Result<Vec<Table>, Failure> {
        if self.options.rules.is_empty() && !self.has_large_objects() && !self.is_native {
            return Ok(tables);
        }
        for table in &mut tables {
            let columns = table.columns.iter().map(|column| {
                let converted = self.column(table, column).map(|mut converted| {
                    let declare = || Box::new(table.declaration(column, &converted.ty.kind));
                    converted.declaration = self.is_native.then(declare);
                    converted
                });
                converted.map_err(|why| {
                    let detail = format!("{} {why}", column_name(table.name(), &column.name));
                    Failure::new(codes::src::VALUE_RULE_NOT_APPLICABLE, detail)
                })
            });
            let columns = columns.collect::<Result<Vec<_>, _>>()?;
            table.columns = columns;
        }
        Ok(tables)
    }

    fn column(&self, table: &Table, original: &Attribute) -> Result<Attribute, &'static str> {
        let (mut column, kind) = (original.clone(), &original.ty.kind);
        // A column that has become a `bytea` holds the contents itself.
        if self.is_large_object(table.name(), &column.name) && *kind != TypeKind::Bytes {
            if let Some(obstacle) = large_object_obstacle(table, original) {
                return Err(obstacle);
            }
            column.ty.kind = TypeKind::LargeObject;
            // The object may be gone by the time it is read.
            column.not_null = false;
            return Ok(column);
        }
        let [own, of_type] = self.rules(table.name(), &column.name, kind);
        let is_unique = is_unique(table, original);
        let new_kind = |rule: &ValueRule| {
            let to = converted(kind, TargetType::parse(&rule.convert_to)?)?;
            (!is_unique || to.identifies() == kind.identifies()).then_some(to)
        };
        let Some(own) = own else {
            column.ty.kind = of_type.and_then(new_kind).unwrap_or_else(|| kind.clone());
            return Ok(column);
        };
        if !own.convert_to.is_empty() {
            column.ty.kind = new_kind(own).ok_or("cannot be converted to that type")?;
        }
        if !matches!(
            own.action(),
            UnfitValueAction::Unspecified | UnfitValueAction::Stop
        ) {
            let key = table.row_key();
            if key.is_some_and(|key| key.parts.iter().any(|(number, _)| *number == column.number)) {
                return Err(
                    "is part of the key that finds the table's rows, so its values cannot be replaced",
                );
            }
            column.not_null &= own.action() != UnfitValueAction::SetNull;
        }
        Ok(column)
    }

    /// The rule for the values of a converted table's column. Those of the row key are never replaced: rows are looked up by them.
    pub(crate) fn substitution(&self, table: &TableSchema, at: usize, kind: &TypeKind) -> Substitution {
        let no_rule = Substitution {
            is_native: self.is_native,
            ..Substitution::default()
        };
        let Some(column) = table.columns.get(at).filter(|_| !self.options.rules.is_empty()) else {
            return no_rule;
        };
        if type_name(kind).is_none() || table.row_key_columns().is_some_and(|key| key.contains(&at)) {
            return no_rule;
        }
        let rules = self.rules(&table.name, &column.name, kind);
        let mut actions = rules.into_iter().flatten().map(ValueRule::action);
        Substitution {
            action: actions
                .find(|action| *action != UnfitValueAction::Unspecified)
                .unwrap_or_default(),
            is_nullable: column.nullable,
            is_native: self.is_native,
        }
    }
}
