//! Builds the statements of an action that needs no read, so that they share a round trip with the batch. Pure.

use oms_core::{CascadeAction, ColumnType, Failure, codes};
use oms_sql::quote_identifier;

use super::{action::ReferentialAction, plan::column_of};
use crate::sink::{
    dialect::Dialect,
    encoding::{join::fits_in_hint, plan::TablePlans},
};

/// Most paths from an action's table to its descendants. Beyond that, reading finds out sooner which have no rows.
const MAX_PATHS: usize = 24;

/// `ER_CANT_UPDATE_USED_TABLE_IN_SF_OR_TRG`, since a trigger cannot write a table that its statement reads; `ER_PARSE_ERROR` and
/// `ER_NOT_SUPPORTED_YET`.
const JOIN_REFUSALS: [u16; 3] = [1442, 1064, 1235];

/// A transient failure in place of one that a join may have caused.
pub(super) fn join_refusal(failure: &Failure) -> Option<Failure> {
    let is_refusal = JOIN_REFUSALS
        .iter()
        .any(|number| failure.is_server_error(*number));
    is_refusal.then(|| {
        let message = format!(
            "{}; the transaction is applied again without joins",
            failure.detail()
        );
        Failure::new(codes::dst::TRANSIENT, message).with_fields_of(failure)
    })
}

/// The statements of the action and of all that follow from it, in order. `None`: rows must be read first.
pub(super) fn statements(
    plans: &TablePlans,
    dialect: &dyn Dialect,
    action: &ReferentialAction,
    may_join: bool,
) -> Result<Option<Vec<Vec<u8>>>, Failure> {
    if !plans.cascades.variants(action.table).is_empty() {
        return Ok(None);
    }

    let mut action = action.clone();
    if let Some(length) = dialect.padded_key_count(action.keys.len())
        && let Some(last) = action.keys.last().cloned()
    {
        action.keys.resize(length.max(action.keys.len()), last);
    }

    let mut statements = Vec::new();
    if !action.triggered(&plans.cascades).is_empty() {
        let Some(condition) = delete_condition(plans, &action).filter(|_| may_join) else {
            return Ok(None);
        };
        let from = &plans.get(action.table)?.target;
        if delete_descendants(plans, dialect, &[action.table], from, &condition, &mut statements).is_none() {
            return Ok(None);
        }
    }
    statements.push(action.statement(plans)?);
    Ok(Some(statements))
}

/// A column with its table, if it is an integer at both ends. A join compares only those as the source does.
fn integer_column(plans: &TablePlans, table: u32, column: usize) -> Option<Vec<u8>> {
    let column = column_of(plans, table, column).ok()?;
    let is_integer = |ty: &ColumnType| matches!(ty, ColumnType::Integer { .. });
    let name = [plans.get(table).ok()?.target.as_slice(), b".", &column.name].concat();
    (is_integer(&column.from) && is_integer(&column.to)).then_some(name)
}

/// The condition that finds the rows of a deleting action within a join.
fn delete_condition(plans: &TablePlans, action: &ReferentialAction) -> Option<Vec<u8>> {
    let ([column], None) = (action.columns.as_slice(), &action.set) else {
        return None;
    };
    let name = integer_column(plans, action.table, *column)?;
    let keys: Option<Vec<&[u8]>> = action.keys.iter().map(|key| key.first()?.as_deref()).collect();
    Some([name.as_slice(), b" IN(", &keys?.join(&b','), b")"].concat())
}

