//! Compares a destination table with the converted definition of its source table.

use oms_core::TableSchema;
use oms_schema::{TableDefinition, TablePart, differences};

/// Descriptions of how a destination table differs from its expected definition.
#[derive(Debug, Default)]
pub(super) struct TableDifferences {
    /// A statement of the application would fail, succeed or store something where it does not at the source.
    pub(super) harmful: Vec<String>,
    /// Wider types, other collations, further columns.
    pub(super) harmless: Vec<String>,
    pub(super) lacks_partition: bool,
}

/// Compares a table with the definition that it should have. `printed` is its SHOW CREATE TABLE, if that can be parsed.
pub(super) fn compare(
    definition: &TableDefinition,
    wanted: &TableSchema,
    existing: &TableSchema,
    printed: Option<&TableDefinition>,
) -> TableDifferences {
    let mut found = TableDifferences::default();
    let [wanted, existing] = [wanted, existing].map(TableDefinition::from_schema);
    let mut all = differences(&wanted, &existing);
    // Foreign keys and checks may be missing until the switchover.
    all.extend(
        printed
            .into_iter()
            .flat_map(|printed| differences(definition, printed))
            .filter(|d| match d.part {
                TablePart::Default => d.is_certain,
                TablePart::ForeignKey => d.existing.is_some(),
                TablePart::Partition => d.wanted.is_some(),
                _ => false,
            }),
    );
    for difference in all {
        found.lacks_partition |= difference.part == TablePart::Partition;
        let is_harmless = match (difference.part, difference.columns()) {
            (TablePart::Column, _) => difference.wanted.is_none(),
            (TablePart::Type | TablePart::Collation, Some((wanted, existing))) => {
                existing.holds(wanted) || wanted.generated.is_some()
            }
            (TablePart::Generation, Some((wanted, existing))) => {
                wanted.generated.is_some() && existing.generated.is_some()
            }
            (part, _) => part >= TablePart::ForeignKey,
        };
        if is_harmless {
            &mut found.harmless
        } else {
            &mut found.harmful
        }
        .push(difference.to_string());
    }
    found.harmless.extend(
        (!wanted.has_column_order_of(&existing)).then(|| "the columns have another order".to_owned()),
    );
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table_with(columns: &str) -> (TableDefinition, TableSchema) {
        let definition =
            TableDefinition::parse(&format!("CREATE TABLE `t` ({columns}) DEFAULT CHARSET=utf8mb4")).unwrap();
        let schema = definition
            .to_schema(oms_core::TableName::new("d", "t"), &|c| format!("{c}_bin"))
            .unwrap();
        (definition, schema)
    }

    #[test]
    fn what_an_application_would_notice_is_harmful() {
        let (definition, wanted) = table_with("`a` int NOT NULL, `b` varchar(9), UNIQUE KEY `b` (`b`)");
        for (columns, harmful, harmless) in [
            ("`a` int NOT NULL, `b` varchar(9), UNIQUE KEY `x` (`b`)", 0, 0),
            (
                "`a` bigint NOT NULL, `b` varchar(9), `c` int, UNIQUE KEY `b` (`b`)",
                0,
                2,
            ),
            ("`a` int NOT NULL, `b` varchar(8), UNIQUE KEY `b` (`b`)", 1, 0),
            ("`a` int, `b` varchar(9)", 2, 0),
        ] {
            let found = compare(&definition, &wanted, &table_with(columns).1, None);
            assert_eq!(
                (found.harmful.len(), found.harmless.len()),
                (harmful, harmless),
                "{found:?}"
            );
        }
    }
}
