//! Builds [`oms_core::TableSchema`] from `information_schema`.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use futures::future::BoxFuture;
use mysql_async::{Error, Row};
use oms_core::{
    Column, ColumnDeclaration, Failure, GeneratedKind, Interned, Key, KeyPart, TableName, TableSchema, codes,
};

use super::{
    Catalog,
    column_default::parse_default,
    column_type::{ColumnTypeInfo, parse},
    number, optional_text, quoted, text,
};
use crate::connection::{Flavor, Side, bound, catalog_failure, failure};

/// Up to this many tables of a database are asked for one by one: MySQL 5.6 opens every table of a
/// database for a query that does not name one by equality.
const FEW_TABLES: usize = 12;

/// The columns of up to this many tables are read ahead together. As rows of a result they take 600 bytes each.
const PREFETCHED_TABLES: usize = 500;

/// `ER_BAD_FIELD_ERROR`.
const UNKNOWN_COLUMN: u16 = 1054;

const COLUMNS: &str = "SELECT table_name AS a, column_name AS b, data_type AS c, column_type AS d, \
    character_maximum_length AS e, numeric_precision AS f, numeric_scale AS g, datetime_precision AS h, \
    character_set_name AS i, collation_name AS j, is_nullable AS k, extra AS l, column_default AS m \
    FROM information_schema.columns WHERE table_schema = ?";
const TABLES: &str = "SELECT table_name AS a, engine AS b, table_rows AS c, data_length AS d, table_type AS e \
    FROM information_schema.tables WHERE table_schema = ?";
const KEYS: &str = "SELECT table_name AS a, index_name AS b, seq_in_index AS c, column_name AS d, sub_part AS e \
    FROM information_schema.statistics WHERE table_schema = ? AND non_unique = 0";

/// Parts of a key in order: column name (none for an expression) and prefix.
type FoundParts = Vec<(Option<String>, Option<u32>)>;

/// Everything found about the tables of one database.
#[derive(Default)]
struct CatalogRows {
    /// Engine, rows, bytes.
    tables: HashMap<String, (String, u64, u64)>,
    columns: HashMap<String, Interned<Vec<Column>>>,
    /// By table: the name and the type of each column whose type cannot be read.
    unreadable: HashMap<String, Vec<(String, String)>>,
    /// By table, then by key.
    keys: HashMap<String, BTreeMap<String, FoundParts>>,
}

impl CatalogRows {
    fn add_columns(&mut self, table: String, columns: Vec<Column>) {
        let known = self.columns.entry(table).or_default();
        known.extend(columns);
        known.reintern();
    }

    fn unreadable_columns(&self, name: &TableName) -> Vec<String> {
        let columns = self.unreadable.get(&name.table).into_iter().flatten();
        columns
            .map(|(column, ty)| format!("{name}.{} {ty}", quoted(column)))
            .collect()
    }
}

/// The conditions that select these tables of a database, to append to a query.
pub(super) fn table_conditions(tables: &BTreeSet<&str>) -> Vec<String> {
    match tables.len() <= FEW_TABLES {
        true => tables
            .iter()
            .map(|table| bound(" AND table_name = ?", &[table]))
            .collect(),
        false => vec![String::new()],
    }
}

/// The queries for tables, columns and keys.
fn queries(database: &str, tables: &BTreeSet<&str>) -> Vec<[String; 3]> {
    let parts = [
        (TABLES, ""),
        (COLUMNS, " ORDER BY table_name, ordinal_position"),
        (KEYS, " ORDER BY table_name, index_name, seq_in_index"),
    ];
    table_conditions(tables)
        .iter()
        .map(|condition| parts.map(|(query, order)| bound(query, &[database]) + condition + order))
        .collect()
}

fn has_ambiguous_order(keys: &BTreeMap<String, FoundParts>) -> bool {
    keys.keys().filter(|key| *key != "PRIMARY").count() > 1
}

fn all_readable(unreadable: &[String]) -> Result<(), Failure> {
    if unreadable.is_empty() {
        return Ok(());
    }
    Err(Failure::new(
        codes::src::TYPE_NOT_SUPPORTED,
        unreadable.join(", "),
    ))
}

