//! Runs all precheck items of a project.

use std::time::Instant;

use futures::future::BoxFuture;
use oms_core::{Failure, PrecheckItem, PrecheckKey, PrecheckPlan, PrecheckSide, TableSchema};

use super::{
    durability, foreign_keys, invalid_dates,
    ledger::PrecheckCollector,
    log, objects,
    pair::{self, ServerFacts},
    privileges, system_views, visibility,
};
use crate::{
    catalog::Catalog,
    connection::{Conn, Endpoint, Flavor, ServerInfo, Side, connect, failure, variables},
};

/// As [`run`], for a project whose destination is no database: only what the source must be.
pub fn run_source<'f>(source: &'f Endpoint, plan: &'f PrecheckPlan) -> BoxFuture<'f, Vec<PrecheckItem>> {
    Box::pin(async move {
        let mut ledger = PrecheckCollector::default();
        if let Some((mut conn, end)) = open(source, Side::Source, plan, Instant::now(), &mut ledger).await {
            if let Err(e) = check_source(&mut conn, &end.info, plan, &mut ledger).await {
                ledger.failure(PrecheckKey::DbServiceStatus, PrecheckSide::Source, &e);
            }
        } else {
            ledger.not_checked(
                PrecheckKey::DbServiceStatus,
                PrecheckSide::Source,
                "there is no connection",
            );
        }
        ledger.into_items()
    })
}

/// As [`run`], for a source of another family that has these tables: only what the destination must be.
pub fn run_destination<'f>(
    destination: &'f Endpoint,
    plan: &'f PrecheckPlan,
    tables: Vec<TableSchema>,
) -> BoxFuture<'f, Vec<PrecheckItem>> {
    Box::pin(async move {
        let mut ledger = PrecheckCollector::default();
        if let Some((mut conn, end)) =
            open(destination, Side::Destination, plan, Instant::now(), &mut ledger).await
        {
            let found = objects::SourceObjects { tables };
            if let Err(e) = check_destination(&mut conn, &end.info, plan, &found, &mut ledger).await {
                ledger.failure(PrecheckKey::DbServiceStatus, PrecheckSide::Destination, &e);
            }
        }
        ledger.into_items()
    })
}

/// Checks everything that can be checked without changing anything, on fresh connections.
///
/// Never fails: what goes wrong is an item that failed, and what depends on it is not checked.
pub fn run<'f>(
    source: &'f Endpoint,
    destination: &'f Endpoint,
    plan: &'f PrecheckPlan,
) -> BoxFuture<'f, Vec<PrecheckItem>> {
    Box::pin(async move {
        let mut ledger = PrecheckCollector::default();
        let began = Instant::now();
        let from = open(source, Side::Source, plan, began, &mut ledger).await;
        let to = open(destination, Side::Destination, plan, began, &mut ledger).await;
        let mut found = objects::SourceObjects::default();
        let mut ends = (None, None);
        if let Some((mut conn, end)) = from {
            match check_source(&mut conn, &end.info, plan, &mut ledger).await {
                Ok(objects) => found = objects,
                Err(e) => ledger.failure(PrecheckKey::DbServiceStatus, PrecheckSide::Source, &e),
            }
            // Only a project that follows its source switches over.
            if plan.steps.incr {
                visibility::check(&mut conn, &end.info, plan, Side::Source, &mut ledger).await;
            }
            ends.0 = Some(end);
        } else {
            ledger.not_checked(
                PrecheckKey::DbServiceStatus,
                PrecheckSide::Source,
                "there is no connection",
            );
        }
        if let Some((mut conn, end)) = to {
            if let Err(e) = check_destination(&mut conn, &end.info, plan, &found, &mut ledger).await {
                ledger.failure(PrecheckKey::DbServiceStatus, PrecheckSide::Destination, &e);
            }
            visibility::check(&mut conn, &end.info, plan, Side::Destination, &mut ledger).await;
            ends.1 = Some(end);
        } else {
            ledger.not_checked(
                PrecheckKey::DbServiceStatus,
                PrecheckSide::Destination,
                "there is no connection",
            );
        }
        if let (Some(from), Some(to)) = &ends {
            pair::check(plan, from, to, &found.tables, &mut ledger);
        }
        ledger.into_items()
    })
}

