//! Operations on the redo log of a seekdb source.

use oms_testbed::{Client, Server, ServerOptions};

use super::{project::Deadline, source::await_transactions};

/// More than a block of the log, so that its checkpoint moves to a later one.
const FILLER_MIB: usize = 70;
/// One freeze does not move the checkpoint, and each takes seconds to be flushed.
const POLLS_PER_FREEZE: usize = 7;

/// Restarts the server with or without its RPC service.
pub(super) async fn set_port(server: &mut Server, is_open: bool) -> anyhow::Result<()> {
    server.settled().await?;
    Box::pin(server.restart_with(ServerOptions::source().rpc_service(is_open))).await?;
    await_transactions(server).await
}

/// Moves the log's checkpoint beyond all that is written now. seekdb 1.4 then refuses that part, and 1.2 recycles it.
pub(super) async fn recycle(server: &Server) -> anyhow::Result<()> {
    let mut client = server.client().await?;
    let end = lsn(&mut client, "end_lsn").await?;

    let mut statements = vec![
        "CREATE DATABASE IF NOT EXISTS filler".to_owned(),
        "CREATE TABLE IF NOT EXISTS filler.t (v LONGBLOB)".to_owned(),
    ];
    statements.extend(vec![
        "INSERT INTO filler.t VALUES (REPEAT('x', 1048576))"
            .to_owned();
        FILLER_MIB
    ]);
    client.run_all(&statements).await?;

    let deadline = Deadline::new();
    while lsn(&mut client, "base_lsn").await? <= end {
        client.query_drop("ALTER SYSTEM MINOR FREEZE").await?;
        for _ in 0..POLLS_PER_FREEZE {
            deadline.retry("the redo log's checkpoint").await?;
        }
    }
    Ok(())
}

async fn lsn(client: &mut Client, column: &str) -> anyhow::Result<u64> {
    let query = format!("SELECT {column} FROM oceanbase.V$OB_LOG_STAT");
    Ok(client.query_count(&query).await?)
}
