//! Implements the source and catalogue roles for a PostgreSQL database.

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use oms_codec::DbType;
use oms_connector::{
    Catalog, ColumnChanges, DataSource, Database, DestinationDatabase, LinkProbe, OpenTransaction,
    OpenTransactions, PreparedTransactions, Route, Routine, SessionListing, SourceDatabase, SourceOptions,
    WaitingRequest, WriteFreeze,
};
use oms_core::{
    CatalogObject, ClaimToken, Failure, PrecheckItem, PrecheckPlan, PrecheckSide, Source, SqlDialect,
    TableName, TableSchema,
};
use oms_mysql_family_control::MysqlFamilyDestination;
use oms_plan::MessageOrigin;
use oms_proto::{
    meta::ProjectRecord,
    v1::{ServerFacts, ValueOptions},
};

use crate::{
    catalog,
    connection::{Endpoint, Session, Side},
    destination::FromMysqlFamily,
    dialect::PostgresSql,
    precheck,
    route::ToMysqlFamily,
    schema::{column_changes::ProjectColumns, value_policy::ValuePolicy},
    source::PostgresSource,
    sql,
    switchover::{open_transactions, writer_sessions},
};

/// A database of PostgreSQL or Greenplum.
#[derive(Clone)]
pub(crate) struct PostgresDatabase {
    pub(crate) endpoint: Endpoint,
}

impl PostgresDatabase {
    /// A connection for reading.
    pub(crate) async fn session(&self) -> Result<Session, Failure> {
        Session::open(&self.endpoint, Side::Source).await
    }
}

#[async_trait]
impl Database for PostgresDatabase {
    async fn waiting_request(&self) -> Result<Option<WaitingRequest>, Failure> {
        open_transactions::waiting_request(&self.session().await?).await
    }

    async fn probe(&self) -> Result<ServerFacts, Failure> {
        self.refresh();
        let session = self.session().await?;
        let [version, charset] = session
            .texts("SELECT current_setting('server_version'), current_setting('server_encoding')")
            .await?;
        let flavor = if session.is_greenplum() {
            "Greenplum"
        } else {
            "PostgreSQL"
        };
        Ok(ServerFacts {
            version,
            flavor: flavor.to_owned(),
            time_zone: session.time_zone.clone(),
            charset,
        })
    }

    fn refresh(&self) {
        self.endpoint.pool.refresh();
    }

    async fn identity(&self) -> Result<Option<String>, Failure> {
        // Not the system identifier, which a restored copy shares.
        let query =
            "SELECT extract(epoch FROM pg_postmaster_start_time())::text || ' ' || current_database()";
        let [identity] = self.session().await?.texts(query).await?;
        Ok(Some(identity))
    }

    async fn link_probe(&self) -> Result<Option<Box<dyn LinkProbe>>, Failure> {
        Ok(Some(Box::new(self.session().await?)))
    }

    fn with_values(&self, options: &ValueOptions) -> Option<Arc<dyn Database>> {
        let mut database = self.clone();
        database.endpoint.values = Arc::new(ValuePolicy::new(options.clone()));
        Some(Arc::new(database))
    }

    fn with_native_types(&self) -> Option<Arc<dyn Database>> {
        let mut database = self.clone();
        database.endpoint.values = Arc::new(self.endpoint.values.with_native_types());
        Some(Arc::new(database))
    }

    fn as_source(&self) -> Option<&dyn SourceDatabase> {
        Some(self)
    }

    fn as_destination(&self) -> Option<&dyn DestinationDatabase> {
        Some(self)
    }

    fn write_freeze(&self) -> Option<&dyn WriteFreeze> {
        Some(self)
    }

    fn route(&self, source: &DataSource, destination: &DataSource) -> Option<Arc<dyn Route>> {
        if let Some(family) = MysqlFamilyDestination::from_data_source(source) {
            return Some(Arc::new(FromMysqlFamily {
                source: source.clone(),
                family,
                destination: destination.downcast::<Self>()?.clone(),
            }));
        }
        Some(Arc::new(ToMysqlFamily {
            source: source.downcast::<Self>()?.clone(),
            destination: MysqlFamilyDestination::from_data_source(destination)?,
        }))
    }
}

#[async_trait]
impl SourceDatabase for PostgresDatabase {
    fn source(&self, options: SourceOptions) -> Result<Arc<dyn Source>, Failure> {
        Ok(Arc::new(PostgresSource::new(self.endpoint.clone(), options)))
    }

    fn catalog(&self) -> &dyn Catalog {
        self
    }

