//! Chunk checksums that the server computes.
//!
//! Each row is encoded as one unambiguous string (see [`row_text`]) and hashed with SHA-256. A chunk's checksum is the
//! SHA-256 of its concatenated row hashes. Only functions that all servers have are used: MySQL 9.6 dropped MD5 and
//! SHA1, and MariaDB's BIT_XOR has only 64 bits.

use mysql_async::{Error, from_row_opt};
use oms_core::{ChunkDigest, ChunkRange, DigestColumn, DigestForm, Failure, Row, RowDigest, TableSchema};

use super::{key_column::Direction, statement, table_key::TableKey};
use crate::connection::Flavor;
use crate::{catalog::quoted, connection::Conn};

/// Hexadecimal digits of a SHA-256.
const SHA256_HEX_DIGITS: u64 = 64;
/// `ER_UNKNOWN_CHARACTER_SET`.
const UNKNOWN_CHARACTER_SET: u16 = 1115;

/// A value as it enters the text of its row.
struct HashedValue {
    /// The SQL expression of the value: a column's name.
    value: String,
    form: DigestForm,
    nullable: bool,
}

/// An expression whose value is NULL or from which all values of the row can be recovered.
///
/// Commas stand between the values. Numbers, times and members hold none and are never empty, so that an empty one
/// is NULL; floats and SHA-256 have a fixed length. Strings have their length before them; where that is empty, the
/// string is NULL and left out, as CONCAT_WS does. A string that comes last ends with the row and needs no length, so
/// that the server does not have to look for its end twice; a digit shows whether it is NULL.
///
/// The comma is binary, and that makes the whole text binary, whatever the columns are: their bytes are taken as they
/// are stored. Without that the server would convert all to one character set and, on the way, make question marks of
/// what it cannot convert. Casting each string to BINARY does the same and takes an eighth longer.
fn row_text(parts: &[HashedValue]) -> String {
    let mut texts = Vec::new();
    for (at, part) in parts.iter().enumerate() {
        let value = &part.value;
        let or_empty = |text: String| match part.nullable {
            true => format!("IFNULL({text}, '')"),
            false => text,
        };
        match part.form {
            DigestForm::Number | DigestForm::Time => texts.push(or_empty(value.clone())),
            DigestForm::Real => texts.push(or_empty(format!("HEX(POINT({value}, 0))"))),
            DigestForm::Bytes => {
                if at + 1 < parts.len() {
                    texts.push(or_empty(format!("LENGTH({value})")));
                } else if part.nullable {
                    texts.push(format!("ISNULL({value})"));
                }
                texts.push(value.clone());
            }
            DigestForm::LongBytes => texts.push(or_empty(format!("SHA2({value}, 256)"))),
            DigestForm::Member => texts.push(or_empty(format!("CAST({value} AS UNSIGNED)"))),
            DigestForm::Characters => texts.push(or_empty(format!(
                "SHA2(CAST({value} AS CHAR CHARACTER SET utf8mb4), 256)"
            ))),
        }
    }
    format!("CONCAT_WS(CAST(',' AS BINARY), {})", texts.join(", "))
}

/// `None` when a column is not there.
fn parts(table: &TableSchema, columns: &[DigestColumn]) -> Option<Vec<HashedValue>> {
    use oms_core::ColumnType::{Bit, Year};
    let part = |wanted: &DigestColumn| {
        let column = table.columns.get(wanted.column)?;
        let name = quoted(&column.name);
        Some(HashedValue {
            // A BIT or YEAR is a number when one calculates with it.
            value: match column.ty {
                Bit { .. } | Year => format!("{name} + 0"),
                _ => name,
            },
            form: wanted.form,
            nullable: wanted.nullable,
        })
    };
    columns.iter().map(part).collect()
}

/// The queries for a chunk's checksum. They return its row count as `n` and its concatenated row hashes (SHA-256) as
/// `g`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ChunkHashQueries {
    /// In the order in which the server reads them, or in key order if the index has a descending column.
    statement: String,
    /// In key order for certain, which takes a sort.
    ordered: String,
    /// Whether the connection keeps `g`, so that asking for it again costs nothing. It costs the MySQL family nothing, and
    /// OceanBase a fifth of a digest.
    kept: bool,
    /// Gives what is kept if it is in key order for certain, and no row if not.
    again: String,
}

