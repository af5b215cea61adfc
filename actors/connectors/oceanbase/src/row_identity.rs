//! The columns that identify a table's rows, and the SQL that compares them between two snapshots. No I/O.
//!
//! Every join of a table with itself takes its key equality from here.

use oms_core::{Column, ColumnDeclaration, ColumnType, Failure, Key, Row, TableSchema, Value, codes};
use oms_sql::quote_identifier as quoted;

/// The key that OceanBase gives to the rows of a table without one. It is unique within a partition.
pub(crate) const HIDDEN_KEY: &str = "__pk_increment";

/// The hidden key as a column.
pub(crate) fn hidden_key_column() -> Column {
    Column {
        name: HIDDEN_KEY.to_owned(),
        ty: ColumnType::Integer {
            bytes: 8,
            unsigned: true,
        },
        nullable: false,
        generated: None,
        invisible: true,
        declared: ColumnDeclaration::default(),
    }
}

/// How the values of a key column are compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Comparison {
    /// As they are.
    Plain,
    /// By the numbers of an ENUM or SET. The server stores such rows by number, but merge-joins them as if it were by label.
    Members,
    /// By a collation, under which different strings may be one key.
    Collated,
}

impl Comparison {
    fn of(column: &Column) -> Self {
        match column.ty {
            ColumnType::Enum { .. } | ColumnType::Set { .. } => Self::Members,
            ColumnType::Char { .. } | ColumnType::VarChar { .. } | ColumnType::Text { .. } => Self::Collated,
            _ => Self::Plain,
        }
    }
}

/// The expression by which a column of the table `alias` is compared with itself at another SCN.
pub(crate) fn comparable(column: &Column, alias: &str) -> String {
    let name = format!("{alias}.{}", quoted(&column.name));
    match Comparison::of(column) {
        Comparison::Members => format!("CAST({name} AS UNSIGNED)"),
        Comparison::Plain | Comparison::Collated => name,
    }
}

/// The key by which the rows of two snapshots are paired.
#[derive(Clone, Debug)]
pub(crate) struct RowIdentity {
    /// The key's columns, with their indexes in the table. Empty for the hidden key.
    columns: Vec<(usize, Column)>,
}

impl RowIdentity {
    /// The identity by this key of the table, or else by the hidden one.
    ///
    /// # Errors
    /// `OMS-SCHEMA-0005` when the key names a column that is not there.
    pub(crate) fn new(table: &TableSchema, key: Option<&Key>) -> Result<Self, Failure> {
        let mut columns = Vec::new();
        for index in key
            .iter()
            .flat_map(|key| &key.parts)
            .filter_map(|part| part.column)
        {
            let Some(column) = table.columns.get(index) else {
                let message = format!("{}: a key has a column that the table lacks", table.name);
                return Err(Failure::new(codes::schema::DEFINITION_DIFFERS, message));
            };
            columns.push((index, column.clone()));
        }
        Ok(Self { columns })
    }

    pub(crate) fn is_hidden(&self) -> bool {
        self.columns.is_empty()
    }

    /// Whether different values may be one key: texts under a collation, and the two zeros of a floating-point number.
    pub(crate) fn has_other_spellings(&self) -> bool {
        self.columns.iter().any(|(_, column)| {
            Comparison::of(column) == Comparison::Collated
                || matches!(column.ty, ColumnType::Float | ColumnType::Double)
        })
    }

