//! In-memory source and destination databases with simulated replication lag.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use oms_core::{Failure, Position, Row, SnapshotReader, TableName, codes};
use parking_lot::{Mutex, MutexGuard};

use super::{database::MemoryTable, reader::MemoryReader};
use crate::{ReaderFactory, ReplicationBarrier, RoundPause, Side};

/// Generates the next source write as table, row before and row after. Called on each reader access with the source's
/// table contents; `None` means no write this time.
pub type WriteGenerator =
    Box<dyn FnMut(&BTreeMap<TableName, MemoryTable>) -> Option<(TableName, Option<Row>, Option<Row>)> + Send>;

/// An in-memory source and destination. A write from the [`WriteGenerator`] applies to the source immediately and
/// reaches the destination in order, `lag` accesses later.
#[derive(Clone)]
pub struct MemoryDatabases {
    inner: Arc<Mutex<DatabaseState>>,
}

struct DatabaseState {
    source: BTreeMap<TableName, MemoryTable>,
    destination: BTreeMap<TableName, MemoryTable>,
    names: BTreeMap<TableName, TableName>,
    writer: Option<WriteGenerator>,
    lag: u64,
    now: u64,
    /// Due time, source table, row before, row after.
    queue: VecDeque<(u64, TableName, Option<Row>, Option<Row>)>,
    /// Accesses until readers begin to fail.
    fail_in: Option<u64>,
    accesses: u64,
    digests: bool,
}

impl MemoryDatabases {
    /// Table pairs with their contents.
    pub fn new(tables: Vec<(MemoryTable, MemoryTable)>) -> Self {
        let names = tables
            .iter()
            .map(|(s, d)| (s.schema.name.clone(), d.schema.name.clone()))
            .collect();
        let (source, destination): (Vec<_>, Vec<_>) = tables.into_iter().unzip();
        let map = |tables: Vec<MemoryTable>| tables.into_iter().map(|t| (t.schema.name.clone(), t)).collect();
        let inner = DatabaseState {
            source: map(source),
            destination: map(destination),
            names,
            writer: None,
            lag: 0,
            now: 0,
            queue: VecDeque::new(),
            fail_in: None,
            accesses: 0,
            digests: true,
        };
        Self {
            inner: Arc::new(Mutex::new(inner)),
        }
    }

    fn lock(&self) -> MutexGuard<'_, DatabaseState> {
        self.inner.lock()
    }

    /// Writes while reading, with a lag in accesses. Rows reach the destination as they are.
    pub fn write_with(&self, writer: WriteGenerator, lag: u64) {
        let mut inner = self.lock();
        inner.writer = Some(writer);
        inner.lag = lag;
    }

    /// Readers fail, as if the connection broke, after so many accesses; `None`: never.
    pub fn fail_after(&self, accesses: Option<u64>) {
        self.lock().fail_in = accesses;
    }

    /// Whether the servers can digest; by default they can.
    pub fn set_digests(&self, able: bool) {
        self.lock().digests = able;
    }

    pub(super) fn can_digest(&self) -> bool {
        self.lock().digests
    }

    /// Accesses of all readers so far.
    pub fn accesses(&self) -> u64 {
        self.lock().accesses
    }

    /// Changes a table directly.
    pub fn change(&self, side: Side, table: &TableName, change: impl FnOnce(&mut MemoryTable)) {
        let mut inner = self.lock();
        let tables = match side {
            Side::Source => &mut inner.source,
            Side::Destination => &mut inner.destination,
        };
        if let Some(table) = tables.get_mut(table) {
            change(table);
        }
    }

    /// A reader of a side's tables as they are now, whose consistent snapshot has this position.
    pub fn snapshot(&self, side: Side, position: Position) -> Box<dyn SnapshotReader> {
        let inner = self.lock();
        let world = Self::new(Vec::new());
        {
            let mut copy = world.lock();
            copy.source.clone_from(&inner.source);
            copy.destination.clone_from(&inner.destination);
        }
        Box::new(MemoryReader {
            world,
            side,
            rows: VecDeque::new(),
            position: Some(position),
        })
    }

    pub(super) fn tick(&self) -> Result<(), Failure> {
        let mut inner = self.lock();
        inner.accesses += 1;
        if let Some(left) = &mut inner.fail_in {
            if *left == 0 {
                return Err(Failure::new(
                    codes::src::UNREACHABLE,
                    "the test breaks connections",
                ));
            }
            *left -= 1;
        }
        inner.step();
        Ok(())
    }

    pub(super) fn with<T>(
        &self,
        side: Side,
        table: &TableName,
        read: impl FnOnce(&MemoryTable) -> T,
    ) -> Result<T, Failure> {
        let inner = self.lock();
        let tables = match side {
            Side::Source => &inner.source,
            Side::Destination => &inner.destination,
        };
        let found = tables.get(table);
        found
            .map(read)
            .ok_or_else(|| Failure::new(codes::src::TABLE_MISSING, table.to_string()))
    }
}

impl DatabaseState {
    /// Time passes: a write at the source, and what is due at the destination.
    fn step(&mut self) {
        self.now += 1;
        if let Some(writer) = &mut self.writer
            && let Some((table, before, after)) = writer(&self.source)
        {
            apply(self.source.get_mut(&table), before.as_ref(), after.as_ref());
            self.queue.push_back((self.now + self.lag, table, before, after));
        }
        while self.queue.front().is_some_and(|(due, ..)| *due <= self.now) {
            let Some((_, table, before, after)) = self.queue.pop_front() else {
                break;
            };
            let name = self.names.get(&table).cloned().unwrap_or(table);
            apply(self.destination.get_mut(&name), before.as_ref(), after.as_ref());
        }
    }
}

fn apply(table: Option<&mut MemoryTable>, before: Option<&Row>, after: Option<&Row>) {
    let Some(table) = table else { return };
    if let Some(row) = before {
        table.remove(row);
    }
    if let Some(row) = after {
        table.put(row.clone());
    }
}

#[async_trait]
impl ReaderFactory for MemoryDatabases {
    async fn open(&self, side: Side) -> Result<Box<dyn SnapshotReader>, Failure> {
        Ok(Box::new(MemoryReader {
            world: self.clone(),
            side,
            rows: VecDeque::new(),
            position: None,
        }))
    }
}

#[async_trait]
impl ReplicationBarrier for MemoryDatabases {
    /// Lets time pass until what was written before the call is at the destination.
    async fn settled(&self) -> Result<(), Failure> {
        let until = {
            let inner = self.lock();
            inner.now + inner.lag
        };
        loop {
            {
                let mut inner = self.lock();
                if inner.now >= until {
                    return Ok(());
                }
                inner.step();
            }
            tokio::task::yield_now().await;
        }
    }
}

#[async_trait]
impl RoundPause for MemoryDatabases {
    /// Lets as much time pass as half of the lag, at once.
    async fn pause(&self, _time: Duration) {
        let mut inner = self.lock();
        for _ in 0..inner.lag / 2 + 1 {
            inner.step();
        }
    }
}
