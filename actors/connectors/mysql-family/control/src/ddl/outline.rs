//! Reads the names of a destination table's parts, which all MySQL-family servers report alike, even if its definition cannot be parsed.

use oms_core::{Failure, TableName};
use oms_mysql_family::connection::{Conn, Side, failure, is_refusal};
use oms_schema::{
    CheckDefinition, ColumnDefinition, DataType, ForeignKeyDefinition, IndexDefinition, IndexKind, IndexPart,
    PartitionDefinition, PartitionMethod, PartitionValues, Partitioning, TableDefinition,
};

/// A definition with names only; `None` if there is no such table.
pub(crate) async fn outline(conn: &mut Conn, name: &TableName) -> Result<Option<TableDefinition>, Failure> {
    let map = |e| failure(e, Side::Destination).context(name);
    let names = (name.database.as_str(), name.table.as_str());
    let of = |what: &str, from: &str, rest: &str| {
        format!(
            "SELECT {what} FROM information_schema.{from} WHERE table_schema = ? AND table_name = ?{rest}"
        )
    };
    let there: Option<u8> = conn.exec_first(of("1", "tables", ""), names).await.map_err(map)?;
    if there.is_none() {
        return Ok(None);
    }
    let query = of("column_name", "columns", " ORDER BY ordinal_position");
    let columns: Vec<String> = conn.exec(query, names).await.map_err(map)?;
    let mut table = TableDefinition {
        columns: columns
            .iter()
            .map(|name| ColumnDefinition::new(name, DataType::Date))
            .collect(),
        ..TableDefinition::default()
    };
    let parts: Vec<(String, u64, Option<String>)> = conn
        .exec(
            of(
                "index_name, non_unique, column_name",
                "statistics",
                " ORDER BY index_name, seq_in_index",
            ),
            names,
        )
        .await
        .map_err(map)?;
    for (index, non_unique, column) in parts {
        let part = IndexPart::column(column.unwrap_or_default());
        match table.indexes.last_mut() {
            Some(last) if last.name == index => last.parts.push(part),
            _ => table.indexes.push(IndexDefinition::new(
                match (index.as_str(), non_unique) {
                    ("PRIMARY", _) => IndexKind::Primary,
                    (_, 0) => IndexKind::Unique,
                    _ => IndexKind::Plain,
                },
                index,
                vec![part],
            )),
        }
    }
    let constraints: Vec<(String, String)> = conn
        .exec(
            of("constraint_name, constraint_type", "table_constraints", ""),
            names,
        )
        .await
        .map_err(map)?;
    for (constraint, kind) in constraints {
        match kind.as_str() {
            "FOREIGN KEY" => table.foreign_keys.push(ForeignKeyDefinition {
                name: constraint,
                columns: Vec::new(),
                database: None,
                table: String::new(),
                referenced: Vec::new(),
                on_delete: None,
                on_update: None,
            }),
            "CHECK" => table.checks.push(CheckDefinition {
                name: Some(constraint),
                expression: String::new(),
                enforced: true,
            }),
            _ => {}
        }
    }
    if !table.checks.is_empty() {
        // Names are unique in the database, on MariaDB in the table only.
        let conditions = "SELECT constraint_name, check_clause FROM information_schema.check_constraints \
                          WHERE constraint_schema = ?";
        let of_table = format!("{conditions} AND table_name = ?");
        let found: Vec<(String, String)> = match conn.exec(of_table, names).await {
            Ok(found) => found,
            Err(error) if is_refusal(&error) => conn.exec(conditions, (names.0,)).await.map_err(map)?,
            Err(error) => return Err(map(error)),
        };
        for check in &mut table.checks {
            if let Some((_, clause)) = found.iter().find(|(name, _)| Some(name) == check.name.as_ref()) {
                check.expression.clone_from(clause);
            }
        }
    }
    let partitions: Vec<String> = conn
        .exec(
            of(
                "DISTINCT partition_name",
                "partitions",
                " AND partition_name IS NOT NULL",
            ),
            names,
        )
        .await
        .map_err(map)?;
    if !partitions.is_empty() {
        let definitions = partitions.into_iter().map(|name| PartitionDefinition {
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
    Ok(Some(table))
}
