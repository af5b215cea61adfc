//! The node's side of the lease protocol: registers the node, then sends periodic heartbeats to the leader.

use std::{
    collections::BTreeSet,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use oms_actors::ComponentHost;
use oms_core::{Failure, codes};
use oms_meta::MetaCommand;
use oms_proto::{
    error_of,
    meta::{NodeRecord, RegisterNode},
    peer::{HeartbeatRequest, Trouble},
    v1::{NodeLoad, NodeState},
};
use parking_lot::Mutex;
use tokio::{
    task::JoinSet,
    time::{Instant, MissedTickBehavior},
};
use tokio_util::sync::CancellationToken;

use super::{
    lease::Lease,
    liveness::{LivenessTable, ReceivedHeartbeat},
    load::LoadMeter,
    peer::PeerChannels,
};
use crate::{daemon::ending::FatalErrorSignal, metadata::Metadata};

/// Heartbeats whose answers are waited for, at most.
const MAX_IN_FLIGHT: usize = 4;
/// The interval at which load and persistent errors are sampled.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// Younger errors are not reported.
const MIN_REPORTED_ERROR_AGE: Duration = Duration::from_secs(1);
/// Deadline of asking a node that may not be the leader.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// Deadline of the shutdown notice.
const SHUTDOWN_NOTICE_TIMEOUT: Duration = Duration::from_millis(500);
/// The interval at which this node announces its address to Raft, until it is recorded.
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(5);
/// How long a starting node waits for an address that is recorded for another.
const ADDRESS_TIMEOUT: Duration = Duration::from_secs(30);

/// The load and persistent errors that a heartbeat carries.
#[derive(Default)]
struct HeartbeatReport {
    load: NodeLoad,
    troubles: Vec<Trouble>,
}

/// Sends the heartbeats that renew this node's lease.
pub(crate) struct HeartbeatSender {
    pub(crate) metadata: Metadata,
    pub(crate) lease: Arc<Lease>,
    pub(crate) liveness: Arc<LivenessTable>,
    pub(crate) peers: Arc<PeerChannels>,
    pub(crate) host: Arc<ComponentHost>,
    pub(crate) ending: FatalErrorSignal,
    pub(crate) cluster_id: String,
    /// This node's description of itself.
    pub(crate) record: NodeRecord,
    pub(crate) data_dir: PathBuf,
    /// Under which this process is registered; 0 before that.
    pub(crate) generation: Arc<AtomicU64>,
    /// The highest term whose leader has renewed the lease.
    pub(crate) granted: AtomicU64,
}

/// Notifies the leader that this node is about to stop.
pub(crate) struct ShutdownNotifier {
    metadata: Metadata,
    peers: Arc<PeerChannels>,
    generation: Arc<AtomicU64>,
    cluster_id: String,
}

impl ShutdownNotifier {
    /// Sends the notice, if there is another node that leads. From then on nothing is given to this node, and what it
    /// has goes elsewhere at once. Without an answer it takes until its lease is over.
    pub(crate) async fn notify(&self) {
        let metrics = self.metadata.metrics();
        let leader = metrics.status.leader.filter(|id| *id != self.metadata.node_id());
        let Some(leader) = leader.and_then(|id| metrics.members.get(&id)) else {
            return;
        };
        let generation = self.generation.load(Ordering::Acquire);
        let Ok(mut client) = self.peers.client(&leader.address) else {
            return;
        };
        let request = HeartbeatRequest {
            cluster_id: self.cluster_id.clone(),
            node: self.metadata.node_id(),
            generation,
            leaving: true,
            ..HeartbeatRequest::default()
        };
        match tokio::time::timeout(SHUTDOWN_NOTICE_TIMEOUT, client.heartbeat(request)).await {
            Ok(Ok(_)) => {}
            Ok(Err(status)) => tracing::info!("the leader was not told that this node stops: {status}"),
            Err(_) => tracing::info!("the leader was not told that this node stops: no answer"),
        }
    }
}

impl HeartbeatSender {
    /// Creates the notifier that announces this node's shutdown.
    pub(crate) fn shutdown_notifier(&self) -> ShutdownNotifier {
        ShutdownNotifier {
            metadata: self.metadata.clone(),
            peers: self.peers.clone(),
            generation: self.generation.clone(),
            cluster_id: self.cluster_id.clone(),
        }
    }

    /// Registers this node under a new generation.
    pub(crate) async fn register(metadata: &Metadata, record: &NodeRecord) -> Result<u64, Failure> {
        let command = RegisterNode {
            node: Some(record.clone()),
        };
        metadata.propose(MetaCommand::RegisterNode(command)).await
    }

    /// Beats until cancelled or until the node must end; registers first unless that was done.
    pub(crate) async fn run(self, registered: Option<u64>, cancel: CancellationToken) {
        let this = Arc::new(self);
        let report = Arc::new(Mutex::new(HeartbeatReport::default()));
        let work = async {
            let generation = match registered {
                Some(generation) => Some(generation),
                None => this.register_with_retries().await,
            };
            let Some(generation) = generation else { return };
            this.generation.store(generation, Ordering::Release);
            tokio::join!(
                this.announce(),
                this.refresh_report(&report),
                this.send_heartbeats(generation, &report),
                this.lease.disk.run(&this.data_dir),
                this.lease.keep()
            );
        };
        tokio::select! {
            () = cancel.cancelled() => {}
            () = work => {}
        }
    }

    /// Tries to register until it is done, or until it is certain that it never will be: `None`.
    async fn register_with_retries(&self) -> Option<u64> {
        let mut address_refused = None;
        loop {
            if self.is_removed_here() {
                return self.end(&self.removed());
            }
            let register = Self::register(&self.metadata, &self.record);
            let outcome = tokio::select! {
                outcome = register => outcome,
                // While consensus finds no leader, the others are asked: one may know that this node was
                // removed, or has to be told where it is now.
                failure = self.poll_peers_until_refused() => return self.end(&failure),
            };
            match outcome {
                Ok(generation) => {
                    tracing::info!(generation, "this node is registered");
                    return Some(generation);
                }
                Err(failure) if failure.is_transient() => tracing::info!("not registered yet: {failure}"),
                Err(failure) if failure.code() == codes::cluster::DUPLICATE_ADDRESS => {
                    let since = *address_refused.get_or_insert_with(Instant::now);
                    if let Err(failure) = self.wait_for_address(failure, since).await {
                        return self.end(&failure);
                    }
                }
                Err(failure) => return self.end(&failure),
            }
            tokio::time::sleep(self.tick()).await;
        }
    }

    /// Handles the refusal of an address that is recorded for another node, which may have moved too.
    ///
    /// This node gives up its former address, which the other may need. It votes while it waits.
    ///
    /// # Errors
    /// The refusal after [`ADDRESS_TIMEOUT`]: if consensus does not reach this node at the address, since the other is still
    /// there; and if this node leads, since it grants no leases before it is registered.
    async fn wait_for_address(&self, refusal: Failure, since: Instant) -> Result<(), Failure> {
        let me = self.metadata.node_id();
        loop {
            let metrics = self.metadata.metrics();
            let leads = metrics.status.leader == Some(me);
            let is_reached = metrics
                .members
                .get(&me)
                .is_some_and(|member| member.address == self.record.address);
            if (leads || !is_reached) && since.elapsed() > ADDRESS_TIMEOUT {
                return Err(refusal);
            }

            let outcome = match (is_reached, leads) {
                (true, _) => self.release_former_address(&refusal).await,
                (false, true) => self.metadata.announce().await.map(drop),
                (false, false) => self.send_to_all(&self.heartbeat_request(0)).await,
            };
            outcome.or_else(|failure| {
                if failure.is_transient() {
                    Ok(())
                } else {
                    Err(failure)
                }
            })?;

            tokio::time::sleep(REQUEST_TIMEOUT).await;
            if !self.is_address_taken() || self.is_removed_here() {
                return Ok(());
            }
        }
    }

    fn is_address_taken(&self) -> bool {
        let holds = |node: &NodeRecord| {
            node.id != self.record.id
                && node.state() != NodeState::Removed
                && node.address.eq_ignore_ascii_case(&self.record.address)
        };
        self.metadata.state().is_ok_and(|state| state.nodes().any(holds))
    }

    async fn release_former_address(&self, refusal: &Failure) -> Result<(), Failure> {
        let state = self.metadata.state()?;
        if state
            .node(self.record.id)
            .is_none_or(|known| known.address.is_empty())
        {
            return Ok(());
        }

        tracing::warn!(
            "{refusal}; this node votes, and runs components once that node has restarted elsewhere or is removed"
        );
        let without_address = NodeRecord {
            address: String::new(),
            ..self.record.clone()
        };
        Self::register(&self.metadata, &without_address).await.map(drop)
    }

    fn end(&self, failure: &Failure) -> Option<u64> {
        tracing::error!("this node cannot go on: {failure}");
        self.lease.give_up();
        self.ending.raise(failure);
        None
    }

    /// Corrects what consensus knows about this node. Not yet a member: the leader adds it as it is.
    async fn announce(&self) {
        loop {
            match self.metadata.announce().await {
                Ok(false)
                    if self
                        .metadata
                        .metrics()
                        .members
                        .contains_key(&self.metadata.node_id()) =>
                {
                    return;
                }
                Ok(_) => {}
                Err(failure) => tracing::info!("not announced yet: {failure}"),
            }
            tokio::time::sleep(ANNOUNCE_INTERVAL).await;
        }
    }

    /// Keeps the report up to date, so that a heartbeat never waits for it.
    async fn refresh_report(&self, report: &Mutex<HeartbeatReport>) {
        let mut meter = LoadMeter::default();
        loop {
            let load = meter.read(&self.data_dir);
            let mut troubles = Vec::new();
            for (id, epoch) in self.host.list() {
                let Some(trouble) = self.host.observe(&id).await.and_then(|o| o.trouble) else {
                    continue;
                };
                if trouble.lasting >= MIN_REPORTED_ERROR_AGE {
                    troubles.push(Trouble {
                        component: id.to_string(),
                        epoch: epoch.0,
                        for_ms: millis(trouble.lasting),
                        code: trouble.code.as_str().to_owned(),
                    });
                }
            }
            *report.lock() = HeartbeatReport { load, troubles };
            tokio::time::sleep(REPORT_INTERVAL).await;
        }
    }

    /// How often the leader renews its own lease; others do half as often.
    fn tick(&self) -> Duration {
        self.liveness.lease() / 10
    }

    async fn send_heartbeats(self: &Arc<Self>, generation: u64, report: &Arc<Mutex<HeartbeatReport>>) {
        let mut ticks = tokio::time::interval(self.tick());
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut status = self.metadata.watch();
        let mut under_way = JoinSet::new();
        let mut known = None;
        let mut count = 0u64;
        loop {
            let due = tokio::select! {
                _ = ticks.tick() => {
                    count += 1;
                    true
                }
                changed = status.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    false
                }
                Some(_) = under_way.join_next() => false,
            };
            let now = {
                let status = status.borrow_and_update();
                (status.leader, status.term)
            };
            let changed = known != Some(now);
            known = Some(now);
            let leads = now.0 == Some(self.metadata.node_id());
            // As long as it votes the others may need it, to agree that it does not any more.
            if !leads && self.is_removed_here() && !self.votes_here() {
                self.end(&self.removed());
                return;
            }
            let lost = due && count.is_multiple_of(10) && !self.lease.held(Instant::now());
            // A new leader may have to be asked twice before it is sure of itself.
            let eager = leads || self.granted.load(Ordering::Acquire) < now.1;
            if under_way.len() < MAX_IN_FLIGHT && (changed || (due && (eager || count.is_multiple_of(2)))) {
                let (this, request) = (self.clone(), self.request(generation, report));
                under_way.spawn(async move {
                    match leads {
                        true => this.renew_own(request).await,
                        false => this.send_to_leader(request).await,
                    }
                });
            } else if lost && under_way.len() < MAX_IN_FLIGHT {
                let (this, request) = (self.clone(), self.request(generation, report));
                under_way.spawn(async move {
                    if let Err(failure) = this.send_to_all(&request).await {
                        this.end(&failure);
                    }
                });
            }
        }
    }

    fn request(&self, generation: u64, report: &Mutex<HeartbeatReport>) -> HeartbeatRequest {
        let report = report.lock();
        HeartbeatRequest {
            load: Some(report.load),
            troubles: report.troubles.clone(),
            ..self.heartbeat_request(generation)
        }
    }

    fn heartbeat_request(&self, generation: u64) -> HeartbeatRequest {
        HeartbeatRequest {
            cluster_id: self.cluster_id.clone(),
            node: self.metadata.node_id(),
            generation,
            applied_index: self.metadata.watch().borrow().applied,
            address: self.record.address.clone(),
            without_lease: !self.lease.held(Instant::now()),
            ..HeartbeatRequest::default()
        }
    }

    /// The leader renews its own lease, and with it the right to give others theirs, when a majority confirms
    /// its leadership.
    async fn renew_own(&self, request: HeartbeatRequest) {
        let sent = Instant::now();
        let status = self.metadata.watch().borrow().clone();
        if !self.liveness.observe(&status, sent) || !self.metadata.confirm_leadership(self.tick() * 4).await {
            return;
        }
        let now = Instant::now();
        if !self.liveness.confirm(status.term, sent, now) {
            return;
        }
        self.lease.renew(sent, self.liveness.lease(), now);
        self.liveness.record_heartbeat(
            request.node,
            ReceivedHeartbeat {
                at: now,
                generation: request.generation,
                applied_index: request.applied_index,
                load: request.load,
                troubles: request.troubles,
                leaving: false,
                without_lease: false,
            },
        );
    }

    async fn send_to_leader(&self, request: HeartbeatRequest) {
        let metrics = self.metadata.metrics();
        let Some(leader) = metrics.status.leader.and_then(|id| metrics.members.get(&id)) else {
            return;
        };
        let within = self.liveness.lease() * 3 / 5;
        if let Err(failure) = self.send_to(&leader.address, request, within).await {
            self.end(&failure);
        }
    }

    /// Sends a heartbeat; an answer renews the lease. An error says that this node must end.
    async fn send_to(
        &self,
        address: &str,
        request: HeartbeatRequest,
        within: Duration,
    ) -> Result<(), Failure> {
        let Ok(mut client) = self.peers.client(address) else {
            return Ok(());
        };
        let sent = Instant::now();
        let mut request = tonic::Request::new(request);
        request.set_timeout(within);
        match tokio::time::timeout(within, client.heartbeat(request)).await {
            Ok(Ok(answer)) => {
                let answer = answer.into_inner();
                let length = Duration::from_millis(answer.lease_ms);
                if answer.lease_ms > 0 {
                    self.granted.fetch_max(answer.term, Ordering::AcqRel);
                }
                self.lease.renew(sent, length, Instant::now());
                Ok(())
            }
            Ok(Err(status)) => {
                let refusal = error_of(&status);
                let fatal = [codes::cluster::NODE_REMOVED, codes::cluster::SUPERSEDED];
                match fatal.into_iter().find(|code| code.as_str() == refusal.code) {
                    Some(code) => Err(Failure::new(code, refusal.message)),
                    None => {
                        tracing::debug!(address, "no lease: {status}");
                        Ok(())
                    }
                }
            }
            Err(_) => {
                tracing::debug!(address, "no answer to a heartbeat");
                self.peers.forget(address);
                Ok(())
            }
        }
    }

    /// Sends the same heartbeat to every node that is known from anywhere.
    async fn send_to_all(&self, request: &HeartbeatRequest) -> Result<(), Failure> {
        let me = self.metadata.node_id();
        let mut addresses = BTreeSet::new();
        // This node's own former address may lead to another by now.
        addresses.extend(
            self.metadata
                .metrics()
                .members
                .into_values()
                .map(|node| node.address),
        );
        if let Ok(state) = self.metadata.state() {
            let others = state
                .nodes()
                .filter(|n| n.id != me && n.state() != NodeState::Removed);
            addresses.extend(others.map(|n| n.address.clone()));
        }
        addresses.remove(&self.record.address);
        let asked = addresses
            .iter()
            .map(|a| self.send_to(a, request.clone(), REQUEST_TIMEOUT));
        futures::future::try_join_all(asked).await.map(drop)
    }

    /// Polls the other nodes every second until one responds that this node must shut down.
    async fn poll_peers_until_refused(&self) -> Failure {
        loop {
            tokio::time::sleep(REQUEST_TIMEOUT).await;
            if let Err(failure) = self.send_to_all(&self.heartbeat_request(0)).await {
                return failure;
            }
        }
    }

    /// Whether the local state says that this node was removed, which nothing ever undoes.
    fn is_removed_here(&self) -> bool {
        let me = self.metadata.node_id();
        let state = self.metadata.state();
        state.is_ok_and(|s| s.node(me).is_some_and(|n| n.state() == NodeState::Removed))
    }

    /// Whether consensus still counts this node's vote, as far as it knows.
    fn votes_here(&self) -> bool {
        let metrics = self.metadata.metrics();
        metrics.may_vote(metrics.node_id)
    }

    fn removed(&self) -> Failure {
        let message = format!("node {} was removed from the cluster", self.metadata.node_id());
        Failure::new(codes::cluster::NODE_REMOVED, message)
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
