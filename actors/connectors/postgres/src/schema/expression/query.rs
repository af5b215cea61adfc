//! Translates queries: SELECT, set operations, ORDER BY and LIMIT.

use oms_sql::quote_identifier;
use sqlparser::ast::{
    Distinct, Expr, GroupByExpr, LimitClause, OrderByExpr, OrderByKind, Query, Select, SelectItem, SetExpr,
    SetOperator, SetQuantifier,
};

use super::{
    ReadableColumn, Translation, Translator, TypeClass, aggregates::sort_terms, class::require_equality,
    refuse,
};
use crate::schema::tokens::{literal, without_parentheses};

/// A query for the destination, and its columns.
pub(super) type TranslatedQuery = (String, Vec<ReadableColumn>);

/// The LIMIT that an OFFSET needs. OceanBase adds the two, so it is not the greatest number.
const NO_LIMIT: u64 = 1 << 62;
/// The column that numbers the rows of a group of DISTINCT ON.
const ROW_NUMBER: &str = "`_oms_row`";

pub(super) fn select_from(list: &[String], query: &str) -> String {
    format!("SELECT {} FROM ({query}) `_oms_rows`", list.join(", "))
}

fn quoted_names(columns: &[ReadableColumn]) -> Vec<String> {
    columns
        .iter()
        .map(|column| quote_identifier(&column.name))
        .collect()
}

/// The LIMIT clause with a space before it, or nothing.
fn limit(query: &Query) -> Translation<String> {
    let (limit, offset) = match &query.limit_clause {
        None => (None, None),
        Some(LimitClause::LimitOffset { limit, offset, .. }) => {
            (limit.as_ref(), offset.as_ref().map(|offset| &offset.value))
        }
        Some(LimitClause::OffsetCommaLimit { offset, limit }) => (Some(limit), Some(offset)),
    };
    let number = |expr: &Expr| {
        literal(expr)
            .and_then(|text| text.parse::<u64>().ok())
            .ok_or_else(|| "a LIMIT or OFFSET that is no constant".to_owned())
    };
    Ok(
        match (limit.map(number).transpose()?, offset.map(number).transpose()?) {
            (None, None) => String::new(),
            (Some(limit), None) => format!(" LIMIT {limit}"),
            (limit, Some(offset)) => format!(" LIMIT {} OFFSET {offset}", limit.unwrap_or(NO_LIMIT)),
        },
    )
}

/// The select list of a query while it is translated.
#[derive(Default)]
struct SelectList {
    list: Vec<String>,
    columns: Vec<ReadableColumn>,
}

impl SelectList {
    /// Adds a column. One without a name, or with that of another, is named by its position.
    fn push(&mut self, (sql, class): (String, TypeClass), name: Option<&str>, not_null: bool) {
        let is_free = |name: &&str| {
            !self
                .columns
                .iter()
                .any(|column| column.name.eq_ignore_ascii_case(name))
        };
        let name = name
            .filter(is_free)
            .map_or_else(|| format!("column{}", self.columns.len() + 1), str::to_owned);
        self.list.push(format!("{sql} AS {}", quote_identifier(&name)));
        self.columns.push(ReadableColumn {
            name,
            class,
            not_null,
        });
    }
}

