//! The in-memory sink's applier, which writes the transactions of one lane.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use oms_core::{Applier, ClaimNumber, ClaimToken, Failure, LaneId, LaneState, RowOp, TablePair, codes};

use super::{
    sink::{MemoryClaim, SharedSink, SinkState},
    transaction::Transaction,
};

#[derive(Debug)]
pub(super) struct MemoryApplier {
    shared: Arc<SharedSink>,
    token: ClaimToken,
    number: ClaimNumber,
    tables: Arc<Vec<TablePair>>,
    lane: LaneId,
    transaction: Option<Transaction>,
}

pub(super) fn misuse(what: &str) -> Failure {
    Failure::new(codes::apply::INTERNAL, what)
}

impl MemoryApplier {
    pub(super) fn new(claim: &MemoryClaim, lane: LaneId) -> Self {
        Self {
            shared: claim.shared.clone(),
            token: claim.token.clone(),
            number: claim.number,
            tables: claim.options.tables.clone(),
            lane,
            transaction: None,
        }
    }

    fn open(&mut self, state: &mut SinkState) -> Result<(), Failure> {
        state.check(&self.token.component, self.token.epoch, self.number)?;
        if let Some(owner) = state.components.get_mut(&self.token.component) {
            owner.open += 1;
        }
        self.transaction = Some(Transaction::begin(state));
        Ok(())
    }

    fn end(&mut self, commit: bool) {
        self.shared
            .end(&self.token.component, self.transaction.take(), commit);
    }
}

impl Drop for MemoryApplier {
    /// The connection closes: the server rolls back.
    fn drop(&mut self) {
        self.end(false);
    }
}

#[async_trait]
impl Applier for MemoryApplier {
    async fn begin(&mut self) -> Result<(), Failure> {
        if self.transaction.is_some() {
            return Err(misuse("begin within a transaction"));
        }
        self.shared.latency().await;
        let shared = self.shared.clone();
        let mut state = shared.state();
        if let Some(fault) = state.step() {
            return Err(fault.failure());
        }
        self.open(&mut state)
    }

    async fn try_at_once(&mut self, ops: &[RowOp], lane: &LaneState) -> Result<bool, Failure> {
        if self.transaction.is_some() {
            return Err(misuse("a whole transaction within a transaction"));
        }
        if !self.shared.state().at_once {
            return Ok(false);
        }
        let written = {
            let shared = self.shared.clone();
            let mut state = shared.state();
            self.open(&mut state)?;
            ops.iter().all(|op| {
                let found = self.transaction.as_mut().zip(self.tables.get(op.table as usize));
                found.is_some_and(|(open, pair)| matches!(open.execute(&mut state, pair, op), Ok(Ok(_))))
            })
        };
        if written {
            self.commit(lane).await?;
        } else {
            self.rollback().await?;
        }
        Ok(written)
    }

    async fn write(&mut self, ops: &[RowOp]) -> Result<(), Failure> {
        self.shared.latency().await;
        let time: Duration = {
            let state = self.shared.state();
            ops.iter().filter_map(|op| state.row_times.get(&op.table)).sum()
        };
        if !time.is_zero() {
            tokio::time::sleep(time).await;
        }
        let fault = self.shared.state().step();
        // A statement that fails has executed some of its rows.
        let count = if fault.is_some() { ops.len() / 2 } else { ops.len() };
        for op in ops.iter().take(count) {
            loop {
                let Some(transaction) = &mut self.transaction else {
                    return Err(misuse("write outside a transaction"));
                };
                let pair = self
                    .tables
                    .get(op.table as usize)
                    .ok_or_else(|| misuse("table number"))?;
                let done = transaction.execute(&mut self.shared.state(), pair, op)?;
                if done.is_ok() {
                    break;
                }
                self.shared.wait_for_lock().await?;
            }
        }
        fault.map_or(Ok(()), |f| Err(f.failure()))
    }

    async fn commit(&mut self, lane: &LaneState) -> Result<(), Failure> {
        if self.transaction.is_none() {
            return Err(misuse("commit outside a transaction"));
        }
        self.shared.latency().await;
        let fault = {
            let mut state = self.shared.state();
            let fault = state.step();
            if let Some(fault) = fault.filter(|f| !f.after_effect) {
                return Err(fault.failure());
            }
            state.check(&self.token.component, self.token.epoch, self.number)?;
            if let Some(owner) = state.components.get_mut(&self.token.component) {
                owner.lanes.insert(self.lane.0, lane.clone());
            }
            state.history.push(lane.clone());
            fault
        };
        self.end(true);
        fault.map_or(Ok(()), |f| Err(f.failure()))
    }

    async fn rollback(&mut self) -> Result<(), Failure> {
        self.shared.latency().await;
        self.end(false);
        Ok(())
    }
}
