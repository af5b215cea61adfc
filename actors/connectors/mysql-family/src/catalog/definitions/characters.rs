//! Restores the characters that `SHOW CREATE TABLE` loses.
//!
//! MySQL and MariaDB print DDL in UTF-8 of up to three bytes: a character beyond U+FFFF in an ENUM or SET member or in
//! a default is shown as `?`, and so are bytes that are not valid UTF-8. Queries return the real values.

use mysql_async::{Error, Row, Value};
use oms_core::{ColumnType, Failure, TableName, TableSchema, codes};

use super::literals::{self, DdlLiteral, LiteralRole};
use crate::{
    catalog::{Catalog, quoted},
    connection::{Flavor, failure},
};

/// Character sets with values that a definition cannot show.
const WIDE_CHARSETS: [&str; 6] = ["utf8mb4", "utf16", "utf16le", "utf32", "gb18030", "binary"];

/// Rows in which a member is looked for where no query can make it.
const SEARCHED_ROWS: u32 = 100_000;

/// The value of an expression in UTF-8, or its bytes if it has no character set.
fn lossless_expression(value: &str) -> String {
    format!(
        "IF(CHARSET({value}) = 'binary', CAST({value} AS BINARY), CAST(CONVERT({value} USING utf8mb4) AS BINARY))"
    )
}

/// Joins a table's quoted column as `t` so that there is one row, whatever it holds, and none is read.
fn without_rows(table: &TableName, column: &str) -> String {
    // Without the LIMIT, MariaDB and MySQL 5.7 scan the table in spite of the condition.
    format!("(SELECT 1) one LEFT JOIN (SELECT {column} FROM {table} LIMIT 0) t ON FALSE")
}

/// Whether a server would show the real text so.
fn is_shown_as(real: &str, shown: &str) -> bool {
    let kept = |text: &str| text.replace(|c| c == '?' || c > '\u{ffff}', "");
    !real.is_empty() && kept(real) == kept(shown)
}

/// Whether a literal of a definition may say something else than the server holds.
pub(super) fn is_doubtful(literal: &DdlLiteral) -> bool {
    match (&literal.role, &literal.value) {
        (LiteralRole::Default { bytes, .. }, None) => !bytes,
        (LiteralRole::Default { bytes: true, .. }, Some(value)) => !value.is_ascii() || value.contains(&b'?'),
        (_, Some(value)) => value.contains(&b'?') || std::str::from_utf8(value).is_err(),
        (_, None) => false,
    }
}

