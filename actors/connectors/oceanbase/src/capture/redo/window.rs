//! Holds the keys of a tenant's recent changes, within a memory limit. No I/O.
//!
//! For a tablet and an interval, the window returns all keys or an error, never a part. Whenever it drops or skips a key, it
//! records that key's SCN for the tablet, and it records the SCNs of every gap in the log. A request that reaches back to
//! such an SCN gets a [`ScanReason`], so its caller scans.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
};

use oms_redo::{ColumnValue, RowKey, RowOperation, TabletId};

use super::ScanReason;

/// The SCNs for which keys are kept, in nanoseconds. Readers that are further behind read the log again.
const KEPT_NS: u64 = 120_000_000_000;

/// One change of a row.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct LoggedKey {
    /// The SCN of its commit.
    pub(crate) scn: u64,
    pub(crate) operation: RowOperation,
    /// The values of the row key, in the order of the storage.
    pub(crate) key: Arc<[ColumnValue]>,
}

impl LoggedKey {
    /// The memory that it takes, roughly.
    fn size(&self) -> usize {
        let heap = |value: &ColumnValue| match value {
            ColumnValue::Bytes(bytes) => bytes.len(),
            ColumnValue::Decimal(digits) => digits.len(),
            _ => 0,
        };
        2 * size_of::<Self>() + size_of_val(&*self.key) + self.key.iter().map(heap).sum::<usize>()
    }
}

/// The changes of a tablet between two SCNs.
pub(crate) type TabletChanges = Result<Vec<LoggedKey>, ScanReason>;
/// The changes of some tablets. Those that are absent have none.
pub(crate) type LoggedChanges = HashMap<TabletId, TabletChanges>;

#[derive(Debug, Default)]
struct TabletWindow {
    /// A reader has asked for this tablet. Of others, such as indexes, only the last SCN is kept.
    is_wanted: bool,
    /// The last SCN with a change that is not in `keys`.
    dropped_through: u64,
    keys: VecDeque<LoggedKey>,
    bytes: usize,
}

impl TabletWindow {
    /// Drops the oldest keys while they match, and returns the bytes freed.
    fn drop_oldest(&mut self, mut is_dropped: impl FnMut(&LoggedKey, usize) -> bool) -> usize {
        let mut freed = 0;
        while let Some(oldest) = self.keys.front()
            && is_dropped(oldest, freed)
        {
            freed += oldest.size();
            self.dropped_through = self.dropped_through.max(oldest.scn);
            self.keys.pop_front();
        }

        self.bytes -= freed;
        if freed > 0 {
            self.keys.shrink_to(2 * self.keys.len());
        }
        freed
    }
}

/// The SCNs between which the log has changes without their rows.
#[derive(Debug)]
struct LogGap {
    first: u64,
    last: u64,
    cause: String,
}

/// The keys of all changes after `start`, up to `end`.
#[derive(Debug)]
pub(super) struct KeyWindow {
    start: u64,
    end: u64,
    tablets: HashMap<TabletId, TabletWindow>,
    /// By tablet. `None`: any tablet may have changed.
    gaps: HashMap<Option<TabletId>, LogGap>,
    bytes: usize,
    max_bytes: usize,
}

impl KeyWindow {
    pub(super) fn new(start: u64, max_bytes: usize) -> Self {
        Self {
            start,
            end: start,
            tablets: HashMap::new(),
            gaps: HashMap::new(),
            bytes: 0,
            max_bytes,
        }
    }

    pub(super) fn end(&self) -> u64 {
        self.end
    }

    /// Keeps the keys of these tablets from now on.
    pub(super) fn want(&mut self, tablets: &[TabletId]) {
        for tablet in tablets {
            self.tablets.entry(*tablet).or_default().is_wanted = true;
        }
    }

    /// Whether no key of these tablets after `from` has been dropped.
    pub(super) fn reaches_back(&self, tablets: &[TabletId], from: u64) -> bool {
        let mut windows = tablets.iter().filter_map(|tablet| self.tablets.get(tablet));
        self.start <= from && windows.all(|window| window.dropped_through <= from)
    }

    /// Adds a row of the transaction that has committed at this SCN. SCNs must not fall.
    pub(super) fn add_row(&mut self, scn: u64, row: RowKey) {
        let window = self.tablets.entry(row.tablet).or_default();
        // The rest of a transaction is of no use once a part is dropped.
        if !window.is_wanted || window.dropped_through == scn {
            window.dropped_through = scn;
            return;
        }

        let key = LoggedKey {
            scn,
            operation: row.operation,
            key: row.key.into(),
        };
        window.bytes += key.size();
        self.bytes += key.size();
        window.keys.push_back(key);

        if self.bytes > self.max_bytes {
            self.make_room();
        }
    }

    /// Frees a quarter of the memory, from the oldest keys of the largest tablets. Small tables keep theirs.
    fn make_room(&mut self) {
        let mut windows: Vec<&mut TabletWindow> = self.tablets.values_mut().collect();
        windows.sort_unstable_by_key(|window| std::cmp::Reverse(window.bytes));

        for window in windows {
            if self.bytes <= self.max_bytes / 4 * 3 {
                break;
            }
            let half = window.bytes.div_ceil(2);
            self.bytes -= window.drop_oldest(|_, freed| freed < half);
        }
    }

    pub(super) fn add_gap(&mut self, scn: u64, tablet: Option<TabletId>, cause: String) {
        let first = self.gaps.get(&tablet).map_or(scn, |gap| gap.first);
        let gap = LogGap {
            first,
            last: scn,
            cause,
        };
        self.gaps.insert(tablet, gap);
    }

