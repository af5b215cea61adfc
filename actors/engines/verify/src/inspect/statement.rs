//! Generates the SQL statements that correct a destination row to match the source.

use oms_core::{ColumnType, Row, SqlDialect, Value};

use crate::{
    Side,
    compare::{ColumnRule, TableRule},
};

/// The statements that correct one difference. A [script](super::CorrectionScript) orders them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Correction {
    /// Deletes rows that only the destination has.
    Delete(String),
    /// Updates a row, and leaves its unique values as they are.
    Update(String),
    /// Gives a row other unique values, which other rows may hold until their own correction.
    Replace {
        /// Frees the row's present values.
        delete: String,
        /// Writes the row again.
        insert: String,
    },
    /// Inserts missing rows.
    Insert(String),
}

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

    /// The columns that the source gives to an insert, each with its literal.
    fn source_values(&self, source: &Row) -> Result<Vec<(&str, String)>, String> {
        let written = self.rule.columns.iter().filter(|c| !c.computed);
        written
            .map(|c| Ok((c.name.as_str(), self.source_literal(c, source)?)))
            .collect()
    }

    /// The stored columns that only the destination has, each with its literal.
    fn own_values(&self, destination: &Row) -> Result<Vec<(&str, String)>, String> {
        let mut values = Vec::new();
        for (at, column) in self.rule.pair.destination.columns.iter().enumerate() {
            if column.generated.is_some() || self.rule.columns.iter().any(|c| c.destination == at) {
                continue;
            }

            let literal = match destination.get(at) {
                Value::Absent => Err("the column was not read"),
                value => self
                    .dialect
                    .literal(&column.ty, &column.ty, value, self.rule.charsets.as_ref()),
            };
            values.push((column.name.as_str(), literal?));
        }
        Ok(values)
    }

    fn insert_values(&self, values: Vec<(&str, String)>) -> String {
        let quoted = |(name, literal)| (self.dialect.identifier(name), literal);
        let (names, literals): (Vec<String>, Vec<String>) = values.into_iter().map(quoted).unzip();
        let table = &self.rule.pair.destination.name;
        self.dialect
            .insert(table, &names.join(", "), &literals.join(", "))
    }

    /// Inserts a row of the source, `times` times.
    pub(super) fn insert(&self, source: &Row, times: u64) -> Result<String, String> {
        let statement = self.insert_values(self.source_values(source)?);

        const MAX_ROWS: u64 = 1_000;
        if times > MAX_ROWS {
            return Err(format!(
                "{times} rows are missing, more than a statement is written for"
            ));
        }
        let all: Vec<&str> = (0..times).map(|_| statement.as_str()).collect();
        Ok(all.join("\n"))
    }

    /// Makes the destination's row equal to the source's.
    pub(super) fn overwrite(&self, source: &Row, destination: &Row) -> Result<Correction, String> {
        let update = self.update(source, destination)?;
        if !self.may_change_unique_values(source, destination) {
            return Ok(Correction::Update(update));
        }

        // If a value has no literal, the update remains. Should it meet another row's unique value, the transaction fails.
        let (Ok(given), Ok(own)) = (self.source_values(source), self.own_values(destination)) else {
            return Ok(Correction::Update(update));
        };
        Ok(Correction::Replace {
            delete: self.delete(destination)?,
            insert: self.insert_values([given, own].concat()),
        })
    }

    /// A key on an expression or a generated column may depend on any column.
    fn may_change_unique_values(&self, source: &Row, destination: &Row) -> bool {
        let table = &self.rule.pair.destination;
        let differing = self.rule.differing(source, destination);
        let may_change = |at: usize| {
            let is_generated = table
                .columns
                .get(at)
                .is_some_and(|column| column.generated.is_some());
            is_generated || differing.iter().any(|column| column.destination == at)
        };

        let mut parts = table.keys.iter().flat_map(|key| &key.parts);
        parts.any(|part| part.column.is_none_or(may_change))
    }

    /// Gives the destination's row the source's values in the columns that differ.
    fn update(&self, source: &Row, destination: &Row) -> Result<String, String> {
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
