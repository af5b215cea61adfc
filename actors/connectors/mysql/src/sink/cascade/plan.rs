//! What is known about cascading keys before the first row.

use std::collections::BTreeMap;

use oms_core::{CascadeGraph, ColumnType, Failure, TablePair, codes};

use crate::{
    connection::ServerInfo,
    sink::{
        literal,
        plan::{ColumnPlan, Plans},
        session::impossible,
    },
};

/// The cascading keys of a claim's tables, with their columns at the destination.
#[derive(Debug)]
pub(crate) struct CascadePlan {
    pub(super) graph: CascadeGraph,
    pub(super) deletes_commute: bool,
    /// By table and source column. Not those of the table's plan: a key may be on generated columns.
    columns: BTreeMap<(u32, usize), ColumnPlan>,
    /// By table: the quoted names of columns that the server may set to the current time when a row changes.
    times: BTreeMap<u32, Vec<Vec<u8>>>,
}

impl CascadePlan {
    /// # Errors
    /// `OMS-DST-0010` when the destination lacks a column of a key.
    pub(crate) fn new(tables: &[TablePair], server: &ServerInfo) -> Result<Self, Failure> {
        let graph = CascadeGraph::of(tables);
        let mut columns = BTreeMap::new();
        let mut times = BTreeMap::new();
        for edge in graph.edges() {
            for (table, indexes) in [(edge.child, &edge.columns), (edge.parent, &edge.parent_columns)] {
                let pair = tables.get(table as usize).ok_or_else(outside)?;
                for &index in indexes {
                    columns.insert((table, index), column(pair, index, server)?);
                }
                times.entry(table).or_insert_with(|| time_columns(pair));
            }
        }
        Ok(Self {
            deletes_commute: graph.deletes_commute(),
            graph,
            columns,
            times,
        })
    }

    pub(super) fn times(&self, table: u32) -> &[Vec<u8>] {
        self.times.get(&table).map_or(&[], Vec::as_slice)
    }
}

/// A column that an action names: that of a foreign key, or for a range delete one that is written.
pub(super) fn column_of(plans: &Plans, table: u32, column: usize) -> Result<&ColumnPlan, Failure> {
    let written = plans.get(table)?.columns.iter().find(|c| c.source == column);
    let of_key = plans.cascades.columns.get(&(table, column));
    of_key.or(written).ok_or_else(outside)
}

fn outside() -> Failure {
    impossible("a foreign key's action names a column that no key has")
}

fn column(pair: &TablePair, index: usize, server: &ServerInfo) -> Result<ColumnPlan, Failure> {
    let from = pair.source.columns.get(index).ok_or_else(outside)?;
    let destination = &pair.destination;
    let to = destination
        .column_index(&from.name)
        .and_then(|i| destination.columns.get(i));
    let Some(to) = to else {
        let words = format!(
            "{} has no column {}, which a foreign key with CASCADE or SET NULL needs",
            destination.name, from.name
        );
        return Err(Failure::new(codes::dst::COLUMN_MISSING, words));
    };
    ColumnPlan::new(&destination.name, index, from, to, server, true)
}

fn time_columns(pair: &TablePair) -> Vec<Vec<u8>> {
    let columns = pair.destination.columns.iter().filter(|column| {
        column.generated.is_none()
            && matches!(
                column.ty,
                ColumnType::Timestamp { .. } | ColumnType::DateTime { .. }
            )
    });
    let quoted = columns.map(|column| {
        let mut name = Vec::new();
        literal::identifier(&mut name, &column.name);
        name
    });
    quoted.collect()
}
