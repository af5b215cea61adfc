//! Reads the constant defaults of columns.

use oms_core::{BackfillValues, Failure, TableSchema};
use oms_schema::{TableDefinition, constant_default};

use super::Catalog;

impl Catalog<'_> {
    /// As [`oms_core::Source::backfill_values`], by one statement for each table. `translate` turns what the server shows into
    /// MySQL's syntax.
    pub async fn backfill_values(
        &mut self,
        tables: &[TableSchema],
        translate: fn(String) -> String,
    ) -> Result<BackfillValues, Failure> {
        self.prefetch_definitions(&Vec::from_iter(tables.iter().map(|table| table.name.clone())))
            .await?;
        let mut values = BackfillValues::new();
        for table in tables {
            let shown = translate(self.create_table(&table.name).await?);
            let definition = TableDefinition::parse(&shown)
                .map_err(|error| Failure::new(error.code(), format!("{}: {error}", table.name)))?;
            values.extend(table.columns.iter().filter_map(|column| {
                let value = constant_default(definition.column(&column.name)?, &column.ty)?;
                Some(((table.name.clone(), column.name.clone()), value))
            }));
        }
        Ok(values)
    }
}
