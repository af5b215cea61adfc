//! Builds the statements with which a user makes the triggers of a bidirectional project skip replicated rows.

use oms_core::{Failure, TableName};
use oms_mysql_family::connection::{Endpoint, Flavor, Side};

use super::{
    editor::{listing, place_in},
    triggers_without_guard,
};
use crate::{
    routines::{RoutineTarget, guarded_trigger::GuardedTrigger},
    server::ServerSession,
};

/// The metadata keeps the advice, so it takes no further trigger once it is this long.
const MAX_ADVICE_BYTES: usize = 16 << 10;

/// The advice of `DB_TRIGGER` where applications write to these tables. `None` if no trigger can be guarded. Read-only.
pub(crate) async fn guard_advice(
    endpoint: &Endpoint,
    tables: &[TableName],
) -> Result<Option<String>, Failure> {
    let mut server = Box::pin(ServerSession::open(endpoint, Side::Destination)).await?;
    let unchanged = RoutineTarget::unchanged(&mut server).await?;
    let locks = server.info.flavor != Flavor::OceanBase;
    let mut script = String::new();
    for found in triggers_without_guard(&mut server, tables).await? {
        if script.len() > MAX_ADVICE_BYTES {
            script.push_str("-- The next precheck prints the other triggers.\n");
            break;
        }
        let (database, name) = (&found.table.database, &found.name);
        let definition = server.catalog().create_program(database, "trigger", name).await?;
        let Some(trigger) = GuardedTrigger::from_trigger(&definition, &unchanged) else {
            continue;
        };
        let place = place_in(&listing(&mut server, database).await?, name);
        let mut statements = trigger.session.clone();
        statements.extend(locks.then(|| format!("LOCK TABLES {} WRITE", trigger.table)));
        statements.push(format!("DROP TRIGGER {}", TableName::new(database, name)));
        statements.push(trigger.statement(&place));
        statements.extend(locks.then(|| "UNLOCK TABLES".to_owned()));
        script.push_str(&statements.join(";;\n"));
        script.push_str(";;\n");
    }
    let when = match locks {
        true => "",
        false => " while no application writes to their tables",
    };
    Ok((!script.is_empty()).then(|| {
        format!(
            "Guard them, so that they fire for the application's rows only. Run at the destination{when}:\n\
             DELIMITER ;;\n{script}DELIMITER ;"
        )
    }))
}
