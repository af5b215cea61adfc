//! Limits and reads the copy of the source's counters and objects that the metadata keeps for an emergency cut-over.

use std::collections::BTreeMap;

use oms_core::{Failure, TableName, codes};
use oms_proto::meta::{KeptCounter, KeptObjects};
use prost::Message as _;

use crate::{SwitchoverScope, qualified_name, table_name};

/// A metadata command has at most 4 MiB.
const MAX_BYTES: usize = 3 << 20;

/// Refuses what the metadata should not hold.
pub fn bounded(kept: KeptObjects) -> Result<KeptObjects, Failure> {
    let bytes = kept.encoded_len();
    if bytes <= MAX_BYTES {
        return Ok(kept);
    }
    let message = format!("the definitions have {bytes} bytes; at most {MAX_BYTES} are kept");
    Err(Failure::new(codes::switchover::TOO_MANY_ITEMS, message))
}

/// The counter of a table of the destination. An empty `column` is its AUTO_INCREMENT column.
pub fn counter(table: &TableName, column: &str, next: u128) -> KeptCounter {
    KeptCounter {
        table: Some(qualified_name(table)),
        column: column.to_owned(),
        next: u64::try_from(next).unwrap_or(u64::MAX),
    }
}

/// The highest counter of each table of the destination that has one, with its column.
pub fn counters(kept: &KeptObjects) -> BTreeMap<TableName, (String, u128)> {
    let mut highest: BTreeMap<TableName, (String, u128)> = BTreeMap::new();
    for counter in &kept.counters {
        let Some(table) = &counter.table else { continue };
        let known = highest.entry(table_name(table)).or_default();
        if u128::from(counter.next) >= known.1 {
            *known = (counter.column.clone(), counter.next.into());
        }
    }
    highest
}

/// The least number that each table of the destination may give next. Tables without a kept counter are included, because a
/// destination that caches ranges of numbers must drop them.
pub fn least_numbers(scope: &SwitchoverScope, kept: &KeptObjects) -> BTreeMap<TableName, u128> {
    let counters = counters(kept);
    let least = |(_, table): (TableName, TableName)| {
        let next = counters.get(&table).map_or(1, |(_, next)| (*next).max(1));
        (table, next)
    };
    scope.all_tables().into_iter().map(least).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merged_tables_keep_the_highest_counter() {
        let table = TableName::new("d", "t");
        let kept = KeptObjects {
            counters: [7, u128::MAX, 9].map(|next| counter(&table, "id", next)).into(),
            ..Default::default()
        };
        let expected = BTreeMap::from([(table, ("id".to_owned(), u128::from(u64::MAX)))]);
        assert_eq!(counters(&kept), expected);
    }
}
