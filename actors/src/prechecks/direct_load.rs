//! Reports the tables that `full.direct_load` will not apply to.

use oms_connector::DataSource;
use oms_copy::DirectLoadPolicy;
use oms_core::{
    Failure, PrecheckItem, PrecheckKey, PrecheckPlan, PrecheckSide, PrecheckStatus, TableName,
    direct_load_obstacle, listed,
};
use oms_proto::v1::ProjectSpec;

/// The item of a project that asks for direct load. It only warns: full import falls back by itself.
pub(crate) async fn item(
    spec: &ProjectSpec,
    source: &DataSource,
    destination: &DataSource,
    plan: &PrecheckPlan,
) -> Option<PrecheckItem> {
    let found = match DirectLoadPolicy::from_spec(spec) {
        DirectLoadPolicy::Off => return None,
        DirectLoadPolicy::Excluded(reason) => Ok(Some(for_all(reason))),
        DirectLoadPolicy::On => obstacles(source, destination, plan).await,
    };
    let mut item = PrecheckItem::passed(
        PrecheckKey::DbDirectLoad,
        PrecheckSide::Destination,
        "the server has direct load; the project's log tells for each table whether it was used",
    );
    match found {
        Ok(None) => {}
        Ok(Some(message)) => {
            (item.status, item.message) = (PrecheckStatus::Warning, message);
            item.action = "No action is needed: these tables are copied by chunks.".to_owned();
        }
        Err(failure) => item = PrecheckItem::unchecked(item.key, item.side, &failure, ""),
    }
    Some(item)
}

fn for_all(reason: &str) -> String {
    format!("all tables are copied without direct load: {reason}")
}

async fn obstacles(
    source: &DataSource,
    destination: &DataSource,
    plan: &PrecheckPlan,
) -> Result<Option<String>, Failure> {
    let (reader, sink) = (source.reader()?, destination.sink()?);
    if let Some(reason) = sink.direct_load_obstacle().await? {
        return Ok(Some(for_all(&reason)));
    }
    let names: Vec<TableName> = plan.tables.iter().map(|(table, _)| table.clone()).collect();
    let mut tables = Vec::new();
    for table in reader.load_tables(&names).await? {
        let table = (plan.seen)(table)?;
        let reason = match table.cascades.is_empty() {
            true => direct_load_obstacle(&table),
            false => Some("foreign keys change its rows".to_owned()),
        };
        tables.extend(reason.map(|reason| format!("{} ({reason})", table.name)));
    }
    Ok((!tables.is_empty())
        .then(|| format!("these tables are copied without direct load: {}", listed(&tables))))
}
