//! Looks rows up at one site.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use oms_converge::{RowKey, SiteId};
use oms_core::{Failure, Row, SnapshotReader};
use tokio::time::Instant;

use super::{
    SiteConnection,
    definitions::TopologySchemas,
    foreign_keys::{ForeignKey, ParentReference},
    keyless::{self, WantedRow},
    table::SharedTable,
};
use crate::{
    ReadRateLimit, Side,
    scan::{ReadThrottle, RowStream},
};

/// Keys that are looked up together.
pub(super) const LOOKUP_KEYS: usize = 400;
const BATCH_BYTES: usize = 1 << 20;
/// The most children that one lookup names.
const MAX_CHILDREN: usize = 20_000;
/// A connection that rested longer is not trusted to be alive.
const MAX_IDLE_TIME: Duration = Duration::from_secs(20);

/// A row's table and the identity of its key.
pub(super) type RowId = (u32, Vec<u8>);

pub(super) fn row_id(key: &RowKey) -> RowId {
    (key.table, key.identity.clone())
}

/// Rows that were found, each with the number of its copies.
pub(super) type FoundRows = HashMap<RowId, (Row, u64)>;

/// The rows that refer to some parents, and the references to those rows.
#[derive(Default)]
pub(super) struct ChildRows {
    pub(super) keys: Vec<RowKey>,
    pub(super) references: Vec<ParentReference>,
}

/// Reads a site's committed rows, on a connection that it keeps while it is used.
pub(super) struct SiteReader {
    site: SiteId,
    connection: SiteConnection,
    /// The rows may be written elsewhere, so values in JSON documents need their types.
    marks_json: bool,
    idle: Option<(Box<dyn SnapshotReader>, Instant)>,
}

impl SiteReader {
    pub(super) fn new(site: SiteId, connection: SiteConnection, marks_json: bool) -> Self {
        Self {
            site,
            connection,
            marks_json,
            idle: None,
        }
    }

    /// Passes on the rows that the server finds for common values of some columns; without columns, all rows. Returns
    /// `false` as soon as `take` does.
    async fn find(
        &mut self,
        table: &SharedTable,
        columns: &[usize],
        values: &[Row],
        take: &mut (dyn FnMut(Row) -> bool + Send),
    ) -> Result<bool, Failure> {
        let site = self.site;
        let keys: Vec<Row> = values
            .iter()
            .filter_map(|v| table.at_site(site, columns, v))
            .collect();
        if keys.is_empty() && !columns.is_empty() {
            return Ok(true);
        }
        let (name, sink) = (&self.connection.name, &self.connection.sink);
        let at_site = |failure: Failure| failure.context(name);
        // Taken out while it is used, so that no unfinished read keeps the table open.
        let mut reader = match self.idle.take() {
            Some((reader, used)) if used.elapsed() < MAX_IDLE_TIME => reader,
            _ => {
                let mut reader = sink.open_snapshot().await.map_err(at_site)?;
                if self.marks_json {
                    reader.mark_json_types();
                }
                reader
            }
        };
        if columns.is_empty() {
            reader
                .read_all(table.schema(site).clone())
                .await
                .map_err(at_site)?;
        } else {
            reader
                .read_keys(table.view(site, columns), &keys)
                .await
                .map_err(at_site)?;
        }
        {
            let pace = ReadThrottle::new(ReadRateLimit::default(), Arc::default());
            let mut rows = RowStream::new(
                reader.as_mut(),
                table.rule(site),
                Side::Destination,
                &pace,
                BATCH_BYTES,
            );
            while let Some(row) = rows.next().await.map_err(|error| at_site(error.into()))? {
                if !take(row) {
                    return Ok(false);
                }
            }
        }
        self.idle = Some((reader, Instant::now()));
        Ok(true)
    }