    /// The values of the key in an image of a row. Empty for the hidden key.
    pub(crate) fn values_in<'r>(&self, row: &'r Row) -> impl Iterator<Item = Value<'r>> {
        self.columns.iter().map(|(index, _)| row.get(*index))
    }

    pub(crate) fn comparisons(&self) -> impl Iterator<Item = Comparison> {
        self.columns.iter().map(|(_, column)| Comparison::of(column))
    }

    /// An expression for each part of the key of the table `alias`.
    pub(crate) fn values(&self, alias: &str) -> Vec<String> {
        self.each(alias, comparable)
    }

    /// As [`Self::values`], in forms whose text finds the row again as a literal.
    pub(crate) fn printable_values(&self, alias: &str) -> Vec<String> {
        self.each(alias, |column, alias| match column.ty {
            ColumnType::Bit { .. } => format!("{} + 0", comparable(column, alias)),
            ColumnType::Float => format!("{} + 0e0", comparable(column, alias)),
            _ => comparable(column, alias),
        })
    }

    fn each(&self, alias: &str, expression: impl Fn(&Column, &str) -> String) -> Vec<String> {
        if self.is_hidden() {
            return vec![format!("{alias}.{}", quoted(HIDDEN_KEY))];
        }
        self.columns
            .iter()
            .map(|(_, column)| expression(column, alias))
            .collect()
    }

    /// The condition that joins the rows of two aliases.
    pub(crate) fn equality(&self, left: &str, right: &str) -> String {
        let pairs = self.values(left).into_iter().zip(self.values(right));
        let terms: Vec<String> = pairs.map(|(left, right)| format!("{left} = {right}")).collect();
        terms.join(" AND ")
    }

    /// The condition that an outer join has found no row of `alias`. `IS NULL` would also hold for a zero date.
    pub(crate) fn absence(&self, alias: &str) -> String {
        let first = self
            .columns
            .first()
            .map_or(HIDDEN_KEY, |(_, column)| &column.name);
        format!("{alias}.{} <=> NULL", quoted(first))
    }

    /// The condition that the collated parts of a joined pair are equal. It is no equality, so that the server evaluates it for each
    /// pair, whatever its join has assumed.
    pub(crate) fn collated_parts_agree(&self, left: &str, right: &str) -> String {
        let columns = self.columns.iter().map(|(_, column)| column);
        let terms: Vec<String> = columns
            .filter(|column| Comparison::of(column) == Comparison::Collated)
            .map(|column| {
                format!(
                    "STRCMP({}, {}) = 0",
                    comparable(column, left),
                    comparable(column, right)
                )
            })
            .collect();

        if terms.is_empty() {
            "TRUE".to_owned()
        } else {
            terms.join(" AND ")
        }
    }

    /// Whether two images agree in the parts that [`Self::collated_parts_agree`] leaves out.
    pub(crate) fn other_parts_agree(&self, before: &Row, after: &Row) -> bool {
        let mut columns = self.columns.iter();
        columns.all(|(index, column)| match (before.get(*index), after.get(*index)) {
            // The two zeros are one key.
            (Value::Float(before), Value::Float(after)) => before == after,
            (Value::Double(before), Value::Double(after)) => before == after,
            (before, after) => before == after || Comparison::of(column) == Comparison::Collated,
        })
    }
}

#[cfg(test)]
mod tests {
    use oms_core::{KeyPart, RowBuilder, TableName, testing::TableShape};

    use super::*;

    /// The identity by columns `a`, `b` and so on of these types.
    fn identity(types: Vec<ColumnType>) -> RowIdentity {
        let mut table = TableSchema::clone(&TableShape::Keyless.schema(TableName::new("d", "t")));
        let model = table.columns[0].clone();
        table.columns = ('a'..)
            .zip(types)
            .map(|(name, ty)| Column {
                name: name.to_string(),
                ty,
                ..model.clone()
            })
            .collect();

        let part = |place| KeyPart {
            column: Some(place),
            prefix: None,
        };
        let key = Key {
            name: "PRIMARY".into(),
            primary: true,
            parts: (0..table.columns.len()).map(part).collect(),
        };
        RowIdentity::new(&table, Some(&key)).unwrap()
    }

    #[test]
    fn a_zero_date_is_no_missing_row() {
        assert_eq!(identity(vec![ColumnType::Date]).absence("n"), "n.`a` <=> NULL");
    }

    #[test]
    fn images_of_different_keys_do_not_agree() {
        let identity = identity(vec![ColumnType::Year, ColumnType::Double]);
        let row =
            |year, number| RowBuilder::build([Value::Year(year), Value::Double(number)].into_iter()).unwrap();

        assert!(identity.other_parts_agree(&row(2001, 0.0), &row(2001, -0.0)));
        assert!(!identity.other_parts_agree(&row(2001, 1.0), &row(2002, 1.0)));
        assert!(!identity.other_parts_agree(&row(2001, 1.0), &row(2001, 2.0)));
    }
}
