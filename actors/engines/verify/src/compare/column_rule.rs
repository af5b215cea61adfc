//! Rules for comparing a source column with its destination column.

use std::hash::Hash;

use oms_charset::{Charsets, is_utf8_family};
use oms_core::{ColumnType, Internable, Interned, Row, RowBuilder, Value};

use super::normal_form;
use crate::Side;

/// How a pair of columns is compared: as encoded values, or after conversion to a common normal form.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum ComparisonForm {
    /// Canonical values are equal when their bytes are.
    Same,
    /// Exact numbers of any kind.
    Exact,
    /// FLOAT and DOUBLE, as doubles.
    Real,
    /// Characters as Unicode; labels of ENUM and SET as text.
    Text,
    /// ENUM members by label.
    Label,
    /// SET members by label.
    Labels,
    /// JSON documents by content.
    Json,
    /// Documents of two JSON columns: by content, and DECIMAL values with all their digits.
    JsonDigits,
    /// DATE as midnight.
    Moment,
}

/// A pair of columns that is compared.
#[derive(Clone, Debug)]
pub(crate) struct ColumnRule {
    /// The column's name at the destination.
    pub(crate) name: String,
    /// Index at the source.
    pub(crate) source: usize,
    /// Index at the destination.
    pub(crate) destination: usize,
    /// The destination computes it.
    pub(crate) computed: bool,
    pub(crate) source_type: Interned<ColumnType>,
    pub(crate) destination_type: Interned<ColumnType>,
    pub(crate) form: ComparisonForm,
}

impl Internable for ColumnRule {
    fn identity(&self) -> impl Eq + Hash {
        let Self {
            name,
            source,
            destination,
            computed,
            source_type,
            destination_type,
            form,
        } = self;
        (
            name,
            source,
            destination,
            computed,
            &**source_type,
            &**destination_type,
            form,
        )
    }
}

impl ColumnRule {
    /// The column's type on a side.
    pub(crate) fn ty(&self, side: Side) -> &ColumnType {
        match side {
            Side::Source => &self.source_type,
            Side::Destination => &self.destination_type,
        }
    }

    /// The column's index on a side.
    pub(crate) fn index(&self, side: Side) -> usize {
        match side {
            Side::Source => self.source,
            Side::Destination => self.destination,
        }
    }

    /// Whether the values of a row of each side are equal.
    pub(crate) fn equal(&self, source: &Row, destination: &Row, charsets: &dyn Charsets) -> bool {
        let (a, b) = (source.cell(self.source), destination.cell(self.destination));
        if a == b
            && matches!(
                self.form,
                ComparisonForm::Same
                    | ComparisonForm::Real
                    | ComparisonForm::Json
                    | ComparisonForm::JsonDigits
                    | ComparisonForm::Exact
            )
        {
            return true;
        }
        if self.form == ComparisonForm::Same {
            return false;
        }
        let (mut x, mut y) = (Vec::new(), Vec::new());
        self.normal(Side::Source, source.get(self.source), charsets, &mut x);
        self.normal(
            Side::Destination,
            destination.get(self.destination),
            charsets,
            &mut y,
        );
        x == y
    }

    /// Appends the form that is equal on both sides exactly when the values are.
    pub(crate) fn normal(&self, side: Side, value: Value<'_>, charsets: &dyn Charsets, out: &mut Vec<u8>) {
        normal_form::push(self.form, side, self.ty(side), value, charsets, out);
    }

    /// Appends to a key the value as the other side has it. `false`: the other side cannot hold it.
    pub(crate) fn convert(
        &self,
        from: Side,
        value: Value<'_>,
        charsets: &dyn Charsets,
        out: &mut RowBuilder,
    ) -> bool {
        normal_form::convert(
            self.form,
            self.ty(from),
            self.ty(from.other()),
            value,
            charsets,
            out,
        )
    }
}

/// The comparison form of a pair of types; `None` if none is defined.
pub(crate) fn form(a: &ColumnType, b: &ColumnType) -> Option<ComparisonForm> {
    use ColumnType::*;
    Some(match (a, b) {
        (Integer { unsigned: x, .. }, Integer { unsigned: y, .. }) if x == y => ComparisonForm::Same,
        (Decimal { scale: x, .. }, Decimal { scale: y, .. }) if x == y => ComparisonForm::Same,
        (Bit { .. }, Bit { .. }) | (Year, Year) => ComparisonForm::Same,
        (
            Integer { .. } | Decimal { .. } | Bit { .. } | Year,
            Integer { .. } | Decimal { .. } | Bit { .. } | Year,
        )
        | (Integer { .. }, Double)
        | (Double, Integer { .. }) => ComparisonForm::Exact,
        (Float, Float) | (Double, Double) => ComparisonForm::Same,
        (Float | Double, Float | Double) => ComparisonForm::Real,
        (Date, Date)
        | (Time { .. }, Time { .. })
        | (DateTime { .. }, DateTime { .. })
        | (Timestamp { .. }, Timestamp { .. }) => ComparisonForm::Same,
        (Date, DateTime { .. }) | (DateTime { .. }, Date) => ComparisonForm::Moment,
        (Binary { .. } | VarBinary { .. } | Blob { .. }, Binary { .. } | VarBinary { .. } | Blob { .. }) => {
            ComparisonForm::Same
        }
        (Geometry { .. }, Geometry { .. }) => ComparisonForm::Same,
        (Json, Json) => ComparisonForm::JsonDigits,
        (Json, x) | (x, Json) if has_characters(x) => ComparisonForm::Json,
        (Enum { members: x, .. }, Enum { members: y, .. }) => {
            if x == y {
                ComparisonForm::Same
            } else {
                ComparisonForm::Label
            }
        }
        (Set { members: x, .. }, Set { members: y, .. }) => {
            if x == y {
                ComparisonForm::Same
            } else {
                ComparisonForm::Labels
            }
        }
        (Uuid, Uuid) | (Inet4, Inet4) | (Inet6, Inet6) => ComparisonForm::Same,
        (x, y) if has_characters(x) && has_characters(y) => match (x.charset(), y.charset()) {
            (Some(p), Some(q)) if same_charset_family(p, q) => ComparisonForm::Same,
            _ => ComparisonForm::Text,
        },
        (Enum { .. } | Set { .. } | Uuid | Inet4 | Inet6, x)
        | (x, Enum { .. } | Set { .. } | Uuid | Inet4 | Inet6)
            if has_characters(x) =>
        {
            ComparisonForm::Text
        }
        _ => return None,
    })
}

fn has_characters(ty: &ColumnType) -> bool {
    matches!(
        ty,
        ColumnType::Char { .. } | ColumnType::VarChar { .. } | ColumnType::Text { .. }
    )
}

/// Whether equal texts have equal bytes in both.
pub(crate) fn same_charset_family(a: &str, b: &str) -> bool {
    a.eq_ignore_ascii_case(b) || (is_utf8_family(a) && is_utf8_family(b))
}

/// The character set of a text column (members of ENUM and SET are UTF-8 already).
pub(crate) fn text_charset(ty: &ColumnType) -> &str {
    if has_characters(ty) {
        ty.charset().unwrap_or("utf8mb4")
    } else {
        "utf8mb4"
    }
}
