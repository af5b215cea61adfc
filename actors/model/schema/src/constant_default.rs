//! Converts a column's constant default to the value that rows get.

use oms_core::{ColumnType, Row, RowBuilder, Value};

use crate::{ColumnDefinition, DefaultValue};

/// The value that adding this column gives all rows, as a row of its own. `None` unless that is a plain constant.
pub fn constant_default(definition: &ColumnDefinition, ty: &ColumnType) -> Option<Row> {
    use ColumnType as T;
    if definition.generated.is_some() || definition.auto_increment || definition.on_update_now.is_some() {
        return None;
    }
    let decimal;
    let value = match (&definition.default, ty) {
        (None | Some(DefaultValue::Null), _) if definition.nullable => Value::Null,
        (Some(DefaultValue::Number(text) | DefaultValue::Text(text)), T::Integer { unsigned, .. }) => {
            match unsigned {
                true => Value::UInt(text.parse().ok()?),
                false => Value::Int(text.parse().ok()?),
            }
        }
        (Some(DefaultValue::Number(text) | DefaultValue::Text(text)), T::Decimal { scale, .. }) => {
            decimal = oms_core::decimal_text::exact(text, usize::from(*scale))?;
            Value::Decimal(&decimal)
        }
        (Some(DefaultValue::Text(text)), T::Char { charset, .. } | T::VarChar { charset, .. })
            if !text.ends_with(' ')
                && (charset.starts_with("utf8") || charset == "latin1" && text.is_ascii()) =>
        {
            Value::Text(text.as_bytes())
        }
        (Some(DefaultValue::Text(text)), T::Enum { members, .. }) => {
            Value::Enum((1..).zip(members).find(|(_, member)| *member == text)?.0)
        }
        _ => return None,
    };
    let mut row = RowBuilder::new();
    row.begin(1);
    row.push(value);
    row.finish().ok()
}

#[cfg(test)]
mod tests {

    #[test]
    fn a_decimal_default_gets_the_scale_of_its_column() {
        let scaled = [("0", 2), ("01.5", 2), ("7", 0), ("1.234", 2), ("1e3", 2)]
            .map(|(text, scale)| oms_core::decimal_text::exact(text, scale));
        assert_eq!(
            scaled.each_ref().map(Option::as_deref),
            [Some("0.00"), Some("1.50"), Some("7"), None, None]
        );
    }
}
