//! Derives the changes to child rows that a cascading foreign key makes when a parent row changes.

use std::sync::Arc;

use oms_core::{
    CascadeAction, CascadeEdge, CascadeGraph, LogEvent, ParentChange, Row, RowBuilder, RowChange, TablePair,
    Value,
};

use crate::ApplyError;

/// Adds to a stream of log events the foreign key actions on the direct children of changed rows. Pure.
#[derive(Debug)]
pub(crate) struct CascadeActions {
    graph: CascadeGraph,
    tables: Arc<Vec<TablePair>>,
}

impl CascadeActions {
    /// `None` where no key cascades.
    pub(crate) fn for_tables(tables: &Arc<Vec<TablePair>>) -> Option<Self> {
        let graph = CascadeGraph::of(tables);
        (!graph.is_empty()).then(|| Self {
            graph,
            tables: tables.clone(),
        })
    }

    /// The events, each change followed by one for every key that it made act. In the result `cascades` marks those, which
    /// mean what [`oms_core::RowOp::cascades`] says.
    ///
    /// # Errors
    /// [`ApplyError::PartialImage`] when an image lacks a column that a key refers to.
    pub(crate) fn add(&self, events: Vec<LogEvent>) -> Result<Vec<LogEvent>, ApplyError> {
        let mut all = Vec::with_capacity(events.len());
        let mut actions = Vec::new();
        for mut event in events {
            if let LogEvent::Row(change) = &mut event
                && std::mem::take(&mut change.cascades)
                && let Some(before) = &change.before
            {
                for edge in self.graph.to(change.table) {
                    actions.extend(self.action(edge, before, change.after.as_ref())?);
                }
            }
            all.push(event);
            all.extend(actions.drain(..).map(LogEvent::Row));
        }
        Ok(all)
    }

    fn action(
        &self,
        edge: &CascadeEdge,
        before: &Row,
        after: Option<&Row>,
    ) -> Result<Option<RowChange>, ApplyError> {
        // Compare bytes, as the engine does: a key that changes only in case is a changed key.
        let differs =
            |c: &usize| after.is_some_and(|a| !a.get(*c).is_absent() && a.cell(*c) != before.cell(*c));
        let changed: Vec<usize> = edge.parent_columns.iter().copied().filter(differs).collect();
        let change = after.map_or(ParentChange::Delete, |_| ParentChange::Update(&changed));
        let Some(action) = edge.action(change) else {
            return Ok(None);
        };
        for &column in &edge.parent_columns {
            match before.get(column) {
                // Nothing refers to NULL.
                Value::Null => return Ok(None),
                Value::Absent => {
                    let table = self.table(edge.parent)?.source.name.clone();
                    return Err(ApplyError::PartialImage { table, column });
                }
                _ => {}
            }
        }
        let after = match (action, after) {
            (CascadeAction::Cascade, None) => None,
            (CascadeAction::Cascade, Some(after)) => {
                Some(self.child_row(edge, |c| match changed.contains(&c) {
                    true => after.get(c),
                    false => Value::Absent,
                })?)
            }
            (CascadeAction::SetNull, _) => Some(self.child_row(edge, |_| Value::Null)?),
        };
        Ok(Some(RowChange {
            table: edge.child,
            before: Some(self.child_row(edge, |c| before.get(c))?),
            after,
            cascades: true,
        }))
    }

    /// A row of the child that has only the key's columns, with the values for the parent's columns.
    fn child_row<'v>(
        &self,
        edge: &CascadeEdge,
        value: impl Fn(usize) -> Value<'v>,
    ) -> Result<Row, ApplyError> {
        let child = &self.table(edge.child)?.source;
        let values = (0..child.columns.len()).map(|column| {
            let mut pairs = edge.columns.iter().zip(&edge.parent_columns);
            let referred = pairs.find(|(own, _)| **own == column);
            referred.map_or(Value::Absent, |(_, referred)| value(*referred))
        });
        RowBuilder::build(values)
            .map_err(|e| ApplyError::Protocol(format!("a foreign key's values for {}: {e}", child.name)))
    }

    fn table(&self, number: u32) -> Result<&TablePair, ApplyError> {
        let pair = self.tables.get(number as usize);
        pair.ok_or_else(|| ApplyError::Protocol(format!("a foreign key of table number {number}")))
    }
}
