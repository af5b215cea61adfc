//! Pairs a source table and its columns with the destination table and its columns.

use std::sync::Arc;

use oms_types::codes;

use crate::{ColumnType, Failure, Key, TableSchema};

/// A source table, its destination table, and which column goes where.
///
/// Generated columns of the destination are not among the pairs: the server computes them.
#[derive(Clone, Debug)]
pub struct TablePair {
    /// Definition at the source.
    pub source: Arc<TableSchema>,
    /// Definition at the destination.
    pub destination: Arc<TableSchema>,
    /// The columns that are written, in the order of the destination.
    pub columns: Vec<ColumnPair>,
    /// Pairs that identify a row on both sides, as indexes into `columns`. `None`: the table has no
    /// key; rows are a multiset and are found by all of their columns.
    ///
    /// They are a unique key at both sides, but need not be the [row key](TableSchema::row_key) of either.
    pub key: Option<Vec<usize>>,
    /// The destination may get DDL before the rows that precede it have arrived, as in a replication group.
    pub is_redefinable: bool,
    /// The destination's columns to which an insert that lacks them gives something other than their present default.
    pub filled: Vec<FilledColumn>,
}

/// The value of a column in rows that were written before it was added.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FilledColumn {
    /// Index into the destination's columns.
    pub column: usize,
    /// An SQL expression; `None`: the implicit default of the column's type.
    pub value: Option<String>,
}

/// A source column and its destination column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ColumnPair {
    /// Index into the source's columns.
    pub source: usize,
    /// Index into the destination's columns.
    pub destination: usize,
}

impl TablePair {
    /// Pairs columns by name.
    ///
    /// Every source column that is not generated must exist at the destination; a source column
    /// that is generated is written only if the destination's is not generated. The key is the
    /// source's row key if the destination has a unique key over the same columns, or else another
    /// NOT NULL unique key that both have; a source table without a key has none.
    ///
    /// # Errors
    /// `OMS-DST-0010` names the missing columns; `OMS-SCHEMA-0005` tables that have no such
    /// key in common.
    pub fn by_name(source: Arc<TableSchema>, destination: Arc<TableSchema>) -> Result<Self, Failure> {
        Self::by_name_without(source, destination, &[])
    }

    /// As [`TablePair::by_name`], but source columns of these names may be missing at the destination. Their values go
    /// nowhere.
    ///
    /// # Errors
    /// As [`TablePair::by_name`].
    pub fn by_name_without(
        source: Arc<TableSchema>,
        destination: Arc<TableSchema>,
        left_out: &[String],
    ) -> Result<Self, Failure> {
        let mut columns = Vec::new();
        for (index, column) in destination.columns.iter().enumerate() {
            if column.generated.is_some() {
                continue;
            }
            if let Some(from) = source.column_index(&column.name) {
                columns.push(ColumnPair {
                    source: from,
                    destination: index,
                });
            }
        }
        let missing: Vec<_> = source
            .columns
            .iter()
            .filter(|c| c.generated.is_none() && destination.column_index(&c.name).is_none())
            .filter(|c| !left_out.contains(&c.name))
            .map(|c| c.name.as_str())
            .collect();
        if !missing.is_empty() {
            return Err(Failure::new(
                codes::dst::COLUMN_MISSING,
                format!("{} has no column {}", destination.name, missing.join(", ")),
            )
            .about_column(if let [only] = missing[..] { only } else { "" })
            .of_table(&source.name));
        }
        let key = source
            .row_key_columns()
            .map(|row_key| common_key(&source, &destination, &columns, &row_key))
            .transpose()?;
        Ok(Self {
            source,
            destination,
            columns,
            key,
            is_redefinable: false,
            filled: Vec::new(),
        })
    }

    /// Pairs the destination table with itself, without its foreign keys, so that a row that was read there finds itself.
    ///
    /// # Errors
    /// As [`TablePair::by_name`].
    pub fn destination_with_itself(&self) -> Result<Self, Failure> {
        let table = Arc::new(TableSchema {
            cascades: Vec::new(),
            ..TableSchema::clone(&self.destination)
        });
        Self::by_name(table.clone(), table)
    }

    /// Whether both share their schemas and pair them alike. The schemas' contents are not compared.
    pub fn is_clone_of(&self, other: &Self) -> bool {
        let Self {
            source,
            destination,
            columns,
            key,
            is_redefinable,
            filled,
        } = self;
        Arc::ptr_eq(source, &other.source)
            && Arc::ptr_eq(destination, &other.destination)
            && *columns == other.columns
            && *key == other.key
            && *is_redefinable == other.is_redefinable
            && *filled == other.filled
    }

    /// Whether rows are identified as the source's own table identifies them.
    pub fn uses_source_row_key(&self) -> bool {
        self.source_key() == self.source.row_key_columns()
    }

    /// Source column indexes of the key.
    pub fn source_key(&self) -> Option<Vec<usize>> {
        self.key.as_ref().map(|key| {
            key.iter()
                .filter_map(|i| self.columns.get(*i))
                .map(|pair| pair.source)
                .collect()
        })
    }
}