impl Catalog<'_> {
    /// The bytes of the first value of a query; `None` if there is none, or the server refuses the query for good.
    async fn query_bytes(&mut self, query: &str) -> Result<Option<Vec<u8>>, Failure> {
        match self.conn.query_first::<Row, _>(query).await {
            Ok(row) => Ok(match row.and_then(|mut row| row.take(0)) {
                Some(Value::Bytes(bytes)) => Some(bytes),
                _ => None,
            }),
            Err(error) => self.refused(error).map(|()| None),
        }
    }

    fn refused(&self, error: Error) -> Result<(), Failure> {
        let by_server = matches!(error, Error::Server(_));
        let failed = failure(error, self.side);
        if by_server && !failed.is_transient() {
            Ok(())
        } else {
            Err(failed)
        }
    }

    /// The member at a place of an ENUM or SET; `None` if it cannot be read, or is no text.
    async fn member(
        &mut self,
        table: &TableName,
        column: &str,
        set: bool,
        at: usize,
        shown: &str,
    ) -> Result<Option<String>, Failure> {
        let number = if set { 1u64 << at.min(63) } else { at as u64 + 1 };
        let (column, value) = (quoted(column), lossless_expression("v"));
        // The first part of a recursive query gives its type to the values of the second.
        let made = format!(
            "WITH RECURSIVE m (n, v) AS (SELECT 0, t.{column} FROM {} UNION ALL SELECT 1, {number} FROM m WHERE n = 0) \
             SELECT {value} FROM m WHERE n = 1",
            without_rows(table, &column)
        );
        let (has, part) = match set {
            true => (
                format!("(v | 0) & {number}"),
                format!(
                    "SUBSTRING_INDEX(SUBSTRING_INDEX(v, ',', BIT_COUNT((v | 0) & ({number} - 1)) + 1), ',', -1)"
                ),
            ),
            false => (format!("(v | 0) = {number}"), "v".to_owned()),
        };
        let stored = format!(
            "SELECT {} FROM (SELECT {column} AS v FROM {table} LIMIT {SEARCHED_ROWS}) m WHERE {has} LIMIT 1",
            lossless_expression(&part)
        );
        let text = |bytes: Option<Vec<u8>>| String::from_utf8(bytes?).ok().filter(|t| is_shown_as(t, shown));
        for query in [made, stored] {
            if let Some(member) = text(self.query_bytes(&query).await?) {
                return Ok(Some(member));
            }
        }
        // MySQL 5.7 has no recursive queries. It logs the DROP, so this comes last.
        let copy = TableName::new(&table.database, "omsnode_members");
        let create = format!("CREATE TEMPORARY TABLE {copy} SELECT {column} AS v FROM {table} LIMIT 0");
        if let Err(error) = self.conn.query_drop(create).await {
            return self.refused(error).map(|()| None);
        }
        self.query_bytes(&format!("INSERT INTO {copy} VALUES ({number})"))
            .await?;
        let member = self.query_bytes(&format!("SELECT {value} FROM {copy}")).await?;
        self.query_bytes(&format!("DROP TEMPORARY TABLE {copy}")).await?;
        Ok(text(member))
    }

    /// Gives the members of a table's ENUM and SET columns their real characters. Returns the columns of which that is
    /// not possible, each with the reason.
    pub(in crate::catalog) async fn restore_members(
        &mut self,
        table: &mut TableSchema,
    ) -> Result<Vec<String>, Failure> {
        let mut unreadable = Vec::new();
        if self.flavor == Flavor::TiDb {
            return Ok(unreadable);
        }
        for column in &mut table.columns {
            let set = matches!(column.ty, ColumnType::Set { .. });
            let (ColumnType::Enum { members, charset, .. } | ColumnType::Set { members, charset, .. }) =
                &mut column.ty
            else {
                continue;
            };
            if self.flavor == Flavor::OceanBase {
                if !set {
                    match self.enum_members(&table.name, &column.name, members).await? {
                        Ok(real) => *members = real,
                        Err(why) => unreadable.push(why),
                    }
                }
                continue;
            }

            for (at, member) in members.iter_mut().enumerate() {
                if !member.contains('?') || !WIDE_CHARSETS.contains(&charset.as_str()) {
                    continue;
                }
                match self.member(&table.name, &column.name, set, at, member).await? {
                    Some(real) => *member = real,
                    None => {
                        unreadable.push(unknown_member(&table.name, &column.name, at, charset));
                        break;
                    }
                }
            }
        }
        table.columns.reintern();
        Ok(unreadable)
    }

    /// The true value of a doubtful literal in a table's definition; `None`: it is right as it is.
    pub(super) async fn restored(
        &mut self,
        table: &TableName,
        literal: &DdlLiteral,
    ) -> Result<Option<String>, Failure> {
        let value = literal.value.as_deref().unwrap_or_default();
        let shown = String::from_utf8_lossy(value);
        let unknown = |what| Failure::new(codes::schema::CHARACTERS_NOT_READABLE, what);
        match &literal.role {
            LiteralRole::Other => Ok(std::str::from_utf8(value)
                .is_err()
                .then(|| literals::of_bytes(value))),
            LiteralRole::Member { column, set, at } => {
                let query = format!(
                    "SELECT CHARSET(t.{}) FROM {}",
                    quoted(column),
                    without_rows(table, &quoted(column))
                );
                let charset = self.query_bytes(&query).await?;
                let charset = String::from_utf8_lossy(charset.as_deref().unwrap_or(b"utf8mb4"));
                if !WIDE_CHARSETS.contains(&charset.as_ref()) {
                    return Ok(None);
                }
                match self.member(table, column, *set, *at, &shown).await? {
                    Some(real) => Ok(Some(literals::of_text(&real))),
                    None => Err(unknown(unknown_member(table, column, *at, &charset))),
                }
            }
            LiteralRole::Default { column, bytes } => {
                // Straight from the outer join, the default of a NOT NULL column would be NULL.
                let name = quoted(column);
                let query = format!(
                    "SELECT {} FROM (SELECT t.{name} FROM {} LIMIT 1) d",
                    lossless_expression(&format!("DEFAULT(d.{name})")),
                    without_rows(table, &name)
                );
                let real = match self.query_bytes(&query).await? {
                    Some(real) if *bytes => Some(literals::of_bytes(&real)),
                    real => real
                        .and_then(|real| String::from_utf8(real).ok())
                        .filter(|real| literal.value.is_none() || is_shown_as(real, &shown))
                        .map(|real| literals::of_text(&real)),
                };
                let what =
                    || format!("{table}.{name}: its default is not shown exactly and cannot be queried");
                real.map(Some).ok_or_else(|| unknown(what()))
            }
        }
    }
}

/// Without a comma, because lists of unreadable columns are split there.
fn unknown_member(table: &TableName, column: &str, at: usize, charset: &str) -> String {
    let grant = format!(
        "to read it GRANT CREATE TEMPORARY TABLES ON {}.* TO the account",
        quoted(&table.database)
    );
    let bytes = if charset == "binary" {
        "; members that are not UTF-8 are not supported"
    } else {
        ""
    };
    format!(
        "{table}.{} (member {} is shown with `?` and may hold other characters: {grant}{bytes})",
        quoted(column),
        at + 1
    )
}