/// `began` is when the plan's time was current.
async fn open(
    endpoint: &Endpoint,
    side: Side,
    plan: &PrecheckPlan,
    began: Instant,
    ledger: &mut PrecheckCollector,
) -> Option<(Conn, ServerFacts)> {
    let place = match side {
        Side::Source => PrecheckSide::Source,
        Side::Destination => PrecheckSide::Destination,
    };
    endpoint.pool.recheck();
    let opened = async {
        let mut conn = connect(endpoint, side).await?;
        let info = ServerInfo::probe(&mut conn, side).await?;
        // A slow login must not count as a wrong clock.
        let elapsed_us = i64::try_from(began.elapsed().as_micros()).unwrap_or_default();
        let end = ServerFacts::read(&mut conn, info, plan.now_us.saturating_add(elapsed_us))
            .await
            .map_err(|e| failure(e, side))?;
        Ok::<_, Failure>((conn, end))
    };
    match opened.await {
        Err(e) => {
            ledger.failure(PrecheckKey::RdbConnect, place, &e);
            None
        }
        Ok((conn, end)) => {
            ledger.passed(
                PrecheckKey::RdbConnect,
                place,
                format!("{}:{} answers", endpoint.host, endpoint.port),
            );
            let version = format!("{} ({})", end.info.flavor.name(), end.info.version);
            match (end.info.flavor, side) {
                (Flavor::Mysql | Flavor::MariaDb | Flavor::OceanBase, _) => {
                    ledger.passed(PrecheckKey::DbVersion, place, version);
                }
                (Flavor::TiDb, _) => ledger.warning(
                    PrecheckKey::DbVersion,
                    place,
                    format!("{version} is not a server that this connector was tested with here"),
                    "Try it with data that you can lose.",
                ),
            }
            Some((conn, end))
        }
    }
}

async fn check_source(
    conn: &mut Conn,
    info: &ServerInfo,
    plan: &PrecheckPlan,
    ledger: &mut PrecheckCollector,
) -> Result<objects::SourceObjects, Failure> {
    let at = |e| failure(e, Side::Source);
    if plan.steps.incr {
        match info.flavor {
            // OceanBase and TiDB have no binary log of their own: their connectors check how they capture.
            Flavor::OceanBase | Flavor::TiDb => {}
            _ => log::check(conn, info, plan, ledger).await.map_err(at)?,
        }
    }
    durability::check(conn, info, PrecheckSide::Source, ledger)
        .await
        .map_err(at)?;
    privileges::source(conn, info, plan, ledger).await.map_err(at)?;
    let mut catalog = Catalog::new(conn, info.flavor, Side::Source);
    let mut found = objects::source(&mut catalog, info, plan, ledger).await?;
    if plan.steps.full && plan.steps.incr && info.flavor == Flavor::Mysql {
        if !catalog.logs_cascades().await? {
            catalog.load_cascades(&mut found.tables).await?;
        }
        foreign_keys::snapshots(conn, &found.tables, ledger)
            .await
            .map_err(at)?;
        privileges::snapshots(conn, &found.tables, ledger)
            .await
            .map_err(at)?;
    }
    ledger.passed(
        PrecheckKey::DbServiceStatus,
        PrecheckSide::Source,
        "the server answers every query",
    );
    Ok(found)
}

async fn check_destination(
    conn: &mut Conn,
    info: &ServerInfo,
    plan: &PrecheckPlan,
    found: &objects::SourceObjects,
    ledger: &mut PrecheckCollector,
) -> Result<(), Failure> {
    let side = PrecheckSide::Destination;
    let at = |e| failure(e, Side::Destination);
    let v = variables(conn, &["read_only", "super_read_only"])
        .await
        .map_err(at)?;
    let on = |name: &str| {
        v.get(name)
            .is_some_and(|v| v.eq_ignore_ascii_case("ON") || v == "1")
    };
    durability::check(conn, info, side, ledger).await.map_err(at)?;
    privileges::destination(conn, plan, ledger).await.map_err(at)?;
    if info.flavor == Flavor::OceanBase {
        system_views::check(conn, plan, ledger).await.map_err(at)?;
        invalid_dates::check(conn, &found.tables, ledger)
            .await
            .map_err(at)?;
    }
    let mut catalog = Catalog::new(conn, info.flavor, Side::Destination);
    objects::destination(&mut catalog, info, plan, found, ledger).await?;
    if on("read_only") || on("super_read_only") {
        ledger.failed(
            PrecheckKey::DbServiceStatus,
            side,
            oms_core::codes::dst::STATEMENT_FAILED,
            "the destination is read-only",
            "Choose the primary, or set read_only=OFF.",
        );
        ledger.set_read_only(true);
    } else {
        ledger.passed(
            PrecheckKey::DbServiceStatus,
            side,
            "the server answers and may be written to",
        );
    }
    Ok(())
}
