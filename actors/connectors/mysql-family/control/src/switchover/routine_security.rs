//! Reports the routines that every account could call with their definers' rights at the destination. Read-only.

use oms_core::{Failure, listed};
use oms_plan::items;
use oms_proto::v1::SwitchoverItem;

use super::{accounts::has_privilege, inventory::PlannedRoutine};
use crate::{routines::has_invokers_rights, server::ServerSession};

const ITEM: &str = "routine-security";

/// One item for all of them, where only the source has the privilege EXECUTE.
pub(super) async fn item(
    programs: &[PlannedRoutine],
    source: &mut ServerSession,
    destination: &mut ServerSession,
) -> Result<Option<SwitchoverItem>, Failure> {
    let exposed: Vec<String> = programs
        .iter()
        .filter(|planned| planned.as_callee().is_some() && !has_invokers_rights(&planned.program))
        .map(|planned| planned.name.clone())
        .collect();
    if exposed.is_empty()
        || has_privilege(destination, "EXECUTE").await?
        || !has_privilege(source, "EXECUTE").await?
    {
        return Ok(None);
    }

    let what = "accept that no privilege protects these routines, or give them SQL SECURITY INVOKER at the source and `retry`";
    let why = format!(
        "the destination has no EXECUTE privilege, so even an account that may only read can call these with their definers' \
         rights: {}",
        listed(&exposed)
    );
    Ok(Some(items::left(ITEM.to_owned(), what.to_owned(), &[], why)))
}
