//! Precheck for geometries in spatial reference systems that the destination lacks.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use oms_core::{
    ColumnType, Failure, PrecheckItem, PrecheckPlan, PrecheckSide, PrecheckStatus, TableName, codes, listed,
};
use oms_mysql::{
    catalog::Catalog,
    connection::{Endpoint, Flavor, ServerInfo, Side, connect},
};
use tokio::time::Instant;

/// How long the values of one column are read, and those of all.
const PER_COLUMN: Duration = Duration::from_secs(15);
const IN_ALL: Duration = Duration::from_secs(60);

#[derive(Default)]
struct SridFindings {
    /// Columns with their SRIDs that the destination lacks.
    refused: Vec<String>,
    /// Columns whose values were not read to the end.
    unread: Vec<String>,
}

/// The item, if there is something to say.
pub(super) async fn item(
    source: &Endpoint,
    destination: &Endpoint,
    plan: &PrecheckPlan,
) -> Option<PrecheckItem> {
    let item = |status, message, action: &str| PrecheckItem {
        key: "DB_DATA_TYPE",
        side: PrecheckSide::Both,
        status,
        skippable: true,
        code: (status == PrecheckStatus::Failed).then_some(codes::dst::VALUE_NOT_REPRESENTABLE),
        message,
        action: action.to_owned(),
        read_only: false,
    };
    match find_missing_srids(source, destination, plan).await {
        Err(failure) => Some(PrecheckItem {
            code: Some(failure.code()),
            ..item(
                PrecheckStatus::NotChecked,
                format!("SRIDs of geometry columns: {}", failure.text()),
                "",
            )
        }),
        Ok(found) if !found.refused.is_empty() => Some(item(
            PrecheckStatus::Failed,
            format!(
                "geometry in spatial reference systems that the destination does not have: {}",
                listed(&found.refused)
            ),
            "Load these systems at the destination, or leave the columns (`omit_columns`) or their tables out.",
        )),
        Ok(found) if !found.unread.is_empty() => Some(item(
            PrecheckStatus::NotChecked,
            format!(
                "the SRIDs of the values of {} could not be read in time",
                listed(&found.unread)
            ),
            "See them with SELECT DISTINCT ST_SRID(column) FROM table. One that the destination lacks stops the project.",
        )),
        Ok(_) => None,
    }
}

async fn find_missing_srids(
    source: &Endpoint,
    destination: &Endpoint,
    plan: &PrecheckPlan,
) -> Result<SridFindings, Failure> {
    let mut found = SridFindings::default();
    let mut there = connect(destination, Side::Destination).await?;
    let flavor = ServerInfo::probe(&mut there, Side::Destination).await?.flavor;
    if flavor == Flavor::MariaDb {
        // It stores any SRID.
        return Ok(found);
    }
    let mut there = Catalog::new(&mut there, flavor, Side::Destination);
    let mut here = connect(source, Side::Source).await?;
    let info = ServerInfo::probe(&mut here, Side::Source).await?;
    let mut here = Catalog::new(&mut here, info.flavor, Side::Source);
    let tables: BTreeSet<&TableName> = plan.tables.iter().map(|(name, _)| name).collect();
    let databases: BTreeSet<&str> = tables.iter().map(|t| t.database.as_str()).collect();
    let mut known = BTreeMap::from([(0, true)]);
    let end = Instant::now() + IN_ALL;
    for database in databases {
        for column in here.geometry_columns(database).await? {
            if !tables.contains(&column.table)
                || !may_be_selected(&mut here, plan, &column.table, &column.name).await?
            {
                continue;
            }
            let name = format!("{}.`{}`", column.table, column.name);
            let srids = match column.srid {
                Some(srid) => Some(BTreeSet::from([srid])),
                // MySQL stores any SRID in a column without the attribute.
                None if flavor != Flavor::OceanBase || !(plan.steps.full || plan.steps.incr) => continue,
                None => {
                    let left = end.saturating_duration_since(Instant::now());
                    here.srids(&column, left.min(PER_COLUMN)).await?
                }
            };
            let Some(srids) = srids else {
                found.unread.push(name);
                continue;
            };
            let mut lacking = Vec::new();
            for srid in srids {
                let has = match known.get(&srid) {
                    Some(has) => *has,
                    None => there.knows_srid(srid).await?,
                };
                known.insert(srid, has);
                if !has {
                    lacking.push(srid.to_string());
                }
            }
            if !lacking.is_empty() {
                found
                    .refused
                    .push(format!("{name} (SRID {})", lacking.join(", ")));
            }
        }
    }
    Ok(found)
}

/// Whether a geometry column may be among the chosen ones: under its name, or under one that the table does not have.
async fn may_be_selected(
    catalog: &mut Catalog<'_>,
    plan: &PrecheckPlan,
    table: &TableName,
    column: &str,
) -> Result<bool, Failure> {
    let Some(whole) = catalog.load_tables(std::slice::from_ref(table)).await?.pop() else {
        return Ok(false);
    };
    let chosen = (plan.seen)(whole.clone())?;
    let mut geometries = chosen
        .columns
        .iter()
        .filter(|c| matches!(c.ty, ColumnType::Geometry { .. }));
    Ok(geometries.any(|c| c.name == column || whole.column_index(&c.name).is_none()))
}
