//! Dots, which name transactions, and version vectors. Pure.

use oms_core::{BinlogPosition, Gtid, GtidState, Position};
use prost::Message;
use ring::digest;

/// Identifies a site in stored state; see [`site_id`].
pub type SiteId = u64;

/// A checksum of several byte strings. It is stored, so it must not change.
pub(crate) fn checksum<'b>(parts: impl IntoIterator<Item = &'b [u8]>) -> u128 {
    let mut context = digest::Context::new(&digest::SHA256);
    for part in parts {
        context.update(&(part.len() as u32).to_le_bytes());
        context.update(part);
    }
    context
        .finish()
        .as_ref()
        .first_chunk()
        .map_or(0, |bytes| u128::from_be_bytes(*bytes))
}

/// The id of the site with this data source id.
pub fn site_id(data_source: &str) -> SiteId {
    checksum([data_source.as_bytes()]) as u64
}

/// Names a transaction. All readers of a site's log compute the same dot, also at a promoted replica.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct Dot {
    /// The site, with the server or domain that numbers its transactions. The site alone numbers its links' own writes.
    #[prost(fixed64, tag = 1)]
    pub(crate) origin: u64,
    // Tag 2 was the creation time of the log file up to feature level 9. Without it, such dots compare by sequence.
    #[prost(uint64, tag = 3)]
    pub(crate) sequence: u64,
    /// The [`crate::SiteState::epoch`] that precedes the transaction in its site's log.
    #[prost(uint32, tag = 4)]
    pub(crate) epoch: u32,
    /// The number of the transaction's log file; 0 if it was read from another server's log. A server that has lost commits in a
    /// crash reuses their sequence numbers, but in a new file.
    #[prost(uint64, tag = 5)]
    pub(crate) file: u64,
}

impl Dot {
    fn new(site: SiteId, origin: &str, sequence: u64, own_log: Option<&BinlogPosition>) -> Self {
        Self {
            origin: checksum([&site.to_le_bytes(), origin.as_bytes()]) as u64,
            sequence,
            epoch: 0,
            file: own_log.and_then(BinlogPosition::file_number).unwrap_or_default(),
        }
    }

    fn of_mysql(site: SiteId, at: &BinlogPosition, server: &str, tag: &str, number: u64) -> Self {
        Self::new(
            site,
            &format!("{server}:{tag}"),
            number,
            (at.server == server).then_some(at),
        )
    }

    fn of_mariadb(site: SiteId, at: &BinlogPosition, (domain, server, sequence): (u32, u32, u64)) -> Self {
        let is_own = at
            .server
            .split('@')
            .next()
            .is_some_and(|id| id.parse() == Ok(server));
        Self::new(
            site,
            &format!("{domain}-{server}"),
            sequence,
            is_own.then_some(at),
        )
    }

    pub(crate) fn of_transaction(site: SiteId, id: Option<&Gtid>, end: &Position) -> Self {
        match (id, end) {
            (Some(Gtid::Mysql { server, tag, number }), Position::Binlog(at)) => {
                Self::of_mysql(site, at, &server.to_string(), tag, *number)
            }
            (
                Some(Gtid::MariaDb {
                    domain,
                    server,
                    sequence,
                }),
                Position::Binlog(at),
            ) => Self::of_mariadb(site, at, (*domain, *server, *sequence)),
            (None, Position::Binlog(at)) => Self::new(
                site,
                &at.server,
                at.file_number().unwrap_or_default() << 40 | at.offset,
                Some(at),
            ),
            (_, Position::Scn(at)) => Self::new(site, &at.server, at.scn, None),
            // No other kind of source is a site.
            _ => Self::default(),
        }
    }

    /// The first dot that a polling cycle from this position may stand for.
    pub(crate) fn after_cycle(site: SiteId, start: &Position) -> Option<Self> {
        match start {
            Position::Scn(at) => Some(Self::new(site, &at.server, at.scn + 1, None)),
            _ => None,
        }
    }

    pub(crate) fn in_epoch(self, epoch: u32) -> Self {
        Self { epoch, ..self }
    }

    pub(crate) fn is_at_least(self, other: Self) -> bool {
        let has_files = self.file != 0 && other.file != 0;
        let order = |dot: Self| (dot.epoch, if has_files { dot.file } else { 0 }, dot.sequence);
        order(self) >= order(other)
    }
}

/// A set of transactions: all up to one dot of each origin.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct VersionVector {
    /// Sorted by origin.
    #[prost(message, repeated, tag = 1)]
    pub(crate) dots: Vec<Dot>,
}

