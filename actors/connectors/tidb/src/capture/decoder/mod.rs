//! Decodes captured records into log events.

mod any_message;
pub(crate) mod ddl;
mod mysql_ddl;
#[cfg(test)]
mod tests;

use std::{collections::HashMap, sync::Arc};

use oms_core::{
    CapturedRecord, DdlContext, Failure, GeneratedKind, LogDecoder, LogEvent, LoggedDdl, Position,
    RecordFlags, Row, RowBuilder, RowChange, TableMap, TableName, TableSchema, Value, codes,
};

use super::{
    entry::{EntryKind, FieldReader, damaged},
    value,
};
pub use any_message::decode_any;

/// A name as TiDB compares it.
pub(crate) fn folded(name: &TableName) -> TableName {
    TableName::new(name.database.to_lowercase(), name.table.to_lowercase())
}

/// A table of the project.
struct CapturedTable {
    number: u32,
    schema: Arc<TableSchema>,
    /// The column indexes, by name as the definition spells it.
    columns: HashMap<String, usize>,
    key: Option<Vec<usize>>,
}

pub(crate) struct EntryDecoder {
    /// The tables, by lower-case name.
    tables: HashMap<TableName, CapturedTable>,
    builder: RowBuilder,
    /// DDL of other tables is given, too.
    all_ddl: bool,
    /// Statements are given in MySQL's SQL, to be converted for the destination.
    pub(crate) replicates_ddl: bool,
}

impl EntryDecoder {
    pub(crate) fn new(tables: &TableMap) -> Self {
        let table = |(number, schema): (u32, &Arc<TableSchema>)| {
            let names = schema.columns.iter().map(|column| column.name.clone());
            let table = CapturedTable {
                number,
                schema: schema.clone(),
                columns: names.zip(0..).collect(),
                key: schema.row_key_columns(),
            };
            (folded(&schema.name), table)
        };
        Self {
            tables: (0..).zip(tables.iter()).map(table).collect(),
            builder: RowBuilder::new(),
            all_ddl: tables.follows_definitions(),
            replicates_ddl: false,
        }
    }

    fn rows(&mut self, mut entries: FieldReader<'_>, out: &mut Vec<LogEvent>) -> Result<(), Failure> {
        while !entries.is_empty() {
            let (kind, mut fields) = split(entries.bytes()?)?;
            if kind == EntryKind::Foreign {
                continue;
            }
            let name = folded(&TableName::new(fields.text()?, fields.text()?));
            if let Some(table) = self.tables.get(&name) {
                let change = table.change(kind, fields, &mut self.builder);
                out.extend(
                    change
                        .map_err(|e| e.context(&table.schema.name).about_table(&table.schema.name))?
                        .map(LogEvent::Row),
                );
            }
        }
        Ok(())
    }

    /// The statements of one commit time count as one.
    fn statements(&self, mut entries: FieldReader<'_>, record: &CapturedRecord) -> Result<LogEvent, Failure> {
        let (mut database, mut statements, mut unrelated) = ("", Vec::new(), true);
        while !entries.is_empty() {
            let (_, mut fields) = split(entries.bytes()?)?;
            let (of, table, statement) = (fields.text()?, fields.text()?, fields.text()?);
            let named = folded(&TableName::new(of, table));
            let concerns = self
                .tables
                .keys()
                .any(|ours| ddl::concerns(&named, statement, ours));
            unrelated &= !concerns;
            if concerns || self.all_ddl {
                database = of;
                let statement = match self.replicates_ddl {
                    true => {
                        let known = self.tables.values().map(|table| &table.schema.name);
                        mysql_ddl::translate(
                            statement,
                            std::iter::once(&TableName::new(of, table)).chain(known),
                        )
                    }
                    false => statement.to_owned(),
                };
                if !statements.contains(&statement) {
                    statements.push(statement);
                }
            }
        }
        let context = match self.replicates_ddl {
            true => DdlContext::of_unknown_session(),
            false => DdlContext {
                exact: true,
                ..DdlContext::default()
            },
        };
        let renames = self
            .replicates_ddl
            .then(|| mysql_ddl::one_rename(&statements))
            .flatten();
        let (position, source_time_us) = (position(record)?, record.source_time_us);
        Ok(match statements.is_empty() {
            true => LogEvent::Heartbeat {
                position,
                source_time_us,
            },
            false => LogEvent::Ddl(Box::new(LoggedDdl {
                database: database.to_owned(),
                statement: renames.unwrap_or_else(|| statements.join("; ")),
                position,
                source_time_us,
                context: DdlContext { unrelated, ..context },
            })),
        })
    }
}

