//! Converts rows to a site's own columns and types, in which equal values have equal bytes. Pure.

use std::{borrow::Cow, sync::Arc};

use bigdecimal::{BigDecimal, ToPrimitive as _};
use oms_charset::{Decoder, Encoder, is_utf8_family};
use oms_core::{
    CivilDateTime, ColumnType, Failure, Row, RowBuilder, TableSchema, Value, codes, enum_label, json,
    set_labels,
};

use crate::damaged;

/// Converts the rows of one layout. Columns that it lacks become absent.
pub(crate) struct RowConverter {
    to: Arc<TableSchema>,
    /// By column of `to`.
    columns: Vec<Option<ColumnConverter>>,
    is_identity: bool,
}

struct ColumnConverter {
    from: usize,
    /// `None`: the types are equal.
    ty: Option<ColumnType>,
    /// The types are texts whose bytes mean the same.
    keeps_bytes: bool,
    decoder: Option<Decoder>,
    encoder: Option<Encoder>,
}

fn text_charset(ty: &ColumnType) -> Option<&str> {
    let is_text = matches!(
        ty,
        ColumnType::Char { .. } | ColumnType::VarChar { .. } | ColumnType::Text { .. }
    );
    ty.charset()
        .filter(|_| is_text)
        .map(|name| if is_utf8_family(name) { "utf8" } else { name })
}

impl RowConverter {
    /// `from` has each column's type, and its index in `to`.
    pub(crate) fn new<'t>(
        from: impl ExactSizeIterator<Item = (&'t ColumnType, Option<usize>)>,
        to: &Arc<TableSchema>,
    ) -> Self {
        let mut is_identity = from.len() == to.columns.len();
        let mut columns: Vec<Option<ColumnConverter>> = to.columns.iter().map(|_| None).collect();
        for (from, (ty, at)) in from.enumerate() {
            is_identity &= at == Some(from) && to.columns[from].ty == *ty;
            let Some(at) = at else { continue };
            let (old, new) = (text_charset(ty), text_charset(&to.columns[at].ty));
            let keeps_bytes = old.is_some() && old == new;
            columns[at] = Some(ColumnConverter {
                from,
                ty: (to.columns[at].ty != *ty).then(|| ty.clone()),
                keeps_bytes,
                decoder: Decoder::find(old.unwrap_or("utf8")),
                encoder: new.filter(|_| !keeps_bytes).and_then(Encoder::find),
            });
        }
        Self {
            to: to.clone(),
            columns,
            is_identity,
        }
    }

    /// The site's indexes of these columns of the layout.
    pub(crate) fn convert_columns(&self, indexes: &[u32]) -> Vec<usize> {
        let is_named = |at: &usize| {
            self.columns[*at]
                .as_ref()
                .is_some_and(|column| indexes.contains(&(column.from as u32)))
        };
        (0..self.columns.len()).filter(is_named).collect()
    }

    /// # Errors
    /// `OMS-DST-0008` for a value that would change. The writer refuses those that are merely too large.
    pub(crate) fn convert(&self, row: Option<&Row>) -> Result<Option<Row>, Failure> {
        let Some(row) = row.filter(|_| !self.is_identity) else {
            return Ok(row.cloned());
        };
        let mut out = RowBuilder::new();
        out.begin(self.columns.len() as u16);
        for (converter, column) in self.columns.iter().zip(&self.to.columns) {
            let Some(converter) = converter else {
                out.push(Value::Absent);
                continue;
            };
            if converter
                .push(&mut out, row.get(converter.from), &column.ty)
                .is_none()
            {
                let message = format!(
                    "{}: column {}: its type cannot hold a value exactly",
                    self.to.name, column.name
                );
                return Err(
                    Failure::new(codes::dst::VALUE_NOT_REPRESENTABLE, message).about_column(&column.name)
                );
            }
        }
        out.finish().map(Some).map_err(damaged)
    }
}

