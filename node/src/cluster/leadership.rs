//! Leadership transfer: when the leader hands over, and how.
//!
//! A transfer must cost no more than a brief period without a leader. With a lease of `L` and the timeouts derived from
//! it: a majority confirms the leader (time 0), which then stops sending; every voter accepts another leader after at
//! most 0.47 `L`; the successor is elected within a round trip, is confirmed at once and renews the nodes' leases,
//! which last until `L`. If the transfer has not succeeded after 0.7 `L`, the old leader resumes and renews them
//! itself. So no lease expires during a transfer, and no component has to stop or move. See
//! `node/docs/design/leadership.md`.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use oms_core::{Failure, codes};
use oms_meta::{HandoverTarget, LeaderTenure, LeadershipPolicy, successor};
use oms_proto::peer::StandForElectionRequest;
use tokio::time::Instant;

use super::{lease::Lease, liveness::LivenessTable, peer::PeerChannels};
use crate::metadata::Metadata;

/// Transfers leadership to another voter.
#[derive(Clone)]
pub(crate) struct LeadershipTransfer {
    pub(crate) metadata: Metadata,
    pub(crate) liveness: Arc<LivenessTable>,
    pub(crate) lease: Arc<Lease>,
    pub(crate) peers: Arc<PeerChannels>,
    pub(crate) cluster_id: String,
}

impl LeadershipTransfer {
    /// Hands leadership to a voter; returns when another node leads.
    ///
    /// # Errors
    /// `OMS-API-0009` when it did not work: this node leads on, or another one is about to be elected.
    pub(crate) async fn hand_to(&self, to: u64) -> Result<(), Failure> {
        // The leases that are out there shall last as long as they can, ...
        let begun = self.confirm().await?;
        let handed = self.attempt(to, begun + self.liveness.lease() * 7 / 10).await;
        if handed.is_err() {
            // ... and be renewed before they end.
            let _ = self.confirm().await;
        }
        handed
    }

    /// Makes a majority confirm this leader, and with it the leases that it may grant; returns the time from which that
    /// counts.
    async fn confirm(&self) -> Result<Instant, Failure> {
        let length = self.liveness.lease();
        let term = self.metadata.watch().borrow().term;
        let begun = Instant::now();
        if !self.metadata.confirm_leadership(length / 4).await {
            return Err(failed("no majority confirms this leader"));
        }
        let now = Instant::now();
        if !self.liveness.confirm(term, begun, now) {
            return Err(failed("this node leads no more"));
        }
        self.lease.renew(begun, length, now);
        Ok(begun)
    }

    async fn attempt(&self, to: u64, until: Instant) -> Result<(), Failure> {
        let metrics = self.metadata.metrics();
        let member = metrics.members.get(&to);
        let member = member.ok_or_else(|| failed("the node is no member"))?;
        let mut client = self.peers.client(&member.address)?;
        let silence = self
            .metadata
            .begin_handover(to, self.liveness.lease() / 8)
            .await?;
        let mut request = tonic::Request::new(StandForElectionRequest {
            cluster_id: self.cluster_id.clone(),
            leader: self.metadata.node_id(),
            term: silence.term(),
            last_log: silence.last_log(),
            after_ms: millis(silence.remaining()),
        });
        request.set_timeout(until.saturating_duration_since(Instant::now()));
        // Ending the call early, as when the time is over, calls the election off.
        let asked = async {
            match client.stand_for_election(request).await {
                // The candidate asks for votes: the rest is waiting.
                Ok(_) => std::future::pending::<Failure>().await,
                Err(status) => failed(&format!("node {to} does not stand: {}", status.message())),
            }
        };
        tokio::select! {
            succeeded = silence.ended_by_another(until) => match succeeded {
                true => Ok(()),
                false => Err(failed("nobody was elected in time")),
            },
            failure = asked => Err(failure),
        }
    }

