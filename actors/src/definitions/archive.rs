//! Stores the schema history in records at the destination.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use oms_connector::SourceFacts;
use oms_core::{
    Failure, Position, Record, RecordReader, RecordWriter, TableName, TableSchema, Watermark, codes,
};
use oms_schema::{DestinationTraits, Flavor, SchemaTracker, TrackerRules};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{
    baseline::{Baseline, CatalogTables},
    entry::DdlEntry,
    manual_ddl::DdlPosition,
};

/// The list of statements. Number: that of the statement times [`MAX_PARTS`], plus the part.
pub(super) const HISTORY_LIST: &str = "ddl";
/// The list with the definitions.
pub(super) const DEFINITIONS_LIST: &str = "definitions";
/// The list with the definitions before a full import, among the import's records.
const BASELINE_LIST: &str = "baseline";
/// The list with the definitions of a source whose log has no DDL.
const CATALOG_LIST: &str = "catalog";
/// The fewest statements after which the definitions are saved again.
pub(super) const SAVE_AFTER: u64 = 64;
/// The first bytes of a Zstandard frame.
const ZSTD_MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];
/// Bytes of a part.
const PART_BYTES: usize = 40 << 10;
/// Parts that one statement may have: some 10 MiB.
pub(super) const MAX_PARTS: u64 = 256;
/// Records that are read at once.
const PAGE_RECORDS: u32 = 64;
/// Statements that are kept.
pub(super) const MAX_KEPT_STATEMENTS: u64 = 10_000;
/// Version of the stored format.
pub(super) const VERSION: u32 = 1;

/// The table definitions after one statement of the schema history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SchemaSnapshot {
    pub(super) version: u32,
    /// The last statement that is in it.
    pub(super) number: u64,
    pub(super) tracker: SchemaTracker,
    /// The definitions that were read first include the statements up to here, except those about tables in `born`.
    pub(super) read_at: Position,
    /// Tables that came between the beginning of the log and `read_at`, or whose statements of that time were undone.
    pub(super) born: BTreeSet<TableName>,
    /// Tables that were there when definitions were read first and are not selected.
    pub(super) excluded: BTreeSet<TableName>,
    /// Columns that the destination lacks because statements were skipped.
    pub(super) left_out_columns: Vec<(TableName, String)>,
    /// Tables that are no longer replicated for the same reason.
    pub(super) left_out_tables: BTreeSet<TableName>,
    /// Tables that were added to the project while it ran and are taken up, with the position after which they are replicated.
    #[serde(default, with = "pairs")]
    pub(super) joined: BTreeMap<TableName, Position>,
    /// DDL is recorded and not replicated. Stored from feature level 8 on: an older node would not keep it up to date.
    #[serde(default)]
    pub(super) manual: bool,
    /// Tables that no statement has changed since the catalog showed them. They need not be in the tracker. Only if `manual`.
    #[serde(default, with = "pairs")]
    pub(super) catalog: BTreeMap<TableName, Arc<TableSchema>>,
    /// A statement that the user confirmed before the history began.
    #[serde(default)]
    pub(super) confirmed: Option<DdlPosition>,
    /// Tables of edited statements that could not be tracked: they are read from the source.
    #[serde(default)]
    pub(super) unknown: BTreeSet<TableName>,
    /// The source's settings when it was last asked.
    #[serde(default)]
    pub(super) facts: Option<SourceFacts>,
    /// The traits of a queue, which are the source's.
    #[serde(default)]
    pub(super) queue_traits: Option<DestinationTraits>,
    /// Rows before this checkpoint may have other definitions.
    #[serde(default)]
    pub(super) valid_from: Option<Watermark>,
}

/// A map as a list of pairs: JSON keys must be strings.
pub(crate) mod pairs {
    use std::collections::BTreeMap;

    use oms_core::TableName;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub(crate) fn serialize<S: Serializer, T: Serialize>(
        map: &BTreeMap<TableName, T>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(map)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
        deserializer: D,
    ) -> Result<BTreeMap<TableName, T>, D::Error> {
        let list = Vec::<(TableName, T)>::deserialize(deserializer)?;
        Ok(list.into_iter().collect())
    }
}

impl SchemaSnapshot {
    /// A history without definitions. The first that are read bring the tracker's rules.
    pub(super) fn empty(at: &Position) -> Self {
        Self::new(
            SchemaTracker::new(TrackerRules::new(Flavor::MySql, 0, BTreeMap::new())),
            at.clone(),
        )
    }

    /// The beginning of a history.
    pub(super) fn new(tracker: SchemaTracker, read_at: Position) -> Self {
        Self {
            version: VERSION,
            number: 0,
            tracker,
            read_at,
            born: BTreeSet::new(),
            excluded: BTreeSet::new(),
            left_out_columns: Vec::new(),
            left_out_tables: BTreeSet::new(),
            joined: BTreeMap::new(),
            manual: false,
            catalog: BTreeMap::new(),
            confirmed: None,
            unknown: BTreeSet::new(),
            facts: None,
            queue_traits: None,
            valid_from: None,
        }
    }
}

pub(super) fn damaged(what: impl std::fmt::Display) -> Failure {
    Failure::new(codes::apply::DDL_STATE_DAMAGED, what.to_string())
}

pub(super) fn parts(list: &str, first: u64, value: &impl Serialize) -> Result<Vec<Record>, Failure> {
    let text = serde_json::to_vec(value).map_err(|e| damaged(format!("{list} {first}: {e}")))?;
    split(list, first, &text)
}

