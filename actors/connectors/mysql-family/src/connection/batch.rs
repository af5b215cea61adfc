//! Sends several queries in one round trip.

use mysql_async::{Error, Row};

use super::DriverConnection;

/// Queries in one packet.
const PACKET_QUERIES: usize = 200;

/// Executes queries that each give a result set, and returns the rows or the server's refusal of each.
///
/// # Errors
/// When the connection fails.
pub async fn query_batch(
    conn: &mut DriverConnection,
    queries: &[String],
) -> Result<Vec<Result<Vec<Row>, Error>>, Error> {
    let (mut results, mut limit) = (Vec::with_capacity(queries.len()), PACKET_QUERIES);
    while let Some(packet) = queries
        .get(results.len()..)
        .and_then(|rest| rest.chunks(limit).next())
    {
        let before = results.len();
        limit = PACKET_QUERIES;
        match send(conn, packet, &mut results).await {
            // The server may have refused the packet as a whole.
            Err(Error::Server(_)) if results.len() == before && packet.len() > 1 => limit = 1,
            Err(refusal @ Error::Server(_)) => results.push(Err(refusal)),
            sent => sent?,
        }
    }
    Ok(results)
}

/// Appends results up to the first error, after which the server skips the rest of the packet.
async fn send(
    conn: &mut DriverConnection,
    packet: &[String],
    results: &mut Vec<Result<Vec<Row>, Error>>,
) -> Result<(), Error> {
    let mut answer = conn.query_iter(packet.join(";")).await?;
    for _ in packet {
        results.push(Ok(answer.collect().await?));
        if answer.is_empty() {
            break;
        }
    }
    answer.drop_result().await
}

/// Replaces each `?` of a query with a name, as a literal that means the same in every SQL mode. Prepared statements cannot share a packet.
pub fn bound(query: &str, names: &[&str]) -> String {
    let literal = |name: &&str| match name.contains('\\') {
        true => format!("_utf8mb4 X'{}'", hex::encode(name)),
        false => format!("'{}'", name.replace('\'', "''")),
    };
    let mut literals = names.iter().map(literal);
    query
        .split('?')
        .flat_map(|part| [part.to_owned(), literals.next().unwrap_or_default()])
        .collect()
}
