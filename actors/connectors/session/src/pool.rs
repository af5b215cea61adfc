//! Pools database sessions, and discards them when their server has changed. See `node/docs/design/connections.md`.

use std::{
    any::Any,
    collections::{BTreeMap, HashMap},
    hash::Hash,
    ops::{Deref, DerefMut},
    sync::{Arc, Weak},
    time::Duration,
};

use async_trait::async_trait;
use deadpool::managed::{Manager, Metrics, Object, Pool, PoolError, QueueMode, RecycleError, RecycleResult};
use oms_core::{Failure, codes};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

/// A checkout reads the server's facts again if they are older. Otherwise it pings, because a session may end at any time.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// A session that returned less than so many round trips ago is not pinged. The answer would be hardly more recent.
const TRUSTED_ROUND_TRIPS: u32 = 4;
/// A nearer server is always pinged. It takes several pings to tell a distant server from a busy one.
const DISTANT_ROUND_TRIP: Duration = Duration::from_millis(10);
const MIN_PINGS: u32 = 4;
/// A session that answers a check later is replaced, and the new login reports what is wrong.
const CHECK_TIMEOUT: Duration = Duration::from_secs(1);
/// The idle sessions that stay open for each purpose, and how long further ones do.
const MAX_IDLE: usize = 4;
const SURPLUS_IDLE_TIME: Duration = Duration::from_secs(5);
/// A pool that nobody has used for this long keeps no session, such as that of a finished step or a former account.
const UNUSED_TIME: Duration = Duration::from_secs(45);
/// Callers hold several sessions at once, so they must never wait for the pool. Their concurrency is the real limit.
const MAX_SESSIONS: usize = 16_384;
/// After a demotion the address may move to the successor. New logins look for that, this often and this long.
const DEMOTED_LOGIN_INTERVAL: Duration = Duration::from_secs(5);
const DEMOTED_PERIOD: Duration = Duration::from_secs(600);

static SHARED: Mutex<BTreeMap<String, Weak<dyn Any + Send + Sync>>> = Mutex::new(BTreeMap::new());

/// Opens and checks the sessions of one account at one address. It must not hold the pool that it is given to.
#[async_trait]
pub trait SessionFactory: Send + Sync + 'static {
    /// A connection with its settings.
    type Session: Send;
    /// The server's identity, and all else that a session fixes at its login. Sessions with equal facts are interchangeable.
    type Facts: PartialEq + Send + Sync;
    /// Distinguishes sessions with different settings.
    type Purpose: Eq + Hash + Send;

    /// The address with the credentials, and the purpose. Factories with equal keys share sessions.
    fn key(&self) -> (String, Self::Purpose);
    /// Logs in.
    async fn log_in(&self) -> Result<(Self::Session, Self::Facts), Failure>;
    /// Reads the facts again; `None` after an error.
    async fn read_facts(session: &mut Self::Session) -> Option<Self::Facts>;
    /// Whether the session still answers.
    async fn ping(session: &mut Self::Session) -> bool;
    /// Whether the session has no unread result, transaction, lock or changed setting.
    fn is_reusable(session: &mut Self::Session) -> bool;
    /// Whether the server may be a former primary.
    fn is_read_only(facts: &Self::Facts) -> bool;
}

/// The sessions of a data source. They are closed when its last clone is dropped.
#[derive(derive_more::Debug)]
#[debug("SessionPool")]
pub struct SessionPool<F: SessionFactory>(Arc<Mutex<HashMap<String, Arc<AddressPools<F>>>>>);

impl<F: SessionFactory> Clone for SessionPool<F> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<F: SessionFactory> Default for SessionPool<F> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<F: SessionFactory> SessionPool<F> {
    /// The pool that this process uses under this key.
    pub fn shared(key: String) -> Self {
        let mut all = SHARED.lock();
        all.retain(|_, pool| pool.strong_count() > 0);
        let pool = Self(
            all.get(&key)
                .and_then(|pool| pool.upgrade()?.downcast().ok())
                .unwrap_or_default(),
        );
        let erased: Arc<dyn Any + Send + Sync> = pool.0.clone();
        all.insert(key, Arc::downgrade(&erased));
        pool
    }

    /// Makes the next checkout at each address log in, which alone shows a moved address or a changed password.
    pub fn refresh(&self) {
        for address in self.0.lock().values() {
            address.server.state.lock().logged_in = None;
        }
    }

    /// Makes the next checkout at each address read the facts again, however recent they are.
    pub fn recheck(&self) {
        for address in self.0.lock().values() {
            address.server.state.lock().needs_check = true;
        }
    }