impl ColumnConverter {
    fn push(&self, out: &mut RowBuilder, value: Value<'_>, to: &ColumnType) -> Option<()> {
        use ColumnType as T;
        let Some(from) = self
            .ty
            .as_ref()
            .filter(|_| !value.is_null() && !value.is_absent())
        else {
            out.push(value);
            return Some(());
        };
        let text = || self.text(from, value);
        let member = |members: &[String], label: &str| members.iter().position(|member| member == label);
        match (value, to) {
            (Value::Float(v), T::Double) => out.push(Value::Double(v.into())),
            (Value::Date(date), T::DateTime { .. }) => out.push(Value::DateTime(CivilDateTime {
                date,
                ..CivilDateTime::default()
            })),
            (Value::Enum(0), T::Enum { .. }) => out.push(value),
            (_, T::Enum { members, .. }) => out.push(Value::Enum(member(members, &text()?)? as u16 + 1)),
            (_, T::Set { members, .. }) => {
                let bit = |bits: u64, label| Some(bits | 1 << member(members, label)?);
                out.push(Value::Set(text()?.split_terminator(',').try_fold(0, bit)?));
            }
            (_, T::Integer { .. } | T::Decimal { .. }) => {
                let digits =
                    text().filter(|text| text.bytes().all(|b| b.is_ascii_digit() || b"-.".contains(&b)))?;
                push_number(out, &digits.parse().ok()?, to);
            }
            (Value::Text(_), T::Json) => out.push(Value::Json(&text()?)),
            (Value::Text(_), T::Uuid | T::Inet4 | T::Inet6) => out.push(Value::Text(text()?.as_bytes())),
            _ if text_charset(to).is_some() && !self.keeps_bytes => {
                out.push(Value::Text(&self.encoder.as_ref()?.encode(&text()?)?))
            }
            _ => out.push(value),
        }
        Some(())
    }

    fn text<'v>(&self, ty: &'v ColumnType, value: Value<'v>) -> Option<Cow<'v, str>> {
        Some(match value {
            Value::Text(bytes) => self.decoder.as_ref()?.read(bytes).ok()?,
            Value::Json(document) => json::unmarked(document),
            Value::Decimal(digits) => digits.into(),
            Value::Int(n) => n.to_string().into(),
            Value::UInt(n) | Value::Bit(n) => n.to_string().into(),
            Value::Year(n) => n.to_string().into(),
            Value::Enum(0) => "".into(),
            Value::Enum(_) => enum_label(ty, value)?.into(),
            Value::Set(_) => set_labels(ty, value)?.join(",").into(),
            _ => return None,
        })
    }
}

/// Appends a number as a column of this type returns it. One that does not fit stays as it is, for the writer to refuse.
pub(crate) fn push_number(out: &mut RowBuilder, number: &BigDecimal, ty: &ColumnType) {
    let (signed, natural) = (number.to_i64().map(Value::Int), number.to_u64().map(Value::UInt));
    let (whole, scale) = match *ty {
        ColumnType::Integer { unsigned: true, .. } => (natural.or(signed), 0),
        ColumnType::Decimal { scale, .. } => (None, scale.into()),
        _ => (signed.or(natural), 0),
    };
    let scaled = number.with_scale(scale);
    match whole {
        _ if scaled != *number => out.push(Value::Decimal(&number.to_plain_string())),
        Some(whole) => out.push(whole),
        None => out.push(Value::Decimal(&scaled.to_plain_string())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_numbers_become_integers() {
        let converter = ColumnConverter {
            from: 0,
            ty: Some(ColumnType::Json),
            keeps_bytes: false,
            decoder: Decoder::find("utf8"),
            encoder: None,
        };
        let integer = ColumnType::Integer {
            bytes: 8,
            unsigned: false,
        };
        for (value, wanted) in [
            (Value::Text(b"-12"), Some(Value::Int(-12))),
            (Value::Text(b"18446744073709551615"), Some(Value::UInt(u64::MAX))),
            (Value::Decimal("7.00"), Some(Value::Int(7))),
            (Value::Decimal("7.50"), Some(Value::Decimal("7.50"))),
            (Value::Text(b"12a"), None),
            (Value::Text(b""), None),
        ] {
            let mut out = RowBuilder::new();
            out.begin(1);
            let row = converter
                .push(&mut out, value, &integer)
                .map(|()| out.finish().unwrap());
            assert_eq!(row.as_ref().map(|row| row.get(0)), wanted, "{value:?}");
        }
    }
}
