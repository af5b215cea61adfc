//! Checks whether an existing destination view equals the one that would be created.

use mysql_async::{Error, Row};
use oms_core::{Failure, TableName};
use oms_mysql_family::connection::{Conn, Side, failure};
use oms_proto::v1::SchemaObject;
use oms_schema::ViewDefinition;

/// Servers rewrite the query of a view, so only what they print can be compared: the wanted view is created under another
/// name, and dropped again. False where the server refuses that.
pub(super) async fn is_wanted(conn: &mut Conn, view: &SchemaObject) -> Result<bool, Failure> {
    let name = TableName::new(&view.destination_database, &view.destination_table);
    // The same in every run, so that one that was cut off leaves nothing for good.
    let number = oms_plan::server_id(&name.table);
    let other = TableName::new(&name.database, format!("omsnode_compared_{number}"));
    let (from, to) = (format!(" VIEW {name}"), format!(" VIEW {other}"));
    let Some(statement) = view.statements.last().filter(|s| s.contains(&from)) else {
        return Ok(false);
    };
    let compared = async {
        let drop = format!("DROP VIEW IF EXISTS {other}");
        conn.query_drop(&drop).await?;
        conn.query_drop(statement.replacen(&from, &to, 1)).await?;
        let (there, wanted) = (read_view(conn, &name).await, read_view(conn, &other).await);
        conn.query_drop(&drop).await?;
        let there = there?;
        Ok::<_, Error>(there.is_some() && there == wanted?)
    };
    match compared.await.map_err(|e| failure(e, Side::Destination)) {
        Err(refused) if !refused.is_transient() => Ok(false),
        compared => compared,
    }
}

/// A view without its name and its definer.
pub(super) async fn read_view(conn: &mut Conn, name: &TableName) -> Result<Option<ViewDefinition>, Error> {
    let row: Option<Row> = conn.query_first(format!("SHOW CREATE VIEW {name}")).await?;
    let text = row.and_then(|row| row.get_opt::<String, _>(1)?.ok());
    let view = text.and_then(|text| ViewDefinition::parse(&text).ok());
    Ok(view.map(|view| ViewDefinition {
        name: String::new(),
        definer: None,
        ..view
    }))
}
