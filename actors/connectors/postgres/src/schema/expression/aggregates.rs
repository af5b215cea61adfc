//! Translates aggregates, window functions and sort keys.

use oms_core::TableName;
use sqlparser::ast::{
    DuplicateTreatment, Expr, Function, FunctionArgumentClause, FunctionArguments, NamedWindowExpr,
    OrderByExpr, OrderBySort, WindowFrameBound, WindowFrameUnits, WindowSpec, WindowType,
};

use super::{Caveat, Operand, Translation, Translator, TypeClass, class::require_equality, refuse, string};
use crate::schema::tokens::{literal, without_parentheses};

const AGGREGATES: [&str; 9] = [
    "count",
    "sum",
    "avg",
    "min",
    "max",
    "bool_and",
    "every",
    "bool_or",
    "string_agg",
];

/// A key of GROUP BY or ORDER BY; the destination takes a number there for a position.
pub(super) fn key(sql: String) -> String {
    if sql.trim_matches(['(', ')']).parse::<i64>().is_ok() {
        "''".to_owned()
    } else {
        sql
    }
}

/// The terms that sort as `item` does. NULL is the greatest value in PostgreSQL and the least at the destination.
pub(super) fn sort_terms(sql: &str, item: &OrderByExpr, not_null: bool) -> Translation<String> {
    let is_descending = match &item.options.sort {
        None | Some(OrderBySort::Asc) => false,
        Some(OrderBySort::Desc) => true,
        Some(OrderBySort::Using(_)) => return refuse("ORDER BY with USING"),
    };
    let direction = if is_descending { " DESC" } else { "" };
    Ok(
        if not_null || item.options.nulls_first.unwrap_or(is_descending) != is_descending {
            format!("{sql}{direction}")
        } else {
            format!("({sql} IS NULL){direction}, {sql}{direction}")
        },
    )
}

fn frame_bound(bound: &WindowFrameBound, is_rows: bool) -> Translation<String> {
    let (offset, side) = match bound {
        WindowFrameBound::CurrentRow => return Ok("CURRENT ROW".to_owned()),
        WindowFrameBound::Preceding(offset) => (offset, "PRECEDING"),
        WindowFrameBound::Following(offset) => (offset, "FOLLOWING"),
    };
    let Some(offset) = offset else {
        return Ok(format!("UNBOUNDED {side}"));
    };
    match literal(offset).and_then(|text| text.parse::<u64>().ok()) {
        Some(rows) if is_rows => Ok(format!("{rows} {side}")),
        _ => refuse("a window frame with a distance other than a number of rows"),
    }
}

