//! Converts a destination table's outline to the partial definition that DDL replication needs.

use oms_core::TableName;
use oms_schema::{
    CheckDefinition, ColumnDefinition, DataType, ForeignKeyDefinition, IndexDefinition, IndexKind, IndexPart,
    PartitionDefinition, PartitionMethod, PartitionValues, Partitioning, TableDefinition,
};

/// A definition with names only.
pub(super) fn definition(name: &TableName, outline: oms_mysql::catalog::TableOutline) -> TableDefinition {
    let mut table = TableDefinition {
        name: name.table.clone(),
        ..TableDefinition::default()
    };
    table.columns = outline
        .columns
        .iter()
        .map(|column| ColumnDefinition::new(column, DataType::Date))
        .collect();
    for index in outline.indexes {
        table.indexes.push(IndexDefinition {
            kind: match (index.name.as_str(), index.unique) {
                ("PRIMARY", _) => IndexKind::Primary,
                (_, true) => IndexKind::Unique,
                (_, false) => IndexKind::Plain,
            },
            parts: index
                .columns
                .iter()
                .map(String::as_str)
                .map(IndexPart::column)
                .collect(),
            name: index.name,
            algorithm: None,
            key_block_size: None,
            parser: None,
            comment: String::new(),
            invisible: false,
        });
    }
    for name in outline.foreign_keys {
        table.foreign_keys.push(ForeignKeyDefinition {
            name,
            columns: Vec::new(),
            database: None,
            table: String::new(),
            referenced: Vec::new(),
            on_delete: None,
            on_update: None,
        });
    }
    for (name, expression) in outline.checks {
        table.checks.push(CheckDefinition {
            name: Some(name),
            expression,
            enforced: true,
        });
    }
    if !outline.partitions.is_empty() {
        let definitions = outline.partitions.into_iter().map(|name| PartitionDefinition {
            name,
            values: PartitionValues::None,
            options: Vec::new(),
            subpartitions: Vec::new(),
        });
        table.partitioning = Some(Partitioning {
            method: PartitionMethod::Key(Vec::new()),
            linear: false,
            algorithm: None,
            count: None,
            sub: None,
            definitions: definitions.collect(),
        });
    }
    table
}
