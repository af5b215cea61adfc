//! Derives, for each table, the keys that a row change must lock.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{ColumnType, Key, TablePair};

use super::{fold::FoldRule, hash::KeyHash};

/// A foreign key between two tables of the component, by source columns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForeignKeyEdge {
    /// Number of the referencing table.
    pub child: u32,
    /// The child table's columns.
    pub child_columns: Vec<usize>,
    /// Number of the referenced table.
    pub parent: u32,
    /// The referenced columns, in the order of `child_columns`.
    pub parent_columns: Vec<usize>,
}

/// One column of a locked key.
#[derive(Clone, Copy, Debug)]
pub(super) struct LockKeyColumn {
    /// The source column; `None` where the value is not in the row at all.
    pub(super) column: Option<usize>,
    pub(super) prefix: Option<u32>,
    pub(super) fold: FoldRule,
}

impl LockKeyColumn {
    pub(super) fn has_wild_values(&self) -> bool {
        self.fold.has_wild_values(self.prefix)
    }
}

/// Describes how to compute the locks of one key from a row.
#[derive(Clone, Debug)]
pub(super) struct LockSpec {
    pub(super) seed: u64,
    pub(super) parts: Vec<LockKeyColumn>,
    /// Whether some part may hold a value that can be equal to any other.
    pub(super) wildcard: bool,
    /// Whether an update that leaves the values as they are needs the lock all the same.
    pub(super) always: bool,
    /// Whether the lock itself is shared (referencing rows of a foreign key).
    pub(super) shared: bool,
    /// Whether the log may lack its old values, such as when only the destination is known to have the key.
    pub(super) may_be_unlogged: bool,
}

impl LockSpec {
    fn new(seed: u64, parts: Vec<LockKeyColumn>) -> Self {
        Self {
            seed,
            wildcard: parts.iter().any(LockKeyColumn::has_wild_values),
            parts,
            always: false,
            shared: false,
            may_be_unlogged: false,
        }
    }
}

/// The lock specifications of one table. `merged` are all tables with its destination, itself included.
pub(super) fn build<'t>(pair: &TablePair, merged: impl Iterator<Item = &'t TablePair>) -> Vec<LockSpec> {
    of_table(pair, &common_folds(merged))
}

/// The lock specifications that foreign keys add, by table number.
pub(super) fn of_edges(tables: &[TablePair], edges: &[ForeignKeyEdge]) -> BTreeMap<u32, Vec<LockSpec>> {
    let mut specs: BTreeMap<u32, Vec<LockSpec>> = BTreeMap::new();
    for (number, edge) in edges.iter().enumerate() {
        let (child, parent) = edge_specs(number, edge, tables);
        specs.entry(edge.child).or_default().push(child);
        specs.entry(edge.parent).or_default().push(parent);
    }
    specs
}

/// The one lock that stands for all of a table's where range deletes name only the leading column of the row key for sure.
///
/// The lock covers the whole table if some key lacks that column: a range delete may then free a value that any row can
/// take.
pub(super) fn of_ranges(specs: &[LockSpec], leading: Option<usize>) -> Option<LockSpec> {
    let part_of = |spec: &LockSpec| {
        let is_leading = |part: &&LockKeyColumn| leading.is_some() && part.column == leading;
        spec.parts.iter().find(is_leading).copied()
    };
    let parts: Option<Vec<LockKeyColumn>> = specs.iter().map(part_of).collect();
    let shortest = parts
        .into_iter()
        .flatten()
        .min_by_key(|part| part.prefix.unwrap_or(u32::MAX));
    Some(LockSpec {
        always: true,
        ..LockSpec::new(specs.first()?.seed, shortest.into_iter().collect())
    })
}

type ColumnFoldRules = BTreeMap<usize, FoldRule>;

/// The fold of every destination column. Where several source tables go to one destination table
/// and their rules differ, nothing is known.
fn common_folds<'t>(tables: impl Iterator<Item = &'t TablePair>) -> ColumnFoldRules {
    let mut folds = ColumnFoldRules::new();
    for pair in tables {
        for destination in 0..pair.destination.columns.len() {
            let fold = fold_of(pair, destination);
            folds
                .entry(destination)
                .and_modify(|known| {
                    if *known != fold {
                        *known = FoldRule::Constant;
                    }
                })
                .or_insert(fold);
        }
    }
    folds
}

/// The source column of a destination column: the one that is written to it, or, where the
/// destination computes it, the source's column of the same name.
fn source_of(pair: &TablePair, destination: usize) -> Option<usize> {
    let mapped = pair.columns.iter().find(|c| c.destination == destination);
    mapped.map(|c| c.source).or_else(|| {
        let column = pair.destination.columns.get(destination)?;
        pair.source.column_index(&column.name)
    })
}

