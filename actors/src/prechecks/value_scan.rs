//! Scans the source for values that the destination would refuse. Only tables in which the conversion leaves room for such
//! values are read.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use oms_charset::Charsets;
use oms_connector::{DataSource, SourceOptions};
use oms_core::{
    ChunkRange, Collator, ColumnRule, ColumnType, Failure, KeyOrder, Row, SnapshotReader, Source, SqlDialect,
    TableName, TableNameMapping, TableSchema, ValueRules, codes,
};
use oms_plan::{Findings, filtered, server_charsets, transforms};
use oms_proto::{
    meta::{ProjectRecord, SelectedObject},
    v1::{
        Conversion, ConversionSeverity,
        FindingSeverity::{Blocker, NotChecked, Note},
        ObjectKind, ProjectSpec, SchemaObject,
    },
};
use oms_schema::TableDefinition;
use tokio::time::{Instant, sleep, timeout_at};

use super::collisions::KeyCollisions;

pub(crate) const KEY: &str = "VALUES";
/// Rows of one query, and bytes that are held at a time.
const CHUNK_ROWS: u64 = 2_000;
const READ_BYTES: usize = 1 << 20;
/// A table without a key is read by one query, so only up to this size.
const KEYLESS_ROWS: u64 = 100_000;
/// The least share of the budget for one table.
const MIN_TIME_SHARE: Duration = Duration::from_secs(1);

/// The columns and keys of a table that are at risk, and what was found in them.
struct TableScan {
    table: Arc<TableSchema>,
    columns: Vec<(usize, Box<dyn ColumnRule>)>,
    keys: Vec<KeyCollisions>,
    rows: u64,
    /// By reason and by column or key: how many rows, and the first one's key if that may be shown.
    unfit: BTreeMap<(&'static str, String), (u64, String)>,
}

/// The connections and state that the scans of all tables share.
struct ValueScanner {
    source: Arc<dyn Source>,
    /// Kept between tables, unless a read was left unfinished.
    reader: Option<Box<dyn SnapshotReader>>,
    /// The destination's.
    collator: Option<Arc<dyn Collator>>,
    charsets: Arc<dyn Charsets>,
    /// Set if keys may be shown.
    dialect: Option<Arc<dyn SqlDialect>>,
}

/// The input of a scan, for an assessment or a precheck.
pub(crate) struct ValueScan<'a> {
    pub(crate) record: &'a ProjectRecord,
    pub(crate) spec: &'a ProjectSpec,
    pub(crate) selection: &'a [SelectedObject],
    pub(crate) tables: &'a [TableNameMapping],
    pub(crate) source: &'a DataSource,
    pub(crate) destination: &'a DataSource,
    pub(crate) budget: Duration,
    /// Keys may be shown.
    pub(crate) with_literals: bool,
}

