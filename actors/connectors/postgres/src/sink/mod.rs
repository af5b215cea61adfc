//! PostgreSQL as a destination of rows. `node/docs/design/postgresql-destination.md` is the argument.

mod applier;
mod batch;
mod cascade;
mod chunk_writer;
mod claim;
mod deferral;
mod fence;
mod join;
mod lookup;
mod meta;
mod plan;
mod record;
mod statements;
mod value;

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use oms_core::{
    ApplyCheckpoint, Claim, ClaimToken, ComponentId, Failure, FenceEpochs, META_DATABASE, ProjectId,
    RecordReader, Sink, SinkOptions, SnapshotReader, TableName, TableSchema, codes,
};

pub(crate) use self::{
    meta::{drop_if_unused, has_marker, publish_marker},
    plan::destination_schema,
};
use crate::{
    catalog::{self, Table},
    connection::{Endpoint, Session, Side},
    snapshot::PostgresSnapshotReader,
    sql,
};

/// The PostgreSQL sink.
#[derive(Debug)]
pub(crate) struct PostgresSink {
    pub(crate) endpoint: Endpoint,
    /// As [`oms_connector::SinkSettings::net_changes`].
    pub(crate) net_changes: bool,
    /// As [`oms_connector::SinkSettings::with_kept_rows`].
    pub(crate) with_kept_rows: oms_core::TableSet,
}

/// A connection that may write, also where a switchover has made the database read-only for applications.
pub(crate) async fn writing_session(endpoint: &Endpoint) -> Result<Session, Failure> {
    Session::open(endpoint, Side::Destination).await
}

/// Keeps triggers, rules and foreign keys of the tables from acting in this session: what they do arrives as rows.
///
/// # Errors
/// `OMS-DST-0005` with the statement that allows it, if the account may not and the tables have any.
pub(crate) async fn silence_triggers(
    session: &Session,
    endpoint: &Endpoint,
    tables: &[Table],
) -> Result<(), Failure> {
    if session
        .texts("SELECT current_setting('session_replication_role')")
        .await?
        == ["replica"]
    {
        return Ok(());
    }
    match session.execute("SET session_replication_role = replica").await {
        Err(failure) if failure.code() == codes::dst::PRIVILEGE_MISSING => {}
        set => return set,
    }
    let relations = tables
        .iter()
        .flat_map(|table| table.leaves.iter().chain([&table.relation]));
    let oids: Vec<u32> = relations.map(|relation| relation.oid).collect();
    let query = "SELECT tgrelid::regclass::text FROM pg_trigger WHERE tgrelid = ANY ($1::oid[]) AND tgenabled = 'O' \
        UNION SELECT ev_class::regclass::text FROM pg_rewrite WHERE ev_class = ANY ($1::oid[]) AND ev_enabled = 'O' LIMIT 1";
    let Some(row) = session.rows(query, &[&oids]).await?.pop() else {
        return Ok(());
    };
    let detail = format!(
        "triggers, rules or foreign keys of {} would act on replicated rows; run as a superuser: {}",
        session.get::<&str>(&row, 0)?,
        replica_role_statement(&endpoint.user)
    );
    Err(Failure::new(codes::dst::PRIVILEGE_MISSING, detail))
}

/// Lets an account write without firing triggers, in every release.
pub(crate) fn replica_role_statement(account: &str) -> String {
    format!(
        "ALTER ROLE {} SET session_replication_role = replica;",
        sql::identifier(account)
    )
}

/// The tables of these names that exist.
pub(crate) async fn existing_tables(
    session: &Session,
    names: &[TableName],
) -> Result<BTreeMap<TableName, Table>, Failure> {
    let relations = catalog::relations_by_name(session, names).await?;
    let tables = catalog::load_relations(
        session,
        relations.into_values().filter(|r| r.is_table()).collect(),
    )
    .await?;
    let tables = session.values.convert(tables)?;
    Ok(tables
        .into_iter()
        .map(|table| (table.name().clone(), table))
        .collect())
}

#[async_trait]
impl Sink for PostgresSink {
    async fn load_tables(&self, names: &[TableName]) -> Result<Vec<Option<TableSchema>>, Failure> {
        let found = existing_tables(&writing_session(&self.endpoint).await?, names).await?;
        Ok(names
            .iter()
            .map(|name| found.get(name).map(destination_schema))
            .collect())
    }

    async fn has_rows(&self, name: &TableName) -> Result<bool, Failure> {
        let session = writing_session(&self.endpoint).await?;
        let found = existing_tables(&session, std::slice::from_ref(name)).await?;
        let table = found
            .get(name)
            .ok_or_else(|| Failure::new(codes::dst::TABLE_MISSING, name.to_string()))?;
        Ok(!session
            .rows(&format!("SELECT 1 FROM {} LIMIT 1", table.own_rows()), &[])
            .await?
            .is_empty())
    }

    async fn execute_ddl(&self, _: Option<&str>, _: &str) -> Result<(), Failure> {
        Err(no_schema_migration())
    }

    async fn claim(&self, token: ClaimToken, options: SinkOptions) -> Result<Arc<dyn Claim>, Failure> {
        Ok(Arc::new(claim::take(self, token, options).await?))
    }

    async fn applied(&self, component: &ComponentId) -> Result<Option<ApplyCheckpoint>, Failure> {
        let session = writing_session(&self.endpoint).await?;
        match meta::exists(&session).await? {
            true => fence::checkpoint(&session, component).await,
            false => Ok(None),
        }
    }

    async fn fence_epochs(&self, project: &ProjectId) -> Result<Option<FenceEpochs>, Failure> {
        let session = writing_session(&self.endpoint).await?;
        match meta::exists(&session).await? {
            true => fence::epochs(&session, project).await.map(Some),
            false => Ok(None),
        }
    }

    async fn records_of_ended(&self, list: &str) -> Result<Vec<bytes::Bytes>, Failure> {
        let session = writing_session(&self.endpoint).await?;
        match meta::exists(&session).await? {
            true => fence::records_of_ended(&session, list).await,
            false => Ok(Vec::new()),
        }
    }

    fn records(&self, component: &ComponentId) -> Option<Arc<dyn RecordReader>> {
        Some(Arc::new(record::PostgresRecordReader::new(
            self.endpoint.clone(),
            component.clone(),
        )))
    }

    async fn forget(&self, component: &ComponentId) -> Result<(), Failure> {
        let session = writing_session(&self.endpoint).await?;
        match meta::exists(&session).await? {
            true => fence::forget(&session, component).await,
            false => Ok(()),
        }
    }

    fn keeps(&self, component: &ComponentId) -> String {
        format!(
            "the rows of {component} in the schema {META_DATABASE} of database {}",
            self.endpoint.database
        )
    }

    async fn open_snapshot(&self) -> Result<Box<dyn SnapshotReader>, Failure> {
        Ok(Box::new(
            PostgresSnapshotReader::open(&self.endpoint, Side::Destination, None).await?,
        ))
    }
}

/// Definitions are translated from PostgreSQL only.
pub(crate) fn no_schema_migration() -> Failure {
    let detail =
        "omsnode creates no tables in PostgreSQL: create them yourself, and set `steps: {schema: false}`";
    Failure::new(codes::api::INVALID_ARGUMENT, detail)
}

fn impossible(what: impl Into<String>) -> Failure {
    Failure::new(codes::apply::INTERNAL, what)
}
