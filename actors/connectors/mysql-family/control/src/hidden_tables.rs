//! Drops the hidden database when no project has state there any more.

use mysql_async::Error;
use oms_core::{Epoch, META_DATABASE, TableName};
use oms_mysql_family::{
    connection::{Conn, NOT_FOUND_ERRORS},
    sink::{FENCE_TABLE, JOURNAL_TABLE},
};

/// As [`oms_connector::DestinationDatabase::drop_hidden_tables`].
pub(crate) async fn drop_if_unused(conn: &mut Conn) -> Result<(), Error> {
    let query =
        format!("SELECT table_name FROM information_schema.tables WHERE table_schema = '{META_DATABASE}'");
    let tables: Vec<String> = conn.query(query).await?;
    let mut uses = vec!["FALSE".to_owned()];
    for table in &tables {
        let name = TableName::new(META_DATABASE, table);
        match table.as_str() {
            FENCE_TABLE => uses.push(format!(
                "EXISTS (SELECT 1 FROM {name} WHERE lane <> -1 OR epoch <> {})",
                Epoch::ENDED
            )),
            "receipt_v1" | "record_v1" | JOURNAL_TABLE => uses.push(format!("EXISTS (SELECT 1 FROM {name})")),
            // These tables are recreated on demand.
            "refused_construct_v1" | "binlog_marker_v1" => {}
            // A rehearsal or a direct load is under way, or the table is not omsnode's.
            _ => return Ok(()),
        }
    }
    if tables.is_empty() {
        return Ok(());
    }

    match conn.query_first(format!("SELECT {}", uses.join(" OR "))).await {
        Ok(Some(false)) => {
            conn.query_drop(format!("DROP DATABASE IF EXISTS {META_DATABASE}"))
                .await
        }
        // The removal of another component has dropped the database meanwhile.
        Err(Error::Server(error)) if NOT_FOUND_ERRORS.contains(&error.code) => Ok(()),
        is_used => is_used.map(drop),
    }
}