    /// Before this node stops, or when its disk hangs: hands over to the best voter that is there, if this node leads and there is one.
    pub(crate) async fn resign(&self) {
        let status = self.metadata.watch().borrow().clone();
        if !self.liveness.observe(&status, Instant::now()) {
            return;
        }
        let Ok(state) = self.metadata.state() else { return };
        let members = self.metadata.members();
        let view = self.liveness.view(members.voters.iter().copied(), Instant::now());
        let Some(to) = successor(&state, &view, &members, &self.metadata.followers()) else {
            return;
        };
        match self.hand_to(to).await {
            Ok(()) => tracing::info!(to, "leadership was handed over, as this node cannot go on"),
            Err(failure) => tracing::info!(to, "this node stays the leader: {failure}"),
        }
    }
}

/// Runs on the leader: decides which node should lead, and starts a transfer when one is due.
pub(crate) struct LeadershipBalancer {
    transfer: LeadershipTransfer,
    policy: LeadershipPolicy,
    failures: u32,
    tried: Option<Instant>,
    /// Since when each voter has been seen alive without a break.
    steady: BTreeMap<u64, Instant>,
}

impl LeadershipBalancer {
    pub(crate) fn new(transfer: LeadershipTransfer) -> Self {
        let lease_ms = u64::try_from(transfer.liveness.lease().as_millis()).unwrap_or(u64::MAX);
        Self {
            policy: LeadershipPolicy::of_lease(lease_ms),
            transfer,
            failures: 0,
            tried: None,
            steady: BTreeMap::new(),
        }
    }

    /// To be called often while this node leads: hands over when that is due.
    pub(crate) async fn rebalance(&mut self) {
        // A leader never counts itself as lost, so its components would not move.
        if self.transfer.lease.disk.hangs() {
            return self.transfer.resign().await;
        }

        let Some(HandoverTarget { to, because }) = self.due(Instant::now()) else {
            return;
        };
        tracing::info!(to, because, "handing leadership over");
        let begun = Instant::now();
        match self.transfer.hand_to(to).await {
            Ok(()) => {
                let took_ms = begun.elapsed().as_millis();
                tracing::info!(to, took_ms, "leadership was handed over");
                (self.failures, self.tried) = (0, None);
            }
            Err(failure) => {
                self.failures = self.failures.saturating_add(1);
                self.tried = Some(Instant::now());
                tracing::warn!(
                    to,
                    failures = self.failures,
                    "leadership was not handed over: {failure}"
                );
            }
        }
    }

    /// Whether leadership shall go before this node loses its vote: a few attempts are worth waiting for.
    pub(crate) fn is_about_to_hand_over(&self) -> bool {
        let anytime = LeaderTenure {
            led_ms: u64::MAX,
            ..LeaderTenure::default()
        };
        self.failures < 3 && self.decide(Instant::now(), anytime).is_some()
    }

    fn due(&mut self, now: Instant) -> Option<HandoverTarget> {
        let led = self.transfer.liveness.time_as_leader(now)?;
        let members = self.transfer.metadata.members();
        let view = self.transfer.liveness.view(members.voters.iter().copied(), now);
        self.steady.retain(|id, _| view.is_alive(*id));
        for id in members.voters.iter().filter(|id| view.is_alive(**id)) {
            self.steady.entry(*id).or_insert(now);
        }
        let tenure = LeaderTenure {
            led_ms: millis(led),
            failures: self.failures,
            tried_ms: self.tried.map(|at| millis(now.saturating_duration_since(at))),
        };
        self.decide(now, tenure)
    }

    fn decide(&self, now: Instant, tenure: LeaderTenure) -> Option<HandoverTarget> {
        let metadata = &self.transfer.metadata;
        let members = metadata.members();
        let view = self.transfer.liveness.view(members.voters.iter().copied(), now);
        let mut followers = metadata.followers();
        let steady = self
            .steady
            .iter()
            .map(|(id, since)| (*id, millis(now.saturating_duration_since(*since))));
        followers.steady_ms = steady.collect();
        self.policy
            .handover(&*metadata.state().ok()?, &view, &members, &followers, tenure)
    }

    /// Forgets the observations made under an earlier leadership.
    pub(crate) fn reset(&mut self) {
        self.steady.clear();
    }
}

fn failed(what: &str) -> Failure {
    Failure::new(codes::api::UNAVAILABLE, what.to_owned())
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
