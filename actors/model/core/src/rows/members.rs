//! Labels of ENUM and SET values.

use crate::{ColumnType, Value};

/// The label of a valid ENUM member.
pub fn enum_label<'t>(ty: &'t ColumnType, value: Value<'_>) -> Option<&'t str> {
    match (ty, value) {
        (ColumnType::Enum { members, .. }, Value::Enum(n)) => {
            members.get(usize::from(n).checked_sub(1)?).map(String::as_str)
        }
        _ => None,
    }
}

/// The labels of a SET value in the order of the definition.
pub fn set_labels<'t>(ty: &'t ColumnType, value: Value<'_>) -> Option<Vec<&'t str>> {
    match (ty, value) {
        (ColumnType::Set { members, .. }, Value::Set(bits)) => (0..64usize)
            .filter(|bit| bits >> bit & 1 == 1)
            .map(|bit| members.get(bit).map(String::as_str))
            .collect(),
        _ => None,
    }
}
