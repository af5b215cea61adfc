//! Decides whether a table can be compared by server-side checksums (digests), and how each column enters them.

use oms_core::{ColumnType, DigestColumn, DigestForm, TablePair};

use super::column_rule::{ColumnRule, ComparisonForm};
use crate::Side;

/// The columns that both servers checksum, in the same forms and the same order. The longest string comes last, because
/// strings cost the servers least in that position.
#[derive(Clone, Debug)]
pub(crate) struct DigestPlan {
    source: Vec<DigestColumn>,
    destination: Vec<DigestColumn>,
}

impl DigestPlan {
    /// `None`: for some column it is not certain that equal digests mean equal values as the column's rule has it.
    pub(super) fn new(pair: &TablePair, columns: &[ColumnRule]) -> Option<Self> {
        let mut plan = Self {
            source: Vec::with_capacity(columns.len()),
            destination: Vec::with_capacity(columns.len()),
        };
        let longest =
            (0..columns.len()).max_by_key(|at| columns.get(*at).map(|rule| length(&rule.source_type)));
        let (last, others): (Vec<_>, Vec<_>) = (0..columns.len()).partition(|at| Some(*at) == longest);
        for rule in others.into_iter().chain(last).filter_map(|at| columns.get(at)) {
            let form = form(rule)?;
            let nullable = pair.source.columns.get(rule.source)?.nullable
                || pair.destination.columns.get(rule.destination)?.nullable;
            let of = |column| DigestColumn {
                column,
                form,
                nullable,
            };
            plan.source.push(of(rule.source));
            plan.destination.push(of(rule.destination));
        }
        Some(plan)
    }

    /// The columns for a side.
    pub(crate) fn columns(&self, side: Side) -> &[DigestColumn] {
        match side {
            Side::Source => &self.source,
            Side::Destination => &self.destination,
        }
    }
}

/// The most characters or bytes of a string whose bytes enter; 0 for everything else.
fn length(ty: &ColumnType) -> u32 {
    use ColumnType::*;
    match ty {
        Char { length, .. } | VarChar { length, .. } | Binary { length } | VarBinary { length } => *length,
        Text { tier: 1, .. } | Blob { tier: 1 } => u32::from(u8::MAX),
        Text { tier: 2, .. } | Blob { tier: 2 } => u32::from(u16::MAX),
        _ => 0,
    }
}

/// The form in which both sides write the column's values. Where it exists, equal forms mean equal values by the
/// rule; where equal values would as a rule have different forms, there is none, because it would be of no use.
fn form(rule: &ColumnRule) -> Option<DigestForm> {
    use ColumnType::*;
    let long = |tier: u8| {
        if tier > 2 {
            DigestForm::LongBytes
        } else {
            DigestForm::Bytes
        }
    };
    Some(match (rule.form, &*rule.source_type, &*rule.destination_type) {
        (ComparisonForm::Same | ComparisonForm::Exact, Integer { .. }, Integer { .. })
        | (ComparisonForm::Same, Decimal { .. }, Decimal { .. })
        | (ComparisonForm::Same, Bit { .. }, Bit { .. })
        | (ComparisonForm::Same, Year, Year) => DigestForm::Number,
        (ComparisonForm::Same | ComparisonForm::Real, Float | Double, Float | Double) => DigestForm::Real,
        (ComparisonForm::Same, Date, Date) => DigestForm::Time,
        (ComparisonForm::Same, Time { fraction: a }, Time { fraction: b })
        | (ComparisonForm::Same, DateTime { fraction: a }, DateTime { fraction: b })
        | (ComparisonForm::Same, Timestamp { fraction: a }, Timestamp { fraction: b })
            if a == b =>
        {
            DigestForm::Time
        }
        // BINARY padding follows from the length of the definition.
        (ComparisonForm::Same, Binary { length: a }, Binary { length: b }) if a == b => DigestForm::Bytes,
        (ComparisonForm::Same, VarBinary { .. }, VarBinary { .. }) => DigestForm::Bytes,
        (ComparisonForm::Same, Blob { tier: a }, Blob { tier: b }) => long(*a.max(b)),
        (ComparisonForm::Same, Char { .. } | VarChar { .. }, Char { .. } | VarChar { .. }) => {
            DigestForm::Bytes
        }
        (ComparisonForm::Same, Text { tier: a, .. }, Text { tier: b, .. }) => long(*a.max(b)),
        (ComparisonForm::Same, Enum { .. }, Enum { .. }) | (ComparisonForm::Same, Set { .. }, Set { .. }) => {
            DigestForm::Member
        }
        (ComparisonForm::JsonDigits, Json, Json)
        | (ComparisonForm::Same, Uuid, Uuid)
        | (ComparisonForm::Same, Inet4, Inet4)
        | (ComparisonForm::Same, Inet6, Inet6) => DigestForm::Characters,
        _ => return None,
    })
}