impl Translator<'_> {
    /// `names` replace the names of the first columns.
    pub(super) fn query(&mut self, query: &Query, names: &[String]) -> Translation<TranslatedQuery> {
        if query.fetch.is_some() {
            return refuse("FETCH WITH TIES");
        }
        if !query.locks.is_empty() {
            return refuse("a locking clause");
        }
        let order: &[OrderByExpr] = match query.order_by.as_ref().map(|order| &order.kind) {
            Some(OrderByKind::Expressions(items)) => items.as_slice(),
            Some(OrderByKind::All(_)) => return refuse("ORDER BY ALL"),
            None => &[],
        };
        let (known, limit) = (self.common_tables.len(), limit(query)?);
        let with = match &query.with {
            Some(with) => self.with_clause(with)?,
            None => String::new(),
        };
        let rows = match query.body.as_ref() {
            SetExpr::Select(select) => self.select(select, names, order, !limit.is_empty()),
            body if order.is_empty() => self.body(body, names),
            body => self.uncorrelated(|this| this.sorted_set(body, names, order, !limit.is_empty())),
        };
        self.common_tables.truncate(known);
        rows.map(|(sql, columns)| (format!("{with}{sql}{limit}"), columns))
    }

    /// The query as a plain SELECT from a derived table.
    pub(super) fn as_derived_table(
        &mut self,
        query: &Query,
        names: &[String],
    ) -> Translation<TranslatedQuery> {
        let (sql, columns) = self.uncorrelated(|this| this.query(query, names))?;
        Ok((select_from(&quoted_names(&columns), &sql), columns))
    }

    pub(super) fn body(&mut self, body: &SetExpr, names: &[String]) -> Translation<TranslatedQuery> {
        match body {
            SetExpr::Select(select) => self.select(select, names, &[], false),
            SetExpr::Query(query) => self.as_derived_table(query, names),
            SetExpr::SetOperation {
                left,
                op,
                set_quantifier,
                right,
            } => {
                let is_all = matches!(set_quantifier, SetQuantifier::All);
                let word = match (op, is_all) {
                    (SetOperator::Union, true) => "UNION ALL",
                    (SetOperator::Union, false) => "UNION",
                    (SetOperator::Intersect, false) => "INTERSECT",
                    (SetOperator::Except, false) => "EXCEPT",
                    _ => return Err(format!("{op} ALL")),
                };
                let ((left, mut columns), (right, others)) =
                    (self.body(left, names)?, self.body(right, names)?);
                self.merge(&mut columns, &others)?;
                for column in columns.iter().filter(|_| !is_all) {
                    require_equality(column.class)?;
                }
                Ok((format!("{left} {word} {right}"), columns))
            }
            SetExpr::Values(values) => {
                let (mut selects, mut columns) = (Vec::new(), Vec::new());
                for row in &values.rows {
                    let mut outputs = SelectList::default();
                    for (at, expr) in row.content.iter().enumerate() {
                        self.output(&mut outputs, expr, names.get(at).map(String::as_str))?;
                    }
                    if selects.is_empty() {
                        columns = outputs.columns;
                    } else {
                        self.merge(&mut columns, &outputs.columns)?;
                    }
                    selects.push(format!("SELECT {}", outputs.list.join(", ")));
                }
                Ok((selects.join(" UNION ALL "), columns))
            }
            _ => refuse("a statement that is no query"),
        }
    }

    /// Makes `columns` hold the rows of `others`, too.
    fn merge(&mut self, columns: &mut [ReadableColumn], others: &[ReadableColumn]) -> Translation<()> {
        for (column, other) in columns.iter_mut().zip(others) {
            column.class = self.common(column.class, other.class)?;
            column.not_null &= other.not_null;
        }
        Ok(())
    }

    fn output(&mut self, outputs: &mut SelectList, expr: &Expr, name: Option<&str>) -> Translation<()> {
        let operand = self.expression(without_parentheses(expr))?;
        outputs.push(self.collated(operand), name, self.is_not_null(expr));
        Ok(())
    }

    /// The ORDER BY clause of a query over a derived table, whose columns at `places` are the keys.
    fn order_of_columns(
        &mut self,
        columns: &[ReadableColumn],
        places: &[usize],
        order: &[OrderByExpr],
        selects: bool,
    ) -> Translation<String> {
        let mut terms = Vec::new();
        for (place, item) in places.iter().zip(order) {
            let Some(column) = columns.get(*place) else {
                return refuse("this ORDER BY");
            };
            self.check_sort_key(column.class, selects)?;
            terms.push(sort_terms(
                &quote_identifier(&column.name),
                item,
                column.not_null,
            )?);
        }
        Ok(if terms.is_empty() {
            String::new()
        } else {
            format!(" ORDER BY {}", terms.join(", "))
        })
    }

    /// A set operation with ORDER BY, whose keys the server prints as positions.
    fn sorted_set(
        &mut self,
        body: &SetExpr,
        names: &[String],
        order: &[OrderByExpr],
        is_limited: bool,
    ) -> Translation<TranslatedQuery> {
        let (sql, columns) = self.body(body, names)?;
        let place = |item: &OrderByExpr| literal(&item.expr)?.parse::<usize>().ok()?.checked_sub(1);
        let places: Vec<usize> = order
            .iter()
            .map(|item| place(item).unwrap_or(usize::MAX))
            .collect();
        let order = self.order_of_columns(&columns, &places, order, is_limited)?;
        Ok((
            format!("{}{order}", select_from(&quoted_names(&columns), &sql)),
            columns,
        ))
    }

    fn select(
        &mut self,
        select: &Select,
        names: &[String],
        order: &[OrderByExpr],
        is_limited: bool,
    ) -> Translation<TranslatedQuery> {
        let groups: &[Expr] = match &select.group_by {
            GroupByExpr::Expressions(keys, modifiers) if modifiers.is_empty() => keys.as_slice(),
            _ => return refuse("this GROUP BY"),
        };
        // MySQL does not see that `key IS NULL` depends only on a distinct or grouped expression, so an outer query sorts.
        let is_sorted_outside = match &select.distinct {
            Some(Distinct::On(_)) => true,
            Some(Distinct::Distinct) => !order.is_empty(),
            _ => !order.is_empty() && !groups.is_empty() && self.scopes.is_empty(),
        };
        let windows = std::mem::replace(&mut self.windows, select.named_window.clone());
        let translate = |this: &mut Self| {
            this.scopes.push(Vec::new());
            let rows = this.clauses(select, names, groups, order, is_limited, is_sorted_outside);
            this.scopes.pop();
            rows
        };
        let rows = if is_sorted_outside {
            self.uncorrelated(translate)
        } else {
            translate(self)
        };
        self.windows = windows;
        rows
    }

    /// The clauses from FROM to HAVING, with a space before each.
    fn table_expression(&mut self, select: &Select, groups: &[Expr]) -> Translation<String> {
        let mut tables = Vec::new();
        for table in &select.from {
            tables.push(self.joined_tables(table)?);
        }
        let mut sql = if !tables.is_empty() {
            format!(" FROM {}", tables.join(", "))
        } else if select.selection.is_some() {
            " FROM DUAL".to_owned()
        } else {
            String::new()
        };
        if let Some(condition) = &select.selection {
            sql.push_str(&format!(" WHERE {}", self.expression(condition)?.0));
        }
        if !groups.is_empty() {
            sql.push_str(&format!(" GROUP BY {}", self.group_keys(groups)?));
        }
        if let Some(condition) = &select.having {
            let (condition, _) = self.expression(condition)?;
            // The destination finds only grouped columns there, not those of a grouped expression.
            for key in groups.iter().map(without_parentheses) {
                if self.column(key).is_err() && condition.contains(&self.expression(key)?.0) {
                    return refuse("a grouped expression in HAVING");
                }
            }
            sql.push_str(&format!(" HAVING {condition}"));
        }
        Ok(sql)
    }

    fn clauses(
        &mut self,
        select: &Select,
        names: &[String],
        groups: &[Expr],
        order: &[OrderByExpr],
        is_limited: bool,
        is_sorted_outside: bool,
    ) -> Translation<TranslatedQuery> {
        let rest = self.table_expression(select, groups)?;
        let (mut outputs, mut selected) = (SelectList::default(), Vec::<&Expr>::new());
        for (at, item) in select.projection.iter().enumerate() {
            let (expr, own_name) = match item {
                SelectItem::ExprWithAlias { expr, alias } => (expr, Some(alias)),
                SelectItem::UnnamedExpr(expr) => match expr {
                    Expr::Identifier(name) => (expr, Some(name)),
                    Expr::CompoundIdentifier(parts) => (expr, parts.last()),
                    _ => (expr, None),
                },
                _ => return refuse("a whole row as a value"),
            };
            let name = names.get(at).or(own_name.map(|name| &name.value));
            self.output(&mut outputs, expr, name.map(String::as_str))?;
            selected.push(without_parentheses(expr));
        }
        if selected.is_empty() {
            outputs.push(("1".to_owned(), TypeClass::Integer), None, true);
        }
        let columns = outputs.columns.clone();
        let mut distinct = "";
        if matches!(select.distinct, Some(Distinct::Distinct)) {
            distinct = "DISTINCT ";
            for column in &columns {
                require_equality(column.class)?;
            }
        }
        if !is_sorted_outside {
            let mut sql = format!("SELECT {distinct}{}{rest}", outputs.list.join(", "));
            if !order.is_empty() {
                sql.push_str(&format!(" ORDER BY {}", self.sort_keys(order, is_limited)?));
            }
            return Ok((sql, columns));
        }
        let mut places = Vec::new();
        for item in order {
            let place = selected
                .iter()
                .position(|expr| *expr == without_parentheses(&item.expr));
            places.push(place.unwrap_or(outputs.columns.len()));
            if place.is_none() {
                self.output(&mut outputs, &item.expr, None)?;
            }
        }
        let mut filter = String::new();
        if let Some(Distinct::On(keys)) = &select.distinct {
            let mut window = format!("PARTITION BY {}", self.group_keys(keys)?);
            let is_key = |item: &&OrderByExpr| {
                keys.iter()
                    .any(|key| without_parentheses(key) == without_parentheses(&item.expr))
            };
            let within: Vec<OrderByExpr> = order.iter().skip_while(is_key).cloned().collect();
            if !within.is_empty() {
                window.push_str(&format!(" ORDER BY {}", self.sort_keys(&within, true)?));
            }
            outputs
                .list
                .push(format!("row_number() OVER ({window}) AS {ROW_NUMBER}"));
            filter = format!(" WHERE {ROW_NUMBER} = 1");
        }
        let order = self.order_of_columns(&outputs.columns, &places, order, is_limited)?;
        let inner = format!("SELECT {distinct}{}{rest}", outputs.list.join(", "));
        Ok((
            format!("{}{filter}{order}", select_from(&quoted_names(&columns), &inner)),
            columns,
        ))
    }
}
