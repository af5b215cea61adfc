//! Precheck for geometries in spatial reference systems that the destination lacks.

use std::{collections::BTreeSet, time::Duration};

use oms_core::{
    ColumnType, Failure, PrecheckItem, PrecheckKey, PrecheckPlan, PrecheckSide, PrecheckStatus, TableName,
    codes, listed,
};
use oms_mysql_family::{
    catalog::Catalog,
    connection::{Endpoint, Flavor, ServerInfo, Side, connect},
};
use tokio::time::Instant;

use crate::server::ServerSession;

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

impl SridFindings {
    async fn add(
        &mut self,
        destination: &mut Catalog<'_>,
        column: String,
        srids: Option<BTreeSet<u32>>,
    ) -> Result<(), Failure> {
        let mut lacking = Vec::new();
        for srid in srids.iter().flatten().filter(|srid| **srid != 0) {
            if !destination.knows_srid(*srid).await? {
                lacking.push(srid.to_string());
            }
        }
        self.refused
            .extend((!lacking.is_empty()).then(|| format!("{column} (SRID {})", lacking.join(", "))));
        self.unread.extend(srids.is_none().then_some(column));
        Ok(())
    }
}

impl crate::MysqlFamilyDestination {
    /// The item for a source's geometry columns and their SRIDs, if the destination lacks one.
    pub async fn reference_systems(&self, columns: Vec<(String, BTreeSet<u32>)>) -> Option<PrecheckItem> {
        columns.first()?;
        let finding = async {
            let (mut server, mut found) = (
                ServerSession::open(self.endpoint(), Side::Destination).await?,
                SridFindings::default(),
            );
            if server.info.flavor == Flavor::OceanBase {
                for (column, srids) in columns {
                    found.add(&mut server.catalog(), column, Some(srids)).await?;
                }
            }
            Ok(found)
        };
        to_item(Box::pin(finding).await)
    }
}

/// The item, if there is something to say.
pub(super) async fn item(
    source: &Endpoint,
    destination: &Endpoint,
    plan: &PrecheckPlan,
) -> Option<PrecheckItem> {
    to_item(find_missing_srids(source, destination, plan).await)
}

fn to_item(found: Result<SridFindings, Failure>) -> Option<PrecheckItem> {
    let item = |status, message, action: &str| PrecheckItem {
        key: PrecheckKey::DbDataType,
        side: PrecheckSide::Both,
        status,
        skippable: true,
        code: (status == PrecheckStatus::Failed).then_some(codes::dst::VALUE_NOT_REPRESENTABLE),
        message,
        action: action.to_owned(),
        read_only: false,
    };
    match found {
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
        // MariaDB stores any SRID.
        return Ok(found);
    }
    let mut there = Catalog::new(&mut there, flavor, Side::Destination);
    let mut here = connect(source, Side::Source).await?;
    let info = ServerInfo::probe(&mut here, Side::Source).await?;
    let mut here = Catalog::new(&mut here, info.flavor, Side::Source);
    let tables: BTreeSet<&TableName> = plan.tables.iter().map(|(name, _)| name).collect();
    let databases: BTreeSet<&str> = tables.iter().map(|t| t.database.as_str()).collect();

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
            found.add(&mut there, name, srids).await?;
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
