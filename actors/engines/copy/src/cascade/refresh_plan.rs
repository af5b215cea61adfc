//! Plans the lookups of the rows that foreign key actions change while a cascade set is copied by chunks. No I/O.
//!
//! `node/docs/design/cascade-copy.md` has the argument.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{CascadeAction, CascadeEdge, CascadeGraph, TablePair};

use super::{
    cycles,
    row_lookup::{RowLookup, has_same_values},
};

/// Columns of a table whose values actions carry to a table of the group, through one foreign key or several.
#[derive(Debug)]
pub(crate) struct ParentReference {
    pub(crate) parent: usize,
    pub(crate) columns: Vec<usize>,
    /// Finds the rows that hold the values.
    pub(crate) children: RowLookup,
    pub(crate) on_delete: bool,
    pub(crate) on_update: bool,
    /// The parent's columns, if actions delete its rows. No log names those rows.
    pub(crate) unlogged: Option<RowLookup>,
    /// A deleted parent can be missing from the copy while its children are there: no order of tables prevents it.
    pub(crate) is_cyclic: bool,
    /// An update can have that effect too, by letting two chunks hold one unique value of the parent.
    pub(crate) is_displaceable: bool,
}

/// A table of the group that has a key.
#[derive(Debug)]
pub(crate) struct CascadeMember {
    pub(crate) key: RowLookup,
    /// The table's other unique keys, if actions delete its rows and cascade further.
    pub(crate) unique: Vec<RowLookup>,
    /// The tables whose chunks must all be copied before its own.
    pub(crate) follows: Vec<usize>,
    /// The columns of foreign keys in which every row at the destination must be plain ASCII.
    pub(crate) ascii_columns: Vec<usize>,
    /// The numbers of the references to it whose parent rows actions delete.
    pub(crate) unlogged_references: Vec<usize>,
    /// The numbers of its own references under which it can have orphans.
    pub(crate) scanned_references: Vec<usize>,
}

/// The lookups of one cascade set.
#[derive(Debug)]
pub(crate) struct RefreshPlan {
    pub(crate) members: BTreeMap<usize, CascadeMember>,
    pub(crate) references: Vec<ParentReference>,
    /// The group's tables without a key. They are not refreshed, but read from the last snapshot.
    pub(crate) keyless: Vec<usize>,
}

/// Plans the cascade sets of some tables. It indexes their foreign keys once, so that a set's plan costs only that set.
#[derive(Debug)]
pub struct CascadePlanner<'p> {
    tables: &'p [TablePair],
    graph: CascadeGraph,
    by_child: BTreeMap<u32, Vec<CascadeEdge>>,
    /// See [`cycles::components`].
    components: BTreeMap<u32, u32>,
}

impl<'p> CascadePlanner<'p> {
    /// A planner for these tables, given in the order of their numbers.
    pub fn new(tables: &'p [TablePair]) -> Self {
        let graph = CascadeGraph::of(tables);
        let mut by_child: BTreeMap<u32, Vec<CascadeEdge>> = BTreeMap::new();
        for edge in graph.edges() {
            by_child.entry(edge.child).or_default().push(edge.clone());
        }

        Self {
            tables,
            components: cycles::components(&graph, &by_child),
            graph,
            by_child,
        }
    }

    /// The reason why a group of [`CascadeGraph::groups`] must be copied in one snapshot, for people. `None`: its tables with a
    /// key can be copied by chunks.
    ///
    /// `is_same_product`: both ends are the same database product.
    pub fn snapshot_reason(&self, group: &[usize], is_same_product: bool) -> Option<String> {
        self.plan(group, is_same_product).err()
    }

    fn edges_of(&self, child: usize) -> &[CascadeEdge] {
        let edges = u32::try_from(child)
            .ok()
            .and_then(|child| self.by_child.get(&child));
        edges.map_or(&[], Vec::as_slice)
    }

    /// Fails with the reason, for people, if some changed rows could not be found.
    pub(crate) fn plan(&self, group: &[usize], is_same_product: bool) -> Result<RefreshPlan, String> {
        let (keyed, keyless) = split_by_key(self, group)?;
        let mut edges: Vec<&CascadeEdge> = keyed.iter().flat_map(|table| self.edges_of(*table)).collect();
        edges.sort_by_key(|edge| edge.parent);

        let planner = SetPlanner {
            all: self,
            keyed: &keyed,
            is_same_product,
        };
        let mut plan = RefreshPlan {
            members: BTreeMap::new(),
            references: Vec::new(),
            keyless,
        };
        for &table in &keyed {
            plan.members.insert(table, planner.member(table)?);
        }
        for edge in edges {
            planner.check_set_null(edge)?;
            let reference = planner.reference(edge)?;
            if reference.unlogged.is_some() {
                if let Some(parent) = plan.members.get_mut(&reference.parent) {
                    parent.unique = planner.unique_keys(&parent.key)?;
                    parent.unlogged_references.push(plan.references.len());
                }
                if let Some(child) = plan.members.get_mut(&reference.children.table) {
                    child
                        .follows
                        .extend((!reference.is_cyclic).then_some(reference.parent));
                    if reference.is_cyclic || reference.is_displaceable {
                        child.scanned_references.push(plan.references.len());
                    }
                }
            }
            plan.references.push(reference);
            planner.add_carried(edge, &mut plan.references)?;
        }
        for reference in &plan.references {
            let lookup = &reference.children;
            if let Some(member) = plan.members.get_mut(&lookup.table) {
                let columns = lookup
                    .ascii_places
                    .iter()
                    .filter_map(|place| lookup.columns.get(*place));
                member.ascii_columns.extend(columns);
            }
        }
        Ok(plan)
    }
}

