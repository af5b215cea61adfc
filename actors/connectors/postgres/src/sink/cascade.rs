//! Performs the foreign key actions that the source does not log ([`RowOp::cascades`]).

use oms_core::{CascadeAction, CascadeEdge, Failure, Row, RowOp};

use super::{
    claim::ClaimContext,
    impossible,
    plan::{ColumnPlan, TablePlan, literal},
};
use crate::connection::Session;

/// Texts by the place of their column in the source's rows; `None` is NULL.
type ColumnTexts = Vec<(usize, Option<String>)>;

/// All rows of a table with some values are deleted, or get others.
struct ReferentialAction {
    table: u32,
    having: ColumnTexts,
    /// `None`: they are deleted.
    setting: Option<ColumnTexts>,
}

fn column(plan: &TablePlan, source: usize) -> Result<&ColumnPlan, Failure> {
    let found = plan.columns.iter().find(|column| column.source == source);
    found.ok_or_else(|| impossible(format!("{}: a column of a foreign key is not written", plan.name)))
}

fn present_columns(plan: &TablePlan, row: &Row) -> Result<ColumnTexts, Failure> {
    let present = plan
        .columns
        .iter()
        .filter(|column| !row.get(column.source).is_absent());
    present
        .map(|column| Ok((column.source, plan.text(column, row)?)))
        .collect()
}

/// Carries out an action and all that follow from it.
pub(super) async fn execute_action(
    session: &Session,
    claimed: &ClaimContext,
    op: &RowOp,
) -> Result<(), Failure> {
    let plan = claimed.plan(op.table)?;
    let having = op
        .before
        .as_ref()
        .map(|row| present_columns(plan, row))
        .transpose()?;
    let mut due = vec![ReferentialAction {
        table: op.table,
        having: having
            .filter(|cells| !cells.is_empty())
            .ok_or_else(|| impossible("an action without values"))?,
        setting: op
            .after
            .as_ref()
            .map(|row| present_columns(plan, row))
            .transpose()?,
    }];
    while let Some(action) = due.pop() {
        let plan = claimed.plan(action.table)?;
        let parts = action.having.iter().map(|(at, text)| match text {
            Some(text) => Ok(column(plan, *at)?.equals(text)),
            None => Ok("false".to_owned()),
        });
        let condition = parts.collect::<Result<Vec<_>, Failure>>()?.join(" AND ");
        for edge in claimed.cascades.to(action.table) {
            due.extend(dependent_action(session, plan, &condition, &action, edge).await?);
        }
        let statement = match &action.setting {
            None => format!("DELETE FROM {} WHERE {condition}", plan.target),
            Some(cells) => {
                let set = cells.iter().map(|(at, text)| {
                    Ok(format!(
                        "{} = {}",
                        column(plan, *at)?.name,
                        literal(text.as_deref())
                    ))
                });
                let set = set.collect::<Result<Vec<_>, Failure>>()?;
                format!("UPDATE {} SET {} WHERE {condition}", plan.target, set.join(", "))
            }
        };
        session
            .execute(&statement)
            .await
            .map_err(|failure| failure.context(&plan.name))?;
    }
    Ok(())
}

/// The action of a foreign key that refers to the rows of another action. Computed before they change.
async fn dependent_action(
    session: &Session,
    plan: &TablePlan,
    condition: &str,
    action: &ReferentialAction,
    edge: &CascadeEdge,
) -> Result<Vec<ReferentialAction>, Failure> {
    // The child's columns that follow an update of the parent's, with their new values.
    let moved = action.setting.as_ref().map(|cells| {
        let pairs = edge.columns.iter().zip(&edge.parent_columns);
        let moved = pairs
            .filter_map(|(own, parent)| Some((*own, cells.iter().find(|(at, _)| at == parent)?.1.clone())));
        moved.collect::<ColumnTexts>()
    });
    let setting = match (
        if moved.is_some() {
            edge.on_update
        } else {
            edge.on_delete
        },
        &moved,
    ) {
        (None, _) => return Ok(Vec::new()),
        (_, Some(moved)) if moved.is_empty() => return Ok(Vec::new()),
        (Some(CascadeAction::SetNull), _) => Some(edge.columns.iter().map(|at| (*at, None)).collect()),
        (Some(CascadeAction::Cascade), moved) => moved.clone(),
    };
    let referred = edge
        .parent_columns
        .iter()
        .map(|at| Ok(format!("{}::text", column(plan, *at)?.name)));
    let referred = referred.collect::<Result<Vec<_>, Failure>>()?.join(", ");
    let query = format!(
        "SELECT DISTINCT {referred} FROM {} WHERE {condition}",
        plan.target
    );
    let mut actions = Vec::new();
    for row in &session.rows(&query, &[]).await? {
        let values = edge
            .columns
            .iter()
            .enumerate()
            .map(|(place, at)| Ok((*at, session.get(row, place)?)));
        let having: ColumnTexts = values.collect::<Result<_, Failure>>()?;
        let stays = moved
            .as_ref()
            .is_some_and(|moved| moved.iter().all(|cell| having.contains(cell)));
        if !stays && having.iter().all(|(_, text)| text.is_some()) {
            actions.push(ReferentialAction {
                table: edge.child,
                having,
                setting: setting.clone(),
            });
        }
    }
    Ok(actions)
}
