//! Sort keys of strings, computed by the source.

use async_trait::async_trait;
use oms_core::{Collator, Failure, codes};

use crate::{
    connection::{Endpoint, Side, connect, failure, unless_lost},
    sink::{encoding::literal, is_no_pad},
};

/// Strings of one query.
const STRINGS_PER_QUERY: usize = 256;

/// The [`Collator`] of a MySQL or MariaDB source. Connects when it is first asked.
#[derive(Debug)]
pub struct MysqlCollator {
    endpoint: Endpoint,
}

impl MysqlCollator {
    /// The account needs no privilege.
    pub fn new(endpoint: Endpoint) -> Self {
        Self { endpoint }
    }
}

#[async_trait]
impl Collator for MysqlCollator {
    async fn sort_keys(&self, collation: &str, strings: &[String]) -> Result<Vec<Vec<u8>>, Failure> {
        let mut conn = connect(&self.endpoint, Side::Source).await?;
        let mut keys = Vec::with_capacity(strings.len());
        for batch in strings.chunks(STRINGS_PER_QUERY) {
            let asked = async {
                let row: Result<Option<mysql_async::Row>, _> =
                    conn.query_first(query(collation, batch)).await;
                row.map_err(|e| failure(e, Side::Source))
            };
            let mut row = unless_lost(&self.endpoint, Side::Source, asked).await?;
            for at in 0..batch.len() {
                let key = row.as_mut().and_then(|row| row.take_opt(at)?.ok());
                keys.push(key.ok_or_else(|| {
                    let detail = format!("the source gives no sort key for a string under {collation}");
                    Failure::new(codes::dst::CASCADE_NOT_REPRODUCIBLE, detail)
                })?);
            }
        }

        Ok(keys)
    }
}

fn query(collation: &str, strings: &[String]) -> Vec<u8> {
    let charset = collation.split('_').next().unwrap_or(collation);
    let mut sql = b"SELECT ".to_vec();
    for string in strings {
        let compared = if is_no_pad(collation) {
            string
        } else {
            string.trim_end_matches(' ')
        };
        sql.extend_from_slice(b"WEIGHT_STRING(CONVERT(");
        literal::introduced(&mut sql, "utf8mb4", compared.as_bytes());
        sql.extend_from_slice(b" USING ");
        literal::identifier(&mut sql, charset);
        sql.extend_from_slice(b") COLLATE ");
        literal::identifier(&mut sql, collation);
        sql.extend_from_slice(b"),");
    }
    sql.pop();
    sql
}
