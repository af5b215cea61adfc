//! SQL fragments for writing to one table, prepared once per claim.

use std::sync::Arc;

use oms_batch::TableRules;
use oms_core::{ColumnType, Failure, Key, KeyPart, Row, TableName, TablePair, TableSchema, codes};

use super::{deferral::ConstraintDeferral, impossible, value::exact_text};
use crate::{
    catalog::{Attribute, Index, RelationKind, Table},
    sql,
    types::TypeKind,
};

/// A table as a destination: with every unique index by which changes must be ordered or rows can be found.
pub(crate) fn destination_schema(table: &Table) -> TableSchema {
    // The source may identify rows by a key that is deferrable here.
    let key_columns = |index: &Index| {
        table.key_columns(&Index {
            is_deferrable: false,
            ..index.clone()
        })
    };
    let unique = table
        .indexes
        .iter()
        .filter(|&index| index.is_unique && (!index.is_deferrable || key_columns(index).is_some()));
    let keys = unique.map(|index| {
        let columns = key_columns(index);
        Key {
            name: if index.is_primary {
                "PRIMARY".to_owned()
            } else {
                index.name.clone()
            },
            primary: index.is_primary && columns.is_some(),
            // A part without a column: which rows collide is not known.
            parts: match columns {
                Some(columns) => columns
                    .into_iter()
                    .map(|at| KeyPart {
                        column: Some(at),
                        prefix: None,
                    })
                    .collect(),
                None => vec![KeyPart {
                    column: None,
                    prefix: None,
                }],
            },
        }
    });
    TableSchema {
        keys: keys.collect(),
        ..table.schema()
    }
}

/// A column that is written.
#[derive(Clone)]
pub(super) struct ColumnPlan {
    /// The column's place in the source's rows.
    pub(super) source: usize,
    from: ColumnType,
    pub(super) to: Attribute,
    /// Quoted.
    pub(super) name: String,
    /// Whether an index begins with it and serves `=` of `pg_catalog`.
    pub(super) is_indexed: bool,
    /// The COLLATE clause that the index of the row's key needs, if any.
    key_collation: String,
}

#[derive(Clone)]
pub(super) struct TablePlan {
    /// The table's place among the claim's tables.
    pub(super) number: u32,
    pub(super) source: TableName,
    pub(super) name: TableName,
    /// The table as UPDATE and DELETE FROM name it.
    pub(super) target: String,
    /// An INSERT up to its first row.
    pub(super) insert: String,
    pub(super) columns: Vec<ColumnPlan>,
    /// Places in `columns`: of the key that finds a row, and of all unique keys that are written.
    pub(super) key: Option<Vec<usize>>,
    pub(super) unique: Vec<Vec<usize>>,
    pub(super) rules: TableRules,
    /// A trigger or rule acts on replicated rows, so it must see each change in the log's order.
    pub(super) has_replica_triggers: bool,
    is_partitioned: bool,
    /// Set if changes may come in an order that the table refuses.
    pub(super) deferral: Option<Arc<ConstraintDeferral>>,
}

/// The plan of the table with this number.
pub(super) fn numbered(plans: &[TablePlan], table: u32) -> Result<&TablePlan, Failure> {
    plans
        .get(table as usize)
        .ok_or_else(|| impossible(format!("table number {table} was not announced")))
}

impl ColumnPlan {
    /// Whether the column has this text, as its type compares: through an index.
    pub(super) fn equals(&self, text: &str) -> String {
        format!(
            "{} = {}::{}",
            self.compared(),
            sql::string(text),
            self.to.ty.cast()
        )
    }

    /// The column as an operand of `=`.
    pub(super) fn compared(&self) -> String {
        // A domain over an enum has no operators of its own.
        match self.to.ty.domains.is_empty() {
            true => self.name.clone(),
            false => format!("{}::{}", self.name, self.to.ty.cast()),
        }
    }

    /// Makes an equality of this column usable by the index of the row's key.
    pub(super) fn key_condition(&self, equals: String) -> String {
        if self.key_collation.is_empty() || self.to.folds {
            return equals;
        }
        // The column's own comparison still decides which row is meant.
        format!("{equals}{} AND {equals}", self.key_collation)
    }

    /// Whether the column's values are told apart by their text. Not every type has `=`, and that of some joins values
    /// that differ.
    pub(super) fn compares_as_text(&self) -> bool {
        matches!(
            self.to.ty.kind,
            TypeKind::Text(_) | TypeKind::Array(_) | TypeKind::Point | TypeKind::PostGis
        )
    }