    /// Reads rows by table and key values. `None` if they take more than `most_bytes`.
    pub(super) async fn rows(
        &mut self,
        definitions: &TopologySchemas,
        keys: &BTreeMap<u32, Vec<WantedRow>>,
        most_bytes: usize,
    ) -> Result<Option<FoundRows>, Failure> {
        let (site, mut found, mut bytes) = (self.site, FoundRows::new(), 0usize);
        for (number, wanted) in keys {
            let table = definitions.table(*number)?;
            if table.is_keyless() {
                for part in wanted.chunks(keyless::ROWS_PER_LOOKUP) {
                    let (columns, values) = keyless::lookup(table, &definitions.foreign_keys, part);
                    let identities: HashSet<Vec<u8>> = part.iter().map(|row| row.0.clone()).collect();
                    let mut take = |row: Row| {
                        let identity = table.row_digest(site, &row).to_vec();
                        if identities.contains(&identity) {
                            let entry = found.entry((table.number, identity)).or_insert_with(|| {
                                bytes = bytes.saturating_add(row.size());
                                // The row shares its memory with others, which are not wanted.
                                let copy = Row::from_bytes(Bytes::copy_from_slice(row.as_bytes()));
                                (copy.unwrap_or(row), 0)
                            });
                            entry.1 += 1;
                        }
                        bytes <= most_bytes
                    };
                    if !self.find(table, &columns, &values, &mut take).await? {
                        return Ok(None);
                    }
                }
                continue;
            }
            let values: Vec<Row> = wanted.iter().map(|row| row.1.clone()).collect();
            let mut take = |row: Row| {
                bytes = bytes.saturating_add(row.size());
                if let Some(key) = table.key_of(site, &row) {
                    found.insert((key.table, key.identity), (row, 1));
                }
                bytes <= most_bytes
            };
            if !self.find(table, &table.key, &values, &mut take).await? {
                return Ok(None);
            }
        }
        Ok(Some(found))
    }

    /// Finds the rows that have these values of a foreign key. `None` if they are too many to name.
    pub(super) async fn children(
        &mut self,
        definitions: &TopologySchemas,
        key: &ForeignKey,
        values: &[Row],
    ) -> Result<Option<ChildRows>, Failure> {
        let (site, table) = (self.site, definitions.table(key.child)?);
        let mut found = ChildRows::default();
        let mut take = |row: Row| {
            let Some(own) = table.key_of(site, &row) else {
                return false;
            };
            found.keys.push(own);
            for (number, next) in definitions.foreign_keys.referring_to(key.child) {
                let values = key.has_action.then(|| table.values(site, &next.referenced, &row));
                found
                    .references
                    .extend(values.flatten().map(|values| (number, values)));
            }
            found.keys.len() <= MAX_CHILDREN
        };
        let is_complete = self.find(table, &key.columns, values, &mut take).await?;
        Ok(is_complete.then_some(found))
    }

    /// The identities of the parents that the server finds for values of a foreign key.
    async fn parents(
        &mut self,
        parent: &SharedTable,
        key: &ForeignKey,
        values: &[Row],
    ) -> Result<HashSet<Vec<u8>>, Failure> {
        let (site, mut found) = (self.site, HashSet::new());
        let mut take = |row: Row| {
            let values = parent.values(site, &key.referenced, &row);
            found.insert(
                values
                    .map(|v| parent.identity(&key.referenced, &v))
                    .unwrap_or_default(),
            );
            true
        };
        self.find(parent, &key.referenced, values, &mut take).await?;
        Ok(found)
    }

    /// The values of a foreign key for which the server finds no parent, by its own collations.
    pub(super) async fn missing_parents(
        &mut self,
        parent: &SharedTable,
        key: &ForeignKey,
        values: &[Row],
    ) -> Result<HashSet<Row>, Failure> {
        let (site, mut missing) = (self.site, HashSet::new());
        for part in values.chunks(LOOKUP_KEYS) {
            let found = self.parents(parent, key, part).await?;
            let mut unmatched = part.to_vec();
            // Values that cannot be asked for are not known to be missing.
            unmatched.retain(|values| {
                !found.contains(&parent.identity(&key.referenced, values))
                    && parent.at_site(site, &key.referenced, values).is_some()
            });
            if self.parents(parent, key, &unmatched).await?.is_empty() {
                missing.extend(unmatched);
                continue;
            }
            // Some parent is spelled otherwise than its child, and one answer does not show whose it is.
            for values in unmatched {
                if self
                    .parents(parent, key, std::slice::from_ref(&values))
                    .await?
                    .is_empty()
                {
                    missing.insert(values);
                }
            }
        }
        Ok(missing)
    }
}
