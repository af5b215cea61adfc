//! Adds the values of generated columns to pgoutput's messages. The server logs none before version 18, and never virtual ones.
//!
//! The server evaluates each column's expression over the logged values. Such expressions are immutable, so the result is what the
//! row held. Where an input was not logged, or the evaluation fails, the value is read from the row as it is now; if the row has
//! changed since, a later change follows. A value that neither way gives stays absent.

use std::collections::{BTreeSet, HashMap};

use bytes::{BufMut as _, Bytes, BytesMut};
use oms_core::Failure;
use tokio_postgres::types::ToSql;

use super::{
    frame::{self, FieldReader},
    visibility::await_commits,
};
use crate::{
    connection::{Session, WalMessage},
    sql,
};

/// The columns of a relation that has generated ones.
const COLUMNS_QUERY: &str = "SELECT a.attname::text, a.attnum, a.atttypid, a.atttypmod, format_type(a.atttypid, a.atttypmod), \
 coalesce((SELECT ' COLLATE ' || quote_ident(n.nspname) || '.' || quote_ident(c.collname) FROM pg_collation c \
 JOIN pg_namespace n ON n.oid = c.collnamespace WHERE c.oid = a.attcollation), ''), pg_get_expr(d.adbin, d.adrelid), \
 ARRAY(SELECT m[1]::int2 FROM regexp_matches(d.adbin::text, ':varattno ([0-9]+)', 'g') m), a.attrelid::regclass::text \
 FROM pg_attribute a LEFT JOIN pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum AND a.attgenerated <> '' \
 WHERE a.attrelid = $1::oid AND a.attnum > 0 AND NOT a.attisdropped \
 AND EXISTS (SELECT 1 FROM pg_attribute g WHERE g.attrelid = $1::oid AND g.attgenerated <> '' AND NOT g.attisdropped) ORDER BY 2";

struct CatalogColumn {
    name: String,
    number: i16,
    type_oid: u32,
    modifier: i32,
    declared: String,
    /// The column's COLLATE clause, or nothing.
    collate: String,
    expression: Option<String>,
    /// The columns that the expression reads.
    inputs: Vec<i16>,
}

/// A query that takes an array of row numbers and one of texts for each cell, and gives each number with the generated values.
struct ValueQuery {
    sql: String,
    /// The places of its cells in a tuple.
    cells: Vec<usize>,
}

/// How the generated columns of one relation get their values.
struct GeneratedColumns {
    count: usize,
    evaluation: ValueQuery,
    /// `None`: the relation has no replica identity.
    lookup: Option<ValueQuery>,
    has_warned: bool,
}

/// A logged value: `None` if it was not sent, `Some(None)` for NULL.
type LoggedValue<'b> = Option<Option<&'b str>>;

struct Tuple<'b> {
    /// `N`, `O` or `K`.
    kind: u8,
    /// The tuple's cells as they were sent.
    sent: &'b [u8],
    cells: Vec<LoggedValue<'b>>,
    generated: Option<Vec<Option<String>>>,
}

/// Completes the messages of one replication connection.
#[derive(Default)]
pub(super) struct GeneratedValues {
    relations: HashMap<u32, GeneratedColumns>,
    /// The transactions of the present messages. The first may have begun in earlier ones.
    transactions: Vec<u32>,
}

impl GeneratedValues {
    /// Appends the generated columns to the messages that describe and change their relations.
    pub(super) async fn complete(
        &mut self,
        session: &Session,
        messages: &mut [WalMessage],
    ) -> Result<(), Failure> {
        if session.version < 120_000 {
            return Ok(());
        }
        self.transactions = Vec::from_iter(self.transactions.last().copied());
        let mut waiting: HashMap<u32, Vec<&mut Bytes>> = HashMap::new();
        for message in messages {
            let WalMessage::Data(data, _) = message else {
                continue;
            };
            if let [b'B', .., a, b, c, d] = data[..] {
                self.transactions.push(u32::from_be_bytes([a, b, c, d]));
            }
            let mut fields = FieldReader(&data[..]);
            let (Some(tag), Some(oid)) = (fields.byte(), fields.u32()) else {
                continue;
            };
            match tag {
                frame::RELATION => {
                    if let (Some(mut columns), Some(changes)) =
                        (self.relations.remove(&oid), waiting.remove(&oid))
                    {
                        columns.complete(session, changes, &self.transactions).await?;
                    }
                    let (table, columns) = catalog_columns(session, oid).await?;
                    if let Some((described, columns)) = describe(&data[..], &table, &columns) {
                        *data = described;
                        self.relations.insert(oid, columns);
                    }
                }
                frame::INSERT | frame::UPDATE | frame::DELETE if self.relations.contains_key(&oid) => {
                    waiting.entry(oid).or_default().push(data);
                }
                _ => {}
            }
        }
        for (oid, changes) in waiting {
            if let Some(columns) = self.relations.get_mut(&oid) {
                columns.complete(session, changes, &self.transactions).await?;
            }
        }
        Ok(())
    }
}

