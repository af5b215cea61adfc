//! Checks access to the system views that are queried while writing to an OceanBase destination.

use mysql_async::Error;
use oms_core::{PrecheckKey, PrecheckPlan, PrecheckSide};

use super::ledger::PrecheckCollector;
use crate::{
    catalog::TABLES_UNDER_TASKS,
    connection::{Conn, is_refusal},
};

/// Ask OceanBase for the used bytes, the freeze trigger and the limit of its memstores. Each release knows one of them.
pub const MEMSTORE_QUERIES: [&str; 3] = [
    "SELECT memstore_used, freeze_trigger, memstore_limit FROM oceanbase.GV$OB_MEMSTORE",
    // Release 3.
    "SELECT total, freeze_trigger, mem_limit FROM oceanbase.gv$memstore",
    // seekdb 1.4 has only the table behind the view, which repeats its one row until the server gives up (4019).
    "SELECT memstore_used, freeze_trigger, memstore_limit FROM oceanbase.__all_virtual_memstore_info LIMIT 1",
];

const KEY: PrecheckKey = PrecheckKey::DbSystemViews;

/// Says what does not work at a destination whose release lacks these views, or whose account may not read them.
pub(super) async fn check(
    conn: &mut Conn,
    plan: &PrecheckPlan,
    ledger: &mut PrecheckCollector,
) -> Result<(), Error> {
    let mut lacking = Vec::new();
    if plan.steps.full && !answers_one(conn, &MEMSTORE_QUERIES).await? {
        lacking.push("the memstores cannot be seen, so full import does not pause while they are full");
    }
    if (plan.steps.schema || plan.steps.follows_ddl) && !answers_one(conn, &[TABLES_UNDER_TASKS]).await? {
        lacking.push(match plan.steps.follows_ddl {
            true => "DDL tasks cannot be seen, so the project stops if it is interrupted in a replicated statement",
            false => "DDL tasks cannot be seen, so an interrupted schema migration does not wait for them",
        });
    }
    let side = PrecheckSide::Destination;
    if lacking.is_empty() {
        ledger.passed(
            KEY,
            side,
            "the account reads the system views that the project needs",
        );
    } else {
        let action = "GRANT SELECT ON oceanbase.* TO the account. Releases before 4.0 list no DDL tasks.";
        ledger.warning(KEY, side, lacking.join("; "), action);
    }
    Ok(())
}

async fn answers_one(conn: &mut Conn, queries: &[&str]) -> Result<bool, Error> {
    for query in queries {
        match conn.query_drop(*query).await {
            Ok(()) => return Ok(true),
            Err(error) if is_refusal(&error) => {}
            Err(e) => return Err(e),
        }
    }
    Ok(false)
}
