//! Per-table write plans, prepared before the first row is written.

use std::{hash::Hash, sync::Arc};

use oms_batch::{BatchTables, CascadeRules, TableRules};
use oms_charset::Decoder;
use oms_core::{
    Column, ColumnType, Failure, Internable, Interned, Key, StorageEngineClass, TableName, TablePair, codes,
};

use super::{bulk::BulkInsert, invalid_dates::DateColumns, literal, load};
use crate::{
    connection::ServerInfo,
    sink::{
        applier::lookup_index::LookupIndex,
        cascade::CascadePlan,
        collision::{self, CoarseKey},
        dialect::Dialect,
    },
};

/// A table pair with everything that its statements need.
#[derive(Debug)]
pub(crate) struct TablePlan {
    pub(crate) name: TableName,
    /// The destination, quoted.
    pub(crate) target: Vec<u8>,
    /// The table's changes roll back with the checkpoint.
    pub(crate) transactional: bool,
    /// Written columns, in the order of the pair.
    pub(crate) columns: Interned<Vec<ColumnPlan>>,
    /// Indexes into `columns`.
    pub(crate) key: Option<Vec<usize>>,
    /// The name of the key's index.
    pub(crate) key_name: Option<String>,
    pub(crate) rules: TableRules,
    /// Unique keys under which values may be equal that differ at the source.
    pub(crate) coarse_keys: Vec<CoarseKey>,
    /// The longest value that one statement may carry. Longer ones are written in pieces.
    pub(crate) max_literal_bytes: Option<usize>,
    /// The LOAD DATA statement, if that writes every column exactly.
    pub(crate) load: Option<Vec<u8>>,
    /// The bulk INSERT, if that writes every column exactly.
    pub(crate) bulk: Option<BulkInsert>,
    /// Finds rows in a table without a key.
    pub(crate) lookup: LookupIndex,
    pub(crate) dates: DateColumns,
}

/// A written column.
#[derive(Clone, Debug)]
pub(crate) struct ColumnPlan {
    /// The column's index in the source's rows.
    pub(crate) source: usize,
    /// The column's name at the destination, for messages.
    pub(crate) label: String,
    /// Quoted.
    pub(crate) name: Vec<u8>,
    pub(crate) from: Interned<ColumnType>,
    pub(crate) to: Interned<ColumnType>,
    pub(crate) text: TextPath,
    /// Between two ENUMs or two SETs: for each source member, the number of the destination's member.
    pub(crate) members: Option<Vec<Option<u32>>>,
    /// A key of ENUM or SET is looked up by its number: seekdb 1.4 answers a label with error 1210 where an index applies.
    pub(crate) key_by_number: bool,
    /// A key is looked up as a FLOAT: OceanBase uses no index to compare a FLOAT(M,D) with a DOUBLE.
    pub(crate) key_as_float: bool,
    /// The destination keeps the sign of zero.
    pub(crate) negative_zero: bool,
    /// The server parses every double of a JSON text exactly.
    pub(crate) exact_json_doubles: bool,
    /// As [`TablePair::is_redefinable`].
    pub(crate) is_redefinable: bool,
    /// The SQL that an insert writes for an absent value. `None`: that is an error.
    pub(crate) default: Option<String>,
}

impl Internable for ColumnPlan {
    fn identity(&self) -> impl Eq + Hash {
        let Self {
            source,
            label,
            name,
            from,
            to,
            text,
            members,
            key_by_number,
            key_as_float,
            negative_zero,
            exact_json_doubles,
            is_redefinable,
            default,
        } = self;

        // The rest of a text path follows from the source's type.
        let text = std::mem::discriminant(text);
        let flags = [
            key_by_number,
            key_as_float,
            negative_zero,
            exact_json_doubles,
            is_redefinable,
        ];
        (source, label, name, &**from, &**to, text, members, flags, default)
    }
}

/// The way a column's text is encoded for the server.
#[derive(Clone, Debug)]
pub(crate) enum TextPath {
    /// The bytes are UTF-8.
    Utf8,
    /// The bytes are sent unchanged, after the introducer of this character set. The flag says whether it is ASCII-compatible.
    Introducer(String, bool),
    /// The bytes are converted to UTF-8 here.
    Decode(Decoder),
}

