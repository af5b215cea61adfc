//! Reads ENUM members from OceanBase's data dictionary.
//!
//! The server prints members without escapes, so `enum('a','b')` may also be the one member `a','b`. Rows are read by
//! their members' numbers, and a wrong split would shift every later value. The members of a SET have no commas.

use oms_core::{Failure, TableName, codes};

use super::{Catalog, quoted, text};
use crate::connection::{Side, bound, failure};

/// The ENUM columns of a database whose members may contain a quote.
const WITH_QUOTES: &str = "SELECT d.database_name, t.table_name, c.column_name, c.extended_type_info \
    FROM oceanbase.__all_column c JOIN oceanbase.__all_table t ON t.table_id = c.table_id \
    JOIN oceanbase.__all_database d ON d.database_id = t.database_id \
    WHERE d.database_name = ? AND c.data_type = 32 AND c.extended_type_info LIKE '%''%'";

/// A row of [`WITH_QUOTES`].
#[derive(Debug)]
pub(super) struct StoredEnum {
    table: TableName,
    column: String,
    members: Vec<u8>,
}

/// The members in a column's `extended_type_info`, in its character set: their number, and each with its length and a
/// closing zero.
pub fn stored_members(mut rest: &[u8]) -> Option<Vec<&[u8]>> {
    let mut members = Vec::new();
    for _ in 0..take_number(&mut rest)? {
        let length = take_number(&mut rest)?;
        let (member, after) = rest.split_at_checked(length)?;
        rest = after.get(1..)?;
        members.push(member);
    }
    Some(members)
}

/// Takes a number of seven bits a byte, the lowest first.
fn take_number(bytes: &mut &[u8]) -> Option<usize> {
    let last = bytes.iter().take(4).position(|byte| byte & 0x80 == 0)?;
    let (digits, rest) = bytes.split_at_checked(last + 1)?;
    *bytes = rest;
    Some(
        digits
            .iter()
            .rev()
            .fold(0, |number, digit| number << 7 | usize::from(digit & 0x7f)),
    )
}

/// The real members, given those that the printed type was split into. `None`: the stored ones are not UTF-8, or are others.
fn real_members(shown: &[String], stored: &[u8]) -> Option<Vec<String>> {
    let stored = stored_members(stored)?;
    let is_in_any = |byte: u8| stored.iter().any(|member| member.contains(&byte));
    if !is_in_any(b',') || !is_in_any(b'\'') {
        return Some(shown.to_vec());
    }

    let members = stored
        .iter()
        .map(|member| String::from_utf8(member.to_vec()).ok());
    let members: Vec<String> = members.collect::<Option<_>>()?;
    (members.join("','") == shown.join("','")).then_some(members)
}

impl Catalog<'_> {
    /// The real members of an ENUM column at OceanBase, or the column with the reason why they cannot be told.
    pub(super) async fn enum_members(
        &mut self,
        table: &TableName,
        column: &str,
        shown: &[String],
    ) -> Result<Result<Vec<String>, String>, Failure> {
        if shown.len() < 2 {
            return Ok(Ok(shown.to_vec()));
        }
        if !self.stored_enums.contains_key(&table.database) {
            let stored = self.read_stored_enums(&table.database).await?;
            self.stored_enums.insert(table.database.clone(), stored);
        }

        let unknown = |why: &str| Err(format!("{table}.{} enum ({why})", quoted(column)));
        let Some(Some(all)) = self.stored_enums.get(&table.database) else {
            // At a destination, a wrong split shows as a refused value or as a difference.
            return Ok(match self.side {
                Side::Source => unknown("to read its members: GRANT SELECT ON `oceanbase`.* TO the account"),
                Side::Destination => Ok(shown.to_vec()),
            });
        };

        let is_same = |a: &str, b: &str| a == b || self.folds_case() && a.to_lowercase() == b.to_lowercase();
        let stored = all.iter().find(|stored| {
            stored.column == column
                && is_same(&stored.table.table, &table.table)
                && is_same(&stored.table.database, &table.database)
        });
        Ok(match stored.map(|stored| real_members(shown, &stored.members)) {
            None => Ok(shown.to_vec()),
            Some(Some(members)) => Ok(members),
            Some(None) => unknown("its members have quotes and commas; convert it to utf8mb4 or rename them"),
        })
    }

    /// `None`: the account may not read the dictionary.
    async fn read_stored_enums(&mut self, database: &str) -> Result<Option<Vec<StoredEnum>>, Failure> {
        let denied = [codes::src::PRIVILEGE_MISSING, codes::dst::PRIVILEGE_MISSING];
        let rows = self.query(&bound(WITH_QUOTES, &[database])).await;
        let rows = match rows.map_err(|error| failure(error, self.side)) {
            Err(refusal) if denied.contains(&refusal.code()) => return Ok(None),
            rows => rows.map_err(|failed| failed.context("reading the members of ENUM columns"))?,
        };

        let stored = |row: &mysql_async::Row| StoredEnum {
            table: TableName::new(text(row, 0), text(row, 1)),
            column: text(row, 2),
            members: row.get_opt(3).and_then(Result::ok).unwrap_or_default(),
        };
        Ok(Some(rows.iter().map(stored).collect()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_dictionary_decides_where_a_member_ends() {
        let real = |shown: &[&str], stored: &[u8]| {
            let shown: Vec<String> = shown.iter().map(|member| (*member).to_owned()).collect();
            real_members(&shown, stored).map(|members| members.join("|"))
        };

        assert_eq!(
            real(&["a", "b", "no"], b"\x02\x05a','b\0\x02no\0").unwrap(),
            "a','b|no"
        );
        assert_eq!(real(&["x", ",'y"], b"\x02\x03x',\0\x01y\0").unwrap(), "x',|y");
        // Without a comma the print is unambiguous, in any character set.
        assert_eq!(real(&["l'é", "b"], b"\x02\x03l'\xe9\0\x01b\0").unwrap(), "l'é|b");
        assert_eq!(real(&["é", "b"], b"\x01\x05\xe9','b\0"), None);
        assert_eq!(real(&["a", "c"], b"\x01\x05a','b\0"), None);
    }
}
