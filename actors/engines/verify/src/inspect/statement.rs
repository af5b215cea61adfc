//! Generates the SQL statements that correct a destination row to match the source.

use oms_core::{ColumnType, Row, SqlDialect};

use crate::{
    Side,
    compare::{ColumnRule, TableRule},
};

/// Writes the correction statements of a table.
pub(super) struct CorrectionWriter<'c> {
    pub(super) rule: &'c TableRule,
    pub(super) dialect: &'c dyn SqlDialect,
}

impl CorrectionWriter<'_> {
    fn table(&self) -> String {
        self.dialect.table(&self.rule.pair.destination.name)
    }

    fn source_literal(&self, column: &ColumnRule, row: &Row) -> Result<String, String> {
        let value = row.get(column.source);
        self.dialect
            .literal(
                &column.source_type,
                &column.destination_type,
                value,
                self.rule.charsets.as_ref(),
            )
            .map_err(|why| format!("column {}: {why}", self.dialect.identifier(&column.name)))
    }

    fn by_key(&self, destination: &Row) -> Result<String, String> {
        let key = self.rule.key.as_ref().ok_or("the table has no key")?;
        let part = |c: &ColumnRule| {
            let (ty, value) = (c.ty(Side::Destination), destination.get(c.destination));
            let condition = self
                .dialect
                .key_condition(&c.name, ty, value, self.rule.charsets.as_ref());
            condition.map_err(|why| format!("column {}: {why}", self.dialect.identifier(&c.name)))
        };
        let parts: Result<Vec<String>, String> = key.columns.iter().map(part).collect();
        Ok(parts?.join(" AND "))
    }

    /// Inserts a row of the source, `times` times.
    pub(super) fn insert(&self, source: &Row, times: u64) -> Result<String, String> {
        let written: Vec<&ColumnRule> = self.rule.columns.iter().filter(|c| !c.computed).collect();
        let names: Vec<String> = written.iter().map(|c| self.dialect.identifier(&c.name)).collect();
        let values: Result<Vec<String>, String> =
            written.iter().map(|c| self.source_literal(c, source)).collect();
        let statement = format!(
            "INSERT INTO {} ({}) VALUES ({});",
            self.table(),
            names.join(", "),
            values?.join(", ")
        );
        const MAX_ROWS: u64 = 1_000;
        if times > MAX_ROWS {
            return Err(format!(
                "{times} rows are missing, more than a statement is written for"
            ));
        }
        let all: Vec<&str> = (0..times).map(|_| statement.as_str()).collect();
        Ok(all.join("\n"))
    }

    /// Gives the destination's row the source's values in the columns that differ.
    pub(super) fn update(&self, source: &Row, destination: &Row) -> Result<String, String> {
        let differing = self.rule.differing(source, destination);
        let written: Vec<&&ColumnRule> = differing.iter().filter(|c| !c.computed).collect();
        if written.is_empty() {
            return Err(
                "only columns differ that the destination computes: the definitions compute differently"
                    .into(),
            );
        }
        let part = |c: &&&ColumnRule| {
            Ok(format!(
                "{} = {}",
                self.dialect.identifier(&c.name),
                self.source_literal(c, source)?
            ))
        };
        let mut parts = written
            .iter()
            .map(part)
            .collect::<Result<Vec<String>, String>>()?;
        // A column with ON UPDATE CURRENT_TIMESTAMP keeps its value only if the statement assigns it.
        let kept = self
            .rule
            .pair
            .destination
            .columns
            .iter()
            .enumerate()
            .filter(|(at, column)| {
                matches!(
                    column.ty,
                    ColumnType::Timestamp { .. } | ColumnType::DateTime { .. }
                ) && column.generated.is_none()
                    && !written.iter().any(|c| c.destination == *at)
            });
        parts.extend(kept.map(|(_, column)| format!("{0} = {0}", self.dialect.identifier(&column.name))));
        Ok(format!(
            "UPDATE {} SET {} WHERE {};",
            self.table(),
            parts.join(", "),
            self.by_key(destination)?
        ))
    }

    /// Removes a row of the destination by key.
    pub(super) fn delete(&self, destination: &Row) -> Result<String, String> {
        Ok(format!(
            "DELETE FROM {} WHERE {};",
            self.table(),
            self.by_key(destination)?
        ))
    }

    /// Removes `times` rows that are equal to this one. A collation could hit other rows, too.
    pub(super) fn delete_some(&self, destination: &Row, times: u64) -> Result<String, String> {
        let part = |c: &ColumnRule| {
            let (ty, value) = (c.ty(Side::Destination), destination.get(c.destination));
            let condition = self
                .dialect
                .exact_condition(&c.name, ty, value, self.rule.charsets.as_ref());
            condition.map_err(|why| format!("column {}: {why}", self.dialect.identifier(&c.name)))
        };
        let parts: Result<Vec<String>, String> = self.rule.columns.iter().map(part).collect();
        let table = &self.rule.pair.destination.name;
        Ok(self.dialect.delete_some(table, &parts?.join(" AND "), times))
    }
}