impl TablePlan {
    /// Prepares a pair.
    ///
    /// # Errors
    /// `OMS-DST-0008` when a column's character set can be converted neither here nor there.
    pub(crate) fn new(pair: &TablePair, server: &ServerInfo, dialect: &dyn Dialect) -> Result<Self, Failure> {
        let name = pair.destination.name.clone();
        let mut target = Vec::new();
        literal::identifier(&mut target, &name.database);
        target.push(b'.');
        literal::identifier(&mut target, &name.table);

        let out_of_range = || {
            Failure::new(
                codes::apply::INTERNAL,
                format!("{name}: a column pair points outside"),
            )
        };
        let mut columns = Vec::with_capacity(pair.columns.len());
        for mapping in &pair.columns {
            let from = pair.source.columns.get(mapping.source).ok_or_else(out_of_range)?;
            let to = pair
                .destination
                .columns
                .get(mapping.destination)
                .ok_or_else(out_of_range)?;
            let negative_zero = dialect.keeps_negative_zero(server);
            columns.push(ColumnPlan::new(
                &name,
                mapping.source,
                from,
                to,
                server,
                negative_zero,
            )?);
        }
        for column in columns.iter_mut().filter(|_| pair.is_redefinable) {
            column.is_redefinable = true;
        }

        if let Some(key) = &pair.key
            && (key.is_empty() || key.iter().any(|i| *i >= columns.len()))
        {
            return Err(out_of_range());
        }

        let is_the_key = |key: &Key| TableRules::is_row_key(pair, key);
        let row_key = pair.destination.keys.iter().find(|key| is_the_key(key));
        let load = load::statement(pair, &target, &columns).filter(|_| !pair.is_redefinable);
        Ok(Self {
            name,
            transactional: StorageEngineClass::of(&pair.destination.engine) != StorageEngineClass::TableLocks,
            key_name: row_key.map(|key| key.name.clone()),
            rules: TableRules::new(pair),
            coarse_keys: collision::coarse_keys(pair, server, is_the_key)?,
            bulk: load.as_ref().and_then(|_| BulkInsert::new(&target, &columns)),
            load,
            lookup: LookupIndex::default(),
            dates: DateColumns::new(&columns, server.flavor),
            target,
            columns: columns.into(),
            key: pair.key.clone(),
            // Appending needs a key to find the row by.
            max_literal_bytes: dialect.max_literal_bytes().filter(|_| pair.key.is_some()),
        })
    }

    /// Columns of the key.
    pub(crate) fn key_plans(&self) -> impl Iterator<Item = &ColumnPlan> {
        self.key.iter().flatten().filter_map(|i| self.columns.get(*i))
    }
}

impl ColumnPlan {
    pub(crate) fn new(
        table: &TableName,
        source: usize,
        from: &Column,
        to: &Column,
        server: &ServerInfo,
        negative_zero: bool,
    ) -> Result<Self, Failure> {
        let mut name = Vec::new();
        literal::identifier(&mut name, &to.name);
        let text = text_path(&from.ty, &to.ty, server).ok_or_else(|| {
            Failure::new(
                codes::dst::VALUE_NOT_REPRESENTABLE,
                format!(
                    "{table}: column {}: character set {} is unknown here and at the destination",
                    to.name,
                    from.ty.charset().unwrap_or_default()
                ),
            )
        })?;
        Ok(Self {
            source,
            label: to.name.clone(),
            name,
            members: member_numbers(&from.ty, &to.ty),
            is_redefinable: false,
            default: None,
            from: Interned::new(&from.ty),
            to: Interned::new(&to.ty),
            text,
            negative_zero,
            key_by_number: server.flavor == crate::connection::Flavor::OceanBase,
            key_as_float: server.flavor == crate::connection::Flavor::OceanBase && to.declared.scaled_float,
            exact_json_doubles: super::value::parses_doubles_exactly(server),
        })
    }

    /// Whether the server may set this column by itself when others change.
    pub(crate) fn is_time(&self) -> bool {
        matches!(
            *self.to,
            ColumnType::Timestamp { .. } | ColumnType::DateTime { .. }
        )
    }
}

fn text_path(from: &ColumnType, to: &ColumnType, server: &ServerInfo) -> Option<TextPath> {
    // Members of ENUM and SET are UTF-8 in the definition.
    let charset = match from {
        ColumnType::Char { charset, .. }
        | ColumnType::VarChar { charset, .. }
        | ColumnType::Text { charset, .. } => charset.to_ascii_lowercase(),
        _ => return Some(TextPath::Utf8),
    };
    if matches!(charset.as_str(), "utf8" | "utf8mb3" | "utf8mb4" | "ascii") {
        return Some(TextPath::Utf8);
    }

    let decoder = Decoder::find(&charset);
    // In its own character set a value keeps its bytes, since a round trip through UTF-8 would merge characters that the set
    // has twice. Unicode sets have no such duplicates, and newer servers warn about their names.
    let same = to.charset().is_some_and(|c| c.eq_ignore_ascii_case(&charset));
    let unicode = matches!(charset.as_str(), "ucs2" | "utf16" | "utf16le" | "utf32");
    if let Some(decoder) = &decoder
        && (!same || unicode)
    {
        return Some(TextPath::Decode(decoder.clone()));
    }

    let plain_name = charset.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_');
    if server.has_charset(&charset) && plain_name {
        let ascii = decoder.is_some_and(|d| d.is_ascii_compatible());
        return Some(TextPath::Introducer(charset, ascii));
    }
    None
}