/// The relation's quoted name and its columns; none if it has no generated ones.
async fn catalog_columns(session: &Session, oid: u32) -> Result<(String, Vec<CatalogColumn>), Failure> {
    let rows = session.rows(COLUMNS_QUERY, &[&oid]).await?;
    let (mut table, mut columns) = (String::new(), Vec::new());
    for row in &rows {
        table = session.get(row, 8)?;
        columns.push(CatalogColumn {
            name: session.get(row, 0)?,
            number: session.get(row, 1)?,
            type_oid: session.get(row, 2)?,
            modifier: session.get(row, 3)?,
            declared: session.get(row, 4)?,
            collate: session.get(row, 5)?,
            expression: session.get(row, 6)?,
            inputs: session.get(row, 7)?,
        });
    }
    Ok((table, columns))
}

/// A Relation message with the generated columns that it lacks, and how they get values. `None`: it lacks none.
fn describe(message: &[u8], table: &str, columns: &[CatalogColumn]) -> Option<(Bytes, GeneratedColumns)> {
    let mut fields = FieldReader(message.get(5..)?);
    let (_schema, _name, _identity) = (fields.name()?, fields.name()?, fields.byte()?);
    let head = message.get(..message.len() - fields.0.len())?;
    let count = fields.u16()?;
    let described = fields.0;
    let mut logged: Vec<(&str, bool)> = Vec::new();
    for _ in 0..count {
        let is_identity = fields.byte()? & 1 == 1;
        logged.push((fields.name()?, is_identity));
        fields.bytes(8)?;
    }
    let placed: Vec<(usize, &CatalogColumn)> = columns
        .iter()
        .filter_map(|c| Some((logged.iter().position(|(name, _)| *name == c.name)?, c)))
        .collect();
    let is_logged = |number: &i16| placed.iter().any(|(_, c)| c.number == *number);
    let added: Vec<(&CatalogColumn, &str)> = columns
        .iter()
        .filter(|c| !is_logged(&c.number) && c.inputs.iter().all(is_logged))
        .filter_map(|c| Some((c, c.expression.as_deref()?)))
        .collect();
    if added.is_empty() {
        return None;
    }
    let mut out = BytesMut::from(head);
    out.put_u16(count.checked_add(added.len().try_into().ok()?)?);
    out.put_slice(described);
    for (column, _) in &added {
        out.put_u8(0);
        out.put_slice(column.name.as_bytes());
        out.put_u8(0);
        out.put_u32(column.type_oid);
        out.put_i32(column.modifier);
    }
    let read: BTreeSet<i16> = added.iter().flat_map(|(c, _)| c.inputs.iter().copied()).collect();
    let mut inputs = placed.clone();
    inputs.retain(|(_, c)| read.contains(&c.number));
    let mut key = placed.clone();
    key.retain(|(at, _)| logged.get(*at).is_some_and(|(_, is_identity)| *is_identity));
    let columns = GeneratedColumns {
        count: added.len(),
        evaluation: ValueQuery::evaluation(&added, &inputs),
        lookup: (!key.is_empty()).then(|| ValueQuery::lookup(&added, table, &key)),
        has_warned: false,
    };
    Some((out.freeze(), columns))
}

/// A value as its type's output function prints it, which a cast to text does not always.
fn output_text(value: &str) -> String {
    format!("CASE WHEN num_nulls({value}) = 0 THEN format('%s', {value}) END")
}

/// The parameters as the table `u`, with the columns `n`, `c0`, `c1`, ….
fn unnest_parameters(count: usize) -> String {
    let (mut arrays, mut names) = ("$1::int8[]".to_owned(), "n".to_owned());
    for at in 0..count {
        arrays.push_str(&format!(", ${}::text[]", at + 2));
        names.push_str(&format!(", c{at}"));
    }
    format!("unnest({arrays}) u({names})")
}

