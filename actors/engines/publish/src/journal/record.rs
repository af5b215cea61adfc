//! The record format of a journal, and the replay of records into entries.

use std::{collections::BTreeMap, fmt};

use oms_core::{ClaimNumber, Epoch};
use serde::{Deserialize, Serialize};

/// A journal's entries by name.
pub(crate) type JournalEntries = BTreeMap<String, String>;

/// Bytes of entries in one record of a complete state.
const PART_BYTES: usize = 256 << 10;
/// Where no complete state precedes.
pub(super) const NO_BASE_OFFSET: i64 = -1;

/// Identifies a journal's writer by epoch and claim number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ClaimStamp {
    /// The owner's epoch.
    pub epoch: Epoch,
    /// The number of its claim.
    pub number: ClaimNumber,
}

impl fmt::Display for ClaimStamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.epoch, self.number)
    }
}

/// A journal record: a delta, or one part of a full snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct JournalRecord {
    /// The place that it is written for. It is void at any other.
    pub(super) at: i64,
    /// Where the latest complete state begins, this record included; `NO_BASE_OFFSET` if there is none.
    pub(super) base: i64,
    pub(super) by: ClaimStamp,
    /// For a complete state: which part, from 1, of how many. Else this is a change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) part: Option<(u32, u32)>,
    /// Entries that are set, or removed.
    pub(super) set: BTreeMap<String, Option<String>>,
}

/// The records of a complete state that begins at a place.
pub(super) fn whole(entries: &JournalEntries, by: ClaimStamp, at: i64, base: i64) -> Vec<JournalRecord> {
    let mut parts: Vec<BTreeMap<String, Option<String>>> = vec![BTreeMap::new()];
    let mut size = 0;
    for (name, value) in entries {
        if size >= PART_BYTES {
            parts.push(BTreeMap::new());
            size = 0;
        }
        size += name.len() + value.len();
        if let Some(part) = parts.last_mut() {
            part.insert(name.clone(), Some(value.clone()));
        }
    }
    let count = u32::try_from(parts.len()).unwrap_or(u32::MAX);
    (1..=count)
        .zip(parts)
        .map(|(number, set)| JournalRecord {
            at: at + i64::from(number) - 1,
            base: if number == count { at } else { base },
            by,
            part: Some((number, count)),
            set,
        })
        .collect()
}

/// Applies a change.
pub(super) fn apply(entries: &mut JournalEntries, set: impl IntoIterator<Item = (String, Option<String>)>) {
    for (name, value) in set {
        match value {
            Some(value) => entries.insert(name, value),
            None => entries.remove(&name),
        };
    }
}

/// Replays records that begin with a complete state. The records of an incomplete state are ignored.
pub(super) fn fold(records: Vec<JournalRecord>) -> JournalEntries {
    let mut entries = JournalEntries::new();
    let mut building = JournalEntries::new();
    for record in records {
        match record.part {
            None => apply(&mut entries, record.set),
            Some((number, count)) => {
                if number == 1 {
                    building.clear();
                }
                apply(&mut building, record.set);
                if number == count {
                    entries = std::mem::take(&mut building);
                }
            }
        }
    }
    entries
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stamp(epoch: u64) -> ClaimStamp {
        ClaimStamp {
            epoch: Epoch(epoch),
            number: ClaimNumber(1),
        }
    }

    fn change(at: i64, set: &[(&str, Option<&str>)]) -> JournalRecord {
        JournalRecord {
            at,
            base: 0,
            by: stamp(1),
            part: None,
            set: set
                .iter()
                .map(|(n, v)| ((*n).to_owned(), v.map(str::to_owned)))
                .collect(),
        }
    }

    #[test]
    fn a_large_state_is_in_parts_and_counts_when_the_last_is_there() {
        let entries: JournalEntries = (0..5)
            .map(|n| (n.to_string(), "x".repeat(PART_BYTES / 2)))
            .collect();
        let parts = whole(&entries, stamp(1), 7, 2);
        let brief: Vec<_> = parts.iter().map(|r| (r.at, r.base, r.part)).collect();
        assert_eq!(
            brief,
            [(7, 2, Some((1, 3))), (8, 2, Some((2, 3))), (9, 7, Some((3, 3)))]
        );
        assert_eq!(fold(parts.clone()), entries);
        let earlier = whole(
            &JournalEntries::from([("a".into(), "1".into())]),
            stamp(1),
            0,
            NO_BASE_OFFSET,
        );
        let torn = earlier.into_iter().chain(parts.into_iter().take(2));
        let then = [change(9, &[("b", Some("2"))])];
        let found = fold(torn.chain(then).collect());
        assert_eq!(
            found,
            JournalEntries::from([("a".into(), "1".into()), ("b".into(), "2".into())])
        );
    }

    #[test]
    fn changes_set_and_remove() {
        let first = whole(
            &JournalEntries::from([("a".into(), "1".into())]),
            stamp(1),
            0,
            NO_BASE_OFFSET,
        );
        let rest = [
            change(1, &[("a", None), ("b", Some("2"))]),
            change(2, &[("b", Some("3")), ("c", None)]),
        ];
        let found = fold(first.into_iter().chain(rest).collect());
        assert_eq!(found, JournalEntries::from([("b".into(), "3".into())]));
    }

    #[test]
    fn records_stay_readable() {
        let text = r#"{"at":4,"base":2,"by":{"epoch":3,"number":1},"part":[1,2],"set":{"lane/0":"x","note/a":null}}"#;
        let record: JournalRecord = serde_json::from_str(text).unwrap();
        assert_eq!((record.at, record.base, record.part), (4, 2, Some((1, 2))));
        assert_eq!(serde_json::to_string(&record).unwrap(), text);
        let change: JournalRecord =
            serde_json::from_str(r#"{"at":4,"base":2,"by":{"epoch":3,"number":1},"set":{}}"#).unwrap();
        assert_eq!(change.part, None);
    }
}
