//! Metadata about cascading foreign keys, prepared before the first row is written.

use std::{collections::BTreeMap, sync::Arc};

use oms_batch::CascadeRules;
use oms_charset::Decoder;
use oms_core::{CascadeEdge, CascadeGraph, ColumnType, Failure, TablePair, codes};

use super::variants::KeyVariants;
use crate::{
    connection::ServerInfo,
    sink::{
        collision::{differing_collation, is_no_pad},
        encoding::{
            literal,
            plan::{ColumnPlan, TablePlans},
        },
        session::impossible,
    },
};

const LARGE_TABLE_ROWS: u64 = 2_000_000;

/// The cascading keys of a claim's tables, with their columns at the destination.
#[derive(Debug)]
pub(crate) struct CascadePlan {
    pub(crate) rules: CascadeRules,
    /// The search for variants may outlast the time limit of an ordinary transaction.
    pub(crate) may_scan_long: bool,
    /// By table number.
    tables: Vec<Option<Arc<KeyColumns>>>,
    /// By child table.
    variants: BTreeMap<u32, Vec<KeyVariants>>,
}

/// The columns of one table that actions read or write. They depend on its pair alone, so claims share them.
#[derive(Clone, Debug)]
pub(crate) struct KeyColumns {
    /// Not those of the table's plan: a key may be on generated columns.
    columns: Vec<Arc<KeyColumn>>,
    /// The quoted names of columns that the server may set to the current time when a row changes.
    times: Vec<Vec<u8>>,
}

#[derive(Debug)]
struct KeyColumn {
    plan: ColumnPlan,
    /// The source's collation, if the destination's compares differently.
    collation: Option<String>,
    /// Its character set is ASCII-compatible.
    is_ascii: bool,
}

impl KeyColumns {
    fn get(&self, source: usize) -> Option<&KeyColumn> {
        self.columns
            .iter()
            .map(Arc::as_ref)
            .find(|column| column.plan.source == source)
    }

    /// Adds the source columns that `known` lacks.
    fn complete(
        known: &mut Option<Arc<Self>>,
        pair: &TablePair,
        indexes: &[usize],
        server: &ServerInfo,
    ) -> Result<(), Failure> {
        let known = known.get_or_insert_with(|| {
            Arc::new(Self {
                columns: Vec::new(),
                times: time_columns(pair),
            })
        });
        for &index in indexes {
            if known.get(index).is_some() {
                continue;
            }
            let plan = column(pair, index, server)?;
            Arc::make_mut(known).columns.push(Arc::new(KeyColumn {
                collation: differing_collation(&plan, server.flavor).map(str::to_owned),
                is_ascii: is_ascii_compatible(&plan.from),
                plan,
            }));
        }
        Ok(())
    }
}

impl CascadePlan {
    /// `key_columns` has an entry for each table: that of an earlier plan if its pair is unchanged.
    ///
    /// # Errors
    /// `OMS-DST-0010` when the destination lacks a column of a key.
    pub(crate) fn new(
        tables: &[TablePair],
        mut key_columns: Vec<Option<Arc<KeyColumns>>>,
        server: &ServerInfo,
    ) -> Result<Self, Failure> {
        let graph = CascadeGraph::of(tables);
        for edge in graph.edges() {
            for (table, indexes) in [(edge.child, &edge.columns), (edge.parent, &edge.parent_columns)] {
                let pair = tables.get(table as usize).ok_or_else(unknown_column)?;
                let known = key_columns.get_mut(table as usize).ok_or_else(unknown_column)?;
                KeyColumns::complete(known, pair, indexes, server)?;
            }
        }

        let mut plan = Self {
            rules: CascadeRules::new(graph),
            may_scan_long: false,
            tables: key_columns,
            variants: BTreeMap::new(),
        };

        let mut variants: BTreeMap<u32, Vec<KeyVariants>> = BTreeMap::new();
        for edge in plan
            .rules
            .graph
            .edges()
            .filter(|edge| plan.may_have_variants(edge))
        {
            let edge = &in_table_order(edge);
            let of_table = variants.entry(edge.child).or_default();
            match of_table
                .iter_mut()
                .find(|other| other.edge.columns == edge.columns)
            {
                Some(other) => other.has_one_parent &= other.edge == *edge,
                None => of_table.push(KeyVariants::new(edge.clone(), plan.has_one_parent(edge, tables))),
            }
        }

        let mut children = variants.keys().filter_map(|table| tables.get(*table as usize));
        plan.may_scan_long = children
            .any(|pair| pair.source.estimated_rows.max(pair.destination.estimated_rows) > LARGE_TABLE_ROWS);
        plan.variants = variants;
        Ok(plan)
    }

