//! Checks that a checkpoint's transaction numbers still identify the same transactions after a restore or failover of
//! the source, or a new capture of a polled one.

use std::time::Duration;

use oms_apply::EventSource;
use oms_core::{
    ApplyCheckpoint, BinlogPosition, Claim, Failure, GtidState, LaneId, LogEvent, Position, Source, codes,
};

use crate::{Context, ReportedFact, table_sync::repair::table::lane_state};

/// Bytes of rows that are read at a time.
const BATCH_BYTES: usize = 1 << 20;
/// The interval between queries to the source while the change log ends before the checkpoint.
const SOURCE_POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Moves the watermark of a polled source to the end of the last applied cycle, and reports it to the Store. A new change log has other
/// cycles under the same numbers, and must begin exactly there. Cycles commit in order, so all before the last one are applied.
pub(super) async fn end_at_cycle(
    context: &Context,
    claim: &dyn Claim,
    checkpoint: &mut ApplyCheckpoint,
) -> Result<(), Failure> {
    let last = checkpoint.above.ranges().last().map(|range| range.1);
    if let Some((number, end)) = checkpoint
        .newest
        .0
        .clone()
        .filter(|newest| Some(newest.0) == last)
    {
        let state = lane_state(number, end);
        let mut applier = claim.applier(LaneId(0)).await?;
        applier.begin().await?;
        applier.commit(&state).await?;
        *checkpoint = ApplyCheckpoint {
            watermark: state.watermark,
            above: state.above,
            newest: state.newest,
        };
    }
    let applied = ReportedFact::Applied(checkpoint.watermark.position.clone());
    context.reporter.facts(applied).await
}

/// Transactions above the watermark are known only by their numbers in the log of its server. If the change log has lost them and
/// was captured again from a promoted replica, it must have that server's next transactions there, in their order. This is looked
/// at before anything is applied, because afterwards the watermark no longer names that server.
///
/// # Errors
/// `OMS-APPLY-0009` when it has others; `OMS-SRC-0035` when the same server has.
pub(super) async fn check(
    checkpoint: &ApplyCheckpoint,
    source: &dyn Source,
    log: &dyn EventSource,
) -> Result<(), Failure> {
    if let Some((_, end @ (Position::Binlog(_) | Position::Lsn(_)))) = &checkpoint.newest.0 {
        check_newest(end, source, log).await?;
    }
    let watermark = &checkpoint.watermark;
    let (Position::Binlog(from), Some((_, last))) = (&watermark.position, checkpoint.above.ranges().last())
    else {
        return Ok(());
    };
    // Without an answer from the source, the log decides.
    if matches!(source.current_position().await, Ok(Position::Binlog(now)) if now.server == from.server) {
        return Ok(());
    }
    let (mut number, mut before) = (watermark.applied, from.clone());
    let mut feed = log.open(&watermark.position).await?;
    while let Some(events) = feed.next(BATCH_BYTES).await? {
        for event in &events {
            let position = match event {
                LogEvent::Commit { position, .. } | LogEvent::Heartbeat { position, .. } => position,
                LogEvent::Ddl(ddl) => &ddl.position,
                _ => continue,
            };
            let Position::Binlog(at) = position else { continue };
            if at.server != from.server && at.gtid != before.gtid && !is_next(&from.server, &before, at) {
                let message = format!(
                    "some transactions after {from} were applied from the log of server {}; that of server {} has others in \
                     their place, at {at}",
                    from.server, at.server
                );
                return Err(Failure::new(codes::apply::POSITION_NOT_COMPARABLE, message));
            }
            before = at.clone();
            number += u64::from(matches!(event, LogEvent::Commit { .. }));
            if number >= *last {
                return Ok(());
            }
        }
    }
    Ok(())
}

/// Makes the change log compare the proof of the latest applied transaction. A source that went back may never get
/// there, so it is asked meanwhile. Other errors are left to the run.
async fn check_newest(end: &Position, source: &dyn Source, log: &dyn EventSource) -> Result<(), Failure> {
    let has_diverged = |failure: &Failure| failure.code() == codes::src::LOG_DIVERGED;
    let asking = async {
        loop {
            tokio::time::sleep(SOURCE_POLL_INTERVAL).await;
            if let Some(failure) = source.check_continuity(end).await.err().filter(has_diverged) {
                return failure;
            }
        }
    };
    tokio::select! {
        opened = log.open(end) => opened.err().filter(has_diverged).map_or(Ok(()), Err),
        failure = asking => Err(failure),
    }
}

/// Whether what lies between the positions is the one transaction that the server of this identity made next.
fn is_next(server: &str, before: &BinlogPosition, after: &BinlogPosition) -> bool {
    match (&before.gtid, &after.gtid) {
        (GtidState::Mysql(before), GtidState::Mysql(after)) => {
            let own = before
                .iter()
                .find(|(uuid, tag, _)| *uuid == server && tag.is_empty());
            // An interval ends before its second number.
            let next = own
                .and_then(|(_, _, intervals)| intervals.last())
                .map_or(1, |last| last.1);
            let mut expected = before.clone();
            expected.insert(server, "", next);
            expected == *after
        }
        (GtidState::MariaDb(before), GtidState::MariaDb(after)) => {
            let id = server.split('@').next().and_then(|id| id.parse::<u32>().ok());
            before.iter().any(|(domain, _, sequence)| {
                let mut expected = before.clone();
                expected.set(domain, id.unwrap_or_default(), sequence.saturating_add(1));
                expected == *after
            })
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(gtid: GtidState) -> BinlogPosition {
        BinlogPosition {
            server: String::new(),
            file: "b.000001".into(),
            offset: 4,
            gtid,
            proof: oms_core::ContinuityProof::default(),
        }
    }

    #[test]
    fn only_the_former_primarys_next_transaction_keeps_its_number() {
        let (a, b) = (
            "8f55295b-e4c4-11f1-a147-02fc00000001",
            "8f55295b-e4c4-11f1-a147-02fc00000002",
        );
        let mysql = |text: String| at(GtidState::Mysql(text.parse().unwrap()));
        let before = mysql(format!("{a}:1-5"));
        assert!(is_next(a, &before, &mysql(format!("{a}:1-6"))));
        assert!(!is_next(a, &before, &mysql(format!("{a}:1-5:7"))));
        assert!(!is_next(a, &before, &mysql(format!("{a}:1-5,{b}:1"))));
        let mariadb = |text: &str| at(GtidState::MariaDb(text.parse().unwrap()));
        assert!(is_next("1@db", &mariadb("0-1-5"), &mariadb("0-1-6")));
        assert!(!is_next("1@db", &mariadb("0-1-5"), &mariadb("0-2-6")));
    }
}
