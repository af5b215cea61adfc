//! Translates FROM clauses and common table expressions.

use oms_sql::quote_identifier;
use sqlparser::ast::{
    JoinConstraint, JoinOperator, SetExpr, SetOperator, SetQuantifier, TableAlias, TableFactor,
    TableWithJoins, With,
};

use super::{
    Caveat, FromItem, Translation, Translator, TypeClass,
    class::require_equality,
    functions::qualified,
    query::{TranslatedQuery, select_from},
    refuse,
};

fn column_names(alias: &TableAlias) -> Vec<String> {
    alias
        .columns
        .iter()
        .map(|column| column.name.value.clone())
        .collect()
}

impl Translator<'_> {
    /// Translates joined tables and adds them to the innermost scope.
    pub(super) fn joined_tables(&mut self, tables: &TableWithJoins) -> Translation<String> {
        let first = self.scope().len();
        let mut sql = self.table(&tables.relation)?;
        for join in &tables.joins {
            let middle = self.scope().len();
            let right = self.table(&join.relation)?;
            let end = self.scope().len();
            let (word, constraint, nullable) = match &join.join_operator {
                JoinOperator::Join(on) | JoinOperator::Inner(on) => ("JOIN", on, end..end),
                JoinOperator::CrossJoin(on) => ("CROSS JOIN", on, end..end),
                JoinOperator::Left(on) | JoinOperator::LeftOuter(on) => ("LEFT JOIN", on, middle..end),
                JoinOperator::Right(on) | JoinOperator::RightOuter(on) => ("RIGHT JOIN", on, first..middle),
                _ => return refuse("FULL JOIN"),
            };
            let condition = match constraint {
                JoinConstraint::None => String::new(),
                JoinConstraint::On(condition) => format!(" ON {}", self.expression(condition)?.0),
                JoinConstraint::Using(columns) => {
                    let mut names = Vec::new();
                    for column in columns {
                        let name = qualified(column)?.table;
                        for column in self.scope()[first..].iter().flat_map(|source| &source.columns) {
                            if column.name == name {
                                require_equality(column.class)?;
                            }
                        }
                        names.push(quote_identifier(&name));
                    }
                    format!(" USING ({})", names.join(", "))
                }
                _ => return refuse("a join with an alias"),
            };
            for column in self.scope()[nullable]
                .iter_mut()
                .flat_map(|source| &mut source.columns)
            {
                column.not_null = false;
            }
            sql = format!("{sql} {word} {right}{condition}");
        }
        Ok(sql)
    }

    fn scope(&mut self) -> &mut [FromItem] {
        self.scopes.last_mut().map(Vec::as_mut_slice).unwrap_or_default()
    }

    fn table(&mut self, table: &TableFactor) -> Translation<String> {
        let (sql, source) = match table {
            TableFactor::NestedJoin {
                table_with_joins,
                alias: None,
            } => {
                return Ok(format!("({})", self.joined_tables(table_with_joins)?));
            }
            TableFactor::Table {
                name,
                alias,
                args: None,
                sample: None,
                ..
            } if alias.as_ref().is_none_or(|alias| alias.columns.is_empty()) => {
                let name = qualified(name)?;
                let (sql, columns) = if name.database.is_empty() {
                    let common = self
                        .common_tables
                        .iter()
                        .rev()
                        .find(|common| common.alias == name.table);
                    (
                        quote_identifier(&name.table),
                        common.map(|common| common.columns.clone()),
                    )
                } else {
                    (
                        name.to_string(),
                        self.environment
                            .relations
                            .get(&name)
                            .map(|columns| columns.0.clone()),
                    )
                };
                let columns = columns.ok_or_else(|| {
                    format!("{sql}, which is not at the destination as it is at the source")
                })?;
                // Always with an alias, so that the columns need not change when the table is renamed.
                let alias = alias
                    .as_ref()
                    .map_or(name.table, |alias| alias.name.value.clone());
                (sql, FromItem { alias, columns })
            }
            TableFactor::Derived {
                lateral: false,
                subquery,
                alias: Some(alias),
                ..
            } => {
                let (sql, columns) = self.uncorrelated(|this| this.query(subquery, &column_names(alias)))?;
                (
                    format!("({sql})"),
                    FromItem {
                        alias: alias.name.value.clone(),
                        columns,
                    },
                )
            }
            TableFactor::Derived { lateral: true, .. } => return refuse("LATERAL"),
            other => {
                return Err(format!(
                    "{} in FROM",
                    other.to_string().chars().take(60).collect::<String>()
                ));
            }
        };
        let sql = format!("{sql} {}", quote_identifier(&source.alias));
        if let Some(scope) = self.scopes.last_mut() {
            scope.push(source);
        }
        Ok(sql)
    }

    /// Hides the enclosing queries, which a derived table cannot read at the destination.
    pub(super) fn uncorrelated<T>(
        &mut self,
        inner: impl FnOnce(&mut Self) -> Translation<T>,
    ) -> Translation<T> {
        let scopes = std::mem::take(&mut self.scopes);
        let translated = inner(self);
        self.scopes = scopes;
        translated
    }

    /// Translates a WITH clause, with a trailing space, and makes its tables known.
    pub(super) fn with_clause(&mut self, with: &With) -> Translation<String> {
        // MariaDB does not find the outer tables from there.
        if !self.common_tables.is_empty() {
            return refuse("WITH within WITH");
        }
        let mut definitions = Vec::new();
        for table in &with.cte_tables {
            let (alias, names) = (&table.alias.name.value, column_names(&table.alias));
            let mut rows = self.uncorrelated(|this| this.query(&table.query, &names));
            let query = &table.query;
            let is_plain = query.with.is_none()
                && query.order_by.is_none()
                && query.limit_clause.is_none()
                && query.fetch.is_none();
            // A CTE is recursive if it cannot be translated without itself.
            if rows.is_err() && with.recursive && is_plain {
                rows = self.uncorrelated(|this| this.recursion(alias, &table.query.body, &names));
            }
            let (sql, columns) = rows?;
            definitions.push(format!("{} AS ({sql})", quote_identifier(alias)));
            self.common_tables.push(FromItem {
                alias: alias.clone(),
                columns,
            });
        }
        Ok(format!(
            "WITH {}{} ",
            if with.recursive { "RECURSIVE " } else { "" },
            definitions.join(", ")
        ))
    }

    fn recursion(&mut self, alias: &str, body: &SetExpr, names: &[String]) -> Translation<TranslatedQuery> {
        let SetExpr::SetOperation {
            left,
            op: SetOperator::Union,
            set_quantifier,
            right,
        } = body
        else {
            return self
                .body(body, names)
                .and_then(|_| refuse("this recursive query"));
        };
        let (first, mut columns) = self.body(left, names)?;
        // The destination takes the types from the first part alone, however narrow its values.
        let mut widened = Vec::new();
        for column in &mut columns {
            let name = quote_identifier(&column.name);
            let operand = match column.class {
                TypeClass::Integer | TypeClass::Sum => {
                    (format!("cast({name} AS decimal(40, 0))"), column.class)
                }
                TypeClass::Decimal => (format!("cast({name} AS decimal(65, 30))"), column.class),
                TypeClass::Float => (format!("1e0 * {name}"), column.class),
                TypeClass::Timestamp | TypeClass::Instant => {
                    (format!("cast({name} AS datetime(6))"), column.class)
                }
                TypeClass::Text | TypeClass::SessionText | TypeClass::Uuid | TypeClass::Enum => {
                    (format!("cast({name} AS char(4000))"), TypeClass::SessionText)
                }
                TypeClass::Boolean | TypeClass::Date => (name.clone(), column.class),
                _ => return refuse("a recursive query with a column of this type"),
            };
            widened.push(format!("{} AS {name}", self.collated(operand).0));
            column.not_null = false;
        }
        self.common_tables.push(FromItem {
            alias: alias.to_owned(),
            columns: columns.clone(),
        });
        let next = match right.as_ref() {
            SetExpr::Select(_) => self.body(right, names),
            _ => refuse("this recursive query"),
        };
        self.common_tables.pop();
        self.caveats.insert(Caveat::Recursion);
        if !matches!(set_quantifier, SetQuantifier::All) {
            return refuse("a recursive query with UNION instead of UNION ALL");
        }
        Ok((
            format!("{} UNION ALL {}", select_from(&widened, &first), next?.0),
            columns,
        ))
    }
}
