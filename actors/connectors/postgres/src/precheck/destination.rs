//! Prechecks for PostgreSQL as a destination.

use std::{collections::BTreeMap, sync::Arc};

use oms_connector::DataSource;
use oms_core::{
    ClaimToken, Failure, PrecheckItem, PrecheckKey, PrecheckPlan, PrecheckSide, Sink as _, SinkOptions,
    TableName, TablePair, are_connected, codes, listed,
};

use crate::{
    capture::wal,
    catalog::Table,
    connection::{Endpoint, Session},
    sink::{
        PostgresSink, destination_schema, existing_tables, has_marker, no_schema_migration, silence_triggers,
        writing_session,
    },
    sql,
};

const SIDE: PrecheckSide = PrecheckSide::Destination;

fn item(key: PrecheckKey, side: PrecheckSide, checked: Result<(), Failure>, passed: &str) -> PrecheckItem {
    match checked {
        Ok(()) => PrecheckItem::passed(key, side, passed),
        Err(failure) => PrecheckItem::failed(key, side, &failure, failure.code().action()),
    }
}

/// The items of both ends. Changes nothing.
pub(crate) async fn destination(
    source: &DataSource,
    endpoint: &Endpoint,
    plan: &PrecheckPlan,
) -> Vec<PrecheckItem> {
    let mut items = match source.as_source() {
        Ok(database) => database.precheck(plan).await,
        Err(failure) => vec![item(
            PrecheckKey::RdbConnect,
            PrecheckSide::Source,
            Err(failure),
            "",
        )],
    };
    let session = match writing_session(endpoint).await {
        Ok(session) => session,
        Err(failure) => {
            items.push(item(PrecheckKey::RdbConnect, SIDE, Err(failure), ""));
            return items;
        }
    };
    items.push(PrecheckItem::passed(
        PrecheckKey::RdbConnect,
        SIDE,
        format!("{}:{} answers", endpoint.host, endpoint.port),
    ));
    items.push(item(
        PrecheckKey::DbVersion,
        SIDE,
        is_supported(&session, plan),
        "omsnode can write to it",
    ));
    let durability = super::durability(&session, SIDE).await;
    items.push(
        durability.unwrap_or_else(|failure| item(PrecheckKey::DbServiceStatus, SIDE, Err(failure), "")),
    );
    let tables = tables(&session, plan).await;
    if let Ok(tables) = &tables {
        let may_write = privileges(&session, endpoint, tables).await;
        items.push(item(
            PrecheckKey::DbAccountWriterPrivilege,
            SIDE,
            may_write,
            "the account may write the tables",
        ));
        items.push(
            item(
                PrecheckKey::DbTrigger,
                SIDE,
                no_trigger_fires(&session, tables).await,
                "no trigger fires for replicated rows",
            )
            .skippable(),
        );
        if are_connected(&items) {
            let fit = definitions_fit(source, plan, tables).await;
            items.push(item(
                PrecheckKey::SyncSchemaConsistency,
                PrecheckSide::Both,
                fit,
                "the tables have the source's columns and keys",
            ));
        }
    }
    items.push(item(
        PrecheckKey::RdbTableExist,
        SIDE,
        tables.map(drop),
        "all tables exist",
    ));
    items
}

fn is_supported(session: &Session, plan: &PrecheckPlan) -> Result<(), Failure> {
    if session.version < wal::FIRST_WITH_CAPTURE || session.is_greenplum() {
        return Err(Failure::new(
            codes::api::INVALID_ARGUMENT,
            "a destination must be PostgreSQL 10 or later",
        ));
    }
    match plan.steps.schema || plan.steps.follows_ddl {
        true => Err(no_schema_migration()),
        false => Ok(()),
    }
}

/// In the order of the plan.
async fn tables(session: &Session, plan: &PrecheckPlan) -> Result<Vec<Table>, Failure> {
    let names: Vec<TableName> = plan.tables.iter().map(|(_, name)| name.clone()).collect();
    let found: BTreeMap<TableName, Table> = existing_tables(session, &names).await?;
    let missing: Vec<String> = names
        .iter()
        .filter(|name| !found.contains_key(name))
        .map(ToString::to_string)
        .collect();
    match missing.is_empty() {
        true => Ok(names.iter().filter_map(|name| found.get(name).cloned()).collect()),
        false => Err(Failure::new(codes::dst::TABLE_MISSING, listed(&missing))),
    }
}

