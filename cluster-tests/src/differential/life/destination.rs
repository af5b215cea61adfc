//! The destination of the life-cycle test: a database or Kafka topics.

use anyhow::{Context, bail};
use oms_testbed::{OmsNode, Server, ServerOptions};

use super::{
    DestinationKind, LifeCyclePlan,
    backup::clear,
    judge::logs_column_names,
    server_options::small,
    topic::{KafkaServers, Topics},
};

/// A server that one life after another writes to, or the present life's topics.
pub(super) enum Destination {
    Database(Box<Server>),
    Kafka(Topics),
}

impl Destination {
    /// All jobs use the same broker.
    pub(super) async fn start(kind: DestinationKind, broker: Option<&KafkaServers>) -> anyhow::Result<Self> {
        let DestinationKind::Database(kind) = kind else {
            return Ok(Self::Kafka(Topics::new(broker.context("there is no broker")?)));
        };
        let mut options = ServerOptions::destination();
        if !kind.is_oceanbase() {
            options = small(kind, options.binlog(true).gtid(true));
        }
        if logs_column_names(kind) {
            options = options.set("binlog_row_metadata", "FULL");
        }
        let server = Box::pin(Server::start(kind, options)).await?;
        Ok(Self::Database(Box::new(server)))
    }

    /// Gives the next life a destination without rows or messages.
    pub(super) async fn reset(&mut self, plan: &LifeCyclePlan) -> anyhow::Result<()> {
        match self {
            Self::Database(server) => {
                let user = server.oms_user();
                let account = [
                    format!("CREATE USER IF NOT EXISTS {user}"),
                    format!("ALTER USER {user} IDENTIFIED BY '{}'", server.password()),
                    format!("GRANT ALL ON *.* TO {user}"),
                ];
                server.client().await?.run_all(&account).await?;
                clear(server).await?;
            }
            Self::Kafka(topics) => topics.reset(plan).await?,
        }
        Ok(())
    }

    /// Registers it as the data source `dst`.
    pub(super) async fn register(&self, node: &OmsNode) -> anyhow::Result<()> {
        match self {
            Self::Database(server) => Box::pin(node.register("dst", server)).await,
            Self::Kafka(topic) => Box::pin(topic.register_broker(node, "dst")).await,
        }
    }

    /// The server, for operations that only a database has.
    pub(super) fn database(&mut self) -> anyhow::Result<&mut Server> {
        match self {
            Self::Database(server) => Ok(server.as_mut()),
            Self::Kafka(_) => bail!("the destination is not a database"),
        }
    }
}
