//! Checks the failover hosts and the standby of a source.

use oms_core::{
    Failure, GtidState, PrecheckItem, PrecheckKey, PrecheckPlan, PrecheckSide, PrecheckStatus, codes,
};

use super::{ledger::PrecheckCollector, log};
use crate::{
    connection::{Endpoint, ServerInfo, Side, connect, failure},
    replicas::{Standby, find_primary, logged},
};

const KEY: PrecheckKey = PrecheckKey::DbMasterSlave;
const SOURCE: PrecheckSide = PrecheckSide::Source;

/// Whether the standby can be read, and whether capture could continue at each failover host. `None`: the source names neither.
pub async fn check_replicas(
    primary: &Endpoint,
    failover_hosts: &[Endpoint],
    standby: Option<&Endpoint>,
    plan: &PrecheckPlan,
) -> Option<PrecheckItem> {
    if failover_hosts.is_empty() && standby.is_none() {
        return None;
    }
    let failed = |failure: &Failure| PrecheckItem::failed(KEY, SOURCE, failure, failure.code().action());
    if let Err(failure) = find_primary(primary, failover_hosts).await {
        return Some(failed(&failure));
    }
    let mut sound = Vec::new();
    if let Some(standby) = standby {
        if let Err(failure) = Standby::new(primary.clone(), standby.clone()).check().await {
            return Some(failed(&failure));
        }
        sound.push(format!("rows are read at the standby {}", standby.place()));
    }
    let (mut unfit, mut unknown) = (Vec::new(), Vec::new());
    for host in failover_hosts {
        match Box::pin(failover_problem(host, plan)).await {
            Ok(None) => sound.push(format!("{} can take over", host.place())),
            Ok(Some(why)) => unfit.push(format!("{}: {why}", host.place())),
            Err(failure) => unknown.push(failure.text()),
        }
    }
    let action = "Correct that, or take the server out of the data source's failover hosts.";
    Some(if !unfit.is_empty() {
        let detail = format!("a project could not go on at {}", unfit.join("; "));
        PrecheckItem::failed(
            KEY,
            SOURCE,
            &Failure::new(codes::src::SERVER_CHANGED, detail),
            action,
        )
        .skippable()
    } else if !unknown.is_empty() {
        let message = format!("a failover host cannot be checked: {}", unknown.join("; "));
        PrecheckItem {
            status: PrecheckStatus::Warning,
            action: action.to_owned(),
            ..PrecheckItem::passed(KEY, SOURCE, message)
        }
    } else {
        PrecheckItem::passed(KEY, SOURCE, sound.join("; "))
    })
}

/// The reason why the project could not continue at this server, if any.
async fn failover_problem(host: &Endpoint, plan: &PrecheckPlan) -> Result<Option<String>, Failure> {
    let mut conn = connect(host, Side::Source).await?;
    let refused = |error| failure(error, Side::Source).context(host.place());
    let mut why = None;
    if plan.steps.incr {
        let info = ServerInfo::probe(&mut conn, Side::Source).await?;
        let mut ledger = PrecheckCollector::default();
        log::check(&mut conn, &info, plan, &mut ledger)
            .await
            .map_err(refused)?;
        let is_bad =
            |item: &PrecheckItem| matches!(item.status, PrecheckStatus::Failed | PrecheckStatus::NotChecked);
        why = ledger
            .into_items()
            .into_iter()
            .find(is_bad)
            .map(|item| item.message);
        if why.is_none() && logged(&mut conn, info.flavor).await? == GtidState::None {
            why = Some("gtid_mode is not ON".to_owned());
        }
    }
    Ok(why)
}
