//! The writes at a site that some other site may not have seen, and the decision between concurrent ones.

use std::{cmp::Reverse, collections::BTreeMap, path::PathBuf, sync::Arc};

use bytes::Bytes;
use oms_core::{ConflictRule, Failure, Row, TableSchema};
use prost::Message;

use crate::{
    counters::Counts,
    note::{decode_row, encode_row},
    spill::SpillMap,
    table::{RowId, SiteTable, is_equal_at, project},
    transaction::{Change, RowWrite, Stamp, WriteKind},
    vector::{Dot, SiteId, VersionVector, checksum},
};

/// The attributes of a write that conflict rules compare.
#[derive(Clone, Message)]
pub(crate) struct Version {
    #[prost(message, required, tag = 1)]
    pub(crate) dot: Dot,
    #[prost(fixed64, tag = 2)]
    pub(crate) site: SiteId,
    #[prost(int64, tag = 3)]
    time_us: i64,
    #[prost(enumeration = "WriteKind", tag = 4)]
    kind: i32,
    #[prost(bool, tag = 5)]
    has_row: bool,
    #[prost(bytes, tag = 6)]
    precedence: Vec<u8>,
}

impl Version {
    pub(crate) fn new(table: &SiteTable, stamp: &Stamp, row: Option<&Row>) -> Self {
        Self {
            dot: stamp.dot,
            site: stamp.site,
            time_us: stamp.time_us,
            kind: stamp.kind.into(),
            has_row: row.is_some(),
            precedence: table.precedence(row),
        }
    }

    pub(crate) fn is_application(&self) -> bool {
        self.kind() == WriteKind::Application
    }
}

/// The versions of one row.
#[derive(Message)]
pub(crate) struct Chain {
    /// Each has seen those before it, which outrank it. The last is the row.
    #[prost(message, repeated, tag = 1)]
    pub(crate) versions: Vec<Version>,
    /// A delete or a correction was among its writes, so its counters are not the sum of all increments.
    #[prost(bool, tag = 2)]
    pub(crate) has_reset: bool,
    #[prost(bool, tag = 3)]
    pub(crate) is_inserted_here: bool,
}

impl Chain {
    /// Whether the row has a version that this transaction had not seen.
    pub(crate) fn crosses(&self, stamp: &Stamp) -> bool {
        self.versions.last().is_some_and(|last| !stamp.has_seen(last.dot))
    }

    /// The last write of an application.
    pub(crate) fn author(&self) -> Option<&Version> {
        self.versions.iter().rfind(|version| version.is_application())
    }

    /// That write's site, if this transaction had not seen it.
    pub(crate) fn rival(&self, stamp: &Stamp) -> Option<SiteId> {
        self.author()
            .filter(|version| !stamp.has_seen(version.dot))
            .map(|version| version.site)
    }
}

/// A write's effect on counters, unique values, or a row without a key. It counts even if the write has lost.
#[derive(Message)]
struct WriteEffect {
    #[prost(message, required, tag = 1)]
    version: Version,
    #[prost(string, repeated, tag = 2)]
    increments: Vec<String>,
    /// The checksum of the images' layout; 0 without images.
    #[prost(fixed64, tag = 3)]
    layout: u64,
    #[prost(bytes = "bytes", optional, tag = 4)]
    before: Option<Bytes>,
    #[prost(bytes = "bytes", optional, tag = 5)]
    after: Option<Bytes>,
}

/// A write with its images: the unique values, or in a table without a key all.
pub(crate) struct PastChange {
    pub(crate) version: Version,
    pub(crate) before: Option<Row>,
    pub(crate) after: Option<Row>,
}

/// How a write gets into the history.
#[derive(Clone, Copy)]
pub(crate) enum Arrival<'v> {
    /// An application made it at this site.
    Local,
    /// A link decides it under the row's lock.
    Locked,
    /// A link decides it, knowing only these local writes.
    Knowing(&'v VersionVector),
    /// The write has lost at this or another site.
    Lost,
}

