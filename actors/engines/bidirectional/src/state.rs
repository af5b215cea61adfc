//! The state that all links to a site share there. It commits with their rows, so it survives restores and promotions with them.

use std::{
    collections::BTreeMap,
    time::{SystemTime, UNIX_EPOCH},
};

use oms_core::{Failure, RecordReader, SITE_STATE, SiteWriter, TableName};
use prost::Message;

use crate::{
    damaged, note,
    transaction::{Stamp, WriteKind},
    vector::{Dot, SiteId, VersionVector},
};

/// The state of a site. Its encoding is a stored format.
#[derive(Clone, PartialEq, Message)]
pub struct SiteState {
    /// The writes that the site has. Its applications' latest ones may be missing.
    #[prost(message, required, tag = 1)]
    pub vector: VersionVector,
    /// Rises with each transaction that the links must acknowledge.
    #[prost(uint64, tag = 2)]
    pub serial: u64,
    /// By source.
    #[prost(btree_map = "fixed64, message", tag = 3)]
    pub(crate) links: BTreeMap<SiteId, LinkState>,
    /// The tables that need a verification.
    #[prost(message, repeated, tag = 4)]
    pub suspects: Vec<SuspectTable>,
    /// Rises when a link finds that the site's log has gone back, as after a restore.
    #[prost(uint32, tag = 5)]
    pub epoch: u32,
}

/// A link's knowledge of its source at its checkpoint.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct LinkState {
    /// The checksum of [`crate::Versioning::capture`].
    #[prost(fixed64, tag = 1)]
    pub(crate) capture: u64,
    /// The writes that the source had.
    #[prost(message, required, tag = 2)]
    pub(crate) seen: VersionVector,
    /// The link back to the source keeps a state too, so `seen` is complete.
    #[prost(bool, tag = 3)]
    pub(crate) is_versioned: bool,
    /// The source's own transactions that the link has read.
    #[prost(message, required, tag = 4)]
    pub(crate) passed: VersionVector,
    /// The last of them that had rows, or that was skipped.
    #[prost(message, optional, tag = 5)]
    pub(crate) previous: Option<Dot>,
    /// The serial up to which the link has read its destination's log, and made the corrections that were due.
    #[prost(uint64, tag = 6)]
    pub(crate) checked: u64,
    /// The source's [`SiteState::epoch`].
    #[prost(uint32, tag = 7)]
    pub(crate) epoch: u32,
    /// The sites that had links to the source.
    #[prost(fixed64, repeated, tag = 8)]
    pub(crate) sources: Vec<SiteId>,
}

/// A table that may differ between the sites.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct SuspectTable {
    /// The table's database at this site; empty for all tables.
    #[prost(string, tag = 1)]
    database: String,
    #[prost(string, tag = 2)]
    table: String,
    /// Tells this suspicion from an earlier one that was verified.
    #[prost(uint64, tag = 3)]
    serial: u64,
}

impl SuspectTable {
    /// Whether the entry stands for this table of its site. A server that folds names logs them otherwise than a spec
    /// spells them.
    pub fn covers(&self, name: &TableName) -> bool {
        let is_same = |a: &str, b: &str| a.to_lowercase() == b.to_lowercase();
        self.database.is_empty()
            || is_same(&self.database, &name.database) && is_same(&self.table, &name.table)
    }
}

impl SiteState {
    /// Reads the records of [`oms_core::site_component`].
    pub async fn read(records: &dyn RecordReader) -> Result<Self, Failure> {
        let found = records.read(SITE_STATE, 0, 1).await?.pop();
        Self::from_note(&found.map(|record| record.content).unwrap_or_default())
    }

    pub(crate) fn from_note(note: &[u8]) -> Result<Self, Failure> {
        Self::decode(note.get(1..).unwrap_or_default()).map_err(damaged)
    }

    pub(crate) async fn save(&self, writer: &mut dyn SiteWriter) -> Result<(), Failure> {
        writer
            .save_state(&[vec![note::STATE], self.encode_to_vec()].concat())
            .await
    }

    /// Whether the link from this source has made the corrections for all transactions up to `serial`.
    pub fn is_checked(&self, source: SiteId, serial: u64) -> bool {
        self.links.get(&source).is_some_and(|link| link.checked >= serial)
    }

    /// The corrections and repairs made at this site, which is `site`.
    pub fn corrections(&self, site: SiteId) -> VersionVector {
        VersionVector {
            dots: self.vector.get(site).into_iter().collect(),
        }
    }

    pub(crate) fn suspect(&mut self, TableName { database, table }: TableName) {
        self.serial += 1;
        self.suspects
            .retain(|known| (&known.database, &known.table) != (&database, &table));
        self.suspects.push(SuspectTable {
            database,
            table,
            serial: self.serial,
        });
    }

    /// Stamps a write of omsnode's own, which has seen all that the site has.
    pub(crate) fn stamp(&mut self, site: SiteId, kind: WriteKind) -> Stamp {
        // The time is only a lower bound, so that a site that has lost commits reuses no number.
        let now = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default()
            .as_micros() as u64;
        let sequence = now.max(self.vector.get(site).map_or(0, |last| last.sequence + 1));
        let dot = Dot {
            origin: site,
            sequence,
            epoch: self.epoch,
            file: 0,
        };
        self.vector.add(dot);
        Stamp {
            dot,
            site,
            kind,
            seen: Some(self.vector.clone().into()),
            ..Stamp::default()
        }
    }
}
