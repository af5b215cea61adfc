//! Groups the tables whose copy must equal one snapshot because foreign keys change their rows without logging it.

use std::collections::BTreeSet;

use oms_core::{CascadeGraph, Claim, Failure, Sink, Source, TableName, TablePair};

use super::markers::FIRST_MARKER;
use crate::{ExistingPolicy, ImportConfig, merged_receipts};

/// Tables that are copied in one snapshot, all or none.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotSet {
    /// The tables' numbers, ascending.
    pub(crate) tables: Vec<usize>,
    /// The tables whose logged changes may change them: themselves and their parents.
    pub(crate) watched: Vec<TableName>,
}

impl SnapshotSet {
    /// A table by itself.
    pub(crate) fn single(table: usize, pair: &TablePair) -> Self {
        Self {
            tables: vec![table],
            watched: vec![pair.source.name.clone()],
        }
    }
}

/// The groups of cascading keys that can be copied in a snapshot. The answer is the same in every pass, because each way of
/// copying leaves receipts that identify it.
pub(crate) async fn snapshot_sets(
    tables: &[TablePair],
    config: &ImportConfig,
    source: &dyn Source,
    sink: &dyn Sink,
    claim: &dyn Claim,
) -> Result<Vec<SnapshotSet>, Failure> {
    let keeps_rows = config.existing == ExistingPolicy::Ignore || !config.check_empty;
    let mut groups = Vec::new();
    let mut untried = Vec::new();
    for numbers in CascadeGraph::of(tables).groups() {
        let numbers: Vec<usize> = numbers.into_iter().map(|n| n as usize).collect();
        let (mut begun, mut by_chunks) = (false, false);
        let mut watched = BTreeSet::new();
        for pair in numbers.iter().filter_map(|n| tables.get(*n)) {
            watched.insert(pair.source.name.clone());
            watched.extend(pair.source.cascades.iter().map(|key| key.parent.clone()));
            if pair.key.is_none() {
                continue;
            }
            let receipts = merged_receipts::read(claim, &pair.source.name).await?;
            match receipts.last() {
                Some(receipt) if receipt.number >= FIRST_MARKER => begun = true,
                Some(receipt) if receipt.snapshot.is_some() => begun = true,
                Some(_) => by_chunks = true,
                // An interrupted snapshot is removed whole, which rows that are not ours would not survive.
                None => by_chunks |= keeps_rows && sink.has_rows(&pair.destination.name).await?,
            }
        }
        if by_chunks {
            continue;
        }

        let group = SnapshotSet {
            tables: numbers,
            watched: Vec::from_iter(watched),
        };
        if begun || !config.optional_snapshots {
            groups.push(group);
        } else {
            untried.push(group);
        }
    }

    // The source may scan its log for a snapshot's position, so one attempt answers for all where it can.
    let watched: BTreeSet<TableName> = untried.iter().flat_map(|group| group.watched.clone()).collect();
    let all_have_snapshots = untried.len() > 1 && has_snapshots(source, &Vec::from_iter(watched)).await?;
    for group in untried {
        if all_have_snapshots || has_snapshots(source, &group.watched).await? {
            groups.push(group);
        }
    }
    Ok(groups)
}

async fn has_snapshots(source: &dyn Source, tables: &[TableName]) -> Result<bool, Failure> {
    let mut reader = source.open_snapshot().await?;
    match reader.begin_consistent(tables).await {
        Ok(_) => reader.end_consistent().await.map(|()| true),
        Err(failure) if failure.is_transient() => Err(failure),
        Err(_) => Ok(false),
    }
}