    /// Whether the column has this very value.
    fn is_exactly(&self, text: Option<&str>) -> String {
        let name = &self.name;
        match text {
            None if self.is_indexed => format!("{name} IS NULL"),
            // `IS NULL` is also true of a composite whose fields are NULL.
            None => format!("num_nulls({name}) = 1"),
            Some(text) if self.compares_as_text() => {
                let value = format!("{}::{}", sql::string(text), self.to.ty.cast());
                let candidates = match self.is_indexed {
                    true => self.equals(text),
                    false => format!("num_nulls({name}) = 0"),
                };
                format!("{candidates} AND concat({name}) COLLATE \"C\" = concat({value})")
            }
            Some(text) => self.equals(text),
        }
    }
}

fn is_indexed(table: &Table, column: &Attribute) -> bool {
    let leads = |index: &Index| {
        let first = index.parts.first().map(|(number, _)| *number);
        index.method == "btree" && !index.is_partial && first == Some(column.number)
    };
    column.ty.schema == "pg_catalog" && column.ty.kind.identifies() && table.indexes.iter().any(leads)
}

fn set_key_collations(columns: &mut [ColumnPlan], key: &[usize], table: &Table) {
    let numbers: Vec<i16> = key
        .iter()
        .filter_map(|at| Some(columns.get(*at)?.to.number))
        .collect();
    let Some(orders) = table.key_orders(&numbers) else {
        return;
    };

    for (at, order) in key.iter().zip(orders) {
        if let Some(column) = columns.get_mut(*at) {
            column.key_collation = order.collate_clause();
        }
    }
}

/// An INSERT up to its first row.
fn insert_into(table: &str, columns: &[ColumnPlan]) -> String {
    let names: Vec<&str> = columns.iter().map(|column| column.name.as_str()).collect();
    format!(
        "INSERT INTO {table} ({}) OVERRIDING SYSTEM VALUE VALUES ",
        names.join(", ")
    )
}

/// A literal that the server reads as the type of its column.
pub(super) fn literal(text: Option<&str>) -> String {
    text.map_or_else(|| "NULL".to_owned(), sql::string)
}

impl TablePlan {
    /// # Errors
    /// `OMS-DST-0010` when the table has lost a column of the pair.
    pub(super) fn new(number: u32, pair: &TablePair, table: &Table) -> Result<Self, Failure> {
        let name = table.name();
        let columns = pair.columns.iter().map(|at| {
            let (from, to) = (
                pair.source.columns.get(at.source),
                pair.destination.columns.get(at.destination),
            );
            let (from, wanted) = from
                .zip(to)
                .ok_or_else(|| impossible(format!("{name}: a column pair points outside")))?;
            let to = table.columns.iter().find(|column| column.name == wanted.name);
            let to = to.ok_or_else(|| {
                Failure::new(
                    codes::dst::COLUMN_MISSING,
                    format!("{name} has no column {}", wanted.name),
                )
                .about_column(&wanted.name)
            })?;
            Ok(ColumnPlan {
                source: at.source,
                from: from.ty.clone(),
                to: to.clone(),
                name: sql::identifier(&to.name),
                is_indexed: is_indexed(table, to),
                key_collation: String::new(),
            })
        });
        let mut columns: Vec<ColumnPlan> = columns.collect::<Result<_, Failure>>()?;
        if let Some(key) = &pair.key {
            set_key_collations(&mut columns, key, table);
        }

        let written = |part: &KeyPart| {
            pair.columns
                .iter()
                .position(|at| Some(at.destination) == part.column)
        };
        let unique = pair
            .destination
            .keys
            .iter()
            .filter_map(|key| key.parts.iter().map(written).collect());

        let is_partitioned = table.relation.kind == RelationKind::Partitioned;
        let mut rules = TableRules::new(pair);
        // A partition may have unique indexes of its own.
        rules.has_opaque_constraint |= is_partitioned;
        // An insert would create the row's large objects and TOAST values anew.
        rules.may_reinsert = false;

        Ok(Self {
            number,
            source: pair.source.name.clone(),
            name: name.clone(),
            target: table.own_rows(),
            insert: insert_into(&sql::table(name), &columns),
            key: pair.key.clone(),
            unique: unique.collect(),
            columns,
            rules,
            has_replica_triggers: false,
            is_partitioned,
            deferral: None,
        })
    }

    /// Makes safe mode fail at another row with one of a row's unique values, instead of deleting it.
    pub(super) fn replace_by_key_only(&mut self) {
        if let Some(key) = &self.key {
            self.unique = vec![key.clone()];
        }
    }

    /// The plan that writes a plain table with the same columns instead.
    pub(super) fn redirected(&self, table: &str) -> Self {
        Self {
            target: table.to_owned(),
            insert: insert_into(table, &self.columns),
            is_partitioned: false,
            deferral: None,
            ..self.clone()
        }
    }

    /// The schemas that have the operators of its keys, besides `pg_catalog`.
    pub(super) fn operator_schemas(&self) -> impl Iterator<Item = &str> {
        let types = self
            .unique
            .iter()
            .flatten()
            .filter_map(|at| self.columns.get(*at))
            .map(|column| &column.to.ty);
        types
            .filter(|ty| ty.schema != "pg_catalog" && !matches!(ty.kind, TypeKind::Enum(_)))
            .map(|ty| ty.schema.as_str())
    }

