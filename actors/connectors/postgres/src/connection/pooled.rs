//! Lends connections from an endpoint's pool.

use std::{ops::Deref, sync::Arc};

use async_trait::async_trait;
use oms_core::Failure;
use oms_session::pool::{PooledSession, SessionFactory, SessionPool};

use super::{Endpoint, Side, session::Connection, stream};
use crate::schema::value_policy::ValuePolicy;

/// Logs in for the pool.
pub(crate) struct ConnectionFactory {
    endpoint: Endpoint,
    side: Side,
}

/// Whether the server is a standby, when it started, and a checksum of the defaults of roles and databases.
type LoginFacts = [String; 3];

async fn read_facts(connection: &Connection) -> Result<LoginFacts, Failure> {
    let query = "SELECT pg_is_in_recovery(), pg_postmaster_start_time(), \
        md5(ARRAY(SELECT s::text FROM pg_db_role_setting s ORDER BY 1)::text)";
    connection
        .texts(connection.since(90_000, query, "SELECT false, pg_postmaster_start_time()"))
        .await
}

#[async_trait]
impl SessionFactory for ConnectionFactory {
    type Session = Connection;
    type Facts = LoginFacts;
    type Purpose = Side;

    fn key(&self) -> (String, Side) {
        (self.endpoint.pool_key(), self.side)
    }

    async fn log_in(&self) -> Result<(Connection, LoginFacts), Failure> {
        let login = async {
            let mut connection = Connection::log_in(&self.endpoint, self.side).await?;
            connection.keep_alive(&self.endpoint)?;
            let facts = read_facts(&connection).await?;
            Ok((connection, facts))
        };
        stream::in_time(&self.endpoint, self.side, login).await
    }

    async fn read_facts(connection: &mut Connection) -> Option<LoginFacts> {
        read_facts(connection).await.ok()
    }

    async fn ping(connection: &mut Connection) -> bool {
        connection.execute("SELECT 1").await.is_ok()
    }

    fn is_reusable(connection: &mut Connection) -> bool {
        *connection.pins.get_mut() == 0 && !connection.is_closed()
    }

    fn is_read_only([is_standby, ..]: &LoginFacts) -> bool {
        is_standby == "t"
    }
}

/// A borrowed [`Connection`], with the value policy of its project.
pub(crate) struct Session {
    connection: PooledSession<ConnectionFactory>,
    /// As [`Endpoint::values`].
    pub(crate) values: Arc<ValuePolicy>,
}

impl Session {
    pub(crate) async fn open(endpoint: &Endpoint, side: Side) -> Result<Self, Failure> {
        let factory = ConnectionFactory {
            endpoint: Endpoint {
                pool: SessionPool::default(),
                ..endpoint.clone()
            },
            side,
        };
        let mut connection = Box::pin(endpoint.pool.get(factory)).await?;
        Box::pin(connection.update_timeouts()).await?;

        Ok(Self {
            connection,
            values: endpoint.values.clone(),
        })
    }
}

impl Deref for Session {
    type Target = Connection;

    fn deref(&self) -> &Connection {
        &self.connection
    }
}

#[async_trait]
impl oms_connector::LinkProbe for Session {
    async fn exchange(&mut self, up: usize, down: usize) -> Result<(), Failure> {
        self.execute(&format!(
            "SELECT octet_length('{}'), repeat('x', {down})",
            "x".repeat(up)
        ))
        .await
    }
}
