//! The switchover precheck: checks that replication lag is small, and lists the objects to move besides rows.

use std::time::Duration;

use oms_connector::ObjectsReport;
use oms_core::{Failure, codes, counted};
use oms_plan::{deferred, items};
use oms_proto::meta::report_switchover::Outcome as ReportOutcome;
use tokio::time::Instant;

use super::SubStepReport;
use crate::switchover_ends::SwitchoverDatabases;

/// The interval between polls of the applied position.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Waits for what the source's log holds now, for as long as the allowed lag.
///
/// # Errors
/// `OMS-SWITCH-0001` when it has not arrived by then; `OMS-SWITCH-0006` when routines may be hidden from an account;
/// `OMS-SWITCH-0010` when the source would not create its triggers again; `OMS-SWITCH-0004` when it cannot be set read-only.
pub(super) async fn look(ends: &SwitchoverDatabases) -> Result<SubStepReport, Failure> {
    let allowed = ends
        .scope
        .switchover()
        .map_or(oms_meta::DEFAULT_MAX_LAG_SECONDS, |s| s.max_lag_seconds);
    let allowed = Duration::from_secs(u64::from(allowed));
    let (source, sink) = (ends.reads()?, ends.destination.sink()?);
    let target = source.current_position().await?;
    let began = Instant::now();
    loop {
        let applied = sink.applied(&ends.incr_sync()).await?;
        if applied.is_some_and(|a| a.watermark.position >= target) {
            break;
        }
        if began.elapsed() > allowed {
            return Err(Failure::new(
                codes::switchover::BEHIND,
                format!(
                    "what the source's log held up to {target} was not at the destination after {} s",
                    allowed.as_secs()
                ),
            ));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let lag = began.elapsed();
    let deferred = deferred(&ends.scope.record.objects);
    let mut lag_summary = format!("the destination caught up in {} ms", lag.as_millis());
    if deferred > 0 {
        lag_summary.push_str(&format!(
            "; {} to create",
            counted(deferred, "deferred constraint")
        ));
    }
    let other_databases = ends.check_read_only().await?;
    let objects = ends.server_objects()?;
    let hidden = objects.hidden().await?;
    if !hidden.is_empty() {
        return Err(Failure::new(codes::switchover::PROGRAMS_HIDDEN, hidden.join(" ")));
    }

    if ends.scope.has_reverse()
        && let Some(refusal) = objects.preview(true).await?.source_refusal
    {
        return Err(Failure::new(codes::switchover::TRIGGER_NOT_REPLACEABLE, refusal));
    }
    let mut listed = objects.prepare().await?;
    listed.items.extend(other_databases);
    items::close_unlisted(ends.scope.items(), &mut listed.items);
    let summary = format!("{lag_summary}; {}", listed.summary);
    Ok(SubStepReport::with_objects(
        ReportOutcome::Done,
        ObjectsReport { summary, ..listed },
    ))
}