    /// The facts of the last login or check at the address of this key, if they are still valid. It asks no server.
    pub fn known_facts(&self, key: &str) -> Option<Arc<F::Facts>> {
        let address = self.0.lock().get(key)?.clone();
        address.server.state.lock().facts.clone()
    }

    /// Lends an idle session, or else a new one.
    ///
    /// # Errors
    /// Those of [`SessionFactory::log_in`].
    pub async fn get(&self, factory: F) -> Result<PooledSession<F>, Failure> {
        let (key, purpose) = factory.key();
        let address = self.0.lock().entry(key).or_insert_with(AddressPools::new).clone();
        match address.pool(purpose, factory)?.get().await {
            Ok(entry) => Ok(PooledSession {
                entry,
                eviction: Eviction(address),
            }),
            Err(PoolError::Backend(failure)) => {
                // The idle sessions may be what exceeds the server's limit.
                address.server.invalidate();
                address.evict();
                Err(failure)
            }
            Err(other) => Err(Failure::new(codes::apply::INTERNAL, other.to_string())),
        }
    }
}

/// The pools of one account at one address.
struct AddressPools<F: SessionFactory> {
    server: Arc<Server<F>>,
    pools: Mutex<HashMap<F::Purpose, Pool<Recycler<F>>>>,
}

impl<F: SessionFactory> AddressPools<F> {
    fn new() -> Arc<Self> {
        let state = Mutex::new(ServerState {
            facts: None,
            checked: Instant::now(),
            needs_check: false,
            logged_in: None,
            writable: None,
            round_trip: Duration::MAX,
            pings: 0,
        });
        let address = Arc::new(Self {
            server: Arc::new(Server {
                state,
                checking: tokio::sync::Mutex::default(),
            }),
            pools: Mutex::default(),
        });
        let weak = Arc::downgrade(&address);
        tokio::spawn(async move {
            while weak.upgrade().inspect(|address| address.evict()).is_some() {
                sleep(SURPLUS_IDLE_TIME).await;
            }
        });
        address
    }

    fn pool(&self, purpose: F::Purpose, factory: F) -> Result<Pool<Recycler<F>>, Failure> {
        let mut pools = self.pools.lock();
        if let Some(pool) = pools.get(&purpose) {
            return Ok(pool.clone());
        }
        let builder = Pool::builder(Recycler {
            factory,
            server: self.server.clone(),
        });
        let pool = builder.max_size(MAX_SESSIONS).queue_mode(QueueMode::Lifo).build();
        let pool = pool.map_err(|error| Failure::new(codes::apply::INTERNAL, error.to_string()))?;
        pools.insert(purpose, pool.clone());
        Ok(pool)
    }

    /// Closes the idle sessions that are invalid or surplus.
    fn evict(&self) {
        let kept = if self.server.state.lock().checked.elapsed() < UNUSED_TIME {
            MAX_IDLE
        } else {
            0
        };
        for pool in self.pools.lock().values() {
            let mut newer = pool.status().available;
            pool.retain(|entry, _| {
                newer = newer.saturating_sub(1);
                self.server.accepts(entry) && (newer < kept || entry.returned.elapsed() < SURPLUS_IDLE_TIME)
            });
        }
    }
}

/// The server that an address led to at the last login.
struct Server<F: SessionFactory> {
    state: Mutex<ServerState<F::Facts>>,
    /// Held during a check, so that concurrent checkouts share it.
    checking: tokio::sync::Mutex<()>,
}

struct ServerState<T> {
    facts: Option<Arc<T>>,
    checked: Instant,
    needs_check: bool,
    /// `None` while a login is requested.
    logged_in: Option<Instant>,
    /// When the server was last seen writable.
    writable: Option<Instant>,
    /// The shortest time that a ping has taken.
    round_trip: Duration,
    pings: u32,
}

impl<F: SessionFactory> Server<F> {
    /// Records the present facts. If they have changed, all earlier sessions become invalid.
    fn observe(&self, facts: F::Facts) -> Arc<F::Facts> {
        let mut state = self.state.lock();
        (state.checked, state.needs_check) = (Instant::now(), false);
        if !F::is_read_only(&facts) {
            state.writable = Some(state.checked);
        }
        state.facts.take_if(|known| **known != facts);
        state.facts.get_or_insert_with(|| Arc::new(facts)).clone()
    }

    fn invalidate(&self) {
        self.state.lock().facts = None;
    }

    fn accepts(&self, entry: &PoolEntry<F>) -> bool {
        entry.is_reusable
            && self
                .state
                .lock()
                .facts
                .as_ref()
                .is_some_and(|facts| Arc::ptr_eq(facts, &entry.facts))
    }

    fn needs_check(&self) -> bool {
        let state = self.state.lock();
        state.needs_check || state.checked.elapsed() >= CHECK_INTERVAL
    }

