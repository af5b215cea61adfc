//! The source side of a schema check: a MySQL-family server or a [`ForeignSource`].

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use oms_core::{Failure, ObjectType, TableName, TableSchema};
use oms_mysql_family::connection::{Endpoint, Side};
use oms_proto::{meta::SelectedObject, v1::ProjectSpec};
use oms_schema::{MigrationPlan, SourceTraits};

use super::tables_of;
use crate::{
    ForeignSource,
    family_destination::translated_traits,
    schema::plan_schema,
    server::ServerSession,
    traits::{RefusalHandling, source_traits},
};

/// Where the source's definitions come from.
pub(crate) enum SchemaSource {
    Family(Endpoint),
    Foreign(Arc<dyn ForeignSource>),
}

/// A [`SchemaSource`] during one comparison.
pub(crate) enum OpenSource<'a> {
    Family(Box<ServerSession>),
    Foreign(&'a dyn ForeignSource),
}

impl SchemaSource {
    /// Converts the present definitions. Also gives the tables that the destination has.
    pub(crate) async fn plan(
        &self,
        destination: &Endpoint,
        spec: &ProjectSpec,
        selection: &[SelectedObject],
    ) -> Result<(MigrationPlan, BTreeMap<TableName, TableSchema>), Failure> {
        Box::pin(plan_schema(
            self,
            destination,
            spec,
            selection,
            RefusalHandling::Applied,
        ))
        .await
    }

    pub(crate) async fn open(&self) -> Result<OpenSource<'_>, Failure> {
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
    pub(crate) fn folded(&self, name: &TableName) -> TableName {
        match self {
            Self::Family(server) => server.folded(name),
            Self::Foreign(_) => name.clone(),
        }
    }

    pub(crate) async fn databases(&mut self) -> Result<Vec<String>, Failure> {
        match self {
            Self::Family(server) => crate::user_databases(&mut server.catalog()).await,
            Self::Foreign(source) => source.databases().await,
        }
    }

    pub(crate) async fn tables(&mut self, database: &str) -> Result<BTreeSet<TableName>, Failure> {
        match self {
            Self::Family(server) => tables_of(server, database).await,
            Self::Foreign(source) => source.tables(database).await,
        }
    }

    pub(crate) async fn views(&mut self, database: &str) -> Result<BTreeSet<TableName>, Failure> {
        match self {
            Self::Family(server) => {
                let database = server.folded(&TableName::new(database, "")).database;
                let objects = server.catalog().objects(&database).await?.into_iter();
                Ok(objects
                    .filter(|o| o.object_type == ObjectType::View)
                    .map(|o| o.name)
                    .collect())
            }
            Self::Foreign(source) => source.views(database).await,
        }
    }

    pub(crate) async fn traits(&mut self) -> Result<SourceTraits, Failure> {
        match self {
            Self::Family(server) => {
                let ServerSession { conn, info, .. } = &mut **server;
                source_traits(conn, info).await
            }
            Self::Foreign(source) => Ok(translated_traits(*source)),
        }
    }
}