impl ChunkHashQueries {
    /// `None` when a column is not there.
    pub(super) fn new(
        key: &TableKey<'_>,
        range: &ChunkRange,
        columns: &[DigestColumn],
        view: impl Into<statement::QueryContext>,
    ) -> Result<Option<Self>, Failure> {
        let view = view.into();
        let table = key.table;
        let Some(parts) = parts(table, columns) else {
            return Ok(None);
        };
        let text = row_text(&parts);
        let select = |order: &str| statement::aggregate(key, range, &aggregates(&text, order), view);
        // Only InnoDB's rows always lie in the order of the primary key, and those of a partitioned table come partition by partition.
        let clustered = key.index.primary && table.engine == "InnoDB";
        let [database, name] = [&table.name.database, &table.name.table].map(hex::encode);
        let again = format!(
            "SELECT LENGTH(@omsnode_rows) DIV {SHA256_HEX_DIGITS}, @omsnode_rows FROM information_schema.tables WHERE table_schema = \
             _utf8mb4 X'{database}' AND table_name = _utf8mb4 X'{name}' AND create_options NOT LIKE '%partitioned%'"
        );

        let ordered = select(&key.order_by(Direction::Ascending))?;
        let descends = key.parts.iter().any(|part| part.is_descending);
        Ok(Some(Self {
            statement: if descends { ordered.clone() } else { select("")? },
            ordered,
            kept: clustered && keeps(view.flavor),
            again,
        }))
    }

    /// One SHA-256 over all.
    pub(super) fn together(&self) -> String {
        together(&self.statement, self.kept)
    }

    /// Statements for that of each row, in key order, of which the first with an answer counts; of the rows that were digested `last`
    /// as they were then, if they are kept.
    fn each(&self, last: Option<&Self>) -> impl Iterator<Item = String> {
        let again = (self.kept && last == Some(self)).then(|| self.again.clone());
        let ordered = format!("SELECT n, g FROM ({}) digested", self.ordered);
        again.into_iter().chain([ordered])
    }
}

/// Whether connections keep the digests of rows at no cost.
fn keeps(flavor: Flavor) -> bool {
    matches!(flavor, Flavor::Mysql | Flavor::MariaDb)
}

/// Statements of which the last gives the number of rows, the length of their digests and the SHA-256 of these. Variables need no
/// derived table, which for so long a text is one on disk and takes 4 % of a digest.
fn together(rows: &str, kept: bool) -> String {
    if kept {
        format!(
            "{rows} INTO @omsnode_count, @omsnode_rows; SELECT @omsnode_count, LENGTH(@omsnode_rows), SHA2(@omsnode_rows, 256)"
        )
    } else {
        format!("SELECT n, LENGTH(g), SHA2(g, 256) FROM ({rows}) digested")
    }
}

fn aggregates(row_text: &str, order: &str) -> String {
    format!("COUNT(*) AS n, GROUP_CONCAT(SHA2({row_text}, 256){order} SEPARATOR '') AS g")
}

/// The statement for one key with the digest of its row after it. `None` when a column is not there.
pub(super) fn key_after(
    key: &TableKey<'_>,
    after: Option<&Row>,
    rows: u64,
    columns: &[DigestColumn],
    flavor: Flavor,
) -> Result<Option<String>, Failure> {
    let Some(parts) = parts(key.table, columns) else {
        return Ok(None);
    };
    let digest = format!("SHA2({}, 256)", row_text(&parts));

    let condition = after.map(|after| key.after(after, 0)).transpose()?;
    let order = key.order_by(Direction::Ascending);
    let scan = statement::key_scan(
        key,
        Vec::from_iter(condition),
        &order,
        Some(&digest),
        flavor.into(),
    );
    Ok(Some(format!("{scan} LIMIT 1 OFFSET {}", rows.saturating_sub(1))))
}