impl ValueQuery {
    fn evaluation(generated: &[(&CatalogColumn, &str)], inputs: &[(usize, &CatalogColumn)]) -> Self {
        let values: Vec<String> = generated
            .iter()
            .map(|(column, expression)| output_text(&format!("({expression})::{}", column.declared)))
            .collect();
        // No column of a table can be named `ctid`.
        let mut row = "n AS ctid".to_owned();
        for (at, (_, column)) in inputs.iter().enumerate() {
            let name = sql::identifier(&column.name);
            row.push_str(&format!(
                ", c{at}::{}{} AS {name}",
                column.declared, column.collate
            ));
        }
        Self {
            // OFFSET keeps the planner from converting an input again for each use.
            sql: format!(
                "SELECT ctid, ARRAY[{}] FROM (SELECT {row} FROM {} OFFSET 0) t",
                values.join(", "),
                unnest_parameters(inputs.len())
            ),
            cells: inputs.iter().map(|(at, _)| *at).collect(),
        }
    }

    fn lookup(generated: &[(&CatalogColumn, &str)], table: &str, key: &[(usize, &CatalogColumn)]) -> Self {
        let values: Vec<String> = generated
            .iter()
            .map(|(column, _)| output_text(&format!("t.{}", sql::identifier(&column.name))))
            .collect();
        let equal: Vec<String> = key
            .iter()
            .enumerate()
            .map(|(at, (_, c))| format!("t.{} = u.c{at}::{}", sql::identifier(&c.name), c.declared))
            .collect();
        Self {
            sql: format!(
                "SELECT u.n, ARRAY[{}] FROM {} JOIN ONLY {table} t ON {}",
                values.join(", "),
                unnest_parameters(key.len()),
                equal.join(" AND ")
            ),
            cells: key.iter().map(|(at, _)| *at).collect(),
        }
    }

    /// Gives values to the tuples of these kinds that have none yet, and have the query's cells.
    async fn fill(&self, session: &Session, tuples: &mut [Tuple<'_>], kinds: &[u8]) -> Result<(), Failure> {
        let mut numbers: Vec<i64> = Vec::new();
        let mut arrays: Vec<Vec<Option<&str>>> = vec![Vec::new(); self.cells.len()];
        for (number, tuple) in tuples.iter().enumerate() {
            let cells: Option<Vec<Option<&str>>> =
                self.cells.iter().map(|at| *tuple.cells.get(*at)?).collect();
            if let Some(cells) = cells
                && tuple.generated.is_none()
                && kinds.contains(&tuple.kind)
            {
                numbers.push(number as i64);
                for (array, cell) in arrays.iter_mut().zip(cells) {
                    array.push(cell);
                }
            }
        }
        if numbers.is_empty() {
            return Ok(());
        }
        let mut parameters: Vec<&(dyn ToSql + Sync)> = vec![&numbers];
        for array in &arrays {
            parameters.push(array);
        }
        let rows = session.rows(&self.sql, &parameters).await?;
        for row in &rows {
            let number: i64 = session.get(row, 0)?;
            if let Some(tuple) = usize::try_from(number).ok().and_then(|at| tuples.get_mut(at)) {
                tuple.generated = Some(session.get(row, 1)?);
            }
        }
        Ok(())
    }
}

/// The tuples of an insert, update or delete.
fn tuples_of(message: &[u8]) -> Option<Vec<Tuple<'_>>> {
    let mut fields = FieldReader(message.get(5..)?);
    let mut tuples: Vec<Tuple<'_>> = Vec::new();
    while let Some(kind) = fields.byte() {
        let count = usize::from(fields.u16()?);
        let (start, mut cells) = (fields.0, Vec::new());
        for at in 0..count {
            cells.push(match fields.byte()? {
                b'n' => Some(None),
                b't' => std::str::from_utf8(fields.length_prefixed()?).ok().map(Some),
                // A TOASTed value that has not changed. The old tuple may have it; its NULL may stand for "not sent".
                b'u' => tuples
                    .first()
                    .and_then(|old| *old.cells.get(at)?)
                    .filter(Option::is_some),
                _ => return None,
            });
        }
        tuples.push(Tuple {
            kind,
            sent: start.get(..start.len() - fields.0.len())?,
            cells,
            generated: None,
        });
    }
    Some(tuples)
}

