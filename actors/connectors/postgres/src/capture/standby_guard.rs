//! Keeps the capture from acknowledging commits in place of a synchronous standby.
//!
//! A slot advances by a reported flush position. If `synchronous_standby_names` matches the connection, that report also ends the wait
//! of every commit up to it. A waiting transaction still counts as running, so a position is reported only when all transactions that
//! were running after it was read have ended. The report then ends no wait.

use oms_core::{Failure, codes};

use crate::connection::Session;

/// Whether a value of `synchronous_standby_names` matches omsnode's replication connections.
pub(crate) fn matches_omsnode(standby_names: &str) -> bool {
    standby_names
        .split(|c: char| c.is_whitespace() || matches!(c, ',' | '(' | ')' | '"'))
        .any(|name| name == "*" || name.eq_ignore_ascii_case("omsnode"))
}

/// Tracks the LSN up to which no commit waits for a standby.
#[derive(Default)]
pub(super) struct StandbyGuard {
    reportable: u64,
    /// An LSN, and a transaction id that is higher than those of all commits before it.
    pending: Option<(u64, u64)>,
}

fn transaction_id(text: &str) -> Result<u64, Failure> {
    text.parse().map_err(|_| {
        Failure::new(
            codes::src::STATEMENT_FAILED,
            format!("{text:?} is no transaction id"),
        )
    })
}

impl StandbyGuard {
    /// The highest LSN that may be reported as flushed.
    pub(super) fn reportable(&self) -> u64 {
        self.reportable
    }

    /// Moves towards an LSN that the capture has received. The setting is read each time, because a reload changes it.
    pub(super) async fn advance(&mut self, session: &Session, wanted: u64) -> Result<(), Failure> {
        if wanted <= self.reportable {
            return Ok(());
        }
        let query = "SELECT current_setting('synchronous_standby_names'), txid_snapshot_xmin(txid_current_snapshot())";
        let [names, oldest] = session.texts(query).await?;
        if !matches_omsnode(&names) {
            (self.reportable, self.pending) = (wanted, None);
            return Ok(());
        }
        let oldest = transaction_id(&oldest)?;
        if let Some((lsn, _)) = self.pending.take_if(|(_, next)| oldest >= *next) {
            self.reportable = lsn;
        }
        if self.pending.is_none() && wanted > self.reportable {
            // A transaction that only takes an id does not wait for a standby.
            let [next] = session.texts("SELECT txid_current()").await?;
            self.pending = Some((wanted, transaction_id(&next)?));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcards_and_the_own_name_match() {
        for names in ["*", "ANY 2 (a, *)", "2(*)", "a,OmsNode", "FIRST 1 (\"omsnode\")"] {
            assert!(matches_omsnode(names), "{names}");
        }
        for names in ["", "a, b", "ANY 1 (omsnode_standby, \"omsnode-2\")"] {
            assert!(!matches_omsnode(names), "{names}");
        }
    }
}
