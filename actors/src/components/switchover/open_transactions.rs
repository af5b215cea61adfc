//! Waits for the transactions that are open at the source when writes are declared stopped, and names those that delay `prepared`.

use std::time::Duration;

use oms_connector::{OpenTransaction, OpenTransactions};
use oms_core::{Failure, codes};
use oms_meta::{SwitchoverOrder, SwitchoverWork, opens_logs, switchover_order, verification_order};
use oms_proto::{meta::report_switchover::Outcome as ReportOutcome, v1::SwitchStepKind};
use tokio::time::Instant;

use super::Switchover;
use crate::{Context, switchover_ends::SwitchoverDatabases, transaction_names::named};

/// After this the sub-step fails.
const WAIT_TIMEOUT: Duration = Duration::from_secs(30);
/// After this, transactions that seem to work in another database are not waited for.
const OTHER_DATABASE_TIMEOUT: Duration = Duration::from_secs(5);
/// InnoDB refreshes its list only when nobody has read it for 100 ms.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// A transaction that delays `prepared` is named after this, and looked for again as often.
const REPORT_DELAY: Duration = Duration::from_secs(1);

impl Switchover {
    /// The open writing transactions. `None` if the account cannot see them, which the switchover's log then says.
    pub(super) async fn open_transactions(
        &self,
        context: &Context,
        ends: &SwitchoverDatabases,
        order: &SwitchoverOrder,
    ) -> Result<Option<Vec<OpenTransaction>>, Failure> {
        let tables: Vec<_> = ends
            .scope
            .all_tables()
            .into_iter()
            .map(|(from, _)| from)
            .collect();
        match ends.source.as_source()?.open_transactions(&tables).await? {
            OpenTransactions::Listed(open) => Ok(Some(open)),
            OpenTransactions::Hidden(why) => self.note(context, order, why).await.map(|()| None),
        }
    }

    /// Returns when the transactions that are open now have ended. Those that begin later are writers that were not stopped, which the
    /// check of the log finds. False: the switchover has moved on meanwhile.
    ///
    /// # Errors
    /// `OMS-SWITCH-0013` if they do not end.
    pub(super) async fn await_transactions(
        &self,
        context: &Context,
        ends: &SwitchoverDatabases,
        order: &SwitchoverOrder,
    ) -> Result<bool, Failure> {
        let steps = ends.scope.switchover().map_or(&[][..], |s| s.steps.as_slice());
        if steps
            .iter()
            .any(|step| step.kind() == order.step && step.unchecked)
        {
            return Ok(true);
        }
        let mut open = self
            .open_transactions(context, ends, order)
            .await?
            .unwrap_or_default();
        let (began, mut is_named) = (Instant::now(), false);
        while !open.is_empty() {
            tokio::time::sleep(POLL_INTERVAL).await;
            let state = self.metadata.state()?;
            if state
                .project(context.id.project().as_str())
                .and_then(switchover_order)
                .as_ref()
                != Some(order)
            {
                return Ok(false);
            }
            let mut now = self
                .open_transactions(context, ends, order)
                .await?
                .unwrap_or_default();
            now.retain(|t| is_among(t, &open));
            open = now;
            if open.is_empty() {
                break;
            }
            if !are_awaited(&open, began.elapsed())? {
                let message = "not waiting for transactions that seem to work in other databases; the server does not show their tables";
                self.note(context, order, format!("{message}: {}", named(&open)))
                    .await?;
                break;
            }
            if !std::mem::replace(&mut is_named, true) {
                self.note(
                    context,
                    order,
                    format!("waiting for open transactions: {}", named(&open)),
                )
                .await?;
            }
        }
        Ok(true)
    }

    /// While the verification of `prepared` waits for transactions before it opens the source's log, names them.
    pub(super) async fn name_awaited_transactions(
        &self,
        context: &Context,
        ends: &SwitchoverDatabases,
    ) -> Result<(), Failure> {
        let record = &ends.scope.record;
        let Some(preparing) = verification_order(record).filter(|_| opens_logs(record)) else {
            return Ok(());
        };
        // A report names only the sub-step and its attempt.
        let order = SwitchoverOrder {
            number: preparing.number,
            step: SwitchStepKind::Prepared,
            attempt: preparing.attempt,
            work: SwitchoverWork::ApplySchema,
        };
        let source = ends.source.as_source()?;
        // The verification meets the same failures, and reports them.
        let mut open = source.awaited_transactions().await.unwrap_or_default();
        let mut named_last = 0;
        while !open.is_empty() {
            tokio::time::sleep(REPORT_DELAY).await;
            let state = self.metadata.state()?;
            let record = state.project(context.id.project().as_str());
            if !record.is_some_and(|r| opens_logs(r) && verification_order(r) == Some(preparing)) {
                break;
            }
            let Ok(mut now) = source.awaited_transactions().await else {
                continue;
            };
            now.retain(|t| is_among(t, &open));
            open = now;
            if !open.is_empty() && std::mem::replace(&mut named_last, open.len()) != open.len() {
                let message = format!("waiting until these transactions have ended: {}", named(&open));
                self.note(context, &order, message).await?;
            }
        }
        if named_last > 0 {
            let message = "not waiting for transactions any more".to_owned();
            self.note(context, &order, message).await?;
        }
        Ok(())
    }

    /// Adds a line to the component's log, and to the switchover's where the cluster's level allows.
    pub(super) async fn note(
        &self,
        context: &Context,
        order: &SwitchoverOrder,
        message: String,
    ) -> Result<(), Failure> {
        context.log.warn(message.clone());
        self.report(context, order, ReportOutcome::Note(message).into())
            .await
            .map(drop)
    }
}

/// Whether the switchover keeps waiting for transactions that are still open after this time.
fn are_awaited(open: &[OpenTransaction], waited: Duration) -> Result<bool, Failure> {
    if waited >= OTHER_DATABASE_TIMEOUT && open.iter().all(|t| t.other_database.is_some()) {
        return Ok(false);
    }
    if waited >= WAIT_TIMEOUT {
        return Err(Failure::new(codes::switchover::OPEN_TRANSACTIONS, named(open)));
    }
    Ok(true)
}

fn is_among(one: &OpenTransaction, all: &[OpenTransaction]) -> bool {
    all.iter().any(|t| t.id == one.id && t.session == one.session)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_that_stays_open_fails_the_step_by_name() {
        let ours = OpenTransaction {
            session: "7".into(),
            ..Default::default()
        };
        let elsewhere = OpenTransaction {
            other_database: Some("other".into()),
            ..ours.clone()
        };
        let open = [elsewhere, ours];
        assert!(are_awaited(&open[..1], POLL_INTERVAL).unwrap());
        assert!(!are_awaited(&open[..1], WAIT_TIMEOUT).unwrap());
        assert!(are_awaited(&open, WAIT_TIMEOUT - POLL_INTERVAL).unwrap());
        let failure = are_awaited(&open, WAIT_TIMEOUT).unwrap_err();
        assert_eq!(failure.code().as_str(), "OMS-SWITCH-0013");
        assert!(failure.detail().contains("session 7"), "{failure}");
    }
}
