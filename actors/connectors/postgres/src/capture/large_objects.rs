//! Puts the contents of large objects into pgoutput's changes, which have only their numbers.

use std::collections::HashMap;

use bytes::{BufMut as _, Bytes};
use oms_core::{Failure, TableName, codes};

use super::{
    frame::{self, FieldReader},
    visibility::await_commits,
};
use crate::{connection::Session, schema::value_policy::ValuePolicy, sql};

/// The most bytes of the objects of one row. In hexadecimal they must fit a message, and the server's limit of 1 GiB for a text.
const MAX_ROW_OBJECT_BYTES: usize = 500 << 20;

/// Reads the contents as they are when a change is captured. That may be later than its commit; the row's last change corrects it.
#[derive(Default)]
pub(super) struct LargeObjectReader {
    /// For each relation that has such columns: its table, and their places in a tuple.
    relations: HashMap<u32, (TableName, Vec<usize>)>,
    /// The transaction that is being received, until other sessions are known to see it.
    unseen: Option<u32>,
}

/// A part of a change.
#[derive(Debug, PartialEq, Eq)]
enum ChangePart<'m> {
    Kept(&'m [u8]),
    /// A reference in the old row, whose contents are unknown.
    Old,
    /// A reference in the new row.
    New(u32),
}

/// The relation and the column names of a Relation message.
fn columns(message: &[u8]) -> Option<(u32, Vec<&str>)> {
    let mut fields = FieldReader(message.strip_prefix(b"R")?);
    let (relation, ..) = (fields.u32()?, fields.name()?, fields.name()?, fields.byte()?);
    let mut names = Vec::new();
    for _ in 0..fields.u16()? {
        let (_, name, _) = (fields.byte()?, fields.name()?, fields.u64()?);
        names.push(name);
    }
    Some((relation, names))
}

/// Cuts a change at the references in these places of its tuples.
fn pieces<'m>(message: &'m [u8], places: &[usize]) -> Option<Vec<ChangePart<'m>>> {
    let (mut fields, mut pieces, mut done) = (FieldReader(message.get(5..)?), Vec::new(), 0);
    while let Some(tuple) = fields.byte() {
        for place in 0..usize::from(fields.u16()?) {
            let start = message.len() - fields.0.len();
            if fields.byte()? != b't' {
                continue;
            }
            let text = fields.length_prefixed()?;
            if !places.contains(&place) {
                continue;
            }
            // The column may have become a `bytea`.
            let Some(oid) = std::str::from_utf8(text).ok().and_then(|t| t.parse::<u32>().ok()) else {
                continue;
            };
            pieces.push(ChangePart::Kept(message.get(done..start)?));
            pieces.push(if tuple == b'N' {
                ChangePart::New(oid)
            } else {
                ChangePart::Old
            });
            done = message.len() - fields.0.len();
        }
    }
    pieces.push(ChangePart::Kept(message.get(done..)?));
    Some(pieces)
}

impl LargeObjectReader {
    /// Notes the transaction of a Begin message and the columns of a Relation message.
    pub(super) fn describe(
        &mut self,
        message: &[u8],
        policy: &ValuePolicy,
        table_of: &dyn Fn(u32) -> Option<(TableName, Vec<u32>)>,
    ) {
        if let [b'B', .., a, b, c, d] = *message {
            self.unseen = Some(u32::from_be_bytes([a, b, c, d]));
        }
        let Some((relation, names)) = columns(message) else {
            return;
        };
        self.relations.remove(&relation);
        let Some((table, _)) = table_of(relation).filter(|_| policy.has_large_objects()) else {
            return;
        };
        let places = names
            .iter()
            .enumerate()
            .filter(|(_, name)| policy.is_large_object(&table, name));
        let places: Vec<usize> = places.map(|(place, _)| place).collect();
        if !places.is_empty() {
            self.relations.insert(relation, (table, places));
        }
    }

    /// Replaces the references of a change. Any other message stays; a damaged one too, for the decoder to refuse.
    pub(super) async fn fill(&mut self, session: &Session, message: Bytes) -> Result<Bytes, Failure> {
        let found = match *message {
            [frame::INSERT | frame::UPDATE | frame::DELETE, a, b, c, d, ..] => {
                self.relations.get(&u32::from_be_bytes([a, b, c, d]))
            }
            _ => None,
        };
        let Some((table, places)) = found else {
            return Ok(message);
        };
        let Some(pieces) = pieces(&message, places) else {
            return Ok(message.clone());
        };
        let mut out: Vec<u8> = Vec::with_capacity(message.len());
        for piece in pieces {
            match piece {
                ChangePart::Kept(bytes) => out.put_slice(bytes),
                ChangePart::Old => out.put_u8(b'u'),
                ChangePart::New(oid) => {
                    if let Some(transaction) = self.unseen.take() {
                        Box::pin(await_commits(session, &[transaction])).await?;
                    }
                    let read = Box::pin(append(session, oid, &mut out)).await;
                    read.map_err(|failure| failure.context(table))?;
                }
            }
        }
        Ok(out.into())
    }
}

/// Appends the contents of a large object as a `bytea` value of a tuple, or NULL if it is gone.
async fn append(session: &Session, oid: u32, out: &mut Vec<u8>) -> Result<(), Failure> {
    let query = format!("SELECT {}", sql::large_object("$1::oid"));
    let rows = session.rows(&query, &[&oid]).await?;
    let contents = match rows.first() {
        Some(row) => session.get::<Option<&[u8]>>(row, 0)?,
        None => None,
    };
    let Some(contents) = contents else {
        out.put_u8(b'n');
        return Ok(());
    };
    if out.len() / 2 + contents.len() > MAX_ROW_OBJECT_BYTES {
        let detail = format!(
            "with large object {oid}, a row has more than {} MiB",
            MAX_ROW_OBJECT_BYTES >> 20
        );
        return Err(Failure::new(codes::src::VALUE_RULE_NOT_APPLICABLE, detail));
    }
    out.put_u8(b't');
    out.put_u32((contents.len() * 2 + 2) as u32);
    out.put_slice(b"\\x");
    out.put_slice(hex::encode(contents).as_bytes());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_cut_at_its_references() {
        let (head, old, between) = (
            b"U\0\0\0\x01O\0\x03t\0\0\0\x017",
            b"t\0\0\0\x0241",
            b"nN\0\x03t\0\0\0\x017",
        );
        let message = [&head[..], &old[..], &between[..], &b"t\0\0\0\x0242n"[..]].concat();
        let expected = vec![
            ChangePart::Kept(head),
            ChangePart::Old,
            ChangePart::Kept(between),
            ChangePart::New(42),
            ChangePart::Kept(b"n"),
        ];
        assert_eq!(pieces(&message, &[1, 2]), Some(expected));
        assert_eq!(pieces(message.split_last().unwrap().1, &[1]), None);
    }
}