impl LogDecoder for EntryDecoder {
    fn decode(&mut self, record: &CapturedRecord, out: &mut Vec<LogEvent>) -> Result<(), Failure> {
        let (flags, source_time_us) = (record.flags, record.source_time_us);
        if flags.has(RecordFlags::TXN_ABORT) {
            out.push(LogEvent::Abort);
            return Ok(());
        }
        if flags.has(RecordFlags::HEARTBEAT) {
            out.push(LogEvent::Heartbeat {
                position: position(record)?,
                source_time_us,
            });
            return Ok(());
        }
        let entries = FieldReader(&record.payload);
        if split({ entries }.bytes()?)?.0 == EntryKind::Ddl {
            out.push(self.statements(entries, record)?);
            return Ok(());
        }
        if flags.has(RecordFlags::TXN_FIRST) {
            out.push(LogEvent::Begin { id: None });
        }
        self.rows(entries, out).map_err(|e| match &record.position {
            Some(position) => e.context(position),
            None => e,
        })?;
        if flags.has(RecordFlags::TXN_LAST) {
            out.push(LogEvent::Commit {
                position: position(record)?,
                source_time_us,
            });
        }
        Ok(())
    }
}

fn position(record: &CapturedRecord) -> Result<Position, Failure> {
    record.position.clone().ok_or_else(damaged)
}

/// The kind of an entry, and its fields.
pub(crate) fn split(entry: &[u8]) -> Result<(EntryKind, FieldReader<'_>), Failure> {
    let kind = EntryKind::from_entry(entry).ok_or_else(damaged)?;
    Ok((kind, FieldReader(entry.get(1..).unwrap_or_default())))
}

fn differs(message: impl Into<String>) -> Failure {
    Failure::new(codes::schema::DEFINITION_DIFFERS, message)
}

impl CapturedTable {
    /// `None`: the other half of the update says all.
    fn change(
        &self,
        kind: EntryKind,
        mut images: FieldReader<'_>,
        builder: &mut RowBuilder,
    ) -> Result<Option<RowChange>, Failure> {
        let key = self.key.as_ref().ok_or_else(|| {
            differs("the table has no key, so a replayed change cannot be told from another one")
        })?;
        let first = FieldReader(images.bytes()?);
        let second = match kind {
            EntryKind::Insert | EntryKind::Delete => first,
            _ => FieldReader(images.bytes()?),
        };
        let (sent_before, sent_after) = match images.is_empty() {
            true => (images, images),
            false => (FieldReader(images.bytes()?), FieldReader(images.bytes()?)),
        };

        let mut read = |image, as_sent| self.row(image, as_sent, kind == EntryKind::Delete, builder);
        let (before, after) = match kind {
            EntryKind::Insert => (None, Some(read(first, sent_after)?)),
            EntryKind::Delete => (Some(read(first, sent_before)?), None),
            EntryKind::Update | EntryKind::MoveOut | EntryKind::MoveIn => {
                let (before, after) = (read(first, sent_before)?, read(second, sent_after)?);
                match (kind, key.iter().any(|i| before.cell(*i) != after.cell(*i))) {
                    (EntryKind::MoveOut, true) => (Some(before), None),
                    (EntryKind::MoveOut, false) => return Ok(None),
                    (EntryKind::MoveIn, true) => (None, Some(after)),
                    (_, true) => return Err(differs("an update changes a key that TiCDC does not name")),
                    (_, false) => (Some(before), Some(after)),
                }
            }
            EntryKind::Foreign | EntryKind::Ddl => return Err(damaged()),
        };
        Ok(Some(RowChange {
            table: self.number,
            before,
            after,
            cascades: false,
        }))
    }

    /// Virtual columns are absent, and so is what a delete leaves out besides the key.
    fn row(
        &self,
        image: FieldReader<'_>,
        as_sent: FieldReader<'_>,
        is_delete: bool,
        builder: &mut RowBuilder,
    ) -> Result<Row, Failure> {
        let columns = &self.schema.columns;
        let mut values = vec![None; columns.len()];
        for (mut fields, is_as_sent) in [(image, false), (as_sent, true)] {
            while !fields.is_empty() {
                let (name, value) = (fields.text()?, fields.value()?);
                let index = self
                    .columns
                    .get(name)
                    .copied()
                    .or_else(|| self.schema.column_index(name));
                let slot = index.and_then(|index| values.get_mut(index));
                *slot.ok_or_else(|| {
                    differs(format!("a change has column `{name}`, which the table lacks"))
                })? = Some((value, is_as_sent));
            }
        }

        builder.begin(u16::try_from(columns.len()).map_err(|_| differs("too many columns"))?);
        for (index, (column, value)) in columns.iter().zip(values).enumerate() {
            let is_key = || self.key.iter().flatten().any(|i| *i == index);
            match value {
                _ if column.generated == Some(GeneratedKind::Virtual) && !is_key() => {
                    builder.push(Value::Absent)
                }
                Some((Some(sent), true)) => value::push_sent(builder, column, sent)?,
                Some((text, _)) => value::push(builder, column, text)?,
                None if is_delete && !is_key() => builder.push(Value::Absent),
                None => {
                    return Err(differs(format!(
                        "a change lacks column `{}`: the table was altered, or the changefeed has column-selectors",
                        column.name
                    )));
                }
            }
        }
        builder
            .finish()
            .map_err(|e| differs("a row cannot be held").with_source(e))
    }
}
