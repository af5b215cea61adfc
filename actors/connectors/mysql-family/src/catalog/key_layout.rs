//! Reads the details of a table's key that decide which queries are index ranges.

use std::collections::{BTreeMap, BTreeSet};

use mysql_async::Row;
use oms_core::{ColumnType, Failure, Key, TableName, TableSchema};

use super::{Catalog, column_type, number, text};
use crate::connection::{Flavor, failure};

/// The properties of a key's index that a [`TableSchema`] lacks.
#[derive(Clone, Debug, Default)]
pub(crate) struct IndexLayout {
    /// The names of its columns, in order. Empty if the server has no such index.
    pub(crate) columns: Vec<String>,
    /// The names of the columns that are stored in descending order.
    pub(crate) descending: BTreeSet<String>,
    pub(crate) is_hash: bool,
}

/// The present limits of a table's columns, by column name.
#[derive(Clone, Debug, Default)]
pub(crate) struct ColumnLimits {
    /// The number of members of each ENUM and SET.
    pub(crate) members: BTreeMap<String, usize>,
    /// For each FLOAT, the least magnitude beyond its declared range: 1e8 for FLOAT(10,2), and infinity without digits.
    pub(crate) floats: BTreeMap<String, f32>,
}

impl Catalog<'_> {
    /// Reads the layout of the key's index. OceanBase and TiDB have neither descending nor hash indexes.
    pub(crate) async fn index_layout(
        &mut self,
        table: &TableSchema,
        key: &Key,
    ) -> Result<IndexLayout, Failure> {
        let mut layout = IndexLayout::default();
        if !matches!(self.flavor, Flavor::Mysql | Flavor::MariaDb) {
            return Ok(layout);
        }

        for row in self.show_all("INDEX", &table.name).await? {
            if text(&row, 2) != key.name {
                continue;
            }
            layout.columns.push(text(&row, 4));
            if text(&row, 5) == "D" {
                layout.descending.insert(text(&row, 4));
            }
            layout.is_hash |= text(&row, 10) == "HASH";
        }
        Ok(layout)
    }

    /// Reads the limits of the table's columns, if the key has an ENUM, a SET or a FLOAT.
    pub(crate) async fn column_limits(
        &mut self,
        table: &TableSchema,
        key: &Key,
    ) -> Result<ColumnLimits, Failure> {
        let mut limits = ColumnLimits::default();
        let is_needed = key
            .parts
            .iter()
            .filter_map(|part| table.columns.get(part.column?))
            .any(|c| {
                matches!(
                    c.ty,
                    ColumnType::Enum { .. } | ColumnType::Set { .. } | ColumnType::Float
                )
            });
        if !is_needed {
            return Ok(limits);
        }

        for row in self.show_all("COLUMNS", &table.name).await? {
            let name = text(&row, 0);
            let declared = text(&row, 1);
            if let Some(limit) = float_limit(&declared) {
                limits.floats.insert(name, limit);
            } else if let Some(members) = column_type::members(&declared, self.flavor) {
                limits.members.insert(name, members.len());
            }
        }
        Ok(limits)
    }

    /// Counts the table's partitions, or its subpartitions. A table without any counts as one.
    pub(crate) async fn partition_count(&mut self, table: &TableName) -> Result<u64, Failure> {
        let query =
            "SELECT COUNT(*) FROM information_schema.partitions WHERE table_schema = ? AND table_name = ?";
        let rows = self.rows(query, &[&table.database, &table.table]).await?;
        Ok(rows.first().and_then(|row| number(row, 0)).unwrap_or(1).max(1))
    }

    async fn show_all(&mut self, subject: &str, table: &TableName) -> Result<Vec<Row>, Failure> {
        let shown = self.query(&format!("SHOW {subject} FROM {table}")).await;
        shown.map_err(|e| failure(e, self.side).context(table))
    }
}

/// See [`ColumnLimits::floats`]. `None` for other types.
fn float_limit(declared: &str) -> Option<f32> {
    let Some(arguments) = declared.strip_prefix("float")?.strip_prefix('(') else {
        return Some(f32::INFINITY);
    };
    let (digits, scale) = arguments.split_once(')')?.0.split_once(',')?;
    let exponent = digits.parse::<u32>().ok()?.checked_sub(scale.parse().ok()?)?;
    format!("1e{exponent}").parse().ok()
}

#[cfg(test)]
mod tests {
    use super::float_limit;

    #[test]
    fn only_a_float_with_digits_has_a_finite_limit() {
        assert_eq!(float_limit("float(10,2) unsigned"), Some(1e8));
        assert_eq!(float_limit("float unsigned"), Some(f32::INFINITY));
        assert_eq!(float_limit("double(10,2)"), None);
    }
}
