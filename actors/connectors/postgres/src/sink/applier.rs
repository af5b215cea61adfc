//! Applies the transactions of one apply worker.

use std::sync::Arc;

use async_trait::async_trait;
use oms_core::{Applier, Failure, LaneId, LaneState, RowOp};

use super::{cascade, claim::ClaimContext, impossible, statements::StatementBatch};
use crate::connection::Session;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Idle,
    Open,
    /// A call failed or was dropped.
    Void,
}

pub(super) struct PostgresApplier {
    session: Session,
    claimed: Arc<ClaimContext>,
    lane: LaneId,
    stage: Stage,
}

impl PostgresApplier {
    pub(super) fn new(session: Session, claimed: Arc<ClaimContext>, lane: LaneId) -> Self {
        Self {
            session,
            claimed,
            lane,
            stage: Stage::Idle,
        }
    }

    /// It is void until the caller has succeeded. COMMIT of a failed transaction would roll back without an error.
    fn leave(&mut self, wanted: Stage) -> Result<(), Failure> {
        match std::mem::replace(&mut self.stage, Stage::Void) == wanted {
            true => Ok(()),
            false => Err(impossible(
                "the applier's calls came in the wrong order, or after an error",
            )),
        }
    }
}

#[async_trait]
impl Applier for PostgresApplier {
    async fn begin(&mut self) -> Result<(), Failure> {
        self.leave(Stage::Idle)?;
        self.claimed.holder.begin(&self.session).await?;
        self.stage = Stage::Open;
        Ok(())
    }

    async fn write(&mut self, ops: &[RowOp]) -> Result<(), Failure> {
        self.leave(Stage::Open)?;
        let mut statements = StatementBatch::default();
        for op in ops {
            if op.cascades {
                statements.send(&self.session).await?;
                cascade::act(&self.session, &self.claimed, op).await?;
            } else {
                statements.change(self.claimed.plan(op.table)?, op)?;
                statements.send_if_full(&self.session).await?;
            }
        }
        statements.send(&self.session).await?;
        self.stage = Stage::Open;
        Ok(())
    }

    async fn try_write(
        &mut self,
        ops: &[RowOp],
        is_refusal: fn(oms_core::ErrorCode) -> bool,
    ) -> Result<Option<Failure>, Failure> {
        self.leave(Stage::Open)?;
        self.session.execute("SAVEPOINT omsnode_try").await?;
        self.stage = Stage::Open;
        let refusal = match self.write(ops).await {
            Err(failure) if is_refusal(failure.code()) => {
                self.session.execute("ROLLBACK TO omsnode_try").await?;
                Some(failure)
            }
            written => written.map(|()| None)?,
        };
        self.stage = Stage::Void;
        self.session.execute("RELEASE omsnode_try").await?;
        self.stage = Stage::Open;
        Ok(refusal)
    }

    async fn commit(&mut self, state: &LaneState) -> Result<(), Failure> {
        self.leave(Stage::Open)?;
        let holder = &self.claimed.holder;
        holder
            .commit(&self.session, &holder.saving(self.lane.0.into(), state)?)
            .await?;
        self.stage = Stage::Idle;
        Ok(())
    }

    async fn rollback(&mut self) -> Result<(), Failure> {
        self.leave(Stage::Open)?;
        self.session.execute("ROLLBACK").await?;
        self.stage = Stage::Idle;
        Ok(())
    }
}
