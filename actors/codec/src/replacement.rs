//! Encodes a change with substitutes for the values that no message can hold.

use oms_core::{ColumnType, Row, RowBuilder, Value};

use crate::{Change, ChangeMetadata, CodecError, EncodeOutcome, Encoder, TablePlan, format::RowImages};

/// The headers of a message that name its replaced columns.
pub type ReplacementHeaders = Vec<(&'static str, String)>;

/// Names the replaced columns of the new row, or of a deleted one.
const INVALID_HEADER: &str = "oms-invalid-columns";
/// Names those of an update's old row.
const INVALID_OLD_HEADER: &str = "oms-invalid-old-columns";

impl Encoder {
    /// As [`Encoder::encode`], with NULL for each invalid value, or the type's empty value in a NOT NULL column.
    ///
    /// # Errors
    /// As [`Encoder::encode`] for a column of the key, where a substitute would make it another row, and for a NOT NULL column
    /// whose type has no empty value.
    pub fn encode_replacing(
        &self,
        change: &Change<'_>,
        metadata: &ChangeMetadata<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(EncodeOutcome, ReplacementHeaders), CodecError> {
        let mut headers = Vec::new();
        let Some(images) = RowImages::from_change(change) else {
            return Ok((self.encode(change, metadata, out)?, headers));
        };
        let table = images.table;
        let mut valid = |row: Option<&Row>, header: &'static str| {
            let (row, columns) = self.valid_row(table, row?.clone(), metadata);
            if !columns.is_empty() {
                headers.push((header, columns.join(",")));
            }
            Some(row)
        };
        let after = valid(images.after, INVALID_HEADER);
        let before = valid(
            images.before,
            if after.is_some() {
                INVALID_OLD_HEADER
            } else {
                INVALID_HEADER
            },
        );
        let replaced = match (&before, &after) {
            (None, Some(row)) if images.full => Change::Full { table, row },
            (None, Some(after)) => Change::Insert { table, after },
            (Some(before), Some(after)) => Change::Update { table, before, after },
            (Some(before), None) => Change::Delete { table, before },
            (None, None) => *change,
        };
        Ok((self.encode(&replaced, metadata, out)?, headers))
    }

    /// The row with the substitutes that are possible, and the names of their columns.
    fn valid_row(
        &self,
        table: &TablePlan,
        mut row: Row,
        metadata: &ChangeMetadata<'_>,
    ) -> (Row, Vec<String>) {
        let mut columns: Vec<String> = Vec::new();
        while let Err(error) = self.encode(&Change::Insert { table, after: &row }, metadata, &mut Vec::new())
        {
            let Some(name) = error.invalid_column().filter(|name| !columns.contains(*name)) else {
                break;
            };
            let Some(replaced) = with_substitute(table, &row, name) else {
                break;
            };
            row = replaced;
            columns.push(name.clone());
        }
        (row, columns)
    }
}

fn with_substitute(table: &TablePlan, row: &Row, name: &str) -> Option<Row> {
    let column = table.columns.iter().find(|column| column.column.name == name)?;
    let at = column.index;
    if table.key.contains(&at) || table.sharding.contains(&at) {
        return None;
    }
    let substitute = match column.column.ty {
        _ if column.column.nullable => Value::Null,
        ColumnType::Char { .. } | ColumnType::VarChar { .. } | ColumnType::Text { .. } => Value::Text(b""),
        ColumnType::Decimal { .. } => Value::Decimal("0"),
        ColumnType::Float => Value::Float(0.0),
        ColumnType::Double => Value::Double(0.0),
        ColumnType::Enum { .. } => Value::Enum(0),
        ColumnType::Set { .. } => Value::Set(0),
        _ => return None,
    };
    RowBuilder::build((0..row.len()).map(|i| if i == at { substitute } else { row.get(i) })).ok()
}
