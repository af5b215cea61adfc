//! Declares a table's columns with PostgreSQL's own types.

use oms_core::{PostgresColumn, PostgresType};

use super::{Attribute, RelationKind, ReplicaIdentity, Table};
use crate::types::TypeKind;

impl Table {
    /// The declaration of one of its columns, whose values are read as `kind`.
    pub(crate) fn declaration(&self, column: &Attribute, kind: &TypeKind) -> PostgresColumn {
        let is_converted = *kind != column.ty.kind;
        let has_default = !is_converted && column.generated.is_none();
        let mut leaves = self.leaves.iter();
        PostgresColumn {
            ty: match is_converted {
                true => converted_type(kind),
                false => column.ty.native.clone(),
            },
            default: column.default.clone().filter(|_| has_default),
            key_part: self.key_part(column),
            logs_old_row: leaves.all(|leaf| leaf.identity == ReplicaIdentity::Full),
            is_partitioned: self.relation.kind == RelationKind::Partitioned,
        }
    }

    /// As [`PostgresColumn::key_part`].
    fn key_part(&self, column: &Attribute) -> Option<(usize, usize)> {
        // Under REPLICA IDENTITY USING INDEX the log lacks the old primary key.
        if self
            .row_key()
            .is_some_and(|key| key.is_primary || key.is_identity)
        {
            return None;
        }
        let parts = &self.indexes.iter().find(|index| index.is_primary)?.parts;
        let place = parts.iter().position(|(number, _)| *number == column.number)?;
        Some((place, parts.len()))
    }
}

/// The type of a column that the section `values` converts.
fn converted_type(kind: &TypeKind) -> PostgresType {
    match *kind {
        TypeKind::Double => PostgresType::built_in("float8", -1),
        TypeKind::Numeric { precision, scale, .. } => {
            PostgresType::built_in("numeric", ((i32::from(precision) << 16) | i32::from(scale)) + 4)
        }
        TypeKind::LargeObject => PostgresType::built_in("bytea", -1),
        _ => PostgresType::built_in("text", -1),
    }
}