/// Adds a DELETE for each path that continues this one, children before their parents. `None`: a join cannot express one.
fn delete_descendants(
    plans: &TablePlans,
    dialect: &dyn Dialect,
    path: &[u32],
    from: &[u8],
    condition: &[u8],
    statements: &mut Vec<Vec<u8>>,
) -> Option<()> {
    let edges = plans.cascades.rules.graph.to(*path.last()?);
    for edge in edges.iter().filter(|edge| edge.on_delete.is_some()) {
        let child = plans.get(edge.child).ok()?;
        // A table name that is joined already means a cycle, or may be ambiguous to the server.
        let is_joined = |table: &u32| {
            plans
                .get(*table)
                .is_ok_and(|plan| plan.name.table.eq_ignore_ascii_case(&child.name.table))
        };
        if edge.on_delete != Some(CascadeAction::Cascade)
            || !child.transactional
            || path.iter().any(is_joined)
            || path.len() + statements.len() > MAX_PATHS
        {
            return None;
        }

        let mut equal = Vec::new();
        for (own, referred) in edge.columns.iter().zip(&edge.parent_columns) {
            let sides = [
                integer_column(plans, edge.child, *own)?,
                integer_column(plans, edge.parent, *referred)?,
            ];
            equal.push(sides.join(&b'='));
        }

        // The order is fixed, because stale statistics could make the server scan the child.
        let equal = equal.join(b" AND ".as_slice());
        let join = dialect.ordered_join().as_bytes();
        let from = [from, join, &child.target, b" ON ", &equal].concat();
        let path = [path, &[edge.child]].concat();
        delete_descendants(plans, dialect, &path, &from, condition, statements)?;

        let joined = path.iter().skip(1).filter_map(|table| plans.get(*table).ok());
        let names = joined.map(|plan| quote_identifier(&plan.name.table));
        let hint = dialect.index_join_hint(&Vec::from_iter(names.filter(|name| fits_in_hint(name))));
        statements.push(
            [
                b"DELETE ",
                hint.as_bytes(),
                &child.target,
                b" FROM ",
                &from,
                b" WHERE ",
                condition,
            ]
            .concat(),
        );
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sink::{
        MysqlDialect,
        cascade::tests::{action, plans},
    };

    fn delete_statements(keys: &[(u32, CascadeAction)]) -> Option<Vec<String>> {
        let plans = plans(keys);
        let action = ReferentialAction::from_op(&action(1, 7, CascadeAction::Cascade), &plans).unwrap();
        let all = statements(&plans, &MysqlDialect, &action, true).unwrap()?;
        let text = |sql: Vec<u8>| String::from_utf8(sql).unwrap().replace('`', "");
        Some(all.into_iter().map(text).collect())
    }

    #[test]
    fn descendants_are_deleted_by_joins_before_their_parents() {
        use CascadeAction::{Cascade, SetNull};
        let join = "d.t1 STRAIGHT_JOIN d.t2 ON d.t2.parent=d.t1.id";
        assert_eq!(
            delete_statements(&[(0, Cascade), (1, Cascade), (2, Cascade)]).unwrap(),
            [
                format!(
                    "DELETE d.t3 FROM {join} STRAIGHT_JOIN d.t3 ON d.t3.parent=d.t2.id WHERE d.t1.parent IN(7)"
                ),
                format!("DELETE d.t2 FROM {join} WHERE d.t1.parent IN(7)"),
                "DELETE FROM d.t1 WHERE parent IN(7)".to_owned(),
            ]
        );
        assert_eq!(
            delete_statements(&[(1, Cascade)]),
            None,
            "a table that refers to itself"
        );
        assert_eq!(delete_statements(&[(0, Cascade), (1, SetNull)]), None);
    }

    #[test]
    fn a_refused_join_leads_to_a_retry_without_joins() {
        let failure =
            |number: u16| Failure::new(codes::dst::STATEMENT_FAILED, "").with_server_error(number, "");
        for number in [1442, 1064, 1235] {
            assert!(join_refusal(&failure(number)).unwrap().is_transient());
        }
        assert!(join_refusal(&failure(1062)).is_none());

        let plans = plans(&[(0, CascadeAction::Cascade), (1, CascadeAction::Cascade)]);
        for (table, needs_read) in [(1, true), (2, false)] {
            let action =
                ReferentialAction::from_op(&action(table, 7, CascadeAction::Cascade), &plans).unwrap();
            let all = statements(&plans, &MysqlDialect, &action, false).unwrap();
            assert_eq!(all.is_none(), needs_read);
        }
    }
}