/// Chooses the key that identifies rows at both sides, as indexes into `columns`.
fn common_key(
    source: &TableSchema,
    destination: &TableSchema,
    columns: &[ColumnPair],
    row_key: &[usize],
) -> Result<Vec<usize>, Failure> {
    let at_destination = |key: &[usize]| {
        let place = |column: &usize| columns.iter().position(|pair| pair.source == *column);
        let places: Vec<usize> = key.iter().map(place).collect::<Option<_>>()?;
        let wanted: Vec<usize> = places.iter().map(|place| columns[*place].destination).collect();

        let mut keys = destination.keys.iter().filter_map(whole_columns);
        keys.any(|key| key.len() == wanted.len() && wanted.iter().all(|column| key.contains(column)))
            .then_some(places)
    };
    if let Some(key) = at_destination(row_key) {
        return Ok(key);
    }

    // Every log has the old values of the row key, so a part of it comes first. PostgreSQL logs no others by default.
    let (within, outside): (Vec<_>, Vec<_>) = source
        .keys
        .iter()
        .filter_map(whole_columns)
        .partition(|key| key.iter().all(|column| row_key.contains(column)));
    let outside = outside.into_iter().filter(|_| source.engine != "PostgreSQL");

    let identifies = |place: &usize| {
        let pair = columns[*place];
        can_identify(source, pair.source) && can_identify(destination, pair.destination)
    };
    within
        .into_iter()
        .chain(outside)
        .filter_map(|key| at_destination(&key))
        .find(|key| key.iter().all(identifies))
        .ok_or_else(|| {
            let names = row_key.iter().filter_map(|column| source.columns.get(*column));
            let names: Vec<_> = names.map(|column| format!("`{}`", column.name)).collect();
            let detail = format!(
                "{} has no unique key over the columns of the key of {} ({}), and no other NOT NULL unique key of that \
                 table can identify its rows",
                destination.name,
                source.name,
                names.join(", ")
            );
            Failure::new(codes::schema::DEFINITION_DIFFERS, detail).of_table(&source.name)
        })
}

/// The columns of a key without prefixes and expressions.
fn whole_columns(key: &Key) -> Option<Vec<usize>> {
    let columns = key
        .parts
        .iter()
        .map(|part| part.column.filter(|_| part.prefix.is_none()));
    columns.collect::<Option<Vec<_>>>().filter(|all| !all.is_empty())
}

/// Whether a column may be in a key other than the row key. Prechecks warn of generated and floating-point columns only in that.
fn can_identify(table: &TableSchema, column: usize) -> bool {
    table.columns.get(column).is_some_and(|column| {
        let is_float = matches!(column.ty, ColumnType::Float | ColumnType::Double);
        !column.nullable && column.generated.is_none() && !is_float
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Column, ColumnDeclaration, KeyPart, TableName};

    const ID: usize = 0;
    const DEAL: usize = 1;
    const CODE: usize = 2;
    const NULLABLE: usize = 3;

    /// The first key is the primary key.
    fn table(keys: &[&[usize]]) -> TableSchema {
        let column = |name: &str| Column {
            name: name.to_owned(),
            ty: ColumnType::Year,
            nullable: name == "nullable",
            generated: None,
            invisible: false,
            declared: ColumnDeclaration::default(),
        };
        let part = |column: &usize| KeyPart {
            column: Some(*column),
            prefix: None,
        };
        let key = |(number, columns): (usize, &&[usize])| Key {
            name: format!("k{number}"),
            primary: number == 0,
            parts: columns.iter().map(part).collect(),
        };

        TableSchema {
            name: TableName::new("shop", "orders"),
            engine: "InnoDB".to_owned(),
            columns: ["id", "deal", "code", "nullable"].map(column).to_vec().into(),
            keys: keys.iter().enumerate().map(key).collect(),
            estimated_rows: 0,
            estimated_bytes: 0,
            cascades: Vec::new(),
        }
    }

    fn key_between(source: TableSchema, destination: TableSchema) -> Option<Vec<usize>> {
        match TablePair::by_name(Arc::new(source), Arc::new(destination)) {
            Ok(pair) => Some(pair.source_key().unwrap()),
            Err(failure) => {
                assert_eq!(failure.code(), codes::schema::DEFINITION_DIFFERS);
                None
            }
        }
    }

    #[test]
    fn rows_are_identified_by_a_key_that_both_tables_have() {
        let plain = || table(&[&[ID], &[CODE]]);
        let partitioned = || table(&[&[ID, DEAL], &[CODE], &[ID]]);

        assert_eq!(key_between(plain(), partitioned()), Some(vec![ID]));
        assert_eq!(key_between(partitioned(), plain()), Some(vec![ID]));
        assert_eq!(key_between(partitioned(), partitioned()), Some(vec![ID, DEAL]));
        assert_eq!(key_between(plain(), table(&[&[CODE]])), Some(vec![CODE]));
    }

    #[test]
    fn a_key_that_may_not_find_every_row_is_not_used() {
        // Two rows of the source may have one `id`.
        assert_eq!(key_between(table(&[&[ID, DEAL]]), table(&[&[ID]])), None);

        let with_nulls = table(&[&[ID], &[NULLABLE]]);
        assert_eq!(key_between(with_nulls, table(&[&[DEAL], &[NULLABLE]])), None);

        let mut with_prefix = table(&[&[ID], &[CODE]]);
        with_prefix.keys[1].parts[0].prefix = Some(2);
        assert_eq!(key_between(with_prefix, table(&[&[CODE]])), None);

        let mut of_postgres = table(&[&[ID], &[CODE]]);
        of_postgres.engine = "PostgreSQL".to_owned();
        assert_eq!(key_between(of_postgres, table(&[&[CODE]])), None);
    }
}
