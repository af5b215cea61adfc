//! Settles: stops applying at an exact position, with every change before it at the destination and none after it.

use oms_core::{ApplyCheckpoint, Failure, Position};

use super::{IncrSync, SettleTarget, apply_loop::ApplySession};
use crate::{Context, ReportedFact, table_sync::copy::run_input::ApplyRunInput};

impl IncrSync {
    /// The position at which the change log ends for good, if the project must settle there.
    pub(super) fn final_position(&self) -> Option<&Position> {
        match &self.settings.settle {
            Some(target) if target.is_log_end => target.position.as_ref(),
            _ => None,
        }
    }

    /// The position at which a run ends so that the project can try to settle; `None` if it need not settle.
    pub(super) async fn settle_stop(&self) -> Result<Option<Position>, Failure> {
        if self.settings.settle.is_none() {
            return Ok(None);
        }
        match self.final_position() {
            Some(end) => Ok(Some(end.clone())),
            None => Ok(Some(self.source.current_position().await?)),
        }
    }

    /// The position of a new claim's checkpoint, if the project must settle and can do so there.
    pub(super) fn settled_position<'c>(
        &self,
        session: &ApplySession,
        checkpoint: &'c ApplyCheckpoint,
    ) -> Result<Option<&'c Position>, Failure> {
        let Some(target) = &self.settings.settle else {
            return Ok(None);
        };

        let awaits_tables = match &session.coordinator {
            Some(coordinator) if !target.is_log_end => !coordinator.all_stream()?,
            _ => false,
        };
        if awaits_tables || !self.meets_target(target, checkpoint) {
            return Ok(None);
        }
        Ok(Some(&checkpoint.watermark.position))
    }

    /// Whether the destination is at one position of the log, at or after the target.
    ///
    /// The checkpoint was read under a claim, so no earlier owner adds to it.
    fn meets_target(&self, target: &SettleTarget, checkpoint: &ApplyCheckpoint) -> bool {
        let at = &checkpoint.watermark.position;

        let is_one_position = checkpoint.above.is_empty();
        let is_far_enough = target.position.as_ref().is_none_or(|target| at >= target);
        // Before the position at which full import ended, copied rows may be newer than the checkpoint.
        let is_replaying = !target.is_log_end && self.safe_until().is_some_and(|end| *at < end);

        is_one_position && is_far_enough && !is_replaying
    }

    /// Reports that the project has settled, and waits until the component is stopped.
    pub(super) async fn settle_until_stopped(
        &self,
        context: &Context,
        input: &ApplyRunInput,
        at: &Position,
    ) -> Result<(), Failure> {
        if let Some(guard) = &self.guard {
            Box::pin(guard.mark_join(context, &*input.claim)).await?;
        }
        context.log.info(format!("settled at {at}"));
        context.reporter.facts(ReportedFact::Settled(at.clone())).await?;

        context.cancel.cancelled().await;
        Ok(())
    }
}
