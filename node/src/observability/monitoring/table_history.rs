//! Stores a project's row counts per table and day.

use std::collections::BTreeMap;

use oms_proto::{
    meta::{TableDay, TableHistory},
    peer::ComponentTables,
    v1::TableCounts,
};

const DAY_MS: i64 = 86_400_000;
/// Today, and the seven days before.
const KEPT_DAYS: i64 = 8;

/// Imported rows, inserts, updates and deletes, by database and table.
pub(super) type CountsByTable = BTreeMap<(String, String), [u64; 4]>;

pub(super) fn counts(tables: Vec<TableCounts>) -> CountsByTable {
    tables
        .into_iter()
        .map(|t| {
            (
                (t.database, t.table),
                [t.imported, t.inserts, t.updates, t.deletes],
            )
        })
        .filter(|(_, counts)| *counts != [0; 4])
        .collect()
}

pub(super) fn tables(counts: CountsByTable) -> Vec<TableCounts> {
    let table = |((database, table), [imported, inserts, updates, deletes]): (_, [u64; 4])| TableCounts {
        database,
        table,
        imported,
        inserts,
        updates,
        deletes,
        ..TableCounts::default()
    };
    counts.into_iter().map(table).collect()
}

/// Combines each number of `more` with that of `into`.
pub(super) fn combine(into: &mut CountsByTable, more: CountsByTable, how: fn(u64, u64) -> u64) {
    for (name, numbers) in more {
        into.entry(name)
            .or_default()
            .iter_mut()
            .zip(numbers)
            .for_each(|(known, number)| *known = how(*known, number));
    }
}

/// Adds what a component has counted since its last reading.
pub(super) fn add(history: &mut TableHistory, reading: ComponentTables, now_ms: i64) {
    let last = history
        .last
        .extract_if(.., |last| last.component == reading.component)
        .last()
        .unwrap_or_default();
    let mut known = counts(last.tables);
    // Changes are counted from zero under each epoch; imported rows include those of earlier ones.
    if last.epoch != reading.epoch {
        known
            .values_mut()
            .for_each(|numbers| *numbers = [numbers[0], 0, 0, 0]);
    }
    let mut added = counts(reading.tables);
    for (name, numbers) in &mut added {
        let before = known.insert(name.clone(), *numbers).unwrap_or_default();
        // A number that has fallen has begun at zero again.
        numbers
            .iter_mut()
            .zip(before)
            .for_each(|(number, before)| *number = number.checked_sub(before).unwrap_or(*number));
    }
    added.retain(|_, numbers| *numbers != [0; 4]);
    history.last.push(ComponentTables {
        tables: tables(known),
        ..reading
    });
    let day = now_ms.div_euclid(DAY_MS);
    let today = history
        .days
        .extract_if(.., |known| known.day == day)
        .last()
        .unwrap_or_default();
    combine(&mut added, counts(today.tables), u64::saturating_add);
    history.days.retain(|known| known.day > day - KEPT_DAYS);
    history.days.push(TableDay {
        day,
        tables: tables(added),
    });
}

/// The sums of the days that a range touches.
pub(super) fn between(history: TableHistory, from_ms: i64, to_ms: i64) -> Vec<TableCounts> {
    let (days, mut sums) = (
        from_ms.div_euclid(DAY_MS)..=to_ms.div_euclid(DAY_MS),
        CountsByTable::new(),
    );
    for day in history.days.into_iter().filter(|known| days.contains(&known.day)) {
        combine(&mut sums, counts(day.tables), u64::saturating_add);
    }
    tables(sums)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readings_become_sums_over_restarts_and_days() {
        let mut history = TableHistory::default();
        for (component, epoch, numbers, day) in [
            ("import", 1, [100, 0, 0, 0], 0),
            ("import", 2, [150, 0, 0, 0], 0),
            ("sync", 1, [0, 5, 1, 0], 0),
            ("sync", 1, [0, 8, 1, 0], 1),
            ("sync", 2, [0, 9, 0, 2], 1),
        ] {
            let tables = tables([(("d".into(), "t".into()), numbers)].into());
            add(
                &mut history,
                ComponentTables {
                    component: component.into(),
                    epoch,
                    tables,
                },
                day * DAY_MS,
            );
        }
        let sum = |history: &TableHistory, from| {
            counts(between(history.clone(), from, 99 * DAY_MS))
                .into_values()
                .next()
                .unwrap()
        };
        assert_eq!(
            (sum(&history, 0), sum(&history, DAY_MS)),
            ([150, 17, 1, 2], [0, 12, 0, 2])
        );
        add(&mut history, ComponentTables::default(), 8 * DAY_MS);
        assert_eq!(sum(&history, 0), [0, 12, 0, 2]);
    }
}