/// A change with `count` more cells in each of its tuples.
fn with_extra_cells(message: &[u8], tuples: &[Tuple<'_>], count: usize) -> Bytes {
    let mut out = BytesMut::from(message.get(..5).unwrap_or_default());
    for tuple in tuples {
        out.put_u8(tuple.kind);
        // A table has at most 1,600 columns, and a value less than 1 GiB.
        out.put_u16((tuple.cells.len() + count) as u16);
        out.put_slice(tuple.sent);
        for at in 0..count {
            match tuple.generated.as_ref().and_then(|values| values.get(at)) {
                None => out.put_u8(b'u'),
                Some(None) => out.put_u8(b'n'),
                Some(Some(text)) => frame::put(&mut out, b't', text.as_bytes()),
            }
        }
    }
    out.freeze()
}

impl GeneratedColumns {
    async fn complete(
        &mut self,
        session: &Session,
        changes: Vec<&mut Bytes>,
        transactions: &[u32],
    ) -> Result<(), Failure> {
        let mut messages: Vec<Bytes> = Vec::with_capacity(changes.len());
        for change in &changes {
            messages.push(Bytes::clone(change));
        }
        let (mut tuples, mut ranges) = (Vec::new(), Vec::new());
        for message in &messages {
            let start = tuples.len();
            tuples.extend(tuples_of(message).unwrap_or_default());
            ranges.push(start..tuples.len());
        }
        let evaluated = self.evaluation.fill(session, &mut tuples, b"NO").await;
        self.tolerate(evaluated)?;
        if let Some(lookup) = &self.lookup
            && tuples
                .iter()
                .any(|tuple| tuple.kind == b'N' && tuple.generated.is_none())
        {
            // Until then the row has its former values, and no later change need follow.
            await_commits(session, transactions).await?;
            let found = lookup.fill(session, &mut tuples, b"N").await;
            self.tolerate(found)?;
        }
        for ((change, message), range) in changes.into_iter().zip(&messages).zip(ranges) {
            // The decoder reports a message that cannot be read.
            if let Some(tuples) = tuples.get(range).filter(|tuples| !tuples.is_empty()) {
                *change = with_extra_cells(message, tuples, self.count);
            }
        }
        Ok(())
    }

    /// A refusal does not stop capture: the destination may compute the column, and the applier stops the table if it does not.
    fn tolerate(&mut self, outcome: Result<(), Failure>) -> Result<(), Failure> {
        match outcome {
            Err(failure) if !failure.is_transient() => {
                if !std::mem::replace(&mut self.has_warned, true) {
                    // The server's message may quote a value.
                    tracing::warn!(query = %self.evaluation.sql, "the source refuses a query for generated columns");
                }
                Ok(())
            }
            other => other,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn column(name: &str, number: i16, expression: Option<&str>, inputs: &[i16]) -> CatalogColumn {
        CatalogColumn {
            name: name.to_owned(),
            number,
            type_oid: 23,
            modifier: -1,
            declared: "integer".to_owned(),
            collate: String::new(),
            expression: expression.map(str::to_owned),
            inputs: inputs.to_vec(),
        }
    }

    #[test]
    fn a_relation_gets_the_generated_columns_whose_inputs_it_has() {
        let message = b"R\0\0\0\x01s\0t\0d\0\x01\x01a\0\0\0\0\x17\xff\xff\xff\xff";
        let columns = [
            column("a", 1, None, &[]),
            column("g", 2, Some("(a + 1)"), &[1]),
            column("later", 3, None, &[]),
            column("h", 4, Some("(later + 1)"), &[3]),
        ];
        let (described, generated) = describe(message, "s.t", &columns).unwrap();
        let wanted =
            b"R\0\0\0\x01s\0t\0d\0\x02\x01a\0\0\0\0\x17\xff\xff\xff\xff\0g\0\0\0\0\x17\xff\xff\xff\xff";
        assert_eq!(&described[..], &wanted[..]);
        assert_eq!(generated.evaluation.cells, [0]);
        assert!(describe(&described, "s.t", &columns).is_none());
    }

    #[test]
    fn unchanged_inputs_come_from_the_old_tuple_and_unknown_values_stay_absent() {
        let message = b"U\0\0\0\x01K\0\x02t\0\0\0\x01xnN\0\x02uu";
        let mut tuples = tuples_of(message).unwrap();
        assert_eq!(tuples[1].cells, [Some(Some("x")), None]);
        tuples[1].generated = Some(vec![Some("y".to_owned()), None]);
        let wanted = b"U\0\0\0\x01K\0\x04t\0\0\0\x01xnuuN\0\x04uut\0\0\0\x01yn";
        assert_eq!(&with_extra_cells(message, &tuples, 2)[..], &wanted[..]);
    }
}
