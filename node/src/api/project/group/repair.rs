//! Requests the repair of a topology from one of its sites, and waits for it.

use oms_core::{Failure, codes};
use oms_meta::{MetaCommand, MetaState, group_id};
use oms_proto::{
    meta::{SetSiteRepair, SiteRepair},
    v1::RepairGroupRequest,
};
use tonic::Status;

use super::super::{convergence, find};
use crate::api::{Backend, status};

fn command(state: &MetaState, request: RepairGroupRequest) -> Result<SetSiteRepair, Failure> {
    let topology = match state.group(&request.group) {
        Some(group) => state.links(group_id(group)).find_map(|link| state.topology(link)),
        None => state.topology(find(state, &request.group)?),
    };
    let Some(topology) = topology else {
        let message = format!(
            "{:?} does not replicate in both directions; `omsnode project repair` repairs a destination",
            request.group
        );
        return Err(Failure::new(codes::api::WRONG_STATE, message));
    };
    let unknown = |what: String| {
        Failure::new(
            codes::api::NOT_FOUND,
            format!("{:?} has no {what}", request.group),
        )
    };
    let from = state
        .data_source(&request.from)
        .and_then(|site| site.public.as_ref())
        .ok_or_else(|| unknown(format!("site {:?}", request.from)))?;
    let known = oms_plan::mappings(find(state, &topology.host)?).into_iter();
    let known: Vec<String> = known
        .map(|table| format!("{}.{}", table.source.database, table.source.table))
        .collect();
    if let Some(table) = request.tables.iter().find(|table| !known.contains(table)) {
        return Err(unknown(format!("table {table:?}")));
    }
    let tables = match state.anti_entropy_state(&topology.host) {
        Some(reported) if request.tables.is_empty() => reported.differing_tables.clone(),
        _ => request.tables,
    };
    Ok(SetSiteRepair {
        project: topology.host,
        repair: Some(SiteRepair {
            from: from.id.clone(),
            tables,
        }),
    })
}

pub(super) async fn repair(backend: &Backend, request: RepairGroupRequest) -> Result<(), Status> {
    let named = request.tables.clone();
    let command = command(&*backend.visible().await.map_err(status)?, request).map_err(status)?;
    let host = command.project.clone();
    backend
        .metadata
        .propose(MetaCommand::SetSiteRepair(command))
        .await
        .map_err(status)?;
    loop {
        convergence::wait_settled(backend, &host).await?;
        if find(&*backend.visible().await.map_err(status)?, &host)
            .map_err(status)?
            .site_repair
            .is_none()
        {
            break;
        }
    }
    let equal = convergence::ensure_equal(backend, &host, &named).await;
    equal.map_err(|failure| {
        status(failure.context(format_args!(
            "the repair is incomplete, see `omsnode project logs {host}`"
        )))
    })
}