/// The definitions of thousands of tables are tens of megabytes of JSON, which must fit into one transaction.
pub(crate) fn compressed_parts(list: &str, value: &impl Serialize) -> Result<Vec<Record>, Failure> {
    let compressed = compress(value).map_err(|e| damaged(format!("{list}: {e}")))?;
    split(list, 0, &compressed)
}

fn compress(value: &impl Serialize) -> std::io::Result<Vec<u8>> {
    let mut writer = std::io::BufWriter::new(zstd::Encoder::new(Vec::new(), 1)?);
    serde_json::to_writer(&mut writer, value)?;
    writer.into_inner()?.finish()
}

/// Cuts a text into parts, each of which begins with the count of parts.
fn split(list: &str, first: u64, text: &[u8]) -> Result<Vec<Record>, Failure> {
    let count = u32::try_from(text.len().div_ceil(PART_BYTES).max(1))
        .map_err(|_| damaged(format!("{list} {first} is too long")))?;

    let mut records = Vec::new();
    for (number, part) in (first..).zip(text.chunks(PART_BYTES)) {
        let mut content = count.to_le_bytes().to_vec();
        content.extend_from_slice(part);
        records.push(Record {
            list: list.to_owned(),
            number,
            content: content.into(),
        });
    }
    Ok(records)
}

/// Reads the value of a list that has only one.
pub(crate) async fn joined<T: DeserializeOwned>(
    reader: &dyn RecordReader,
    list: &str,
) -> Result<Option<T>, Failure> {
    Ok(values(reader, list, 0, 1).await?.pop())
}

/// Reads at most `limit` values from a record on. Each begins at a multiple of [`MAX_PARTS`], and may be followed by the remains of a longer one.
pub(super) async fn values<T: DeserializeOwned>(
    reader: &dyn RecordReader,
    list: &str,
    mut next: u64,
    limit: usize,
) -> Result<Vec<T>, Failure> {
    let mut all = Vec::new();
    // The parts so far of the value that is being read, and the number after its last record.
    let mut text = Vec::new();
    let mut value_end = None;

    loop {
        let page = reader.read(list, next, PAGE_RECORDS).await?;
        if page.is_empty() {
            return match value_end {
                Some(_) => Err(missing_record(list, next)),
                None => Ok(all),
            };
        }

        for record in page {
            if value_end.is_some() && record.number != next {
                return Err(missing_record(list, next));
            }
            next = record.number + 1;

            let is_leftover = value_end.is_none() && !record.number.is_multiple_of(MAX_PARTS);
            if is_leftover {
                continue;
            }

            let Some((count, part)) = record.content.split_first_chunk::<4>() else {
                return Err(missing_record(list, record.number));
            };
            let count = u64::from(u32::from_le_bytes(*count));
            let end = *value_end.get_or_insert(record.number + count);
            text.extend_from_slice(part);

            if next >= end {
                let value = decoded(&std::mem::take(&mut text))
                    .map_err(|e| damaged(format!("{list} {}: {e}", record.number)))?;
                all.push(value);
                value_end = None;
            }
            if all.len() >= limit {
                return Ok(all);
            }
        }
    }
}

fn missing_record(list: &str, number: u64) -> Failure {
    damaged(format!("{list}: {number} is missing"))
}

fn decoded<T: DeserializeOwned>(text: &[u8]) -> std::io::Result<T> {
    if !text.starts_with(&ZSTD_MAGIC) {
        return Ok(serde_json::from_slice(text)?);
    }

    // The JSON is many times as large as its definitions, so it is never whole in memory.
    let json = std::io::BufReader::new(zstd::Decoder::with_buffer(text)?);
    Ok(serde_json::from_reader(json)?)
}

/// Reads a project's schema history, from any node.
#[derive(Clone, Debug)]
pub struct SchemaHistoryReader {
    reader: Arc<dyn RecordReader>,
}

impl SchemaHistoryReader {
    /// Reads from the component's records.
    pub fn new(reader: Arc<dyn RecordReader>) -> Self {
        Self { reader }
    }

    /// The statements with numbers from `from` on, at most `limit`, and not more than are kept.
    pub async fn entries(&self, from: u64, limit: usize) -> Result<Vec<DdlEntry>, Failure> {
        let first_record = from.max(1).saturating_mul(MAX_PARTS);
        values(&*self.reader, HISTORY_LIST, first_record, limit).await
    }
}

/// Removes the schema history, so that it begins as in a new project.
pub(crate) async fn forget_definitions(writer: &dyn RecordWriter) -> Result<(), Failure> {
    for list in [DEFINITIONS_LIST, HISTORY_LIST, BASELINE_LIST, CATALOG_LIST] {
        writer.remove_below(list, i64::MAX.unsigned_abs()).await?;
    }
    Ok(())
}

impl Baseline {
    pub(crate) async fn load(reader: &dyn RecordReader) -> Result<Option<Self>, Failure> {
        joined(reader, BASELINE_LIST).await
    }

    pub(crate) async fn save(&self, writer: &dyn RecordWriter) -> Result<(), Failure> {
        writer.put(&compressed_parts(BASELINE_LIST, self)?).await
    }
}

impl CatalogTables {
    pub(crate) async fn forget(writer: &dyn RecordWriter) -> Result<(), Failure> {
        writer.remove_below(CATALOG_LIST, i64::MAX.unsigned_abs()).await
    }

    pub(crate) async fn load(reader: &dyn RecordReader) -> Result<Option<Self>, Failure> {
        joined(reader, CATALOG_LIST).await
    }

    pub(crate) async fn save(&self, writer: &dyn RecordWriter) -> Result<(), Failure> {
        writer.put(&compressed_parts(CATALOG_LIST, self)?).await
    }
}
