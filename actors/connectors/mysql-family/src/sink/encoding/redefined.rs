//! Writes rows to a table that DDL may have changed since they were logged ([`TablePair::is_redefinable`]).

use oms_core::{ColumnType, Value};

use super::plan::TablePlans;

/// Lets inserts fill the columns that their rows lack.
pub(crate) fn allow_absent(plans: &mut TablePlans) {
    for (plan, pair) in plans.iter_mut() {
        plan.rules.allows_absent = true;
        for column in &mut plan.columns {
            let filled = pair.filled.iter().find(|filled| filled.column == column.source);
            let value = filled.and_then(|filled| filled.value.as_deref().or(implicit_default(&column.to)));
            column.default = Some(value.unwrap_or("DEFAULT").to_owned());
        }
        plan.columns.reintern();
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

/// The labels of an ENUM or SET value. Unlike its number, they keep their meaning when DDL reorders the members. `None` for other
/// values, and for labels that the catalog may have misreported or that a text cannot express.
pub(crate) fn labels(from: &ColumnType, value: Value<'_>) -> Option<String> {
    let chosen = oms_core::enum_label(from, value)
        .map(|label| vec![label])
        .or_else(|| oms_core::set_labels(from, value))?;
    let is_exact = |label: &&str| !label.is_empty() && !label.contains(['?', char::REPLACEMENT_CHARACTER]);
    chosen.iter().all(is_exact).then(|| chosen.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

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