pub(crate) struct History {
    site: SiteId,
    /// The sites, the highest priority first.
    pub(crate) priority: Vec<SiteId>,
    records: SpillMap,
    effects: u64,
    /// All writes that were added, and those that every site has seen.
    pub(crate) added: VersionVector,
    pub(crate) stable: VersionVector,
    /// The keys of rows that were decided without a local write that mattered.
    pub(crate) races: BTreeMap<RowId, (Arc<TableSchema>, Row)>,
}

fn layout_of(table: &SiteTable) -> u64 {
    checksum([&table.layout[..]]) as u64
}

impl History {
    pub(crate) fn new(site: SiteId, priority: Vec<SiteId>, dir: PathBuf) -> Self {
        Self {
            site,
            priority,
            records: SpillMap::new(dir),
            effects: 0,
            added: VersionVector::default(),
            stable: VersionVector::default(),
            races: BTreeMap::new(),
        }
    }

    pub(crate) fn outranks(&self, table: &SiteTable, a: &Version, b: &Version) -> bool {
        self.rank(table, a) > self.rank(table, b)
    }

    fn rank<'v>(&self, table: &SiteTable, version: &'v Version) -> impl Ord + use<'v> {
        let by_rule = match &table.rule {
            _ if !version.is_application() => (version.has_row, &[][..], 0),
            Some(ConflictRule::Newest { .. }) => (version.has_row, &version.precedence[..], 0),
            Some(ConflictRule::LastWriter) => (true, &[][..], version.time_us),
            _ => (true, &[][..], 0),
        };
        let priority = self
            .priority
            .iter()
            .position(|site| *site == version.site)
            .map(Reverse);
        (
            version.kind,
            by_rule,
            priority,
            version.site,
            version.time_us,
            version.dot.sequence,
        )
    }

    pub(crate) fn chain(&self, row: RowId) -> Result<Chain, Failure> {
        self.records.first(row)
    }

    /// Adds a change that was decided already.
    pub(crate) fn add_change(
        &mut self,
        table: &SiteTable,
        stamp: &Stamp,
        change: &Change,
        arrival: Arrival<'_>,
    ) -> Result<(), Failure> {
        for (write, has_lost) in change.writes(table).zip(change.has_lost) {
            if table.key.is_some() {
                self.add(
                    table,
                    stamp,
                    &write,
                    if has_lost { Arrival::Lost } else { arrival },
                )?;
            } else if write.before.is_some() || !table.schema.cascades.is_empty() {
                let version = Version::new(table, stamp, change.after.as_ref());
                self.add_effect(
                    table,
                    write.id,
                    version,
                    Counts::default(),
                    Some([write.before.cloned(), change.after.clone()]),
                )?;
            }
        }
        Ok(())
    }

    /// Adds a write after all that it had seen. Returns the row's chain before it, and whether the write loses.
    pub(crate) fn add(
        &mut self,
        table: &SiteTable,
        stamp: &Stamp,
        write: &RowWrite<'_>,
        arrival: Arrival<'_>,
    ) -> Result<(Chain, bool), Failure> {
        let (chain, version) = (self.chain(write.id)?, Version::new(table, stamp, write.after));
        if version.is_application() {
            self.add_effects_of(table, &version, write)?;
            if table.is_increment(write) {
                return Ok((chain, false));
            }
        }
        let higher = chain
            .versions
            .partition_point(|other| self.outranks(table, other, &version));
        let higher = &chain.versions[..higher];
        let loses =
            matches!(arrival, Arrival::Lost) || higher.last().is_some_and(|other| !stamp.has_seen(other.dot));
        // A link's row overwrites a local write that it has missed. That is wrong if the local one wins, or if there was no row.
        let has_raced = match arrival {
            Arrival::Local => {
                chain.crosses(stamp) && !(loses && chain.versions.last().is_some_and(|last| last.has_row))
            }
            Arrival::Knowing(known) => {
                let is_missed = |other: &Version| other.site == self.site && !known.contains(other.dot);
                chain.author().is_some_and(is_missed) && (loses || !version.has_row)
            }
            Arrival::Locked | Arrival::Lost => false,
        };
        if has_raced && table.rule.is_some() {
            self.races.insert(
                write.id,
                (table.schema.clone(), project(write.image, table.identifying())?),
            );
        }
        let next = Chain {
            has_reset: chain.has_reset || !version.has_row || !version.is_application(),
            is_inserted_here: chain.is_inserted_here || write.before.is_none() && stamp.site == self.site,
            versions: if loses {
                chain.versions.clone()
            } else {
                [higher, &[version]].concat()
            },
        };
        if let Some(last) = next.versions.last() {
            self.added.add(last.dot);
            self.records.put((write.id, 0), last.dot, &next)?;
        }
        Ok((chain, loses))
    }

    fn add_effects_of(
        &mut self,
        table: &SiteTable,
        version: &Version,
        write: &RowWrite<'_>,
    ) -> Result<(), Failure> {
        let increments = write
            .after
            .map(|after| Counts::between(table, write.before, after))
            .unwrap_or_default();
        let changes = |at: &usize| {
            write
                .before
                .zip(write.after)
                .is_none_or(|(old, new)| !is_equal_at(old, new, *at))
        };
        let unique = |row: Option<&Row>| row.map(|row| project(row, &table.unique)).transpose();
        let images = match table.unique.iter().any(changes) {
            true => Some([unique(write.before)?, unique(write.after)?]),
            false if increments.is_zero() => return Ok(()),
            false => None,
        };
        self.add_effect(table, write.id, version.clone(), increments, images)
    }

    fn add_effect(
        &mut self,
        table: &SiteTable,
        row: RowId,
        version: Version,
        increments: Counts,
        images: Option<[Option<Row>; 2]>,
    ) -> Result<(), Failure> {
        let layout = images.as_ref().map_or(0, |_| layout_of(table));
        let [before, after] = images.unwrap_or_default().map(|row| encode_row(row.as_ref()));
        let effect = WriteEffect {
            version,
            increments: increments.0.iter().map(ToString::to_string).collect(),
            layout,
            before,
            after,
        };
        self.effects += 1;
        self.added.add(effect.version.dot);
        self.records.put((row, self.effects), effect.version.dot, &effect)
    }

    /// Adds the row's increments that this transaction had not seen.
    pub(crate) fn with_unseen_increments(
        &self,
        row: RowId,
        stamp: &Stamp,
        mut sum: Counts,
    ) -> Result<Counts, Failure> {
        for effect in self.records.others::<WriteEffect>(row) {
            let effect = effect?;
            if !stamp.has_seen(effect.version.dot) {
                sum = sum.plus(&Counts(
                    effect
                        .increments
                        .iter()
                        .map(|n| n.parse().unwrap_or_default())
                        .collect(),
                ));
            }
        }
        Ok(sum)
    }

    /// The row's last unstable change that is wanted. Its before image is the one before its whole transaction.
    pub(crate) fn last_change(
        &self,
        table: &SiteTable,
        row: RowId,
        is_wanted: impl Fn(&PastChange) -> bool,
    ) -> Result<Option<PastChange>, Failure> {
        let (layout, mut found) = (layout_of(table), None::<PastChange>);
        for effect in self.records.others::<WriteEffect>(row) {
            let effect = effect?;
            if effect.layout != layout || self.stable.contains(effect.version.dot) {
                continue;
            }
            let change = PastChange {
                version: effect.version,
                before: decode_row(effect.before)?,
                after: decode_row(effect.after)?,
            };
            match &mut found {
                Some(later) if later.version.dot == change.version.dot => later.before = change.before,
                Some(_) => break,
                None => found = is_wanted(&change).then_some(change),
            }
        }
        Ok(found)
    }

    /// Forgets writes that all later arrivals have seen.
    pub(crate) fn forget(&mut self, stable: &VersionVector) -> Result<(), Failure> {
        self.stable.add_all(stable);
        if self.stable.covers(&self.added) {
            self.records.clear();
        }
        self.records.sweep(&self.stable)
    }
}
