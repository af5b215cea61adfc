//! Has the source compute virtual columns from the logged values, for many rows in one query.
//!
//! The query reads no table, so it serves versions that no snapshot shows. Casts give each input its column's type, and convert each
//! result as storing it would.

use std::collections::{BTreeMap, HashMap};

use oms_core::{Column, ColumnType, Failure, GeneratedKind, Row, RowBuilder, TableSchema, Value};
use oms_mysql_family::{
    connection::{Conn, Side, failure},
    snapshot::{image, push_literal},
};
use oms_sql::quote_identifier as quoted;
use serde_json::value::RawValue;

use super::snapshot_rows::binary_rows;

/// The rows of one query, and their bytes of SQL. A row with more is not computed, because the server may refuse such a packet.
const ROWS_PER_QUERY: usize = 200;
const BYTES_PER_QUERY: usize = 2 << 20;
/// The digits that a double always keeps.
const DOUBLE_DIGITS: usize = 15;

/// The virtual columns of a table.
#[derive(Debug)]
pub(super) struct VirtualColumns {
    /// The columns that the expressions read, each with its index in the table.
    inputs: Vec<(usize, Column)>,
    outputs: Vec<Column>,
    /// The indexes of the outputs in the table.
    output_indexes: Vec<usize>,
    select_list: String,
}

/// The indexes of the columns that these expressions may read. The server quotes all names.
pub(super) fn inputs_of<'e>(table: &TableSchema, expressions: impl Iterator<Item = &'e str>) -> Vec<usize> {
    let text = expressions.collect::<String>().to_lowercase();
    let is_read = |column: &Column| text.contains(&quoted(&column.name).to_lowercase());

    let columns = table.columns.iter().enumerate();
    columns
        .filter_map(|(index, column)| is_read(column).then_some(index))
        .collect()
}

impl VirtualColumns {
    /// `expressions` are by the columns' names. `None` if one is missing, or if no cast gives its column's type.
    pub(super) fn new(table: &TableSchema, expressions: &[(String, String)]) -> Option<Self> {
        let mut outputs = Vec::new();
        let mut output_indexes = Vec::new();
        let mut used = Vec::new();
        let mut results = Vec::new();

        for (index, column) in table.columns.iter().enumerate() {
            if column.generated == Some(GeneratedKind::Virtual) {
                let (_, expression) = expressions.iter().find(|(name, _)| *name == column.name)?;
                results.push(result(table, column, expression)?);
                used.push(expression.as_str());
                outputs.push(column.clone());
                output_indexes.push(index);
            }
        }

        let inputs = inputs_of(table, used.into_iter()).into_iter();
        let inputs = inputs.filter_map(|index| Some((index, table.columns.get(index)?.clone())));
        Some(Self {
            inputs: inputs
                .filter(|(index, _)| !output_indexes.contains(index))
                .collect(),
            outputs,
            output_indexes,
            select_list: results.join(", "),
        })
    }

    /// Fills the virtual columns of the images that have all inputs. Equal inputs are computed once.
    pub(super) async fn compute(&self, conn: &mut Conn, images: Vec<&mut Row>) -> Result<(), Failure> {
        let mut builder = RowBuilder::new();
        let mut by_inputs: HashMap<Row, Vec<&mut Row>> = HashMap::new();
        for row in images {
            if let Some(inputs) = self.inputs_in(row, &mut builder) {
                by_inputs.entry(inputs).or_default().push(row);
            }
        }

        let mut selects: Vec<String> = Vec::new();
        let mut waiting = Vec::new();
        let mut bytes = 0;
        for (inputs, rows) in by_inputs {
            let Some(values) = self.values(&inputs) else {
                continue;
            };
            if waiting.len() == ROWS_PER_QUERY || bytes + values.len() > BYTES_PER_QUERY {
                self.query(conn, &selects, std::mem::take(&mut waiting)).await?;
                selects.clear();
                bytes = 0;
            }

            bytes += values.len();
            selects.push(format!("SELECT {} AS `oms_row`{values}", waiting.len()));
            waiting.push(rows);
        }

        if waiting.is_empty() {
            return Ok(());
        }
        self.query(conn, &selects, waiting).await
    }

    fn inputs_in(&self, row: &Row, builder: &mut RowBuilder) -> Option<Row> {
        builder.begin(self.inputs.len().try_into().ok()?);
        for (index, _) in &self.inputs {
            builder.push_cell(row.cell(*index));
        }
        builder.finish().ok().filter(|inputs| !inputs.is_partial())
    }

    /// The inputs as the continuation of a select list. `None` if one has no literal, or if they are too large.
    fn values(&self, inputs: &Row) -> Option<String> {
        let mut list = String::new();
        for ((_, column), value) in self.inputs.iter().zip(inputs.iter()) {
            list += &format!(", {} AS {}", input(column, value)?, quoted(&column.name));
        }
        (list.len() <= BYTES_PER_QUERY).then_some(list)
    }

