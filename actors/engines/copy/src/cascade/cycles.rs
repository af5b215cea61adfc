//! Finds the tables that refer to each other through cascading foreign keys. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{CascadeEdge, CascadeGraph};

/// Labels the strongly connected components (Kosaraju's algorithm): a foreign key is in a cycle if both tables have one label.
pub(super) fn components(
    graph: &CascadeGraph,
    by_child: &BTreeMap<u32, Vec<CascadeEdge>>,
) -> BTreeMap<u32, u32> {
    let mut labels = BTreeMap::new();
    for root in post_order(graph).into_iter().rev() {
        let mut open = vec![root];
        while let Some(table) = open.pop() {
            if labels.contains_key(&table) {
                continue;
            }
            labels.insert(table, root);
            open.extend(by_child.get(&table).into_iter().flatten().map(|edge| edge.parent));
        }
    }
    labels
}

/// The tables in the order in which a depth-first search leaves them.
fn post_order(graph: &CascadeGraph) -> Vec<u32> {
    let mut order = Vec::new();
    let mut visited = BTreeSet::new();
    let mut open: Vec<(u32, bool)> = graph.edges().map(|edge| (edge.parent, false)).collect();

    while let Some((table, is_leaving)) = open.pop() {
        if is_leaving {
            order.push(table);
        } else if visited.insert(table) {
            open.push((table, true));
            open.extend(graph.to(table).iter().map(|edge| (edge.child, false)));
        }
    }
    order
}