impl Catalog<'_> {
    /// The definitions of the tables, in the order asked for. Views are not tables.
    ///
    /// Names are compared as the server does (`lower_case_table_names`), and come back as the
    /// server writes them.
    ///
    /// # Errors
    /// `OMS-SRC-0011`/`OMS-DST-0009` names every table that does not exist; `OMS-SRC-0016` every
    /// column whose type cannot be read exactly.
    pub fn load_tables<'f>(
        &'f mut self,
        names: &'f [TableName],
    ) -> BoxFuture<'f, Result<Vec<TableSchema>, Failure>> {
        Box::pin(async move {
            let (tables, unreadable) = self.read_tables(names).await?;
            let missing = names.iter().zip(&tables).filter(|(_, table)| table.is_none());
            let missing: Vec<String> = missing.map(|(name, _)| name.to_string()).collect();
            if !missing.is_empty() {
                let code = match self.side {
                    Side::Source => codes::src::TABLE_MISSING,
                    Side::Destination => codes::dst::TABLE_MISSING,
                };
                return Err(Failure::new(code, missing.join(", ")));
            }
            all_readable(&unreadable)?;
            Ok(tables.into_iter().flatten().collect())
        })
    }

    /// [`Catalog::load_tables`], with `None` for each table that does not exist.
    pub fn find_tables<'f>(
        &'f mut self,
        names: &'f [TableName],
    ) -> BoxFuture<'f, Result<Vec<Option<TableSchema>>, Failure>> {
        Box::pin(async move {
            let (tables, unreadable) = self.read_tables(names).await?;
            all_readable(&unreadable)?;
            Ok(tables)
        })
    }

    /// The tables, and their unreadable columns. A table with such a column must not be used.
    async fn read_tables(
        &mut self,
        names: &[TableName],
    ) -> Result<(Vec<Option<TableSchema>>, Vec<String>), Failure> {
        let mut by_database: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        for name in names {
            by_database.entry(&name.database).or_default().insert(&name.table);
        }
        let fold = self.folds_case();
        let found = self.find_in_databases(by_database).await?;

        let mut loaded = Vec::with_capacity(names.len());
        let mut unreadable = Vec::new();
        for name in names {
            let Some(all) = found.get(name.database.as_str()) else {
                loaded.push(None);
                continue;
            };
            let actual = if all.tables.contains_key(&name.table) {
                Some(name.table.clone())
            } else {
                let wanted = name.table.to_lowercase();
                all.tables
                    .keys()
                    .find(|t| fold && t.to_lowercase() == wanted)
                    .cloned()
            };
            let Some(actual) = actual else {
                loaded.push(None);
                continue;
            };
            // TiDB compares names without regard to case, and keeps them as they were written.
            let database = if fold && self.flavor != Flavor::TiDb {
                name.database.to_lowercase()
            } else {
                name.database.clone()
            };
            let mut table = self.assemble(TableName::new(database, actual), all).await?;
            Box::pin(self.correct_key_prefixes(&mut table)).await?;
            match all.unreadable_columns(&table.name) {
                columns if columns.is_empty() => {
                    unreadable.extend(Box::pin(self.restore_members(&mut table)).await?);
                }
                columns => unreadable.extend(columns),
            }
            loaded.push(Some(table));
        }
        Ok((loaded, unreadable))
    }

    /// The columns of the tables whose type cannot be read exactly, as `` `db`.`t`.`c` type ``.
    pub async fn unreadable_columns(&mut self, names: &[TableName]) -> Result<Vec<String>, Failure> {
        match self.load_tables(names).await {
            Ok(_) => Ok(Vec::new()),
            Err(e) if e.code() == codes::src::TYPE_NOT_SUPPORTED => {
                Ok(e.detail().split(", ").map(str::to_owned).collect())
            }
            Err(e) => Err(e),
        }
    }

    /// Whether table names are compared without regard to case.
    pub(crate) fn folds_case(&self) -> bool {
        self.conn.facts().folds_case()
    }

    /// Reads several small databases in one round trip, and streams the columns of a large one.
    async fn find_in_databases<'n>(
        &mut self,
        by_database: BTreeMap<&'n str, BTreeSet<&str>>,
    ) -> Result<HashMap<&'n str, CatalogRows>, Failure> {
        let mut found = HashMap::new();
        let mut remaining = by_database.into_iter().peekable();
        while remaining.peek().is_some() {
            let mut room = PREFETCHED_TABLES;
            let mut group = Vec::new();
            while let Some((database, tables)) = remaining.next_if(|(_, tables)| tables.len() <= room) {
                room -= tables.len();
                group.push((database, tables));
            }

            if group.is_empty() {
                group.extend(remaining.next());
            } else {
                let all = group
                    .iter()
                    .flat_map(|(database, tables)| queries(database, tables));
                self.prefetch(all.flatten().collect()).await?;
            }
            for (database, tables) in group {
                found.insert(database, self.find(database, &tables).await?);
            }
        }
        Ok(found)
    }

    async fn find(&mut self, database: &str, tables: &BTreeSet<&str>) -> Result<CatalogRows, Failure> {
        let mut found = CatalogRows::default();
        for queries in queries(database, tables) {
            self.find_some(&mut found, queries).await?;
        }
        let ordered = found
            .keys
            .iter()
            .filter(|(table, keys)| tables.contains(table.as_str()) && has_ambiguous_order(keys));
        self.prefetch(Vec::from_iter(ordered.map(|(table, _)| {
            format!("SHOW INDEX FROM {}", TableName::new(database, table))
        })))
        .await?;
        Ok(found)
    }

    async fn find_some(
        &mut self,
        found: &mut CatalogRows,
        [tables, columns, keys]: [String; 3],
    ) -> Result<(), Failure> {
        let side = self.side;
        let failed = |e| catalog_failure(e, side).context("reading definitions");
        // All three are taken before any can end the function, so that no result stays read ahead.
        let tables = self.query(&tables).await;
        let columns_read = self.read_columns(found, &columns).await;
        let keys = self.query(&keys).await;

        let tables = tables.map_err(failed)?;
        if tables.is_empty() {
            return Ok(());
        }
        for row in tables {
            if text(&row, 4) == "VIEW" || text(&row, 4) == "SYSTEM VIEW" {
                continue;
            }
            let entry = (
                text(&row, 1),
                number(&row, 2).unwrap_or(0),
                number(&row, 3).unwrap_or(0),
            );
            found.tables.insert(text(&row, 0), entry);
        }
        match columns_read {
            // MySQL 5.5 has no fractions of seconds.
            Err(Error::Server(e)) if e.code == UNKNOWN_COLUMN => {
                self.read_columns(found, &columns.replacen("datetime_precision", "0", 1))
                    .await
            }
            read => read,
        }
        .map_err(failed)?;
        for row in keys.map_err(failed)? {
            let prefix = number(&row, 4).and_then(|n| u32::try_from(n).ok());
            let key = found.keys.entry(text(&row, 0)).or_default();
            key.entry(text(&row, 1))
                .or_default()
                .push((optional_text(&row, 3), prefix));
        }
        Ok(())
    }

    /// Reads columns, and interns those of each table as soon as the next table begins.
    async fn read_columns(&mut self, found: &mut CatalogRows, query: &str) -> Result<(), Error> {
        let flavor = self.flavor;
        let mut table = String::new();
        let mut columns = Vec::new();

        self.for_each_row(query, |row| {
            let row_table = text(&row, 0);
            if row_table != table {
                found.add_columns(
                    std::mem::replace(&mut table, row_table),
                    std::mem::take(&mut columns),
                );
            }

            let (column, unreadable_type) = Self::column(&row, flavor);
            if let Some(ty) = unreadable_type {
                found
                    .unreadable
                    .entry(table.clone())
                    .or_default()
                    .push((column.name.clone(), ty));
            }
            columns.push(column);
        })
        .await?;

        found.add_columns(table, columns);
        Ok(())
    }

    /// A column, and its type's text if that type cannot be read.
    fn column(row: &Row, flavor: Flavor) -> (Column, Option<String>) {
        let mut kind = ColumnTypeInfo {
            data_type: text(row, 2),
            column_type: text(row, 3),
            characters: number(row, 4),
            precision: number(row, 5),
            scale: number(row, 6),
            fraction: number(row, 7),
            charset: optional_text(row, 8),
            collation: optional_text(row, 9),
        };
        if flavor == Flavor::TiDb {
            kind.present_as_utf8();
        }
        let extra = text(row, 11).to_ascii_uppercase();
        // `DEFAULT_GENERATED` is MySQL's word for an expression default, which is not generated.
        let generated = if extra.contains("VIRTUAL GENERATED") || extra == "VIRTUAL" {
            Some(GeneratedKind::Virtual)
        } else if extra.contains("STORED GENERATED") || extra == "PERSISTENT" {
            Some(GeneratedKind::Stored)
        } else {
            None
        };
        let ty = parse(&kind, flavor);
        let unreadable = ty.is_none().then(|| kind.column_type.clone());
        let declared = ColumnDeclaration {
            default: optional_text(row, 12)
                .and_then(|default| parse_default(&default, ty.as_ref()?, &extra, flavor)),
            scaled_float: kind.data_type.eq_ignore_ascii_case("float") && kind.column_type.contains(','),
            ..ColumnDeclaration::default()
        };
        let column = Column {
            name: text(row, 1),
            // Never used when unreadable: such a table is not returned.
            ty: ty.unwrap_or(oms_core::ColumnType::Json),
            nullable: text(row, 10).eq_ignore_ascii_case("YES"),
            generated,
            invisible: extra.contains("INVISIBLE"),
            declared,
        };
        (column, unreadable)
    }

    /// Puts a table together.
    async fn assemble(&mut self, name: TableName, all: &CatalogRows) -> Result<TableSchema, Failure> {
        let columns = all.columns.get(&name.table).cloned().unwrap_or_default();
        let mut keys = Vec::new();
        if let Some(found) = all.keys.get(&name.table) {
            for key in self.key_order(&name, found).await? {
                let Some(parts) = found.get(&key) else { continue };
                let parts = parts
                    .iter()
                    .map(|(column, prefix)| KeyPart {
                        // An expression has no column, or a hidden one that is not listed.
                        column: column
                            .as_ref()
                            .and_then(|c| columns.iter().position(|x| x.name == *c)),
                        prefix: *prefix,
                    })
                    .collect();
                keys.push(Key {
                    primary: key == "PRIMARY",
                    name: key,
                    parts,
                });
            }
        }
        let (engine, estimated_rows, estimated_bytes) =
            all.tables.get(&name.table).cloned().unwrap_or_default();
        Ok(TableSchema {
            name,
            engine,
            columns,
            keys,
            estimated_rows,
            estimated_bytes,
            cascades: Vec::new(),
        })
    }

    /// Names of the unique keys: the primary one, then the others in the server's order.
    /// `information_schema` does not keep that order; it matters only where several keys could
    /// identify rows, and only then one more statement asks for it.
    async fn key_order(
        &mut self,
        name: &TableName,
        found: &BTreeMap<String, FoundParts>,
    ) -> Result<Vec<String>, Failure> {
        if !has_ambiguous_order(found) {
            let mut order: Vec<String> = found.keys().cloned().collect();
            order.sort_by_key(|k| k != "PRIMARY");
            return Ok(order);
        }
        let side = self.side;
        let rows: Vec<Row> = self
            .query(&format!("SHOW INDEX FROM {name}"))
            .await
            .map_err(|e| failure(e, side).context(name))?;
        let mut order: Vec<String> = Vec::new();
        for row in rows {
            let key = text(&row, 2);
            if found.contains_key(&key) && !order.contains(&key) {
                order.push(key);
            }
        }
        order.sort_by_key(|k| k != "PRIMARY");
        Ok(order)
    }
}