fn member_numbers(from: &ColumnType, to: &ColumnType) -> Option<Vec<Option<u32>>> {
    let ((
        ColumnType::Enum { members: source, .. },
        ColumnType::Enum {
            members: destination, ..
        },
    )
    | (
        ColumnType::Set { members: source, .. },
        ColumnType::Set {
            members: destination, ..
        },
    )) = (from, to)
    else {
        return None;
    };
    let number = |label: &String| {
        destination
            .iter()
            .position(|other| other == label)
            .and_then(|i| u32::try_from(i + 1).ok())
    };
    Some(source.iter().map(number).collect())
}

/// The plans of a claim, by number of the table.
#[derive(Debug)]
pub(crate) struct TablePlans {
    pairs: Arc<Vec<TablePair>>,
    server: ServerInfo,
    tables: Vec<Arc<TablePlan>>,
    pub(crate) cascades: CascadePlan,
}

impl TablePlans {
    pub(crate) fn new(
        tables: &Arc<Vec<TablePair>>,
        server: &ServerInfo,
        dialect: &dyn Dialect,
    ) -> Result<Self, Failure> {
        Self::succeeding(None, tables, server, dialect)
    }

    /// As [`Self::new`], but shares the plans of unchanged tables with an earlier claim of the same sink.
    pub(crate) fn succeeding(
        earlier: Option<&Self>,
        pairs: &Arc<Vec<TablePair>>,
        server: &ServerInfo,
        dialect: &dyn Dialect,
    ) -> Result<Self, Failure> {
        let earlier = earlier.filter(|earlier| earlier.server == *server);
        let numbers = earlier_numbers(earlier.map_or(&[], |earlier| earlier.pairs.as_slice()), pairs);

        let mut tables = Vec::with_capacity(pairs.len());
        let mut key_columns = Vec::with_capacity(pairs.len());
        for (pair, number) in pairs.iter().zip(numbers) {
            let unchanged = earlier.zip(number);
            let plan = unchanged.and_then(|(earlier, number)| earlier.tables.get(number));
            tables.push(match plan {
                Some(plan) if !plan.lookup.is_known() => plan.clone(),
                _ => Arc::new(TablePlan::new(pair, server, dialect)?),
            });
            key_columns
                .push(unchanged.and_then(|(earlier, number)| earlier.cascades.key_columns(number).cloned()));
        }

        Ok(Self {
            pairs: pairs.clone(),
            server: server.clone(),
            tables,
            cascades: CascadePlan::new(pairs, key_columns, server)?,
        })
    }

    /// All of them.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &TablePlan> {
        self.tables.iter().map(Arc::as_ref)
    }

    /// The plans that are not shared, with their pairs: after [`Self::new`], all.
    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (&mut TablePlan, &TablePair)> {
        let tables = self.tables.iter_mut().zip(self.pairs.iter());
        tables.filter_map(|(plan, pair)| Some((Arc::get_mut(plan)?, pair)))
    }

    pub(crate) fn get(&self, table: u32) -> Result<&TablePlan, Failure> {
        self.tables.get(table as usize).map(Arc::as_ref).ok_or_else(|| {
            Failure::new(
                codes::apply::INTERNAL,
                format!("table number {table} was not announced"),
            )
        })
    }
}

impl BatchTables for TablePlans {
    fn rules(&self, table: u32) -> Result<&TableRules, Failure> {
        Ok(&self.get(table)?.rules)
    }

    fn cascade_rules(&self) -> &CascadeRules {
        &self.cascades.rules
    }

    fn is_ascii(&self, table: u32, column: usize) -> bool {
        self.cascades.is_ascii(table, column)
    }

    fn reads_parent(&self, table: u32) -> bool {
        self.cascades.has_variants(table)
    }
}

/// The number that each pair has among the `earlier` ones, if it is a clone of one. Finds all if both are in the order of their names.
fn earlier_numbers(earlier: &[TablePair], pairs: &[TablePair]) -> Vec<Option<usize>> {
    let mut candidates = earlier.iter().enumerate().peekable();
    let mut numbers = Vec::with_capacity(pairs.len());
    for pair in pairs {
        while candidates
            .next_if(|(_, old)| {
                !Arc::ptr_eq(&old.source, &pair.source) && old.source.name <= pair.source.name
            })
            .is_some()
        {}
        numbers.push(
            candidates
                .next_if(|(_, old)| old.is_clone_of(pair))
                .map(|(number, _)| number),
        );
    }
    numbers
}
