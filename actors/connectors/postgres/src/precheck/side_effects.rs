//! Prechecks of what the publication and the replication connection mean for the application.

use oms_core::{Failure, PrecheckItem, PrecheckKey};

use super::{SIDE, warning};
use crate::{
    capture::{key_guard, matches_omsnode},
    connection::Session,
};

pub(super) async fn synchronous_standby(session: &Session) -> Result<PrecheckItem, Failure> {
    const KEY: PrecheckKey = PrecheckKey::DbSyncStandby;
    let [names] = session
        .texts("SELECT current_setting('synchronous_standby_names')")
        .await?;
    Ok(match matches_omsnode(&names) {
        false => PrecheckItem::passed(KEY, SIDE, "synchronous_standby_names does not match omsnode"),
        true => warning(
            KEY,
            format!("synchronous_standby_names is '{names}', which matches omsnode's connection"),
            "omsnode acknowledges no commit in place of a standby, but the server's log may call it one, and a commit may have to wait \
             for the real standby's next report. List the real standbys by name in that setting, and reload.",
        ),
    })
}

pub(super) async fn key_changes(session: &Session) -> Result<PrecheckItem, Failure> {
    const KEY: PrecheckKey = PrecheckKey::DbKeyChange;
    let name = key_guard::NAME;
    Ok(match key_guard::is_enabled(session).await? {
        true => PrecheckItem::passed(
            KEY,
            SIDE,
            format!("the event trigger {name} keeps a table writable when its key is dropped"),
        ),
        false => warning(
            KEY,
            format!(
                "without the event trigger {name}, PostgreSQL refuses UPDATE and DELETE of a table from the moment its primary key is \
                 dropped: for the rest of that transaction, and then until it has a key again or the running project has noticed"
            ),
            "Run what `omsnode grants source --kind postgres` prints, or set REPLICA IDENTITY FULL on a table before its key is dropped.",
        ),
    })
}