fn fold_of(pair: &TablePair, destination: usize) -> FoldRule {
    let source = source_of(pair, destination).and_then(|i| pair.source.columns.get(i));
    match (source, pair.destination.columns.get(destination)) {
        // A generated column need not be in the log: MariaDB 11.8 leaves even stored ones out of updates and deletes.
        (Some(from), Some(to)) if from.generated.is_none() => FoldRule::between(&from.ty, &to.ty),
        _ => FoldRule::Constant,
    }
}

fn of_table(pair: &TablePair, folds: &ColumnFoldRules) -> Vec<LockSpec> {
    let mut known: BTreeSet<Vec<(Option<usize>, Option<u32>)>> = BTreeSet::new();
    let mut specs = Vec::new();
    let mut add = |mut parts: Vec<(Option<usize>, Option<u32>)>, always: bool| {
        parts.sort_unstable();
        if known.insert(parts.clone()) {
            let mut spec = key_spec(pair, folds, &parts);
            spec.always = always;
            specs.push(spec);
        }
    };
    match &pair.key {
        Some(key) => {
            let row_key = key
                .iter()
                .filter_map(|i| pair.columns.get(*i))
                .map(|c| (Some(c.destination), None));
            add(row_key.collect(), true);
        }
        None => {
            // One lock for the whole table: a row without a key is found by reading others, and a
            // server that locks the rows it reads makes two such changes wait for each other.
            let mut spec = key_spec(pair, folds, &[]);
            spec.always = true;
            specs.push(spec);
        }
    }
    with_unique_keys(pair, folds, specs, known)
}

fn with_unique_keys(
    pair: &TablePair,
    folds: &ColumnFoldRules,
    mut specs: Vec<LockSpec>,
    mut known: BTreeSet<Vec<(Option<usize>, Option<u32>)>>,
) -> Vec<LockSpec> {
    let of_destination = |key: &Key| -> Option<Vec<(Option<usize>, Option<u32>)>> {
        Some(key.parts.iter().map(|p| (p.column, p.prefix)).collect())
    };
    // A key of the source counts even if the destination does not have it (yet), as long as all
    // of its columns are written.
    let of_source = |key: &Key| -> Option<Vec<(Option<usize>, Option<u32>)>> {
        key.parts
            .iter()
            .map(|part| {
                let column = part.column?;
                let to = pair.columns.iter().find(|c| c.source == column)?;
                Some((Some(to.destination), part.prefix))
            })
            .collect()
    };
    let of_source = pair.source.keys.iter().filter_map(of_source);
    let of_destination = pair.destination.keys.iter().filter_map(of_destination);
    let keys = of_source
        .map(|parts| (parts, false))
        .chain(of_destination.map(|parts| (parts, true)));
    for (mut parts, may_be_unlogged) in keys {
        parts.sort_unstable();
        if known.insert(parts.clone()) {
            specs.push(LockSpec {
                may_be_unlogged,
                ..key_spec(pair, folds, &parts)
            });
        }
    }
    specs
}

fn key_spec(pair: &TablePair, folds: &ColumnFoldRules, parts: &[(Option<usize>, Option<u32>)]) -> LockSpec {
    let name = &pair.destination.name;
    let mut seed = KeyHash::new(1);
    seed.bytes(name.database.as_bytes());
    seed.bytes(name.table.as_bytes());
    for (column, prefix) in parts {
        seed.number(column.map_or(u64::MAX, |c| c as u64));
        seed.number(prefix.map_or(u64::MAX, u64::from));
    }
    let parts = parts
        .iter()
        .map(|(column, prefix)| LockKeyColumn {
            column: column.and_then(|c| source_of(pair, c)),
            prefix: *prefix,
            fold: column
                .and_then(|c| folds.get(&c).copied())
                .unwrap_or(FoldRule::Constant),
        })
        .collect();
    LockSpec::new(seed.finish(), parts)
}

/// The specifications of the referencing and of the referenced side.
fn edge_specs(number: usize, edge: &ForeignKeyEdge, tables: &[TablePair]) -> (LockSpec, LockSpec) {
    let ty = |table: u32, column: usize| -> Option<&ColumnType> {
        let pair = tables.get(table as usize)?;
        pair.source.columns.get(column).map(|c| &c.ty)
    };
    let mut seed = KeyHash::new(2);
    seed.number(number as u64);
    let (mut child, mut parent) = (Vec::new(), Vec::new());
    for (from, to) in edge.child_columns.iter().zip(&edge.parent_columns) {
        let fold = match (ty(edge.child, *from), ty(edge.parent, *to)) {
            (Some(a), Some(b)) if FoldRule::between(a, b) == FoldRule::between(b, a) => {
                FoldRule::between(a, b)
            }
            _ => FoldRule::Constant,
        };
        for (list, column) in [(&mut child, *from), (&mut parent, *to)] {
            list.push(LockKeyColumn {
                column: Some(column),
                prefix: None,
                fold,
            });
        }
    }
    let mut child = LockSpec::new(seed.finish(), child);
    child.shared = true;
    (child, LockSpec::new(seed.finish(), parent))
}