impl RefreshPlan {
    /// The group's tables, and the parents of those with a key, ascending.
    pub(crate) fn watched(&self) -> Vec<usize> {
        let parents = self.references.iter().map(|reference| reference.parent);
        let own = self.members.keys().chain(&self.keyless).copied();
        let all: BTreeSet<usize> = own.chain(parents).collect();
        Vec::from_iter(all)
    }
}

/// A group's tables with a key, and those without. Fails if none has a key, or if one depends on a table without.
fn split_by_key(
    planner: &CascadePlanner<'_>,
    group: &[usize],
) -> Result<(BTreeSet<usize>, Vec<usize>), String> {
    let tables = planner.tables;
    let mut keyed = BTreeSet::new();
    let mut keyless = BTreeMap::new();
    for &table in group {
        if let Some(pair) = tables.get(table).filter(|pair| pair.key.is_none()) {
            keyless.insert(table, &pair.source.name);
        } else {
            keyed.insert(table);
        }
    }
    if let Some(name) = keyless.values().next().filter(|_| keyed.is_empty()) {
        return Err(format!("{name} has no key"));
    }
    for edge in keyed.iter().flat_map(|table| planner.edges_of(*table)) {
        let child = edge.child as usize;
        if let Some(name) = keyless.get(&(edge.parent as usize))
            && let Some(pair) = tables.get(child)
        {
            return Err(format!(
                "{name} has no key and is a parent of {}",
                pair.source.name
            ));
        }
    }
    Ok((keyed, keyless.into_keys().collect()))
}

struct SetPlanner<'p> {
    all: &'p CascadePlanner<'p>,
    /// The group's tables that have a key.
    keyed: &'p BTreeSet<usize>,
    is_same_product: bool,
}

fn overlap(a: &[usize], b: &[usize]) -> bool {
    a.iter().any(|column| b.contains(column))
}