    fn needs_login(&self) -> bool {
        let state = self.state.lock();
        let is_demoted = state
            .writable
            .is_some_and(|at| at < state.checked && at.elapsed() < DEMOTED_PERIOD);
        state
            .logged_in
            .is_none_or(|at| is_demoted && at.elapsed() >= DEMOTED_LOGIN_INTERVAL)
    }

    fn was_used_just_now(&self, entry: &PoolEntry<F>) -> bool {
        let state = self.state.lock();
        let is_distant = state.pings >= MIN_PINGS && state.round_trip >= DISTANT_ROUND_TRIP;
        is_distant && entry.returned.elapsed() < state.round_trip.saturating_mul(TRUSTED_ROUND_TRIPS)
    }

    async fn ping(&self, entry: &mut PoolEntry<F>) -> bool {
        let began = Instant::now();
        let is_answered = self.in_time(F::ping(&mut entry.session)).await;

        if is_answered {
            let mut state = self.state.lock();
            state.round_trip = state.round_trip.min(began.elapsed());
            state.pings = state.pings.saturating_add(1);
        }
        is_answered
    }

    /// Awaits a check. If it gets no answer, the other sessions are not tried either.
    async fn in_time<T: Default>(&self, check: impl Future<Output = T>) -> T {
        timeout(CHECK_TIMEOUT, check)
            .await
            .inspect_err(|_| self.invalidate())
            .unwrap_or_default()
    }
}

struct PoolEntry<F: SessionFactory> {
    session: F::Session,
    facts: Arc<F::Facts>,
    is_reusable: bool,
    returned: Instant,
}

/// Creates and checks sessions for deadpool.
struct Recycler<F: SessionFactory> {
    factory: F,
    server: Arc<Server<F>>,
}

impl<F: SessionFactory> Manager for Recycler<F> {
    type Type = Box<PoolEntry<F>>;
    type Error = Failure;

    async fn create(&self) -> Result<Self::Type, Failure> {
        let (session, facts) = self.factory.log_in().await?;
        let facts = self.server.observe(facts);
        self.server.state.lock().logged_in = Some(Instant::now());
        Ok(Box::new(PoolEntry {
            session,
            facts,
            is_reusable: true,
            returned: Instant::now(),
        }))
    }

    async fn recycle(&self, entry: &mut Self::Type, _: &Metrics) -> RecycleResult<Failure> {
        let (server, invalid) = (&self.server, || RecycleError::message("the session is invalid"));
        let checking = server.checking.lock().await;
        if !server.accepts(entry) || !F::is_reusable(&mut entry.session) {
            return Err(invalid());
        }
        if server.needs_login() {
            let login =
                server.in_time(async { self.create().await.inspect_err(|_| server.invalidate()).ok() });
            *entry = login.await.ok_or_else(invalid)?;
            return Ok(());
        }
        let is_valid = if server.needs_check() {
            server.observe(
                server
                    .in_time(F::read_facts(&mut entry.session))
                    .await
                    .ok_or_else(invalid)?,
            );
            server.accepts(entry)
        } else {
            drop(checking);
            server.was_used_just_now(entry) || server.ping(entry).await
        };
        is_valid.then_some(()).ok_or_else(invalid)
    }
}

/// A borrowed session. When dropped, it returns to its pool if it is reusable, and is closed otherwise.
#[derive(derive_more::Debug)]
#[debug("PooledSession")]
pub struct PooledSession<F: SessionFactory> {
    entry: Object<Recycler<F>>,
    /// Dropped after `entry` has returned.
    eviction: Eviction<F>,
}

struct Eviction<F: SessionFactory>(Arc<AddressPools<F>>);

impl<F: SessionFactory> Drop for Eviction<F> {
    fn drop(&mut self) {
        self.0.evict();
    }
}

impl<F: SessionFactory> PooledSession<F> {
    /// The facts as of the checkout.
    pub fn facts(&self) -> &Arc<F::Facts> {
        &self.entry.facts
    }

    /// Keeps all present sessions of this address from being lent again.
    pub fn invalidate_all(&self) {
        self.eviction.0.server.invalidate();
    }
}

impl<F: SessionFactory> Drop for PooledSession<F> {
    fn drop(&mut self) {
        self.entry.is_reusable = F::is_reusable(&mut self.entry.session);
        self.entry.returned = Instant::now();
    }
}

impl<F: SessionFactory> Deref for PooledSession<F> {
    type Target = F::Session;

    fn deref(&self) -> &F::Session {
        &self.entry.session
    }
}

impl<F: SessionFactory> DerefMut for PooledSession<F> {
    fn deref_mut(&mut self) -> &mut F::Session {
        &mut self.entry.session
    }
}