async fn privileges(session: &Session, endpoint: &Endpoint, tables: &[Table]) -> Result<(), Failure> {
    let oids: Vec<u32> = tables.iter().map(|table| table.relation.oid).collect();
    let query = "SELECT DISTINCT format('GRANT USAGE ON SCHEMA %1$I TO %2$I; GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA %1$I TO %2$I;', \
          n.nspname, current_user) FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE c.oid = ANY ($1::oid[]) \
          AND NOT (has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'SELECT') AND has_table_privilege(c.oid, 'INSERT') \
          AND has_table_privilege(c.oid, 'UPDATE') AND has_table_privilege(c.oid, 'DELETE')) \
        UNION SELECT format('GRANT CREATE ON DATABASE %I TO %I;', current_database(), current_user) \
          WHERE NOT has_database_privilege(current_database(), 'CREATE') AND NOT EXISTS (SELECT 1 FROM pg_namespace WHERE nspname = 'omsnode_meta') \
        UNION SELECT format('GRANT %I TO %I;', pg_get_userbyid(nspowner), current_user) FROM pg_namespace \
          WHERE nspname = 'omsnode_meta' AND NOT has_schema_privilege(oid, 'USAGE')";
    let rows = session.rows(query, &[&oids]).await?;
    let mut statements: Vec<String> = rows
        .iter()
        .map(|row| session.get(row, 0))
        .collect::<Result<_, _>>()?;
    if tables.iter().any(|table| table.relation.hides_rows) {
        statements.push(format!(
            "ALTER ROLE {} BYPASSRLS;",
            sql::identifier(&endpoint.user)
        ));
    }
    if !statements.is_empty() {
        return Err(Failure::new(
            codes::dst::PRIVILEGE_MISSING,
            format!("run as a superuser: {}", statements.join(" ")),
        ));
    }
    silence_triggers(session, endpoint, tables).await
}

/// Triggers that are enabled ALWAYS or for REPLICA fire whatever the session's role is.
async fn no_trigger_fires(session: &Session, tables: &[Table]) -> Result<(), Failure> {
    let oids: Vec<u32> = tables
        .iter()
        .flat_map(|table| &table.leaves)
        .map(|leaf| leaf.oid)
        .collect();
    let query = "SELECT format('ALTER TABLE %s ENABLE TRIGGER %I;', tgrelid::regclass, tgname) FROM pg_trigger \
        WHERE tgrelid = ANY ($1::oid[]) AND tgenabled IN ('A', 'R')";
    let rows = session.rows(query, &[&oids]).await?;
    let statements: Vec<String> = rows
        .iter()
        .map(|row| session.get(row, 0))
        .collect::<Result<_, _>>()?;
    match statements.is_empty() {
        true => Ok(()),
        false => {
            let detail = format!(
                "triggers would fire for replicated rows; skip this item if they should, or run: {}",
                statements.join(" ")
            );
            Err(Failure::new(codes::precheck::FAILED, detail))
        }
    }
}

async fn definitions_fit(source: &DataSource, plan: &PrecheckPlan, tables: &[Table]) -> Result<(), Failure> {
    let names: Vec<TableName> = plan.tables.iter().map(|(name, _)| name.clone()).collect();
    for (from, to) in source
        .reader()?
        .load_tables(&names)
        .await?
        .into_iter()
        .zip(tables)
    {
        TablePair::by_name(Arc::new((plan.seen)(from)?), Arc::new(destination_schema(to)))?;
    }
    Ok(())
}

/// As [`oms_connector::SourceDatabase::loop_test`]: every capture of the link must be sent the marker of its writes.
pub(crate) async fn loop_test(endpoint: &Endpoint, writer: ClaimToken, side: PrecheckSide) -> PrecheckItem {
    let sink = PostgresSink {
        endpoint: endpoint.clone(),
        net_changes: false,
        with_kept_rows: Default::default(),
    };
    let component = writer.component.clone();
    let tested = async {
        sink.claim(
            writer,
            SinkOptions {
                tables: Arc::default(),
                lanes: 0,
            },
        )
        .await?;
        sink.forget(&component).await?;
        match has_marker(&writing_session(endpoint).await?, component.project()).await? {
            true => Ok(()),
            false => Err(Failure::new(
                codes::dst::TRANSIENT,
                "a publication of this link was changed meanwhile",
            )),
        }
    };
    item(
        PrecheckKey::LoopTest,
        side,
        tested.await,
        "the publications of this link have the marker of its writes",
    )
}
