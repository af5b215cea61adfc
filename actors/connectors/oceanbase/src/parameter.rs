//! Reads the server's parameters.

use mysql_async::Row;
use oms_core::Failure;
use oms_mysql_family::connection::{Conn, Side, failure, is_refusal};

/// The value of a parameter; `None`: it is not shown.
pub(crate) async fn read(conn: &mut Conn, name: &'static str) -> Result<Option<String>, Failure> {
    let row: Option<Row> = match conn.query_first(format!("SHOW PARAMETERS LIKE '{name}'")).await {
        Ok(row) => row,
        Err(error) if is_refusal(&error) => return Ok(None),
        Err(error) => return Err(failure(error, Side::Source).context(name)),
    };
    Ok(row.as_ref().and_then(value_of))
}

/// The columns before and after the value differ between releases.
fn value_of(row: &Row) -> Option<String> {
    let mut columns = row.columns_ref().iter();
    let index = columns.position(|column| column.name_str().eq_ignore_ascii_case("value"))?;

    let value: String = row.get_opt(index)?.ok()?;
    Some(value.trim().to_owned())
}
