//! Checks that TiDB's garbage collection retains a snapshot for as long as it is read.

use std::time::Duration;

use jiff::SignedDuration;
use oms_core::{Failure, PrecheckItem, PrecheckKey, PrecheckPlan, TableSchema, codes};
use oms_mysql_family::connection::Conn;

use super::{SIDE, setting, value, warning};

const KEY: PrecheckKey = PrecheckKey::DbGcLifeTime;
/// A slow import, for the estimate.
const BYTES_PER_SECOND: u64 = 10 << 20;
/// Below this, a pause or a failover may outlast the snapshot.
const ADVISED_LIFE_TIME: Duration = Duration::from_secs(3_600);
const RAISE_ADVICE: &str = "Raise it until full import and verification are done: SET GLOBAL tidb_gc_life_time = '24h'; before TiDB 5.0: \
                     UPDATE mysql.tidb SET variable_value = '24h' WHERE variable_name = 'tikv_gc_life_time'.";

pub(super) async fn item(
    conn: &mut Conn,
    plan: &PrecheckPlan,
    tables: &[TableSchema],
) -> Result<PrecheckItem, Failure> {
    let told = match value(conn, "SELECT @@global.tidb_gc_life_time").await? {
        Some(told) => Some(told),
        None => setting(conn, "tikv_gc_life_time").await?,
    };
    let bytes = tables.iter().map(|table| table.estimated_bytes);
    let bytes = bytes.fold(0, u64::saturating_add);
    Ok(evaluate_life_time(
        told.as_deref(),
        if plan.steps.full { bytes } else { 0 },
    ))
}

/// `told` is a duration as Go prints it: `10m0s`.
fn evaluate_life_time(told: Option<&str>, bytes: u64) -> PrecheckItem {
    let life = told.and_then(|text| Duration::try_from(text.parse::<SignedDuration>().ok()?).ok());
    let (Some(told), Some(life)) = (told, life) else {
        let message = "the GC life time cannot be read; before TiDB 5.0 that needs SELECT ON mysql.tidb";
        return warning(KEY, message.to_owned(), RAISE_ADVICE);
    };
    let needed = Duration::from_secs(bytes / BYTES_PER_SECOND);
    if life < needed {
        let detail = format!(
            "the GC life time is {told}, and importing {} MiB at 10 MiB/s takes {} minutes",
            bytes >> 20,
            needed.as_secs().div_ceil(60)
        );
        let failure = Failure::new(codes::tidb::SNAPSHOT_EXPIRED, "");
        PrecheckItem {
            message: detail,
            ..PrecheckItem::failed(KEY, SIDE, &failure, RAISE_ADVICE).skippable()
        }
    } else if life < ADVISED_LIFE_TIME {
        let message =
            format!("the GC life time is {told}: an import or a verification that takes longer stops");
        warning(KEY, message, RAISE_ADVICE)
    } else {
        PrecheckItem::passed(KEY, SIDE, format!("old versions of rows are kept for {told}"))
    }
}

#[cfg(test)]
mod tests {
    use oms_core::PrecheckStatus::{Failed, Passed, Warning};

    use super::*;

    #[test]
    fn the_life_time_must_outlast_the_import() {
        for (told, gib, wanted) in [
            (Some("10m0s"), 1, Warning),
            (Some("10m0s"), 10, Failed),
            (Some("24h"), 100, Passed),
            (Some("1h30m0s"), 100, Failed),
            (Some("long"), 0, Warning),
            (None, 0, Warning),
        ] {
            assert_eq!(
                evaluate_life_time(told, gib << 30).status,
                wanted,
                "{told:?} {gib}"
            );
        }
    }
}
