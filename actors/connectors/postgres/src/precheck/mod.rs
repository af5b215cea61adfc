//! The prechecks of PostgreSQL as a source. They change nothing.

mod destination;
mod large_objects;
mod replication;
mod side_effects;
mod tables;

use std::collections::BTreeSet;

use oms_core::{
    ErrorCode, Failure, PrecheckItem, PrecheckKey, PrecheckPlan, PrecheckSide, PrecheckStatus, TableSchema,
    listed,
};

use crate::{
    catalog::{Attribute, Table},
    connection::{Endpoint, Session, Side},
    types::TypeKind,
};

pub(crate) use self::destination::{destination, loop_test};

const SIDE: PrecheckSide = PrecheckSide::Source;
/// The releases that the tests run against.
const TESTED_VERSIONS: std::ops::Range<u32> = 90_600..190_000;

/// Whether the rows are written to tables or sent as messages.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum DestinationKind {
    Tables,
    Messages,
}

/// The precheck items of a source, and the tables that could be read.
#[derive(Default)]
pub(crate) struct SourcePrecheck {
    pub(crate) items: Vec<PrecheckItem>,
    pub(crate) tables: Vec<TableSchema>,
    /// The columns of PostGIS, with their declared SRIDs and those of their first rows.
    pub(crate) srids: Vec<(String, BTreeSet<u32>)>,
}

pub(crate) async fn source(
    endpoint: &Endpoint,
    plan: &PrecheckPlan,
    target: DestinationKind,
) -> SourcePrecheck {
    let mut checked = SourcePrecheck::default();
    match Session::open(endpoint, Side::Source).await {
        Err(failure) => checked.items.push(failed(PrecheckKey::RdbConnect, &failure)),
        Ok(session) => {
            checked.items.push(PrecheckItem::passed(
                PrecheckKey::RdbConnect,
                SIDE,
                format!("{}:{} answers", endpoint.host, endpoint.port),
            ));
            let status = match Box::pin(check(&session, endpoint, plan, target, &mut checked)).await {
                Ok(()) => PrecheckItem::passed(
                    PrecheckKey::DbServiceStatus,
                    SIDE,
                    "the server answers every query",
                ),
                Err(failure) => failed(PrecheckKey::DbServiceStatus, &failure),
            };
            checked.items.push(status);
        }
    }
    checked
}

async fn check(
    session: &Session,
    endpoint: &Endpoint,
    plan: &PrecheckPlan,
    target: DestinationKind,
    checked: &mut SourcePrecheck,
) -> Result<(), Failure> {
    let [version, encoding] = session
        .texts("SELECT current_setting('server_version'), current_setting('server_encoding')")
        .await?;
    checked.items.push(
        match session.is_greenplum() || !TESTED_VERSIONS.contains(&session.version) {
            true => warning(
                PrecheckKey::DbVersion,
                format!("omsnode has not been run against {}", session.banner),
                "Try it with data that you can lose.",
            ),
            false => PrecheckItem::passed(PrecheckKey::DbVersion, SIDE, format!("PostgreSQL {version}")),
        },
    );
    checked.items.push(match encoding.as_str() {
        "SQL_ASCII" => warning(
            PrecheckKey::DbCharset,
            "the database has the encoding SQL_ASCII".to_owned(),
            "Its texts are read as UTF-8. One that is not stops the project, unless `values.rules` has a rule for the type `text`.",
        ),
        _ => PrecheckItem::passed(
            PrecheckKey::DbCharset,
            SIDE,
            format!("texts of {encoding} are read as UTF-8"),
        ),
    });
    checked.items.push(durability(session, SIDE).await?);
    let tables = tables::check(session, endpoint, plan, &mut checked.items).await?;
    if plan.steps.full || plan.steps.incr {
        checked
            .items
            .extend(large_objects::item(session, plan, &tables).await?);
        checked
            .items
            .extend(large_objects::unreferenced_item(session).await?);
    }
    if plan.steps.incr {
        replication::check(session, endpoint, plan, &tables, target, &mut checked.items).await?;
    }
    for table in tables.iter().filter(|table| table.relation.is_readable) {
        let is_moved = |name: &str| {
            (plan.seen)(table.schema()).is_ok_and(|seen| {
                seen.columns
                    .iter()
                    .any(|c| c.name == name && matches!(c.ty, oms_core::ColumnType::Geometry { .. }))
            })
        };
        for column in table
            .columns
            .iter()
            .filter(|c| c.ty.kind == TypeKind::PostGis && is_moved(&c.name))
        {
            checked.srids.push((
                format!("{}.`{}`", table.name(), column.name),
                srids(session, table, column).await?,
            ));
        }
    }
    checked.tables = tables.iter().map(Table::schema).collect();
    Ok(())
}

/// A session that writes to a destination has turned `synchronous_commit` on for itself.
async fn durability(session: &Session, side: PrecheckSide) -> Result<PrecheckItem, Failure> {
    let [fsync, commit] = session
        .texts("SELECT current_setting('fsync'), current_setting('synchronous_commit')")
        .await?;
    let mut settings = vec![
        ("fsync", fsync.as_str(), "on"),
        ("synchronous_commit", commit.as_str(), "on"),
    ];
    settings.retain(|(_, value, _)| *value == "off");
    Ok(PrecheckItem::durability(side, &settings))
}

fn failed(key: PrecheckKey, failure: &Failure) -> PrecheckItem {
    PrecheckItem::failed(key, SIDE, failure, failure.code().action())
}

fn warning(key: PrecheckKey, message: String, action: &str) -> PrecheckItem {
    PrecheckItem::warning(key, SIDE, message, action)
}

/// Passes when nothing is listed.
fn none_of(key: PrecheckKey, code: ErrorCode, found: &[String], what: &str, action: &str) -> PrecheckItem {
    match found {
        [] => PrecheckItem::passed(key, SIDE, format!("no {what}")),
        _ => PrecheckItem {
            status: PrecheckStatus::Failed,
            code: Some(code),
            action: action.to_owned(),
            ..PrecheckItem::passed(key, SIDE, format!("{what}: {}", listed(found)))
        },
    }
}

/// PostGIS has the SRID in the type's modifier, and in the text of a value after its flags.
async fn srids(session: &Session, table: &Table, column: &Attribute) -> Result<BTreeSet<u32>, Failure> {
    let mut found = BTreeSet::from([column.modifier.max(0).unsigned_abs() >> 8 & 0xf_ffff]);
    let query = format!(
        "SELECT DISTINCT substr(v, 11, 8) FROM (SELECT {}::text AS v FROM {} LIMIT 1000) t WHERE v ~ '^01.{{6}}[26AE]'",
        crate::sql::identifier(&column.name),
        table.own_rows()
    );
    for row in session.rows(&query, &[]).await? {
        found.extend(u32::from_str_radix(session.get(&row, 0)?, 16).map(u32::swap_bytes));
    }
    Ok(found)
}
