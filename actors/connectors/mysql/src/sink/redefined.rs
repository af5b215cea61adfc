//! Writes rows to a table that DDL may have changed since they were logged ([`TablePair::is_redefinable`]).

use oms_core::{ColumnType, TablePair, Value};

use super::{
    form::ValueFormat,
    literal,
    plan::{ColumnPlan, TablePlans},
    value::UnfitValue,
};

/// The added columns that an insert must fill, and their values. Each list begins with a comma unless it is empty.
#[derive(Debug, Default)]
pub(crate) struct FilledColumns {
    pub(crate) names: Vec<u8>,
    pub(crate) values: Vec<u8>,
}

impl FilledColumns {
    pub(super) fn new(pair: &TablePair) -> Self {
        let mut filled = Self::default();
        for column in pair
            .filled
            .iter()
            .filter_map(|at| pair.destination.columns.get(*at))
        {
            if let Some(value) = implicit_default(&column.ty) {
                filled.names.push(b',');
                literal::identifier(&mut filled.names, &column.name);
                filled.values.push(b',');
                filled.values.extend_from_slice(value.as_bytes());
            }
        }
        filled
    }
}

/// Lets inserts fill the columns that their rows lack.
pub(super) fn allow_absent(plans: &mut TablePlans, pairs: &[TablePair]) {
    for (plan, pair) in plans.iter_mut().zip(pairs) {
        plan.filled = FilledColumns::default();
        for column in &mut plan.columns {
            let implicit = implicit_default(&column.to).filter(|_| pair.filled.contains(&column.source));
            column.default = implicit.or(Some("DEFAULT"));
        }
    }
}

/// The value that ADD COLUMN … NOT NULL without a default gives the existing rows.
fn implicit_default(ty: &ColumnType) -> Option<&'static str> {
    use ColumnType as T;
    Some(match ty {
        T::Integer { .. } | T::Decimal { .. } | T::Float | T::Double | T::Bit { .. } | T::Year => "0",
        T::Date => "'0000-00-00'",
        T::DateTime { .. } | T::Timestamp { .. } => "'0000-00-00 00:00:00'",
        T::Time { .. } => "'00:00:00'",
        T::Char { .. }
        | T::VarChar { .. }
        | T::Text { .. }
        | T::Binary { .. }
        | T::VarBinary { .. }
        | T::Blob { .. }
        | T::Set { .. } => "''",
        T::Json => "'null'",
        T::Uuid => "'00000000-0000-0000-0000-000000000000'",
        T::Inet4 => "'0.0.0.0'",
        T::Inet6 => "'::'",
        // The server fills an ENUM by itself, and a geometry has no such value.
        T::Enum { .. } | T::Geometry { .. } => return None,
    })
}

/// Appends a number for a column that has become text, or the reverse, where no digit changes. `None`: it is no such value.
pub(super) fn write_retyped<F: ValueFormat>(
    out: &mut Vec<u8>,
    column: &ColumnPlan,
    value: Value<'_>,
) -> Option<Result<bool, UnfitValue>> {
    use ColumnType as T;
    let write = super::value::write_as::<F>;
    match (&column.to, value) {
        (T::Char { .. } | T::VarChar { .. } | T::Text { .. }, _) => {
            let digits = match value {
                Value::Int(number) => number.to_string(),
                Value::UInt(number) => number.to_string(),
                Value::Decimal(number) => number.to_owned(),
                _ => return None,
            };
            Some(write(out, column, Value::Text(digits.as_bytes())))
        }
        (T::Integer { .. }, _) => Some(write(out, column, whole_number(value)?)),
        (T::Decimal { .. }, Value::Text(text)) => Some(write(
            out,
            column,
            Value::Decimal(std::str::from_utf8(text).ok()?),
        )),
        _ => None,
    }
}

/// The integer that a text or a decimal without a fraction stands for.
fn whole_number(value: Value<'_>) -> Option<Value<'static>> {
    let text = match value {
        Value::Text(text) => std::str::from_utf8(text).ok()?,
        Value::Decimal(text) => text,
        _ => return None,
    };
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    if fraction.bytes().any(|digit| digit != b'0') {
        return None;
    }
    let signed = whole.parse().map(Value::Int);
    signed.or_else(|_| whole.parse().map(Value::UInt)).ok()
}

/// The labels of an ENUM or SET value. Unlike its number, they keep their meaning when DDL reorders the members. `None` for other
/// values, and for labels that the catalog may have misreported or that a text cannot express.
pub(super) fn labels(from: &ColumnType, value: Value<'_>) -> Option<String> {
    let chosen: Vec<&str> = match (from, value) {
        (ColumnType::Enum { members, .. }, Value::Enum(number)) => {
            vec![members.get(usize::from(number).checked_sub(1)?)?.as_str()]
        }
        (ColumnType::Set { members, .. }, Value::Set(bits)) => (0..64usize)
            .filter(|bit| bits >> bit & 1 == 1)
            .map(|bit| members.get(bit).map(String::as_str))
            .collect::<Option<_>>()?,
        _ => return None,
    };
    let is_exact = |label: &&str| !label.is_empty() && !label.contains(['?', char::REPLACEMENT_CHARACTER]);
    chosen.iter().all(is_exact).then(|| chosen.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_numbers_go_to_a_retyped_integer_column() {
        for (value, wanted) in [
            (Value::Text(b"-12"), Some(Value::Int(-12))),
            (Value::Text(b"18446744073709551615"), Some(Value::UInt(u64::MAX))),
            (Value::Decimal("7.00"), Some(Value::Int(7))),
            (Value::Decimal("7.50"), None),
            (Value::Text(b"12a"), None),
            (Value::Text(b""), None),
            (Value::Int(1), None),
        ] {
            assert_eq!(whole_number(value), wanted, "{value:?}");
        }
    }

    #[test]
    fn members_of_a_redefinable_table_are_written_by_label() {
        let members = || ["a", "b", "?"].map(String::from).to_vec();
        let one = ColumnType::Enum {
            members: members(),
            charset: String::new(),
            collation: String::new(),
        };
        let many = ColumnType::Set {
            members: members(),
            charset: String::new(),
            collation: String::new(),
        };
        assert_eq!(labels(&one, Value::Enum(2)).as_deref(), Some("b"));
        assert_eq!(labels(&one, Value::Enum(0)), None);
        assert_eq!(labels(&one, Value::Enum(3)), None);
        assert_eq!(labels(&many, Value::Set(3)).as_deref(), Some("a,b"));
        assert_eq!(labels(&many, Value::Set(0)).as_deref(), Some(""));
    }
}
