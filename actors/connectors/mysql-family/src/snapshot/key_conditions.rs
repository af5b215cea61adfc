//! Conditions that look rows up by their keys.

use oms_core::{Column, Failure, Row};

use super::{key_column::KeyColumn, literal};
use crate::connection::Flavor;

/// Rows whose keys are named in one condition.
const KEYS_PER_CONDITION: usize = 200;
/// Bytes of such a condition.
const KEY_BYTES_PER_CONDITION: usize = 1 << 19;

/// Conditions on unqualified columns that together find the rows with these values of the columns. Each is for a statement of its own.
///
/// # Errors
/// `OMS-IMPORT-0003` for a value that has no literal, such as NULL.
pub fn key_conditions(columns: &[&Column], keys: &[Row], flavor: Flavor) -> Result<Vec<String>, Failure> {
    let parts: Vec<KeyColumn<'_>> = columns
        .iter()
        .map(|column| KeyColumn::new(column, flavor))
        .collect();
    conditions_on(&parts, keys)
}

pub(super) fn conditions_on(parts: &[KeyColumn<'_>], keys: &[Row]) -> Result<Vec<String>, Failure> {
    let listed = match parts {
        [only] if only.has_uniform_equality() => Some(only),
        _ => None,
    };
    let join = |terms: &[String]| match listed {
        Some(part) => format!("{} IN ({})", part.name(), terms.join(", ")),
        None => terms.join(" OR "),
    };

    let mut conditions = Vec::new();
    let mut terms = Vec::new();
    let mut bytes = 0;
    for key in keys {
        let term = match listed {
            Some(part) => list_item(part, key)?,
            None => equalities(parts, key)?,
        };

        let is_full = terms.len() >= KEYS_PER_CONDITION || bytes + term.len() > KEY_BYTES_PER_CONDITION;
        if is_full && !terms.is_empty() {
            conditions.push(join(&std::mem::take(&mut terms)));
            bytes = 0;
        }
        bytes += term.len();
        terms.push(term);
    }

    if !terms.is_empty() {
        conditions.push(join(&terms));
    }
    Ok(conditions)
}

fn list_item(part: &KeyColumn<'_>, key: &Row) -> Result<String, Failure> {
    let mut item = String::new();
    literal::push(&mut item, part.column, key.get(0))?;
    Ok(item)
}

fn equalities(parts: &[KeyColumn<'_>], key: &Row) -> Result<String, Failure> {
    let pairs = parts.iter().zip(key.iter());
    let terms: Vec<String> = pairs
        .map(|(part, value)| part.equals(value))
        .collect::<Result<_, _>>()?;
    Ok(format!("({})", terms.join(" AND ")))
}