/// Asks for a digest. `None`: some row is not in it. That is so when a row's text is longer than the server
/// makes texts (its value is NULL then), and when all SHA-256 together are longer than GROUP_CONCAT makes them.
pub(super) async fn ask(conn: &mut Conn, sql: String) -> Result<Option<ChunkDigest>, Error> {
    let mut answers = conn.query_iter(sql).await?;
    // A statement that fills variables has no row.
    let row = match answers.next().await? {
        Some(row) => Some(row),
        None => answers.next().await?,
    };
    answers.drop_result().await?;
    let found: Option<(u64, Option<u64>, Option<String>)> = row.and_then(|row| from_row_opt(row).ok());
    Ok(found.and_then(|(rows, length, digest)| {
        let all = rows.checked_mul(SHA256_HEX_DIGITS)?;
        let digest = digest.unwrap_or_default().to_ascii_lowercase();
        (length.unwrap_or(0) == all && (rows == 0 || digest.len() as u64 == SHA256_HEX_DIGITS))
            .then_some(ChunkDigest { rows, digest })
    }))
}

/// Asks for the digest of each row. `last`: what was asked for before on this connection. `None`: some row is not in it.
pub(super) async fn ask_each(
    conn: &mut Conn,
    rows: &ChunkHashQueries,
    last: Option<&ChunkHashQueries>,
) -> Result<Option<Vec<RowDigest>>, Error> {
    let mut found: Option<(Option<u64>, Option<Vec<u8>>)> = None;
    for sql in rows.each(last) {
        found = conn.query_first(sql).await?;
        if found.is_some() {
            break;
        }
    }
    Ok(found.and_then(|(rows, digests)| {
        let mut digests = digests.unwrap_or_default();
        digests.make_ascii_lowercase();
        let (each, rest) = digests.as_chunks();
        (rest.is_empty() && rows? == each.len() as u64).then(|| each.to_vec())
    }))
}

/// Prepares a connection for digests. Whether the server digests rows that are known as it should; `false` also when
/// it lacks a function.
pub(super) async fn is_right(conn: &mut Conn, flavor: Flavor) -> Result<bool, Error> {
    // SHA-256 come in the connection's character set. With one that takes any byte the server does not look whether
    // they are valid text, which saves a fifth of a digest. Nothing else that a reader asks depends on it there;
    // OceanBase misreads names beyond ASCII then.
    if matches!(flavor, Flavor::Mysql | Flavor::MariaDb) {
        let sql = "SET SESSION collation_connection = 'binary'";
        match conn.query_once::<mysql_async::Row>(sql).await.map(drop) {
            Err(Error::Server(e)) => tracing::debug!(errno = e.code, "checksums are made of strings here"),
            other => other?,
        }
    }
    let part = |value: &str, form| HashedValue {
        value: value.to_owned(),
        form,
        nullable: true,
    };
    let parts = [
        part("a", DigestForm::Number),
        part("b", DigestForm::Bytes),
        part("c", DigestForm::Bytes),
    ];
    // The second text is in another character set, where the server has more than one.
    for text in ["CONVERT(_utf8mb4 X'C3BC' USING latin1)", "X'FC'"] {
        let rows = format!(
            "(SELECT 1 AS a, _utf8mb4 X'C3BC20' AS b, {text} AS c UNION ALL SELECT -2, NULL, NULL) known_rows"
        );
        let rows = format!("SELECT {} FROM {rows}", aggregates(&row_text(&parts), ""));
        match ask(conn, together(&rows, keeps(flavor))).await {
            Err(Error::Server(e)) if e.code == UNKNOWN_CHARACTER_SET => {}
            Err(Error::Server(e)) => {
                tracing::debug!(errno = e.code, "this server computes no checksums");
                return Ok(false);
            }
            found => return Ok(found? == Some(known())),
        }
    }
    Ok(false)
}

/// The checksum that [`is_right`] must find.
fn known() -> ChunkDigest {
    let sha = |bytes: &[u8]| hex::encode(ring::digest::digest(&ring::digest::SHA256, bytes));
    let rows = [sha(b"1,3,\xc3\xbc ,0,\xfc"), sha(b"-2,,1")];
    ChunkDigest {
        rows: 2,
        digest: sha(rows.concat().as_bytes()),
    }
}

#[cfg(test)]
mod tests {
    use oms_core::{Column, ColumnType, Key, KeyPart, TableName};

    use super::*;

