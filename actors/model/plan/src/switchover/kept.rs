//! Limits and reads the copy of the source's counters and objects that the metadata keeps for an emergency cut-over.

use std::collections::BTreeMap;

use oms_core::{Failure, TableName, codes, counted, listed};
use oms_meta::MAX_PROGRAM_ITEMS;
use oms_proto::{
    meta::{KeptCounter, KeptObjects},
    v1::SwitchoverItem,
};
use prost::Message as _;

use crate::{SwitchoverScope, items, qualified_name, table_name};

/// A metadata command has at most 4 MiB.
const MAX_BYTES: usize = 3 << 20;

/// Bytes of routines that are kept if not all fit. Each becomes an item of the cut-over, and items are limited too.
const TRIMMED_ROUTINE_BYTES: usize = 1 << 20;

/// The names of the items that say what was too large to keep.
const UNKEPT_ROUTINES: &str = "unkept-routines";
const UNKEPT_CONSTRAINTS: &str = "unkept-constraints";

/// Splits the objects into the contents of metadata commands. The first has all but the constraints that do not fit, and the
/// others continue it. Items name what is still missing after each, so the later ones may be left out.
///
/// # Errors
/// If the counters, accounts and items alone are too large.
pub fn parts(mut kept: KeptObjects) -> Result<Vec<KeptObjects>, Failure> {
    let constraints = std::mem::take(&mut kept.constraints);
    if kept.encoded_len() > MAX_BYTES {
        trim_routines(&mut kept);
    }
    let mut bytes = kept.encoded_len();
    if bytes > MAX_BYTES {
        let message = format!("the definitions have {bytes} bytes; at most {MAX_BYTES} are kept");
        return Err(Failure::new(codes::switchover::TOO_MANY_ITEMS, message));
    }

    let mut parts = Vec::new();
    for (remaining, constraint) in (1..=constraints.len()).rev().zip(constraints) {
        if bytes + constraint.encoded_len() > MAX_BYTES {
            let next = KeptObjects {
                read_at_ms: kept.read_at_ms,
                items: kept.items.clone(),
                ..KeptObjects::default()
            };
            kept.items.push(unkept_constraints(remaining));
            parts.push(std::mem::replace(&mut kept, next));
            bytes = kept.encoded_len();
        }
        bytes += constraint.encoded_len();
        kept.constraints.push(constraint);
    }
    parts.push(kept);
    Ok(parts)
}

/// Whether routines or constraints are missing because of their size.
pub fn is_partial(kept: &KeptObjects) -> bool {
    kept.items
        .iter()
        .any(|item| [UNKEPT_ROUTINES, UNKEPT_CONSTRAINTS].contains(&item.name.as_str()))
}

fn trim_routines(kept: &mut KeptObjects) {
    let mut bytes = 0;
    let mut left_out = Vec::new();
    for routine in std::mem::take(&mut kept.routines) {
        if bytes + routine.encoded_len() <= TRIMMED_ROUTINE_BYTES
            && kept.routines.len() < MAX_PROGRAM_ITEMS / 2
        {
            bytes += routine.encoded_len();
            kept.routines.push(routine);
        } else {
            left_out.push(routine.name);
        }
    }

    kept.has_all_routines = false;
    kept.items.push(items::left(
        UNKEPT_ROUTINES.to_owned(),
        "create the triggers, routines and events that have no item of their own at the destination"
            .to_owned(),
        &[],
        format!("there was no room to keep {}", listed(&left_out)),
    ));
}

fn unkept_constraints(count: usize) -> SwitchoverItem {
    items::left(
        UNKEPT_CONSTRAINTS.to_owned(),
        "create the constraints that `omsnode project objects --deferred --statements` still shows as ready"
            .to_owned(),
        &[],
        format!("there was no room to keep {}", counted(count, "constraint")),
    )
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
    use oms_meta::{MetaCommand, MetaState, command_of};
    use oms_proto::{
        meta::{KeepObjects, KeptRoutine, NodeRecord, ProjectRecord, State},
        v1::{Project, SchemaObject},
    };

    use super::*;

    fn state_with_project() -> MetaState {
        let state = State {
            nodes: vec![NodeRecord {
                id: 1,
                feature_level: oms_meta::FEATURE_LEVEL,
                ..Default::default()
            }],
            projects: vec![ProjectRecord {
                public: Some(Project {
                    id: "p".into(),
                    ..Default::default()
                }),
                ..Default::default()
            }],
            ..Default::default()
        };
        MetaState::restore(&state.encode_to_vec()).unwrap()
    }

    #[test]
    fn constraints_of_any_size_reach_the_metadata_and_a_gap_is_named() {
        let constraint = SchemaObject {
            statements: vec!["x".repeat(700)],
            ..Default::default()
        };
        let whole = KeptObjects {
            counters: vec![counter(&TableName::new("d", "t"), "", 7)],
            constraints: vec![constraint; 10_000],
            ..Default::default()
        };
        let mut state = state_with_project();

        let mut stored = Vec::new();
        for part in parts(whole.clone()).unwrap() {
            let command = KeepObjects {
                project: "p".into(),
                epoch: 0,
                objects: Some(part),
                continues: !stored.is_empty(),
            };
            assert!(command.encoded_len() < 4 << 20);
            state.apply_bytes(&command_of(String::new(), 0, MetaCommand::KeepObjects(command)));
            stored.push(state.project("p").unwrap().kept_objects.clone().unwrap());
        }

        assert_eq!(Vec::from_iter(stored.iter().map(is_partial)), [true, true, false]);
        assert!(stored.last() == Some(&whole));
    }

    #[test]
    fn a_routine_that_does_not_fit_is_named_and_the_rest_is_kept() {
        let routines = [("large", MAX_BYTES), ("small", 10)].map(|(name, bytes)| KeptRoutine {
            name: name.into(),
            statement: "x".repeat(bytes),
            ..Default::default()
        });
        let whole = KeptObjects {
            counters: vec![counter(&TableName::new("d", "t"), "", 7)],
            routines: routines.to_vec(),
            has_all_routines: true,
            ..Default::default()
        };

        let kept = parts(whole.clone()).unwrap().remove(0);
        assert_eq!(kept.counters, whole.counters);
        assert_eq!(kept.routines, routines[1..]);
        assert!(is_partial(&kept) && !kept.has_all_routines);
        assert!(kept.items[0].error.contains("large"));
    }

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