impl ValueScan<'_> {
    /// `existing` has the destination's definition of each table, if it is there.
    pub(crate) async fn run(
        &self,
        planned: &[SchemaObject],
        existing: Vec<Option<TableSchema>>,
        findings: &mut Findings,
    ) -> Result<(), Failure> {
        let Some(rules) = self.destination.as_destination()?.value_rules().await? else {
            let title = "values that may not fit: this destination tells only when they are written";
            findings.entry(NotChecked, KEY, title);
            return Ok(());
        };
        let database = self.source.as_source()?;
        let options = SourceOptions {
            standby: true,
            hbase: self.spec.hbase.clone().unwrap_or_default(),
            ..SourceOptions::default()
        };
        let (source, _) = filtered(database.source(options)?, self.record);
        let names: Vec<TableName> = self.tables.iter().map(|m| m.source.clone()).collect();
        let tables = source.load_tables(&names).await?;
        let has_unchecked_text = database.has_unchecked_text().await?;
        let tables = tables.into_iter().zip(existing);
        let mut scans = self.plan_scans(tables, planned, &*rules, has_unchecked_text, findings);
        scans.sort_by_key(|scan| scan.table.estimated_bytes);
        let mut scanner = ValueScanner {
            source,
            reader: None,
            collator: self.destination.as_source()?.collator(),
            charsets: server_charsets(),
            dialect: self.with_literals.then(|| database.dialect()),
        };
        let (deadline, total) = (Instant::now() + self.budget, scans.len());
        let (mut whole, mut rows) = (0u64, 0u64);
        for (done, mut scan) in scans.into_iter().enumerate() {
            // Small tables come first, and leave the rest of their share to the others.
            let (now, left) = (Instant::now(), u32::try_from(total - done).unwrap_or(u32::MAX));
            let share = MIN_TIME_SHARE.max(deadline.saturating_duration_since(now) / left);
            let mut outcome = Ok(false);
            if now < deadline {
                let reading = Box::pin(scanner.scan(&mut scan, now + share));
                outcome = timeout_at(deadline, reading).await.unwrap_or(Ok(false));
            }
            let name = scan.table.name.to_string();
            let read = format!("rows read: {} of about {}", scan.rows, scan.table.estimated_rows);
            match outcome {
                Ok(true) => whole += 1,
                Ok(false) => findings
                    .entry(
                        NotChecked,
                        KEY,
                        "values of tables that were not read to their end within the time budget",
                    )
                    .action("Assess again with a larger --budget.")
                    .subject(&name, &read),
                Err(failure) => report_unread(&name, &format!("{read}; {}", failure.detail()), findings),
            }
            rows += scan.rows;
            for ((reason, part), (count, first)) in scan.unfit {
                let code = codes::precheck::VALUES_UNFIT;
                findings
                    .entry(Blocker, KEY, &format!("values that will not fit: {reason}"))
                    .code(code)
                    .action(code.action())
                    .subject(&format!("{name}, {part}"), &format!("rows: {count}{first}"));
            }
        }
        let title = match total {
            0 => "no column needs a scan of its values".to_owned(),
            _ => format!(
                "tables whose values may not fit: {total}; read to their end: {whole}; rows read: {rows}"
            ),
        };
        findings.entry(Note, KEY, &title);
        Ok(())
    }

    /// The scans of the tables that need one. `tables` are in the order of [`Self::tables`].
    fn plan_scans(
        &self,
        tables: impl Iterator<Item = (TableSchema, Option<TableSchema>)>,
        planned: &[SchemaObject],
        rules: &dyn ValueRules,
        has_unchecked_text: bool,
        findings: &mut Findings,
    ) -> Vec<TableScan> {
        let planned = planned.iter().filter(|o| o.kind() == ObjectKind::Table);
        let planned: BTreeMap<TableName, &SchemaObject> = planned
            .map(|o| (TableName::new(&o.database, &o.table), o))
            .collect();
        let shapes = transforms(self.spec, self.selection);
        let is_other_product = self.source.capabilities().product != self.destination.capabilities().product;
        let mut scans = Vec::new();
        for (mapping, (table, existing)) in self.tables.iter().zip(tables) {
            let object = planned.get(&mapping.source).copied().or_else(|| {
                // Merged tables are created once.
                let mut merged = self
                    .tables
                    .iter()
                    .filter(|m| m.destination == mapping.destination);
                merged.find_map(|m| planned.get(&m.source).copied())
            });
            let name = mapping.source.to_string();
            let Some(wanted) = existing.or_else(|| created_by(object?, &mapping.destination)) else {
                report_unread(&name, "its definition at the destination is not known", findings);
                continue;
            };
            let renamed = shapes.get(&mapping.source).map(|shape| shape.renamed.as_slice());
            let has_note = |column: &str, fits: &dyn Fn(&Conversion) -> bool| {
                let origin = renamed.unwrap_or_default().iter().find(|(_, to)| to == column);
                let origin = origin.map_or(column, |(from, _)| from.as_str());
                let part = format!("column {}", oms_sql::quote_identifier(origin));
                let mut notes = object.iter().flat_map(|object| &object.conversions);
                notes.any(|note| note.part == part && fits(note))
            };
            let (mut columns, mut keys) = (Vec::new(), Vec::new());
            for to in wanted.columns.iter().filter(|column| column.generated.is_none()) {
                let at = table.column_index(&to.name);
                let Some((at, from)) = at.and_then(|at| Some((at, table.columns.get(at)?))) else {
                    continue;
                };
                match rules.column(&wanted.name, from, to) {
                    Ok(rule) => {
                        let is_text = from.ty.charset().is_some() || from.ty == ColumnType::Json;
                        let is_at_risk = from.generated.is_none()
                            && (!oms_schema::holds(&from.ty, &to.ty) || from.nullable && !to.nullable)
                            || has_unchecked_text && is_text
                            || may_exceed(&from.ty) && has_note(&from.name, &|_| true)
                            || is_other_product && rule.has_hidden_limits();
                        columns.extend(is_at_risk.then_some((at, rule)));
                    }
                    Err(failure) => findings
                        .entry(Blocker, KEY, "columns that cannot be written")
                        .code(failure.code())
                        .subject(&name, failure.detail()),
                }
            }
            for key in &wanted.keys {
                let mut parts = key
                    .parts
                    .iter()
                    .filter_map(|part| wanted.columns.get(part.column?));
                if parts.any(|column| {
                    has_note(&column.name, &|note| {
                        note.severity() == ConversionSeverity::Lossy
                            && column.ty.collation() == Some(&note.to)
                    })
                }) {
                    match KeyCollisions::new(key, &table, &wanted) {
                        Some(collisions) => keys.push(collisions),
                        None => report_unread(
                            &name,
                            &format!("the key `{}` has an expression", key.name),
                            findings,
                        ),
                    }
                }
            }
            if !columns.is_empty() || !keys.is_empty() {
                scans.push(TableScan {
                    table: Arc::new(table),
                    columns,
                    keys,
                    rows: 0,
                    unfit: BTreeMap::new(),
                });
            }
        }
        scans
    }
}