    /// Under a binary collation only trailing spaces can differ.
    fn may_have_variants(&self, edge: &CascadeEdge) -> bool {
        edge.columns.iter().any(|&column| {
            let pads = !self
                .destination_collation(edge.child, column)
                .is_some_and(is_no_pad);
            self.source_collation(edge.child, column)
                .is_some_and(|name| !(name.ends_with("_bin") && pads))
        })
    }

    /// Whether the referenced columns are unique, and the destination can join them to the child's.
    fn has_one_parent(&self, edge: &CascadeEdge, tables: &[TablePair]) -> bool {
        let mut keys = tables
            .get(edge.parent as usize)
            .into_iter()
            .flat_map(|pair| &pair.source.keys);
        let mut pairs = edge.columns.iter().zip(&edge.parent_columns);
        keys.any(|key| {
            key.parts
                .iter()
                .all(|part| part.column.is_some_and(|c| edge.parent_columns.contains(&c)))
        }) && pairs.all(|(own, referred)| {
            self.destination_collation(edge.child, *own) == self.destination_collation(edge.parent, *referred)
        })
    }

    pub(crate) fn key_columns(&self, table: usize) -> Option<&Arc<KeyColumns>> {
        self.tables.get(table)?.as_ref()
    }

    fn column(&self, table: u32, column: usize) -> Option<&KeyColumn> {
        self.key_columns(table as usize)?.get(column)
    }

    fn destination_collation(&self, table: u32, column: usize) -> Option<&str> {
        self.column(table, column)?.plan.to.collation()
    }

    /// The source's collation of a key's column, if the destination's compares differently.
    pub(super) fn source_collation(&self, table: u32, column: usize) -> Option<&str> {
        self.column(table, column)?.collation.as_deref()
    }

    pub(crate) fn is_ascii(&self, table: u32, column: usize) -> bool {
        self.column(table, column).is_some_and(|column| column.is_ascii)
    }

    pub(super) fn variants(&self, table: u32) -> &[KeyVariants] {
        self.variants.get(&table).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn has_variants(&self, table: u32) -> bool {
        self.variants.contains_key(&table)
    }

    pub(super) fn times(&self, table: u32) -> &[Vec<u8>] {
        self.key_columns(table as usize)
            .map_or(&[], |table| table.times.as_slice())
    }
}

/// A column that an action names: that of a foreign key, or for a range delete one that is written.
pub(super) fn column_of(plans: &TablePlans, table: u32, column: usize) -> Result<&ColumnPlan, Failure> {
    let written = plans
        .get(table)?
        .columns
        .iter()
        .find(|plan| plan.source == column);
    let of_key = plans.cascades.column(table, column).map(|column| &column.plan);
    of_key.or(written).ok_or_else(unknown_column)
}

/// A key with its columns in the order of the child table, which is that of every action.
pub(super) fn in_table_order(edge: &CascadeEdge) -> CascadeEdge {
    let mut pairs: Vec<_> = edge.columns.iter().zip(&edge.parent_columns).collect();
    pairs.sort_unstable();
    let (columns, parent_columns) = pairs.into_iter().unzip();
    CascadeEdge {
        columns,
        parent_columns,
        ..*edge
    }
}

/// Text of a type without a character set, such as UUID, is UTF-8.
pub(super) fn is_ascii_compatible(ty: &ColumnType) -> bool {
    ty.charset()
        .is_none_or(|name| Decoder::find(name).is_some_and(|decoder| decoder.is_ascii_compatible()))
}

fn unknown_column() -> Failure {
    impossible("a foreign key's action names a column that no key has")
}

fn column(pair: &TablePair, index: usize, server: &ServerInfo) -> Result<ColumnPlan, Failure> {
    let from = pair.source.columns.get(index).ok_or_else(unknown_column)?;
    let destination = &pair.destination;
    let to = destination
        .column_index(&from.name)
        .and_then(|i| destination.columns.get(i));
    let Some(to) = to else {
        let message = format!(
            "{} has no column {}, which a foreign key with CASCADE or SET NULL needs",
            destination.name, from.name
        );
        return Err(Failure::new(codes::dst::COLUMN_MISSING, message));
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
