//! Checksums of a table's definition apart from its column names and types, for detecting schema changes.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::Failure;
use oms_plan::server_id as checksum;
use serde::{Deserialize, Serialize};

use crate::{
    catalog::{self, Constraint, Table},
    connection::Session,
    types,
};

/// A checksum, with the `attnum` of its column or 0.
type ColumnChecksum = (i16, u32);

/// Persistent, in the publication's comment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct DefinitionSignature {
    /// The rules that make the destination refuse rows: enum labels, NOT NULL, unique indexes and checks.
    rules: BTreeSet<ColumnChecksum>,
    /// Defaults, other indexes and foreign keys.
    extras: BTreeSet<ColumnChecksum>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SignatureChange {
    /// The destination may refuse rows that the source accepts now.
    Relaxed,
    /// Rows still replicate.
    Other,
}

impl DefinitionSignature {
    /// By the table's OID.
    pub(super) async fn load(session: &Session, tables: &[Table]) -> Result<BTreeMap<u32, Self>, Failure> {
        let oids: Vec<u32> = tables.iter().map(|table| table.relation.oid).collect();
        let mut constraints: BTreeMap<u32, Vec<Constraint>> = BTreeMap::new();
        for constraint in catalog::constraints(session, &oids, &[]).await? {
            constraints.entry(constraint.owner).or_default().push(constraint);
        }
        let signature = |table: &Table| {
            let oid = table.relation.oid;
            (
                oid,
                Self::new(table, &constraints.remove(&oid).unwrap_or_default()),
            )
        };
        Ok(tables.iter().map(signature).collect())
    }

    fn new(table: &Table, constraints: &[Constraint]) -> Self {
        let mut signature = Self::default();
        for column in &table.columns {
            // Their width is compared with the columns.
            let kind = (!types::has_width(column.type_oid)).then_some(&column.ty.kind);
            let kind = serde_json::to_string(&kind).unwrap_or_default();
            signature.rules.insert((column.number, checksum(&kind)));
            signature
                .rules
                .extend(column.not_null.then_some((column.number, 0)));
            let default = column
                .default
                .as_deref()
                .map(|text| (column.number, checksum(text)));
            signature.extras.extend(default);
        }
        for index in &table.indexes {
            // Without the names: REINDEX CONCURRENTLY changes them for a while.
            let parts = index
                .definition
                .split_once(" USING ")
                .map_or("", |(_, rest)| rest);
            match index.is_unique {
                true => signature.rules.insert((0, checksum(parts))),
                false => signature.extras.insert((0, checksum(parts))),
            };
        }
        for constraint in constraints {
            let part = (0, checksum(constraint.definition.trim_end_matches(" NOT VALID")));
            match constraint.kind {
                b'f' => signature.extras.insert(part),
                _ => signature.rules.insert(part),
            };
        }
        signature
    }

    /// How a later signature differs, apart from columns that only one of the two has.
    pub(super) fn change_to(&self, later: &Self) -> Option<SignatureChange> {
        let has = |signature: &Self, column: i16| signature.rules.iter().any(|(number, _)| *number == column);
        let counts = |(column, _): &ColumnChecksum| *column == 0 || has(self, *column) && has(later, *column);
        if self.rules.difference(&later.rules).any(counts) {
            return Some(SignatureChange::Relaxed);
        }
        let extras = self.extras.symmetric_difference(&later.extras);
        let mut others = later.rules.difference(&self.rules).chain(extras);
        others.any(counts).then_some(SignatureChange::Other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lost_rule_of_a_remaining_column_lets_in_new_rows() {
        let signature = |rules: &[ColumnChecksum], extras: &[ColumnChecksum]| DefinitionSignature {
            rules: rules.iter().copied().collect(),
            extras: extras.iter().copied().collect(),
        };
        let before = signature(&[(1, 7), (2, 7), (2, 0)], &[(2, 9)]);
        for (later, change) in [
            (
                signature(&[(1, 7), (2, 7)], &[(2, 9)]),
                Some(SignatureChange::Relaxed),
            ),
            (
                signature(&[(1, 7), (1, 0), (2, 7), (2, 0)], &[(2, 9)]),
                Some(SignatureChange::Other),
            ),
            (
                signature(&[(1, 7), (2, 7), (2, 0)], &[(2, 9), (0, 5)]),
                Some(SignatureChange::Other),
            ),
            (signature(&[(1, 7), (3, 7), (3, 0)], &[(3, 9)]), None),
        ] {
            assert_eq!(before.change_to(&later), change, "{later:?}");
        }
    }
}