    fn dialect(&self) -> Arc<dyn SqlDialect> {
        Arc::new(PostgresSql)
    }

    async fn large_object_columns(&self, tables: &[TableName]) -> Result<Vec<String>, Failure> {
        catalog::large_object_columns(&self.session().await?, tables).await
    }

    async fn has_unchecked_text(&self) -> Result<bool, Failure> {
        let [encoding] = self.session().await?.texts("SHOW server_encoding").await?;
        Ok(encoding == "SQL_ASCII")
    }

    fn message_origin(&self) -> MessageOrigin {
        MessageOrigin {
            db_type: DbType::Postgresql,
            database: self.endpoint.database.clone(),
            ..MessageOrigin::default()
        }
    }

    async fn precheck(&self, plan: &PrecheckPlan) -> Vec<PrecheckItem> {
        precheck::source(&self.endpoint, plan, precheck::DestinationKind::Messages)
            .await
            .items
    }

    async fn loop_test(&self, writer: ClaimToken, side: PrecheckSide, _: &[TableName]) -> PrecheckItem {
        precheck::loop_test(&self.endpoint, writer, side).await
    }

    fn column_changes(&self, project: &ProjectRecord) -> Option<Arc<dyn ColumnChanges>> {
        Some(Arc::new(ProjectColumns {
            source: self.clone(),

            project: project.clone(),
        }))
    }

    async fn single_reader(&self) -> Result<Option<String>, Failure> {
        let copies_slots = self.session().await?.version >= 120_000;
        Ok((!copies_slots).then(|| "PostgreSQL before version 12 cannot copy a replication slot".to_owned()))
    }

    async fn open_transactions(&self, tables: &[TableName]) -> Result<OpenTransactions, Failure> {
        let listed = open_transactions::list(&self.session().await?, tables).await?;
        Ok(OpenTransactions::Listed(listed))
    }

    async fn writer_sessions(&self, tables: &[TableName]) -> Result<SessionListing, Failure> {
        let listed = writer_sessions::list(&self.session().await?, tables).await?;
        Ok(SessionListing::Listed(listed))
    }

    async fn awaited_transactions(&self) -> Result<Vec<OpenTransaction>, Failure> {
        open_transactions::of_database(&self.session().await?).await
    }

    async fn prepared_transactions(&self) -> Result<PreparedTransactions, Failure> {
        let query = "SELECT count(*) FROM pg_prepared_xacts WHERE database = current_database()";
        let [count] = self.session().await?.texts(query).await?;
        Ok(match count.as_str() {
            "0" => PreparedTransactions::None,
            count => PreparedTransactions::Some(format!("pg_prepared_xacts lists {count}")),
        })
    }
}

#[async_trait]
impl Catalog for PostgresDatabase {
    async fn databases(&self) -> Result<Vec<String>, Failure> {
        let session = self.session().await?;
        let rows = session.rows("SELECT nspname FROM pg_namespace", &[]).await?;
        rows.iter().map(|row| session.get(row, 0)).collect()
    }

    async fn objects(&self, databases: &[String]) -> Result<BTreeMap<String, Vec<CatalogObject>>, Failure> {
        catalog::objects(&self.session().await?, databases).await
    }

    async fn routines(&self, databases: &[String]) -> Result<Vec<Routine>, Failure> {
        catalog::routines(&self.session().await?, databases).await
    }

    fn routines_move(&self) -> bool {
        false
    }

    async fn folds_names(&self) -> Result<bool, Failure> {
        Ok(false)
    }

    async fn have_common_keys(
        &self,
        table: &TableSchema,
        tables: &[TableName],
        sample: u32,
    ) -> Result<bool, Failure> {
        let Some(key) = table.row_key_columns() else {
            return Ok(false);
        };
        let key: Vec<String> = key
            .iter()
            .filter_map(|at| table.columns.get(*at))
            .map(|column| sql::identifier(&column.name))
            .collect();
        let (columns, backwards) = (key.join(", "), key.join(" DESC, ") + " DESC");
        let session = self.session().await?;
        let mut parts = Vec::new();
        for (number, table) in catalog::load(&session, tables).await?.iter().enumerate() {
            let from = table.own_rows();
            parts.extend([&columns, &backwards].map(|order| format!("(SELECT {number} AS \"table number\", {columns} FROM {from} ORDER BY {order} LIMIT {sample})")));
        }
        let query = format!(
            "SELECT 1 FROM ({}) AS looked_at GROUP BY {columns} HAVING count(*) > 1 LIMIT 1",
            parts.join(" UNION ")
        );
        Ok(!session.rows(&query, &[]).await?.is_empty())
    }
}
