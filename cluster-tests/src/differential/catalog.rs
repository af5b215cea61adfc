//! Reads the tables and columns of a random history's database from its server.

use rand::{rngs::StdRng, seq::IndexedRandom};

use oms_testbed::{Client, Result, identifier};

/// A column.
#[derive(Clone, Debug)]
pub(super) struct Column {
    pub(super) name: String,
    pub(super) ty: String,
    pub(super) generated: bool,
    pub(super) nullable: bool,
}

/// A table. Each has the integer columns `id` and `up`, by which statements find rows and foreign keys refer.
#[derive(Clone, Debug)]
pub(super) struct Table {
    pub(super) name: String,
    pub(super) columns: Vec<Column>,
}

impl Table {
    /// One of the columns that DDL may change.
    pub(super) fn column(&self, random: &mut StdRng) -> Option<&Column> {
        let free: Vec<&Column> = self
            .columns
            .iter()
            .filter(|c| c.name != "id" && c.name != "up")
            .collect();
        free.choose(random).copied()
    }
}

/// The base tables of a database by name.
pub(super) async fn tables(client: &mut Client, database: &str) -> Result<Vec<Table>> {
    let database = identifier(database);
    let mut listed = client
        .query_strings(&format!("SHOW FULL TABLES FROM {database}"))
        .await?;
    listed.sort();
    let mut all = Vec::new();
    for row in listed {
        let [name, kind] = row.as_slice() else { continue };
        if kind != "BASE TABLE" {
            continue;
        }
        let shown = format!("SHOW COLUMNS FROM {database}.{}", identifier(name));
        let column = |row: Vec<String>| match row.as_slice() {
            [name, ty, null, _, _, extra] => Some(Column {
                name: name.clone(),
                ty: ty.clone(),
                generated: extra.contains("VIRTUAL") || extra.contains("STORED"),
                nullable: null == "YES",
            }),
            _ => None,
        };
        all.push(Table {
            name: name.clone(),
            columns: client
                .query_strings(&shown)
                .await?
                .into_iter()
                .filter_map(column)
                .collect(),
        });
    }
    Ok(all)
}