    /// Notes that all transactions up to this SCN are added.
    pub(super) fn advance(&mut self, end: u64) {
        self.end = self.end.max(end);
    }

    /// Forgets old changes, except for those after `needed_from`.
    pub(super) fn trim(&mut self, needed_from: u64) {
        let start = self.end.saturating_sub(KEPT_NS).min(needed_from).max(self.start);
        self.start = start;

        for window in self.tablets.values_mut() {
            self.bytes -= window.drop_oldest(|key, _| key.scn <= start);
        }
        self.tablets
            .retain(|_, window| window.is_wanted || window.dropped_through > start);
        self.gaps.retain(|_, gap| gap.last > start);
    }

    /// The changes of these tablets after `from`, up to `to`, which must not be later than the window's end.
    pub(super) fn changes(&self, tablets: &[TabletId], from: u64, to: u64) -> LoggedChanges {
        let all = tablets
            .iter()
            .map(|tablet| (*tablet, self.tablet_changes(*tablet, from, to)));
        all.filter(|(_, changes)| !changes.as_ref().is_ok_and(Vec::is_empty))
            .collect()
    }

    fn tablet_changes(&self, tablet: TabletId, from: u64, to: u64) -> TabletChanges {
        for gap_tablet in [None, Some(tablet)] {
            if let Some(gap) = self.gaps.get(&gap_tablet)
                && gap.first <= to
                && gap.last > from
            {
                return Err(ScanReason::Gap(gap.cause.clone()));
            }
        }
        if !self.reaches_back(&[tablet], from) {
            return Err(ScanReason::TooManyKeys);
        }

        let Some(window) = self.tablets.get(&tablet) else {
            return Ok(Vec::new());
        };
        let first = window.keys.partition_point(|key| key.scn <= from);
        let end = window.keys.partition_point(|key| key.scn <= to);
        Ok(window.keys.range(first..end.max(first)).cloned().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: TabletId = TabletId(200_001);
    const B: TabletId = TabletId(200_002);

    fn add(window: &mut KeyWindow, scn: u64, tablet: TabletId, id: i64) {
        let row = RowKey {
            tablet,
            operation: RowOperation::Update,
            key: vec![ColumnValue::Signed(id)],
        };
        window.add_row(scn, row);
        window.advance(scn);
    }

    fn scns(window: &KeyWindow, tablet: TabletId, from: u64, to: u64) -> Result<Vec<u64>, ScanReason> {
        let changes = window.changes(&[tablet], from, to).remove(&tablet);
        Ok(changes
            .unwrap_or(Ok(Vec::new()))?
            .iter()
            .map(|key| key.scn)
            .collect())
    }

    #[test]
    fn an_interval_excludes_its_start_and_includes_its_end() {
        let mut window = KeyWindow::new(10, 1 << 20);
        window.want(&[A, B]);
        for scn in [11, 12, 12, 13] {
            add(&mut window, scn, A, 1);
        }

        assert_eq!(scns(&window, A, 11, 12), Ok(vec![12, 12]));
        assert!(window.changes(&[B], 10, 13).is_empty());
        assert_eq!(scns(&window, B, 9, 13), Err(ScanReason::TooManyKeys));
    }

    #[test]
    fn a_tablet_that_nobody_wanted_is_known_from_its_last_change_on() {
        let mut window = KeyWindow::new(10, 1 << 20);
        add(&mut window, 11, A, 1);
        window.want(&[A]);
        add(&mut window, 12, A, 2);

        assert!(!window.reaches_back(&[A], 10));
        assert!(scns(&window, A, 10, 12).is_err());
        assert_eq!(scns(&window, A, 11, 12), Ok(vec![12]));
    }

    #[test]
    fn a_large_transaction_costs_only_its_own_tablet_its_keys() {
        let mut window = KeyWindow::new(10, 10_000);
        window.want(&[A, B]);
        add(&mut window, 11, B, 1);
        for id in 0..10_000 {
            add(&mut window, 12, A, id);
            assert!(window.bytes <= 10_000);
        }
        add(&mut window, 13, A, 1);

        assert_eq!(scns(&window, A, 10, 13), Err(ScanReason::TooManyKeys));
        assert_eq!(scns(&window, A, 12, 13), Ok(vec![13]));
        assert_eq!(scns(&window, B, 10, 13), Ok(vec![11]));
    }

    #[test]
    fn a_gap_concerns_its_tablet_or_all_and_only_its_intervals() {
        let mut window = KeyWindow::new(10, 1 << 20);
        window.want(&[A, B]);
        window.add_gap(12, Some(A), "a load".into());
        window.add_gap(15, None, "a load".into());
        window.advance(20);

        let has_gap = |tablet, from, to| matches!(scns(&window, tablet, from, to), Err(ScanReason::Gap(_)));
        assert!(has_gap(A, 11, 12) && has_gap(A, 14, 15) && has_gap(B, 14, 15));
        assert!(!has_gap(A, 10, 11) && !has_gap(A, 12, 14) && !has_gap(B, 10, 14) && !has_gap(A, 15, 20));
    }

    #[test]
    fn old_keys_are_forgotten_unless_they_are_needed() {
        let mut window = KeyWindow::new(10, 1 << 20);
        window.want(&[A]);
        add(&mut window, 11, A, 1);
        add(&mut window, 2 * KEPT_NS, A, 2);

        window.trim(10);
        assert_eq!(scns(&window, A, 10, 11), Ok(vec![11]));

        window.trim(2 * KEPT_NS);
        assert!(!window.reaches_back(&[A], 10));
        assert_eq!(scns(&window, A, KEPT_NS, 2 * KEPT_NS), Ok(vec![2 * KEPT_NS]));
    }
}
