//! The source side of a schema check: a MySQL-family server or a [`ForeignSource`].

use std::{collections::BTreeSet, sync::Arc};

use oms_core::{Failure, TableName};
use oms_mysql::connection::{Endpoint, Side};

use super::tables_of;
use crate::{ForeignSource, server::ServerSession};

/// Where the source's definitions come from.
pub(crate) enum CheckedSource {
    Family(Endpoint),
    Foreign(Arc<dyn ForeignSource>),
}

/// A [`CheckedSource`] during one comparison.
pub(super) enum OpenSource<'a> {
    Family(Box<ServerSession>),
    Foreign(&'a dyn ForeignSource),
}

impl CheckedSource {
    pub(super) async fn open(&self) -> Result<OpenSource<'_>, Failure> {
        Ok(match self {
            Self::Family(endpoint) => {
                OpenSource::Family(Box::new(ServerSession::open(endpoint, Side::Source).await?))
            }
            Self::Foreign(source) => OpenSource::Foreign(&**source),
        })
    }
}

impl OpenSource<'_> {
    /// A name as the source compares it.
    pub(super) fn folded(&self, name: &TableName) -> TableName {
        match self {
            Self::Family(server) => server.folded(name),
            Self::Foreign(_) => name.clone(),
        }
    }

    pub(super) async fn databases(&mut self) -> Result<Vec<String>, Failure> {
        match self {
            Self::Family(server) => crate::user_databases(&mut server.catalog()).await,
            Self::Foreign(source) => source.databases().await,
        }
    }

    pub(super) async fn tables(&mut self, database: &str) -> Result<BTreeSet<TableName>, Failure> {
        match self {
            Self::Family(server) => tables_of(server, database).await,
            Self::Foreign(source) => source.tables(database).await,
        }
    }
}
