//! The state of each proxied network link: cut, delayed or rate-limited.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::sockets;

/// One end of a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum LinkEnd {
    /// A node by its number.
    Node(u8),
    /// The source database.
    Source,
    /// The destination database.
    Destination,
    /// A client outside the cluster: a test or a user.
    Outside,
}

/// One direction of a link.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LinkDirection {
    /// Nothing passes; nobody is told.
    pub cut: bool,
    /// How long everything is under way.
    pub delay: Duration,
    /// At most so many bytes per second; 0: no limit.
    pub bytes_per_second: u64,
}

#[derive(Debug, Clone, Default)]
struct LinkTable {
    ways: BTreeMap<(LinkEnd, LinkEnd), LinkDirection>,
    /// How often the connections between two ends were broken off.
    resets: BTreeMap<(LinkEnd, LinkEnd), u64>,
    /// How often they were silenced.
    silences: BTreeMap<(LinkEnd, LinkEnd), u64>,
    /// By node.
    caps: BTreeMap<LinkEnd, Arc<SharedRate>>,
}

/// A rate that many connections share.
#[derive(Debug)]
struct SharedRate {
    bytes_per_second: u64,
    /// When everything that was admitted has passed.
    free: Mutex<Instant>,
}

impl SharedRate {
    /// Timers fire late; so much of the past may still be used.
    const SLACK: Duration = Duration::from_millis(10);

    /// Reserves the time that these bytes take, and returns its start.
    fn reserve(&self, bytes: usize) -> Instant {
        let now = Instant::now();
        let mut free = self.free.lock();
        let start = Instant::max(*free, now.checked_sub(Self::SLACK).unwrap_or(now));
        *free = start + Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
        start
    }
}

/// All links of a network. Changes hold at once, also for connections that exist.
#[derive(Debug)]
pub struct Links {
    state: watch::Sender<LinkTable>,
    hosts: Mutex<BTreeMap<Ipv4Addr, LinkEnd>>,
    processes: Mutex<BTreeMap<u32, LinkEnd>>,
}

impl Default for Links {
    fn default() -> Self {
        Self {
            state: watch::Sender::new(LinkTable::default()),
            hosts: Mutex::default(),
            processes: Mutex::default(),
        }
    }
}

impl Links {
    /// Delay and rate of both directions between two ends.
    pub fn shape(&self, a: LinkEnd, b: LinkEnd, delay: Duration, bytes_per_second: u64) {
        self.state.send_modify(|state| {
            for pair in [(a, b), (b, a)] {
                let way = state.ways.entry(pair).or_default();
                way.delay = delay;
                way.bytes_per_second = bytes_per_second;
            }
        });
    }

    /// Delay and rate of every link of an end to `others`; zero of both: as fast as the machine.
    pub fn shape_all(&self, end: LinkEnd, others: &[LinkEnd], delay: Duration, bytes_per_second: u64) {
        for other in others.iter().filter(|other| **other != end) {
            self.shape(end, *other, delay, bytes_per_second);
        }
    }

    /// Limits the sum of all that a node sends to the databases and receives from them, over all connections.
    pub fn cap_database_traffic(&self, node: LinkEnd, bytes_per_second: u64) {
        let rate = Arc::new(SharedRate {
            bytes_per_second: bytes_per_second.max(1),
            free: Mutex::new(Instant::now()),
        });
        self.state.send_modify(|state| {
            state.caps.insert(node, rate);
        });
    }

    /// Stalls one direction, or resumes it: bytes wait, connections stay.
    pub fn cut(&self, from: LinkEnd, to: LinkEnd, cut: bool) {
        self.state
            .send_modify(|state| state.ways.entry((from, to)).or_default().cut = cut);
    }

    /// Breaks off every connection between two ends that exists now.
    pub fn reset(&self, a: LinkEnd, b: LinkEnd) {
        self.state
            .send_modify(|state| *state.resets.entry((a.min(b), a.max(b))).or_default() += 1);
    }

    /// Lets no byte pass any connection between two ends that exists now, as a firewall that has forgotten them. New ones work.
    pub fn silence(&self, a: LinkEnd, b: LinkEnd) {
        self.state
            .send_modify(|state| *state.silences.entry((a.min(b), a.max(b))).or_default() += 1);
    }

    /// No direction is cut any more; delays and rates stay.
    pub fn heal(&self) {
        self.state
            .send_modify(|state| state.ways.values_mut().for_each(|way| way.cut = false));
    }

    pub(super) fn place(&self, address: Ipv4Addr, end: LinkEnd) {
        self.hosts.lock().insert(address, end);
    }

    pub(super) fn run_as(&self, pid: u32, end: LinkEnd) {
        let mut processes = self.processes.lock();
        processes.retain(|_, known| *known != end);
        processes.insert(pid, end);
    }

    /// The end that opened a connection: by its address, or on the loopback device by the process that holds the socket.
    pub(super) fn opener(&self, from: SocketAddr) -> LinkEnd {
        if let IpAddr::V4(address) = from.ip()
            && let Some(end) = self.hosts.lock().get(&address)
        {
            return *end;
        }
        let processes = self.processes.lock().clone();
        let holder = processes
            .iter()
            .find(|(pid, _)| sockets::holds_port(**pid, from.port()));
        holder.map_or(LinkEnd::Outside, |(_, end)| *end)
    }

    pub(super) fn watch(&self, from: LinkEnd, to: LinkEnd) -> DirectionWatch {
        DirectionWatch {
            state: self.state.subscribe(),
            from,
            to,
        }
    }
}

/// One direction as a connection sees it.
#[derive(Debug, Clone)]
pub(super) struct DirectionWatch {
    state: watch::Receiver<LinkTable>,
    from: LinkEnd,
    to: LinkEnd,
}

impl DirectionWatch {
    pub(super) fn now(&self) -> LinkDirection {
        let state = self.state.borrow();
        state.ways.get(&(self.from, self.to)).copied().unwrap_or_default()
    }

    /// Returns when the node's cap, if it has one, lets these bytes pass.
    pub(super) async fn admit(&self, bytes: usize) {
        let node = match (self.from, self.to) {
            (LinkEnd::Source | LinkEnd::Destination, node)
            | (node, LinkEnd::Source | LinkEnd::Destination) => node,
            _ => return,
        };
        let start = self.state.borrow().caps.get(&node).map(|cap| cap.reserve(bytes));
        if let Some(start) = start {
            sleep_until(start).await;
        }
    }

    /// Returns when the direction is not cut.
    pub(super) async fn passable(&mut self) {
        let pair = (self.from, self.to);
        // An error: the network is gone, and this connection with it.
        let open = |state: &LinkTable| !state.ways.get(&pair).is_some_and(|way| way.cut);
        let _ = self.state.wait_for(open).await;
    }

    /// Returns when connections between the two ends are broken off.
    pub(super) async fn reset(&mut self) {
        self.counted(|state| &state.resets).await;
    }

    /// Returns when connections between the two ends are silenced.
    pub(super) async fn silenced(&mut self) {
        self.counted(|state| &state.silences).await;
    }

    async fn counted(&mut self, counts: fn(&LinkTable) -> &BTreeMap<(LinkEnd, LinkEnd), u64>) {
        let pair = (self.from.min(self.to), self.from.max(self.to));
        let count = |state: &LinkTable| counts(state).get(&pair).copied().unwrap_or_default();
        let before = count(&self.state.borrow());
        let _ = self.state.wait_for(|state| count(state) != before).await;
    }
}
