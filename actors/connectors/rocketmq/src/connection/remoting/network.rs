//! Connections to all servers of a cluster.

use std::{collections::HashMap, sync::Arc, time::Duration};

use oms_core::{Failure, codes};
use parking_lot::Mutex;

use super::{Request, Response, connection::Connection};
use crate::Account;

/// One connection to each name server and broker, opened on demand.
#[derive(Debug)]
pub(crate) struct ConnectionPool {
    name_servers: Vec<String>,
    account: Option<Account>,
    open: Mutex<HashMap<String, Arc<Connection>>>,
}

impl ConnectionPool {
    pub(crate) fn new(name_servers: Vec<String>, account: Option<Account>) -> Self {
        Self {
            name_servers,
            account,
            open: Mutex::default(),
        }
    }

    async fn connection(&self, address: &str) -> Result<Arc<Connection>, Failure> {
        let known = self.open.lock().get(address).filter(|c| c.is_open()).cloned();
        if let Some(known) = known {
            return Ok(known);
        }
        let new = Arc::new(Connection::open(address).await?);
        self.open.lock().insert(address.to_owned(), new.clone());
        Ok(new)
    }

    /// Asks the server at an address.
    ///
    /// # Errors
    /// `OMS-DST-0001` and `OMS-DST-0007`; the request may have had its effect.
    pub(crate) async fn call(
        &self,
        address: &str,
        request: Request,
        bound: Duration,
    ) -> Result<Response, Failure> {
        let connection = self.connection(address).await?;
        connection.call(request, self.account.as_ref(), bound).await
    }

    /// Asks the first name server that answers. All have the same routes, apart from a short delay.
    pub(crate) async fn ask_name_server(
        &self,
        request: Request,
        bound: Duration,
    ) -> Result<Response, Failure> {
        let mut last = None;
        for address in &self.name_servers {
            match self.call(address, request.clone(), bound).await {
                Ok(response) => return Ok(response),
                Err(failure) => last = Some(failure),
            }
        }
        Err(last.unwrap_or_else(|| Failure::new(codes::dst::UNREACHABLE, "no name server is given")))
    }

    /// The name servers.
    pub(crate) fn name_servers(&self) -> &[String] {
        &self.name_servers
    }
}