impl SetPlanner<'_> {
    fn pair(&self, table: usize) -> Result<&TablePair, String> {
        let pair = self.all.tables.get(table);
        pair.ok_or_else(|| format!("table number {table} is not copied"))
    }

    /// A table's foreign keys, if it is in the group and has a key.
    fn edges_of(&self, child: usize) -> &[CascadeEdge] {
        if self.keyed.contains(&child) {
            self.all.edges_of(child)
        } else {
            &[]
        }
    }

    fn member(&self, table: usize) -> Result<CascadeMember, String> {
        let pair = self.pair(table)?;
        let name = &pair.source.name;
        let key = pair.source_key().filter(|_| pair.destination.row_key().is_some());
        let key = key.ok_or_else(|| format!("{name} has no key"))?;
        if self.edges_of(table).len() != pair.source.cascades.len() {
            return Err(format!("a parent of {name} is not copied with it"));
        }
        Ok(CascadeMember {
            key: RowLookup::new(table, pair, &key)?,
            unique: Vec::new(),
            follows: Vec::new(),
            ascii_columns: Vec::new(),
            unlogged_references: Vec::new(),
            scanned_references: Vec::new(),
        })
    }

    fn unique_keys(&self, row_key: &RowLookup) -> Result<Vec<RowLookup>, String> {
        let pair = self.pair(row_key.table)?;
        let mut lookups = Vec::new();
        for key in &pair.source.keys {
            let whole = key.parts.iter().map(|p| p.column.filter(|_| p.prefix.is_none()));
            let columns = whole.collect::<Option<Vec<usize>>>().ok_or_else(|| {
                let name = &pair.source.name;
                format!(
                    "unique key `{}` of {name} has a prefix or an expression",
                    key.name
                )
            })?;
            if !row_key.columns.iter().all(|column| columns.contains(column)) {
                lookups.push(RowLookup::new(row_key.table, pair, &columns)?);
            }
        }
        Ok(lookups)
    }

    /// A row whose column was set to NULL is found only by its own key, so nothing else may depend on that column.
    fn check_set_null(&self, edge: &CascadeEdge) -> Result<(), String> {
        if ![edge.on_delete, edge.on_update].contains(&Some(CascadeAction::SetNull)) {
            return Ok(());
        }
        let child = &self.pair(edge.child as usize)?.source;
        let mut parts = child.keys.iter().flat_map(|key| &key.parts);
        let own = self.edges_of(edge.child as usize);
        let mut referring = self.all.graph.to(edge.child).iter();
        if parts.any(|part| part.column.is_some_and(|c| edge.columns.contains(&c)))
            || own.iter().filter(|e| overlap(&e.columns, &edge.columns)).count() > 1
            || referring.any(|next| overlap(&next.parent_columns, &edge.columns))
        {
            return Err(format!(
                "SET NULL changes a column of {} that is part of a unique key or of another foreign key",
                child.name
            ));
        }
        Ok(())
    }

    /// The lookup of a child's columns by the values of a parent's.
    fn children(
        &self,
        parent: usize,
        referenced: &[usize],
        child: usize,
        columns: &[usize],
    ) -> Result<RowLookup, String> {
        let (parent, pair) = (&self.pair(parent)?.source, self.pair(child)?);
        let lookup = RowLookup::new(child, pair, columns)?;
        let are_alike = referenced.iter().zip(columns).all(|(from, to)| {
            let both = parent.columns.get(*from).zip(pair.source.columns.get(*to));
            both.is_some_and(|(from, to)| from.generated.is_none() && has_same_values(&from.ty, &to.ty))
        });
        let lookup = lookup.for_foreign_key(self.is_same_product).filter(|_| are_alike);
        lookup.ok_or_else(|| {
            format!(
                "a foreign key of {} differs from {} in type, or may compare otherwise at the destination",
                pair.source.name, parent.name
            )
        })
    }

    fn reference(&self, edge: &CascadeEdge) -> Result<ParentReference, String> {
        let (parent, child) = (edge.parent as usize, edge.child as usize);
        let (pair, above) = (self.pair(parent)?, self.edges_of(parent));
        let is_unlogged =
            edge.on_delete.is_some() && above.iter().any(|e| e.on_delete == Some(CascadeAction::Cascade));
        // The engine acts on the children of a deleted row even if another row has its value, which would hide the deletion.
        let is_unique = pair.source.keys.iter().any(|key| {
            let mut parts = key.parts.iter();
            parts.all(|part| part.column.is_some_and(|c| edge.parent_columns.contains(&c)))
        });
        if is_unlogged && !is_unique {
            return Err(format!(
                "a foreign key refers to columns of {} that are not unique",
                pair.source.name
            ));
        }
        let unlogged = is_unlogged.then(|| RowLookup::new(parent, pair, &edge.parent_columns));
        let is_updated = |column: usize| {
            let mut keys = above.iter();
            keys.any(|e| e.on_update.is_some() && e.columns.contains(&column))
        };
        let mut parts = pair.source.keys.iter().flat_map(|key| &key.parts);
        Ok(ParentReference {
            parent,
            columns: edge.parent_columns.clone(),
            children: self.children(parent, &edge.parent_columns, child, &edge.columns)?,
            on_delete: edge.on_delete.is_some(),
            on_update: edge.on_update.is_some(),
            unlogged: unlogged.transpose()?,
            is_cyclic: is_unlogged
                && self.all.components.get(&edge.child) == self.all.components.get(&edge.parent),
            is_displaceable: is_unlogged && parts.any(|part| part.column.is_some_and(is_updated)),
        })
    }

    /// Adds the deeper levels that ON UPDATE CASCADE carries a parent's values to. The rows in between may be in no copy.
    fn add_carried(&self, edge: &CascadeEdge, references: &mut Vec<ParentReference>) -> Result<(), String> {
        if edge.on_update != Some(CascadeAction::Cascade) {
            return Ok(());
        }
        let parent = edge.parent as usize;
        let first = (edge.child, edge.parent_columns.clone(), edge.columns.clone());
        let (mut seen, mut open) = (BTreeSet::from([first.clone()]), vec![first]);
        while let Some((table, origins, held)) = open.pop() {
            let referring = self.all.graph.to(table).iter();
            for next in referring.filter(|next| self.keyed.contains(&(next.child as usize))) {
                let pairs = next.parent_columns.iter().zip(&next.columns);
                let carried = pairs.filter_map(|(referenced, own)| {
                    let place = held.iter().position(|column| column == referenced)?;
                    Some((*origins.get(place)?, *own))
                });
                let (from, to): (Vec<usize>, Vec<usize>) = carried.unzip();
                if from.is_empty() || !seen.insert((next.child, from.clone(), to.clone())) {
                    continue;
                }
                references.push(ParentReference {
                    parent,
                    columns: from.clone(),
                    children: self.children(parent, &from, next.child as usize, &to)?,
                    on_delete: false,
                    on_update: true,
                    unlogged: None,
                    is_cyclic: false,
                    is_displaceable: false,
                });
                open.push((next.child, from, to));
            }
        }
        Ok(())
    }
}
