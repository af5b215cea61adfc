//! Fetches from TiDB the column values that a message omits.

use std::sync::Arc;

use oms_core::{Failure, Key, KeyPart, RowBuilder, SnapshotReader as _, TableName, TableSchema, codes};
use oms_mysql_family::{
    catalog::Catalog,
    connection::{Endpoint, Side},
    snapshot::MysqlSnapshotReader,
};

use super::{
    message::{RowEvent, RowImage},
    value,
};
use crate::tso;

/// Reads rows as they were at a commit time. Connects when it is first used.
#[derive(Debug)]
pub(super) struct RowLookup {
    endpoint: Endpoint,
    reader: Option<MysqlSnapshotReader>,
}

impl RowLookup {
    pub(super) fn new(endpoint: Endpoint) -> Self {
        Self {
            endpoint,
            reader: None,
        }
    }

    /// Replaces the images of a change by the whole rows. A delete stays as it is: its key is enough.
    ///
    /// # Errors
    /// `OMS-TIDB-0005` when the rows are no longer kept, `OMS-TIDB-0006` when there is none.
    pub(super) async fn complete(&mut self, row: &mut RowEvent, tso: u64) -> Result<(), Failure> {
        if row.after.is_none() {
            return Ok(());
        }
        let images = [(&mut row.before, tso.saturating_sub(1)), (&mut row.after, tso)];
        for ((image, at), as_sent) in images.into_iter().zip(std::mem::take(&mut row.as_sent)) {
            if let Some(image) = image {
                let read = self.read(&row.table, image, &as_sent, at).await;
                *image = read.map_err(|failed| tso::explain_failure(failed, at).context(&row.table))?;
            }
        }
        Ok(())
    }

    async fn read(
        &mut self,
        name: &TableName,
        known: &RowImage,
        as_sent: &RowImage,
        tso: u64,
    ) -> Result<RowImage, Failure> {
        let missing =
            |message: &str| Failure::new(codes::tidb::ROW_NOT_FOUND, format!("TSO {tso}: {message}"));
        let reader = match &mut self.reader {
            Some(reader) => reader,
            none => none.insert(MysqlSnapshotReader::open(self.endpoint.clone(), Side::Source, None).await?),
        };
        reader.read_as_of(Some(tso));
        // The definition is that of the snapshot, too.
        let (conn, flavor) = reader.idle().await?;
        let mut catalog = Catalog::new(conn, flavor, Side::Source);
        let mut tables = catalog.load_tables(std::slice::from_ref(name)).await?;
        let mut table = tables.pop().ok_or_else(|| missing("there is no such table"))?;
        let key = known_key(&table, known).ok_or_else(|| missing("the message does not tell the key"))?;
        let mut builder = RowBuilder::new();
        builder.begin(u16::try_from(key.parts.len()).unwrap_or(u16::MAX));
        for column in key
            .parts
            .iter()
            .filter_map(|part| table.columns.get(part.column?))
        {
            let text = known.get(&column.name).and_then(Option::as_deref);
            match as_sent.get(&column.name) {
                Some(Some(sent)) => value::push_sent(&mut builder, column, sent)?,
                _ => value::push(&mut builder, column, text)?,
            }
        }
        let wanted = builder.finish().map_err(|_| missing("the key cannot be held"))?;
        table.keys = vec![key];
        let table = Arc::new(table);
        reader.read_keys(table.clone(), &[wanted]).await?;
        let batch = reader.next_batch(usize::MAX).await?.unwrap_or_default();
        let [row] = batch.rows.as_slice() else {
            return Err(missing("there is no row with the message's key"));
        };
        let values = table.columns.iter().zip(row.iter());
        Ok(values
            .map(|(column, value)| (column.name.clone(), value::text(value)))
            .collect())
    }
}

/// A unique key of which the image holds every column, as a primary key of whole columns.
fn known_key(table: &TableSchema, known: &RowImage) -> Option<Key> {
    let is_known = |part: &KeyPart| {
        let column = part.column.and_then(|i| table.columns.get(i));
        column.is_some_and(|c| !c.nullable && known.contains_key(&c.name))
    };
    let mut key = table
        .keys
        .iter()
        .find(|key| key.parts.iter().all(is_known))?
        .clone();
    key.primary = true;
    key.parts.iter_mut().for_each(|part| part.prefix = None);
    Some(key)
}
