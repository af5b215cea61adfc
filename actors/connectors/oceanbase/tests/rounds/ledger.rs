//! The soak test's independent model: the rows that the writers recorded as committed.

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard},
};

use tokio::sync::Notify;

use super::tables::{RowValues, Table};

/// The rows of all tables, with how often each is there.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RowMultiset(BTreeMap<(Table, RowValues), u32>);

impl RowMultiset {
    pub(crate) fn add(&mut self, table: Table, line: RowValues) {
        *self.0.entry((table, line)).or_default() += 1;
    }

    /// `false`: there is no such row.
    #[must_use]
    pub(crate) fn remove(&mut self, table: Table, line: &RowValues) -> bool {
        let key = (table, line.clone());
        match self.0.get_mut(&key) {
            None => return false,
            Some(1) => {
                self.0.remove(&key);
            }
            Some(count) => *count -= 1,
        }
        true
    }

    /// The rows of a table, each as often as it is there.
    pub(crate) fn lines(&self, wanted: Table) -> Vec<RowValues> {
        let of = self.0.iter().filter(|((table, _), _)| *table == wanted);
        of.flat_map(|((_, line), count)| std::iter::repeat_n(line.clone(), *count as usize))
            .collect()
    }

    /// A few of the rows in which the other state differs from this one.
    pub(crate) fn difference(&self, other: &Self) -> Option<String> {
        if self == other {
            return None;
        }
        let only = |one: &Self, two: &Self| -> Vec<String> {
            let differs = |(key, count): &(&(Table, RowValues), &u32)| two.0.get(*key) != Some(*count);
            let rows = one.0.iter().filter(differs).take(5);
            rows.map(|((table, line), count)| {
                let cells = line
                    .iter()
                    .map(|c| c.as_ref().map(|t| t.chars().take(40).collect()));
                format!(
                    "{count} x {} {:?}",
                    table.name(),
                    cells.collect::<Vec<Option<String>>>()
                )
            })
            .collect()
        };
        Some(format!(
            "written: {:#?}, read: {:#?}",
            only(self, other),
            only(other, self)
        ))
    }
}

/// A transaction's change of one row.
#[derive(Clone, Debug)]
pub(crate) enum RowStep {
    Add(Table, RowValues),
    Remove(Table, RowValues),
}

/// Transactions by the number with which they were committed.
pub(crate) struct Ledger {
    entries: Mutex<LedgerEntries>,
    moved: Notify,
}

struct LedgerEntries {
    state: RowMultiset,
    pending: BTreeMap<u64, Vec<RowStep>>,
    /// By writer: everything that it committed with this number or a lesser one is here.
    complete: Vec<u64>,
    /// Numbers given before each change of a definition that rounds must stop at or follow, also of one that is about to come.
    redefining: Vec<u64>,
    /// When such changes were over.
    redefined: Vec<u64>,
}

impl Ledger {
    pub(crate) fn new(writers: usize) -> Self {
        Self {
            entries: Mutex::new(LedgerEntries {
                state: RowMultiset::default(),
                pending: BTreeMap::new(),
                complete: vec![0; writers],
                redefining: Vec::new(),
                redefined: Vec::new(),
            }),
            moved: Notify::new(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, LedgerEntries> {
        self.entries.lock().unwrap()
    }

    /// A writer's next transaction. Without steps: it writes nothing at or before this number any more.
    pub(crate) fn note(&self, writer: usize, scn: u64, steps: Vec<RowStep>) {
        let mut entries = self.lock();
        assert!(
            entries.complete[writer] < scn,
            "commits of a session have rising numbers"
        );
        entries.complete[writer] = scn;
        if !steps.is_empty() {
            entries.pending.entry(scn).or_default().extend(steps);
        }
        drop(entries);
        self.moved.notify_waiters();
    }

    /// A definition is about to be changed, after this number.
    pub(crate) fn redefine(&self, scn: u64) {
        self.lock().redefining.push(scn);
    }

    /// A definition was changed before this number was given, with these rows.
    pub(crate) fn redefined(&self, scn: u64, steps: Vec<RowStep>) {
        let mut entries = self.lock();
        entries.redefined.push(scn);
        entries.pending.entry(scn).or_default().extend(steps);
        drop(entries);
        self.moved.notify_waiters();
    }

    pub(crate) fn redefinitions(&self) -> u64 {
        self.lock().redefining.len() as u64
    }

    /// Waits until no definition is being changed; how many were.
    pub(crate) async fn settled(&self) -> u64 {
        let settled = |entries: &mut LedgerEntries| {
            let all = entries.redefining.len();
            (all == entries.redefined.len()).then_some(all as u64)
        };
        self.when(settled).await
    }

    /// Whether a definition was being changed at a number, so that nothing is known of that SCN.
    pub(crate) async fn is_open(&self, scn: u64) -> bool {
        let open = |entries: &mut LedgerEntries| {
            let mut changes = entries.redefining.iter().enumerate();
            let last = changes.rfind(|(_, began)| **began < scn);
            match last.map(|(i, _)| entries.redefined.get(i)) {
                None => Some(false),
                // Not known before it has ended.
                Some(None) => None,
                Some(Some(ended)) => Some(scn < *ended),
            }
        };
        self.when(open).await
    }

    async fn when<T>(&self, mut seen: impl FnMut(&mut LedgerEntries) -> Option<T>) -> T {
        loop {
            let moved = self.moved.notified();
            tokio::pin!(moved);
            moved.as_mut().enable();
            if let Some(found) = seen(&mut self.lock()) {
                return found;
            }
            moved.await;
        }
    }

    /// Whether rounds that began at one number may not have gone on to the other.
    pub(crate) fn is_redefined_between(&self, from: u64, to: u64) -> bool {
        self.lock().redefined.iter().any(|scn| (from..to).contains(scn))
    }

    /// Describes the difference from the state at a number. It must not be less than one that was asked for before.
    pub(crate) async fn difference(&self, scn: u64, read: &RowMultiset) -> Option<String> {
        let compared = |entries: &mut LedgerEntries| {
            let is_complete = entries.complete.iter().all(|complete| *complete >= scn);
            is_complete.then(|| {
                entries.fold(scn);
                entries.state.difference(read)
            })
        };
        self.when(compared).await
    }

    /// The state after everything.
    pub(crate) fn last(&self) -> RowMultiset {
        let mut entries = self.lock();
        entries.fold(u64::MAX);
        entries.state.clone()
    }
}

impl LedgerEntries {
    fn fold(&mut self, scn: u64) {
        while let Some(first) = self.pending.first_entry()
            && *first.key() <= scn
        {
            for step in first.remove() {
                match step {
                    RowStep::Add(table, line) => self.state.add(table, line),
                    RowStep::Remove(table, line) => assert!(
                        self.state.remove(table, &line),
                        "the ledger removes a row that it lacks: {table:?} {line:?}"
                    ),
                }
            }
        }
    }
}