impl FromIterator<Dot> for VersionVector {
    fn from_iter<I: IntoIterator<Item = Dot>>(dots: I) -> Self {
        let mut vector = Self::default();
        dots.into_iter().for_each(|dot| vector.add(dot));
        vector
    }
}

impl VersionVector {
    /// A site's own transactions before a position of its log.
    pub(crate) fn before(site: SiteId, epoch: u32, position: &Position) -> Self {
        let mut vector = Self::default();
        if let Position::Binlog(at) = position {
            match &at.gtid {
                GtidState::Mysql(set) => {
                    for (server, tag, intervals) in set.iter() {
                        // An interval ends before its second number.
                        let last = intervals.last().map_or(0, |(_, end)| end - 1);
                        vector.add(Dot::of_mysql(site, at, server, tag, last));
                    }
                }
                GtidState::MariaDb(last) => last
                    .iter()
                    .for_each(|id| vector.add(Dot::of_mariadb(site, at, id))),
                GtidState::None => {}
            }
        }
        if vector.dots.is_empty() {
            vector.add(Dot::of_transaction(site, None, position));
        }

        vector.dots.iter_mut().for_each(|dot| dot.epoch = epoch);
        vector
    }

    pub(crate) fn get(&self, origin: u64) -> Option<Dot> {
        self.dots.iter().copied().find(|dot| dot.origin == origin)
    }

    pub(crate) fn contains(&self, dot: Dot) -> bool {
        self.get(dot.origin).is_some_and(|last| last.is_at_least(dot))
    }

    /// Whether the vector has all transactions of `other`.
    pub fn covers(&self, other: &Self) -> bool {
        other.dots.iter().all(|dot| self.contains(*dot))
    }

    /// Makes this the last dot of its origin, even if that goes back.
    pub(crate) fn set(&mut self, dot: Dot) {
        match self.dots.binary_search_by_key(&dot.origin, |known| known.origin) {
            Ok(at) => self.dots[at] = dot,
            Err(at) => self.dots.insert(at, dot),
        }
    }

    pub(crate) fn add(&mut self, dot: Dot) {
        if !self.contains(dot) {
            self.set(dot);
        }
    }

    /// Adds the transactions of `other`.
    pub fn add_all(&mut self, other: &Self) {
        other.dots.iter().for_each(|dot| self.add(*dot));
    }

    pub(crate) fn intersection(&self, other: &Self) -> Self {
        let earlier = |dot: &Dot| {
            if other.contains(*dot) {
                Some(*dot)
            } else {
                other.get(dot.origin)
            }
        };
        Self {
            dots: self.dots.iter().filter_map(earlier).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use oms_core::{BinlogProof, ContinuityProof};

    use super::*;

    fn dot(file: u64, created: u32, sequence: u64) -> Dot {
        let end = BinlogPosition {
            server: "7@host".into(),
            file: format!("binlog.{file:06}"),
            offset: 4,
            gtid: GtidState::None,
            proof: ContinuityProof(Some(BinlogProof {
                created: Some(created),
                last: None,
            })),
        };
        Dot::of_mariadb(1, &end, (0, 7, sequence))
    }

    #[track_caller]
    fn assert_ordered(earlier: Dot, later: Dot) {
        assert!(later.is_at_least(earlier) && !earlier.is_at_least(later));
    }

    #[test]
    fn a_file_that_is_dated_before_its_predecessor_is_later() {
        assert_ordered(dot(2, 1_003, 10), dot(3, 1_000, 11));
    }

    #[test]
    fn reused_numbers_are_later_after_a_crash_or_a_restore() {
        assert_ordered(dot(2, 1_000, 10), dot(3, 900, 8));
        assert_ordered(dot(9, 1_000, 50), dot(3, 900, 8).in_epoch(1));
    }

    #[test]
    fn a_vector_of_feature_level_9_is_ordered_by_sequence() {
        #[derive(Message)]
        struct ReleasedDot {
            #[prost(fixed64, tag = 1)]
            origin: u64,
            #[prost(uint32, tag = 2)]
            file_time: u32,
            #[prost(uint64, tag = 3)]
            sequence: u64,
        }
        let released = ReleasedDot {
            origin: dot(1, 0, 0).origin,
            file_time: 1_003,
            sequence: 10,
        };

        let dots = vec![Dot::decode(&released.encode_to_vec()[..]).unwrap()];
        let vector = VersionVector { dots };

        assert!(vector.contains(dot(2, 1_003, 10)));
        assert!(!vector.contains(dot(3, 1_000, 11)));
    }
}