impl Translator<'_> {
    /// Checks the class of a sort key. `selects`: the order decides which values or rows result, not only their sequence.
    pub(super) fn check_sort_key(&mut self, class: TypeClass, selects: bool) -> Translation<()> {
        if class.is_text() && !selects && !self.environment.sorts_by_code_point {
            self.caveats.insert(Caveat::TextOrder);
            return Ok(());
        }
        self.require_order(class)
    }

    pub(super) fn is_not_null(&self, expr: &Expr) -> bool {
        let expr = without_parentheses(expr);
        matches!(expr, Expr::Identifier(_) | Expr::CompoundIdentifier(_))
            && self.column(expr).is_ok_and(|(_, column)| column.not_null)
    }

    pub(super) fn sort_keys(&mut self, items: &[OrderByExpr], selects: bool) -> Translation<String> {
        let mut terms = Vec::new();
        for item in items {
            let operand = self.expression(&item.expr)?;
            let (sql, class) = self.collated(operand);
            self.check_sort_key(class, selects)?;
            terms.push(sort_terms(&key(sql), item, self.is_not_null(&item.expr))?);
        }
        Ok(terms.join(", "))
    }

    /// The keys of GROUP BY, PARTITION BY or DISTINCT ON.
    pub(super) fn group_keys(&mut self, keys: &[Expr]) -> Translation<String> {
        let mut terms = Vec::new();
        for expr in keys {
            let operand = self.expression(without_parentheses(expr))?;
            let (sql, class) = self.collated(operand);
            require_equality(class)?;
            terms.push(key(sql));
        }
        Ok(terms.join(", "))
    }

    fn window(&mut self, window: &WindowType) -> Translation<String> {
        let spec: WindowSpec = match window {
            WindowType::WindowSpec(spec) => spec.clone(),
            WindowType::NamedWindow(name) => match self
                .windows
                .iter()
                .find(|named| named.0.value == name.value)
                .map(|named| &named.1)
            {
                Some(NamedWindowExpr::WindowSpec(spec)) => spec.clone(),
                _ => return Err(format!("the window {name}")),
            },
        };
        if spec.window_name.is_some() {
            return refuse("a window that extends another");
        }
        let mut clauses = Vec::new();
        if !spec.partition_by.is_empty() {
            clauses.push(format!("PARTITION BY {}", self.group_keys(&spec.partition_by)?));
        }
        if !spec.order_by.is_empty() {
            clauses.push(format!("ORDER BY {}", self.sort_keys(&spec.order_by, true)?));
        }
        if let Some(frame) = &spec.window_frame {
            let (units, is_rows) = match frame.units {
                WindowFrameUnits::Rows => ("ROWS", true),
                WindowFrameUnits::Range => ("RANGE", false),
                WindowFrameUnits::Groups => return refuse("a window frame of GROUPS"),
            };
            let start = frame_bound(&frame.start_bound, is_rows)?;
            let end = frame_bound(
                frame.end_bound.as_ref().unwrap_or(&WindowFrameBound::CurrentRow),
                is_rows,
            )?;
            clauses.push(format!("{units} BETWEEN {start} AND {end}"));
        }
        Ok(format!(" OVER ({})", clauses.join(" ")))
    }

    /// A call of an aggregate or a window function. `None`: the function is neither.
    pub(super) fn aggregate(
        &mut self,
        function: &Function,
        name: &TableName,
        arguments: &[&Expr],
    ) -> Translation<Option<Operand>> {
        let mut separator = self.environment.concatenations.get(name).cloned();
        let built_in = if name.database.is_empty() {
            name.table.as_str()
        } else {
            ""
        };
        let unknown = || format!("the function {} with these arguments", name.table);
        if separator.is_none() && !AGGREGATES.contains(&built_in) {
            return match &function.over {
                Some(window) => self
                    .window_function(built_in, arguments, window)?
                    .map(Some)
                    .ok_or_else(unknown),
                None => Ok(None),
            };
        }
        let (mut distinct, mut order) = ("", String::new());
        if let FunctionArguments::List(list) = &function.args {
            if matches!(list.duplicate_treatment, Some(DuplicateTreatment::Distinct)) {
                distinct = "DISTINCT ";
            }
            for clause in &list.clauses {
                let FunctionArgumentClause::OrderBy(items) = clause else {
                    return Err(unknown());
                };
                order = format!(" ORDER BY {}", self.sort_keys(items, false)?);
            }
        }
        let (mut sql, class) = match arguments.first() {
            Some(argument) => {
                let operand = self.expression(argument)?;
                self.collated(operand)
            }
            None if function.filter.is_some() => ("1".to_owned(), TypeClass::Integer),
            None => ("*".to_owned(), TypeClass::Integer),
        };
        if !distinct.is_empty() {
            require_equality(class)?;
        }
        if let Some(filter) = &function.filter {
            sql = format!("(CASE WHEN {} THEN {sql} END)", self.expression(filter)?.0);
        }
        if let ("string_agg", [_, given]) = (built_in, arguments) {
            separator = literal(given);
        }
        let over = match &function.over {
            Some(window) => self.window(window)?,
            None => String::new(),
        };
        let (call, class) = match (built_in, separator) {
            (_, Some(separator)) if class.is_text() && over.is_empty() => {
                self.caveats.insert(Caveat::Concatenation);
                (
                    format!(
                        "group_concat({distinct}{sql}{order} SEPARATOR {})",
                        string(&separator)
                    ),
                    class,
                )
            }
            ("count", _) => (format!("count({distinct}{sql})"), TypeClass::Integer),
            ("sum", _) if class == TypeClass::Integer => (format!("sum({distinct}{sql})"), TypeClass::Sum),
            ("sum", _) if class.is_number() => (format!("sum({distinct}{sql})"), class),
            ("avg", _) if class == TypeClass::Float => (format!("avg({distinct}1e0 * {sql})"), class),
            ("avg", _) if class.is_exact() => (
                format!("avg({distinct}{})", self.dividend(&sql)?),
                TypeClass::Decimal,
            ),
            ("min" | "max", _) => {
                self.require_order(class)?;
                (format!("{built_in}({sql})"), class)
            }
            ("bool_and" | "every", _) => (format!("min({sql})"), class),
            ("bool_or", _) => (format!("max({sql})"), class),
            _ => return Err(unknown()),
        };
        Ok(Some((format!("{call}{over}"), class)))
    }

    fn window_function(
        &mut self,
        name: &str,
        arguments: &[&Expr],
        window: &WindowType,
    ) -> Translation<Option<Operand>> {
        let over = self.window(window)?;
        let count = |expr: &Expr| literal(expr).and_then(|text| text.parse::<u32>().ok());
        // MariaDB wants an order and no frame for all but `row_number` and the values of a frame.
        let is_ordered = over.contains("ORDER BY ") && !over.contains(" BETWEEN ");
        // Ranks are unsigned at the destination, so that a difference could overflow.
        let rank = |call: String| (format!("cast({call}{over} AS signed)"), TypeClass::Integer);
        Ok(match (name, arguments) {
            ("row_number", []) if !over.contains(" BETWEEN ") => Some(rank("row_number()".to_owned())),
            ("rank" | "dense_rank", []) if is_ordered => Some(rank(format!("{name}()"))),
            ("ntile", [groups]) if is_ordered => count(groups).map(|groups| rank(format!("ntile({groups})"))),
            ("first_value" | "last_value", [value]) => {
                let (sql, class) = self.expression(value)?;
                Some((format!("{name}({sql}){over}"), class))
            }
            ("lag" | "lead", [value, rest @ ..]) if is_ordered && rest.len() <= 1 => {
                let (sql, class) = self.expression(value)?;
                let distance = rest.first().map_or(Some(1), |distance| count(distance));
                distance.map(|distance| (format!("{name}({sql}, {distance}){over}"), class))
            }
            _ => None,
        })
    }
}