    /// The text of a column of a row; `None` for NULL.
    ///
    /// # Errors
    /// `OMS-DST-0008` when the column cannot hold it, `OMS-APPLY-0007` when the row lacks it.
    pub(super) fn text(&self, column: &ColumnPlan, row: &Row) -> Result<Option<String>, Failure> {
        if row.len() != self.rules.source_columns {
            let detail = format!(
                "{}: a row of {} columns where {} are defined",
                self.source,
                row.len(),
                self.rules.source_columns
            );
            return Err(Failure::new(codes::schema::DEFINITION_DIFFERS, detail));
        }
        let value = row.get(column.source);
        exact_text(&column.from, &column.to.ty.kind, value).map_err(|why| {
            let code = if value.is_absent() {
                codes::apply::PARTIAL_IMAGE
            } else {
                codes::dst::VALUE_NOT_REPRESENTABLE
            };
            Failure::new(code, format!("{}: column {}: {why}", self.name, column.to.name))
                .about_column(&column.to.name)
        })
    }

    /// The expression that an INSERT or UPDATE assigns to a column.
    pub(super) fn assigned_expression(&self, column: &ColumnPlan, row: &Row) -> Result<String, Failure> {
        let text = self.text(column, row)?;
        let value = literal(text.as_deref());
        if text.is_none() || column.to.ty.kind != TypeKind::LargeObject {
            return Ok(value);
        }
        // A new large object belongs to the current role, and applications could not read one of omsnode's.
        let table = sql::string(&sql::table(&self.name));
        let owner =
            format!("(SELECT pg_get_userbyid(relowner)::text FROM pg_class WHERE oid = {table}::regclass)");
        Ok(format!(
            "(ARRAY[set_config('role', {owner}, true), lo_from_bytea(0, {value})::text, set_config('role', 'none', true)])[2]::oid"
        ))
    }

    /// A row of an INSERT.
    pub(super) fn values(&self, row: &Row) -> Result<String, Failure> {
        let values = self
            .columns
            .iter()
            .map(|column| self.assigned_expression(column, row));
        Ok(format!(
            "({})",
            values.collect::<Result<Vec<_>, Failure>>()?.join(", ")
        ))
    }

    /// The condition for the row's values of a key; `None` if one is NULL, which collides with nothing.
    fn by_key(&self, key: &[usize], row: &Row) -> Result<Option<String>, Failure> {
        let mut parts = Vec::new();
        for column in key.iter().filter_map(|at| self.columns.get(*at)) {
            let Some(text) = self.text(column, row)? else {
                return Ok(None);
            };
            parts.push(column.key_condition(column.equals(&text)));
        }
        Ok(Some(parts.join(" AND ")))
    }

    /// The condition for the one row that a change means: by its key, or any one that is equal in all columns.
    /// `hint` is a condition for the place to try first.
    pub(super) fn row_condition(&self, row: &Row, hint: Option<&str>) -> Result<String, Failure> {
        if let Some(key) = &self.key {
            return Ok(self.by_key(key, row)?.unwrap_or_else(|| "false".to_owned()));
        }
        let parts = self
            .columns
            .iter()
            .map(|column| Ok(column.is_exactly(self.text(column, row)?.as_deref())));
        let equal = parts.collect::<Result<Vec<_>, Failure>>()?.join(" AND ");
        Ok(match hint {
            Some(hint) => self.first_rows(&[format!("{hint} AND {equal}").as_str(), equal.as_str()], 1),
            None => self.some_rows(&equal, 1),
        })
    }

    /// The condition for all rows that are in the way of this one.
    pub(super) fn collision_condition(&self, row: &Row) -> Result<String, Failure> {
        let mut keys = vec!["false".to_owned()];
        for key in &self.unique {
            keys.extend(self.by_key(key, row)?);
        }
        Ok(keys.join(" OR "))
    }

    /// The condition for at most so many of the rows that meet another.
    pub(super) fn some_rows(&self, condition: &str, rows: u64) -> String {
        self.first_rows(&[condition], rows)
    }

    /// Like [`Self::some_rows`], for several conditions. One is evaluated only if those before it give too few rows.
    fn first_rows(&self, conditions: &[&str], rows: u64) -> String {
        let place = if self.is_partitioned {
            "tableoid, ctid"
        } else {
            "ctid"
        };
        let queries: Vec<String> = conditions
            .iter()
            .map(|condition| format!("SELECT {place} FROM {} WHERE {condition}", self.target))
            .collect();
        let query = format!("{} LIMIT {rows}", queries.join(" UNION ALL "));
        match self.is_partitioned {
            true => format!("(tableoid, ctid) IN ({query})"),
            false => format!("ctid = ANY (ARRAY({query}))"),
        }
    }
}
