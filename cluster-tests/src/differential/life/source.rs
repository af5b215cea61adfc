//! The source server of the life-cycle test.

use anyhow::bail;
use oms_testbed::{OmsNode, Postgres, Server, ServerOptions};

use super::{
    APPLICATION, ARCHIVE, HIDDEN, NAME, RETIRED, SourceKind, backup::clear, postgres_ddl::CREATE_ENUM,
    project::Deadline, server_options::small, session::Session,
};

/// A server that one life after another reads.
pub(super) enum Source {
    Mysql(Box<Server>),
    Postgres(Box<Postgres>),
}

impl Source {
    pub(super) async fn start(kind: SourceKind) -> anyhow::Result<Self> {
        let SourceKind::Mysql(kind) = kind else {
            let server = Box::pin(Postgres::start(Postgres::USUAL, &[])).await?;
            return Ok(Self::Postgres(Box::new(server)));
        };
        let server = Box::pin(Server::start(kind, small(kind, ServerOptions::source()))).await?;
        // For reverse replication.
        let grants = [NAME, APPLICATION, HIDDEN]
            .map(|database| format!("GRANT ALL ON {database}.* TO {}", server.oms_user()));
        server.client().await?.run_all(&grants).await?;
        Ok(Self::Mysql(Box::new(server)))
    }

    /// Removes what the last life left, and creates the test's database without tables.
    pub(super) async fn reset(&self) -> anyhow::Result<()> {
        match self {
            Self::Mysql(server) => {
                clear(server).await?;
                let create = format!("CREATE DATABASE {NAME}");
                server.client().await?.query_drop(&create).await?;
            }
            Self::Postgres(server) => {
                Box::pin(clear_postgres(server)).await?;
                let create = format!("CREATE SCHEMA {NAME}; SET search_path = {NAME}; {CREATE_ENUM}");
                Box::pin(server.client()).await?.execute(&create).await?;
            }
        }
        Ok(())
    }

    /// Registers it as the data source `src`.
    pub(super) async fn register(&self, node: &OmsNode) -> anyhow::Result<()> {
        match self {
            Self::Mysql(server) => Box::pin(node.register("src", server)).await,
            Self::Postgres(server) => Box::pin(server.register(node, "src")).await,
        }
    }

    pub(super) async fn session(&self) -> anyhow::Result<Session> {
        match self {
            Self::Mysql(server) => Session::mysql(server).await,
            Self::Postgres(server) => Session::postgres(server).await,
        }
    }

    /// Ends the server as a crash would, and restarts it.
    pub(super) async fn crash(&mut self) -> anyhow::Result<()> {
        match self {
            Self::Mysql(server) => {
                server.settled().await?;
                server.kill()?;
                Box::pin(server.restart()).await?;
                await_transactions(server).await?;
            }
            Self::Postgres(server) => {
                server.crash().await?;
                Box::pin(server.restart()).await?;
            }
        }
        Ok(())
    }

    /// The server, for operations that only the MySQL family has.
    pub(super) fn mysql(&mut self) -> anyhow::Result<&mut Server> {
        match self {
            Self::Mysql(server) => Ok(server.as_mut()),
            Self::Postgres(_) => bail!("the source is not of the MySQL family"),
        }
    }
}

/// After a restart, seekdb 1.2 answers queries before it can begin a transaction.
pub(super) async fn await_transactions(server: &Server) -> anyhow::Result<()> {
    const ID_NOT_READY: u16 = 4383;
    let deadline = Deadline::new();
    loop {
        match server.client().await?.run_all(&["BEGIN", "ROLLBACK"]).await {
            Err(error) if error.server_code() == Some(ID_NOT_READY) => {
                deadline.retry("a transaction").await?
            }
            result => return Ok(result?),
        }
    }
}

async fn clear_postgres(server: &Postgres) -> anyhow::Result<()> {
    let client = Box::pin(server.superuser()).await?;
    let deadline = Deadline::new();
    // A slot can be dropped only once the session that holds it has ended.
    let drop_slots = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'oms'; \
        SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE NOT active AND NOT temporary";
    loop {
        client.execute(drop_slots).await?;
        if client
            .query_one("SELECT count(*) FROM pg_replication_slots")
            .await?
            == "0"
        {
            break;
        }
        deadline.retry("the end of the last life's slots").await?;
    }
    let publications = "SELECT quote_ident(pubname) FROM pg_publication";
    for publication in client.query_strings(publications).await?.concat() {
        client.execute(&format!("DROP PUBLICATION {publication}")).await?;
    }
    let drop_schemas =
        format!("DROP SCHEMA IF EXISTS {NAME}, {APPLICATION}, {HIDDEN}, {RETIRED}, {ARCHIVE} CASCADE");
    Ok(client.execute(&drop_schemas).await?)
}