    /// `waiting` has the images of each select.
    async fn query(
        &self,
        conn: &mut Conn,
        selects: &[String],
        mut waiting: Vec<Vec<&mut Row>>,
    ) -> Result<(), Failure> {
        let query = format!(
            "SELECT `oms_row`, {} FROM ({}) v",
            self.select_list,
            selects.join(" UNION ALL ")
        );
        let answer = binary_rows(conn, query).await;

        let mut builder = RowBuilder::new();
        for wire in answer.map_err(|error| failure(error, Side::Source))? {
            let computed = image(&mut builder, &self.outputs, &wire, 1, Side::Source)?;
            let number = wire.get_opt::<usize, _>(0).and_then(Result::ok);
            let Some(rows) = number.and_then(|number| waiting.get_mut(number)) else {
                continue;
            };

            for row in rows {
                if let Some(filled) = self.with_outputs(row, &computed, &mut builder) {
                    **row = filled;
                }
            }
        }
        Ok(())
    }

    fn with_outputs(&self, row: &Row, computed: &Row, builder: &mut RowBuilder) -> Option<Row> {
        builder.begin(row.len().try_into().ok()?);
        for column in 0..row.len() {
            let output = self.output_indexes.iter().position(|index| *index == column);
            builder.push_cell(output.map_or(row.cell(column), |output| computed.cell(output)));
        }
        builder.finish().ok()
    }
}

/// The type of a cast to a column's type, other than text.
fn cast_type(ty: &ColumnType) -> Option<String> {
    Some(match ty {
        ColumnType::Integer { unsigned: true, .. } => "UNSIGNED".to_owned(),
        ColumnType::Integer { .. } => "SIGNED".to_owned(),
        ColumnType::Decimal { precision, scale, .. } => format!("DECIMAL({precision}, {scale})"),
        ColumnType::Float => "FLOAT".to_owned(),
        ColumnType::Double => "DOUBLE".to_owned(),
        ColumnType::Date => "DATE".to_owned(),
        ColumnType::Time { fraction } => format!("TIME({fraction})"),
        // The session's zone is +00:00.
        ColumnType::DateTime { fraction } | ColumnType::Timestamp { fraction } => {
            format!("DATETIME({fraction})")
        }
        ColumnType::Binary { length } => format!("BINARY({length})"),
        // A geometry is its SRID and WKB, as in a dump.
        ColumnType::VarBinary { .. } | ColumnType::Blob { .. } | ColumnType::Geometry { .. } => {
            "BINARY".to_owned()
        }
        ColumnType::Json => "JSON".to_owned(),
        _ => return None,
    })
}

/// An expression with the value that its column would have.
fn result(table: &TableSchema, column: &Column, expression: &str) -> Option<String> {
    let is_text = || {
        let inputs = inputs_of(table, std::iter::once(expression));
        let mut read = inputs.iter().filter_map(|index| table.columns.get(*index));
        expression.to_ascii_uppercase().starts_with("JSON_UNQUOTE(")
            || read.all(|input| input.ty.charset().is_some())
    };

    Some(match &column.ty {
        _ if expression.is_empty() || column.declared.scaled_float => return None,
        // A column rounds a fraction in a text, where a cast would cut it off.
        ty @ ColumnType::Integer { .. } if is_text() => {
            format!("CAST(CAST({expression} AS DECIMAL(20, 0)) AS {})", cast_type(ty)?)
        }
        ColumnType::Char { length, charset, .. } => {
            format!("RTRIM(CAST({expression} AS CHAR({length}) CHARACTER SET {charset}))")
        }
        ColumnType::VarChar { length, charset, .. } => {
            format!("CAST({expression} AS CHAR({length}) CHARACTER SET {charset})")
        }
        ColumnType::Text { charset, .. } => format!("CAST({expression} AS CHAR CHARACTER SET {charset})"),
        ColumnType::Year => format!("CAST({expression} AS YEAR)"),
        // A column takes the bytes of a text, where a cast would read its digits.
        ColumnType::Bit { bits: 2.. } if is_text() => return None,
        ColumnType::Bit { .. } => format!("UNHEX(LPAD(HEX(CAST({expression} AS UNSIGNED)), 16, '0'))"),
        ColumnType::Enum {
            members,
            charset,
            collation,
        } => {
            let label = format!("RTRIM(CONVERT({expression} USING {charset})) COLLATE {collation}");
            format!(
                "CASE WHEN ({expression}) IS NOT NULL THEN {} END",
                member_number(&label, members)?
            )
        }
        ty => format!("CAST({expression} AS {})", cast_type(ty)?),
    })
}

