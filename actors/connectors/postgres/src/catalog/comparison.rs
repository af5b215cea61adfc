//! Classifies a column by how the server compares its values.

use oms_core::{ColumnComparison, PostgresTypeClass};

use super::Attribute;
use crate::types::TypeKind;

impl Attribute {
    /// How far a row filter can compare the values that are read of the column as the server compares its own.
    pub(crate) fn comparison(&self) -> ColumnComparison {
        let (native, kind) = (&self.ty.native, &self.ty.kind);
        if native.is_array {
            return ColumnComparison::NullOnly;
        }
        match native.class {
            PostgresTypeClass::BuiltIn => {}
            PostgresTypeClass::Enum(_) => return ColumnComparison::ByType,
            PostgresTypeClass::Extension => return ColumnComparison::NullOnly,
            // A composite value whose fields are all NULL counts as NULL.
            PostgresTypeClass::Other => return ColumnComparison::Unknown,
        }

        let is_converted = *kind != TypeKind::built_in(&native.name, native.modifier, 0);
        if is_converted || self.folds {
            return ColumnComparison::NullOnly;
        }
        match kind {
            TypeKind::Boolean => ColumnComparison::Boolean,
            TypeKind::TimestampTz(_) => ColumnComparison::Instant,
            TypeKind::Padded(_) => ColumnComparison::Padded,
            TypeKind::Uuid => ColumnComparison::Uuid,
            TypeKind::Text(_) if ["text", "varchar"].contains(&native.name.as_str()) => {
                ColumnComparison::ByType
            }
            TypeKind::Integer(_)
            | TypeKind::Numeric { .. }
            | TypeKind::Float
            | TypeKind::Double
            | TypeKind::Date
            | TypeKind::Time(_)
            | TypeKind::Timestamp(_) => ColumnComparison::ByType,
            _ => ColumnComparison::NullOnly,
        }
    }
}