    #[test]
    fn each_form_is_written_so_that_it_can_be_told_again() {
        let column = |name: &str, ty| Column {
            name: name.into(),
            ty,
            nullable: name != "i`",
            generated: None,
            invisible: false,
            declared: Default::default(),
        };
        let integer = ColumnType::Integer {
            bytes: 4,
            unsigned: false,
        };
        let table = TableSchema {
            name: TableName::new("d", "t"),
            engine: "InnoDB".into(),
            columns: vec![
                column("i`", integer),
                column("b", ColumnType::Bit { bits: 9 }),
                column("d", ColumnType::Double),
                column("v", ColumnType::VarBinary { length: 9 }),
                column("l", ColumnType::Blob { tier: 4 }),
                column("j", ColumnType::Json),
            ]
            .into(),
            keys: vec![Key {
                name: "PRIMARY".into(),
                primary: true,
                parts: vec![KeyPart {
                    column: Some(0),
                    prefix: None,
                }],
            }],
            estimated_rows: 0,
            estimated_bytes: 0,
            cascades: Vec::new(),
        };
        let forms = [
            DigestForm::Number,
            DigestForm::Number,
            DigestForm::Real,
            DigestForm::Bytes,
            DigestForm::LongBytes,
            DigestForm::Characters,
        ];
        let columns: Vec<DigestColumn> = forms
            .into_iter()
            .enumerate()
            .map(|(column, form)| DigestColumn {
                column,
                form,
                nullable: column == 1 || column == 3,
            })
            .collect();
        assert_eq!(
            row_text(&parts(&table, &columns).unwrap()),
            "CONCAT_WS(CAST(',' AS BINARY), `i```, IFNULL(`b` + 0, ''), HEX(POINT(`d`, 0)), IFNULL(LENGTH(`v`), ''), \
             `v`, SHA2(`l`, 256), SHA2(CAST(`j` AS CHAR CHARACTER SET utf8mb4), 256))"
        );
        // A string at the end of the row.
        assert_eq!(
            row_text(&parts(&table, &columns[2..4]).unwrap()),
            "CONCAT_WS(CAST(',' AS BINARY), HEX(POINT(`d`, 0)), ISNULL(`v`), `v`)"
        );
        let key = TableKey::new(&table, Flavor::MariaDb).unwrap();
        let of = |flavor| ChunkHashQueries::new(&key, &ChunkRange::default(), &columns[..1], flavor).unwrap();
        let (kept, asked_again) = (of(Flavor::MariaDb).unwrap(), of(Flavor::OceanBase).unwrap());
        assert_eq!(
            kept.together(),
            "SELECT COUNT(*) AS n, \
             GROUP_CONCAT(SHA2(CONCAT_WS(CAST(',' AS BINARY), `i```), 256) SEPARATOR '') AS g FROM `d`.`t` FORCE INDEX \
             (`PRIMARY`) INTO @omsnode_count, @omsnode_rows; SELECT @omsnode_count, LENGTH(@omsnode_rows), \
             SHA2(@omsnode_rows, 256)"
        );
        let each = |rows: &ChunkHashQueries, last| rows.each(last).collect::<Vec<_>>();
        assert!(
            each(&kept, Some(&kept))[0]
                .starts_with("SELECT LENGTH(@omsnode_rows) DIV 64, @omsnode_rows FROM")
        );
        let ordered = "256) ORDER BY `i``` SEPARATOR '') AS g FROM `d`.`t`";
        assert!(each(&kept, None)[0].contains(ordered));
        assert!(each(&asked_again, Some(&asked_again))[0].contains(ordered));
        let mut other = table.clone();
        other.keys[0].primary = false;
        let other = TableKey::new(&other, Flavor::MariaDb).unwrap();
        let rows = ChunkHashQueries::new(&other, &ChunkRange::default(), &columns[..1], Flavor::MariaDb);
        let rows = rows.unwrap().unwrap();
        assert!(each(&rows, Some(&rows))[0].contains(ordered));
        let missing = DigestColumn {
            column: 9,
            form: DigestForm::Number,
            nullable: false,
        };
        assert!(parts(&table, &[missing]).is_none());
        let sql = key_after(&key, None, 5, &columns[..1], Flavor::OceanBase)
            .unwrap()
            .unwrap();
        assert_eq!(key.columns().len(), 1);
        assert_eq!(
            sql,
            "SELECT /*+ INDEX(`t` `PRIMARY`) INDEX(`t` `i```) */ `i```, SHA2(CONCAT_WS(CAST(',' AS BINARY), `i```), 256) FROM `d`.`t` ORDER BY `i``` LIMIT 1 OFFSET 4"
        );
    }
}