/// The number of the ENUM member with this label. For any other text it is -1, which no row takes, so that snapshots are read.
fn member_number(label: &str, members: &[String]) -> Option<String> {
    // A column takes a number for a member's place, and its digits for a label.
    if members
        .iter()
        .any(|member| member.parse::<f64>().is_ok_and(f64::is_finite))
    {
        return None;
    }

    let labels: Vec<String> = members.iter().map(|member| text_literal(member)).collect();
    Some(format!(
        "IFNULL(NULLIF(FIELD({label}, {}), 0), -1)",
        labels.join(", ")
    ))
}

/// A value as an expression of its column's type.
fn input(column: &Column, value: Value<'_>) -> Option<String> {
    let literal = match (&column.ty, value) {
        (_, Value::Null) => "NULL".to_owned(),
        (ColumnType::Enum { members, .. }, Value::Enum(number)) => {
            let member = usize::from(number)
                .checked_sub(1)
                .and_then(|index| members.get(index));
            text_literal(member.map_or("", String::as_str))
        }
        (ColumnType::Set { members, .. }, Value::Set(bits)) => {
            let chosen = (0..u64::BITS)
                .zip(members)
                .filter(|(bit, _)| (bits >> bit) & 1 == 1);
            let names: Vec<&str> = chosen.map(|(_, member)| member.as_str()).collect();
            text_literal(&names.join(","))
        }
        (_, Value::Json(text)) => json_literal(text)?,
        (_, Value::Geometry(bytes)) => bytes_literal(bytes),
        _ => {
            let mut literal = String::new();
            push_literal(&mut literal, column, value).ok()?;
            literal
        }
    };

    Some(
        match (&column.ty, column.ty.charset().zip(column.ty.collation())) {
            (_, Some((charset, collation))) => {
                format!("CONVERT({literal} USING {charset}) COLLATE {collation}")
            }
            (ColumnType::Year | ColumnType::Bit { .. }, _) => format!("CAST({literal} AS UNSIGNED)"),
            (ty, _) => format!("CAST({literal} AS {})", cast_type(ty)?),
        },
    )
}

fn text_literal(text: &str) -> String {
    format!("_utf8mb4 {}", bytes_literal(text.as_bytes()))
}

fn bytes_literal(bytes: &[u8]) -> String {
    let nibbles = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    let digits: String = nibbles
        .filter_map(|nibble| char::from_digit(nibble.into(), 16))
        .collect();
    format!("X'{digits}'")
}

/// A document with its decimals. The server would parse `19.90` as a double, and print that as `19.9`.
fn json_literal(text: &str) -> Option<String> {
    let mut replacements = String::new();
    list_decimals(serde_json::from_str(text).ok()?, "$", &mut replacements)?;

    let document = text_literal(text);
    Some(match replacements.as_str() {
        "" => document,
        _ => format!("JSON_REPLACE(CAST({document} AS JSON){replacements})"),
    })
}

/// Appends the path and the digits of each number that a double would change.
fn list_decimals(value: &RawValue, path: &str, list: &mut String) -> Option<()> {
    let text = value.get();
    match text.as_bytes().first()? {
        b'{' => {
            for (name, member) in serde_json::from_str::<BTreeMap<String, &RawValue>>(text).ok()? {
                list_decimals(
                    member,
                    &format!("{path}.{}", serde_json::to_string(&name).ok()?),
                    list,
                )?;
            }
        }
        b'[' => {
            let elements: Vec<&RawValue> = serde_json::from_str(text).ok()?;
            for (index, element) in elements.into_iter().enumerate() {
                list_decimals(element, &format!("{path}[{index}]"), list)?;
            }
        }
        b'-' | b'0'..=b'9' if text.contains('.') && !text.contains(['e', 'E']) => {
            let has_trailing_zero = text.ends_with('0') && !text.ends_with(".0");
            if has_trailing_zero || text.len() > DOUBLE_DIGITS {
                *list += &format!(", {}, {text}", text_literal(path));
            }
        }
        _ => {}
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_enum_is_not_computed_if_a_number_may_be_a_label() {
        let number = |members: [&str; 2]| member_number("x", &members.map(str::to_owned));

        let expected = "IFNULL(NULLIF(FIELD(x, _utf8mb4 X'61', _utf8mb4 X'696e66'), 0), -1)";
        assert_eq!(number(["a", "inf"]).as_deref(), Some(expected));
        assert_eq!(number(["a", "1"]), None);
    }

    #[test]
    fn a_document_keeps_the_decimals_that_a_double_would_change() {
        let plain = r#"{"a": 10.0, "b": [1.5, 20, "0.10"]}"#;
        assert_eq!(json_literal(plain), Some(text_literal(plain)));

        let priced = r#"{"a b": [1, 19.90]}"#;
        let expected = format!(
            "JSON_REPLACE(CAST({} AS JSON), {}, 19.90)",
            text_literal(priced),
            text_literal(r#"$."a b"[1]"#)
        );
        assert_eq!(json_literal(priced), Some(expected));
    }
}