/// Whether a type that was converted to this one may have more values, such as NaN and infinities.
fn may_exceed(ty: &ColumnType) -> bool {
    use ColumnType as T;
    matches!(
        ty,
        T::Float
            | T::Double
            | T::Decimal { .. }
            | T::Date
            | T::DateTime { .. }
            | T::Json
            | T::Geometry { .. }
    )
}

fn report_unread(table: &str, reason: &str, findings: &mut Findings) {
    findings
        .entry(
            NotChecked,
            KEY,
            "values of tables that could not be checked completely",
        )
        .subject(table, reason);
}

/// The table that a planned object would create.
fn created_by(object: &SchemaObject, name: &TableName) -> Option<TableSchema> {
    let mut statements = object.statements.iter();
    let definition = statements.find_map(|statement| TableDefinition::parse(statement).ok())?;
    let usual_collation = |charset: &str| format!("{charset}_general_ci");
    definition.to_schema(name.clone(), &usual_collation).ok()
}

impl ValueScanner {
    /// Reads chunks until the time is over, pausing after each for as long as it took. Whether it reached the table's end.
    async fn scan(&mut self, scan: &mut TableScan, until: Instant) -> Result<bool, Failure> {
        let table = scan.table.clone();
        let has_key = table.row_key().is_some();
        let too_large = || {
            let message =
                format!("it has no key and more than {KEYLESS_ROWS} rows, so it cannot be read in pieces");
            Failure::new(codes::api::NOT_ASSESSABLE, message)
        };
        if !has_key && table.estimated_rows > KEYLESS_ROWS {
            return Err(too_large());
        }
        let mut reader = match self.reader.take() {
            Some(reader) => reader,
            None => self.source.open_snapshot().await?,
        };
        let mut range = ChunkRange::default();
        loop {
            let began = Instant::now();
            if has_key {
                range.after = range.through.take();
                range.through = reader.chunk_end(&table, range.after.as_ref(), CHUNK_ROWS).await?;
                reader.read_chunk(table.clone(), &range, KeyOrder::Any).await?;
            } else {
                reader.read_all(table.clone()).await?;
            }
            while let Some(read) = reader.next_batch(READ_BYTES).await? {
                self.check(scan, &read.rows).await?;
                if !has_key && scan.rows > 2 * KEYLESS_ROWS {
                    return Err(too_large());
                }
            }
            let is_whole = range.through.is_none();
            if !is_whole {
                sleep(began.elapsed()).await;
            }
            if is_whole || Instant::now() >= until {
                self.reader = Some(reader);
                return Ok(is_whole);
            }
        }
    }

    async fn check(&mut self, scan: &mut TableScan, rows: &[Row]) -> Result<(), Failure> {
        let mut found: Vec<(&'static str, String, &Row)> = Vec::new();
        for (at, rule) in &scan.columns {
            let name = scan
                .table
                .columns
                .get(*at)
                .map_or("", |column| column.name.as_str());
            for row in rows {
                found.extend(
                    rule.refusal(row.get(*at))
                        .map(|reason| (reason, format!("column `{name}`"), row)),
                );
            }
        }
        for key in &mut scan.keys {
            let Some(collator) = &self.collator else {
                let message = "the destination does not tell which strings it takes for equal";
                return Err(Failure::new(codes::api::NOT_ASSESSABLE, message));
            };
            let reason = "a unique key that equals another row's under the destination's collation";
            for row in key.add(rows, &**collator, &*self.charsets).await? {
                found.push((reason, format!("key `{}`", key.name), row));
            }
        }
        for (reason, part, row) in found {
            let entry = scan.unfit.entry((reason, part));
            entry
                .or_insert_with(|| (0, self.key_of(&scan.table, row).unwrap_or_default()))
                .0 += 1;
        }
        scan.rows += rows.len() as u64;
        Ok(())
    }

    /// The end of a detail that names this row, if its key may be shown.
    fn key_of(&self, table: &TableSchema, row: &Row) -> Option<String> {
        let (dialect, mut conditions) = (self.dialect.as_ref()?, Vec::new());
        for at in table.row_key_columns()? {
            let column = table.columns.get(at)?;
            let value = dialect
                .literal(&column.ty, &column.ty, row.get(at), &*self.charsets)
                .ok()?;
            conditions.push(format!("{} = {value}", dialect.identifier(&column.name)));
        }
        Some(format!("; the first has {}", conditions.join(" AND ")))
    }
}

#[cfg(test)]
mod tests;
