//! Recognizes the transactions of a replication topology by their entries in the journal, and reads their notes.

use std::collections::HashSet;

use oms_core::{Failure, ProjectId, codes, site_component};
use oms_mysql_family::{
    connection::{Conn, Side, failure},
    sink::{JOURNAL_TABLE, META_DATABASE},
};
use oms_redo::{ColumnValue, LoggedValue, RowChange, RowOperation, StoredType, TabletId};

/// The type numbers of the journal's columns: its key, and `written`.
const STORED_TYPES: [u8; 5] = [22, 10, 10, 10, 30];

/// The journal, as one topology reads it.
#[derive(Debug)]
pub(super) struct LinkJournal {
    family: String,
    /// The component under which links write their notes.
    site: String,
    /// Also those of a journal that was dropped since.
    tablets: HashSet<TabletId>,
}

fn at_source(error: mysql_async::Error) -> Failure {
    failure(error, Side::Source).context("the journal of the other direction")
}

impl LinkJournal {
    pub(super) fn new(project: &ProjectId) -> Self {
        Self {
            family: project.family().to_owned(),
            site: site_component(project).to_string(),
            tablets: HashSet::new(),
        }
    }

    /// Finds the journal's storage. The first link that writes here creates it, so this must follow the choice of the last SCN to read.
    pub(super) async fn locate(&mut self, conn: &mut Conn) -> Result<(), Failure> {
        let query = format!(
            "SELECT t.tablet_id FROM oceanbase.__all_table t JOIN oceanbase.__all_database d ON d.database_id = t.database_id \
             WHERE d.database_name = '{META_DATABASE}' AND t.table_name = '{JOURNAL_TABLE}'"
        );
        let ids: Vec<u64> = conn.query(query).await.map_err(at_source)?;
        self.tablets.extend(ids.into_iter().map(TabletId));
        Ok(())
    }

    pub(super) fn has(&self, tablet: TabletId) -> bool {
        self.tablets.contains(&tablet)
    }

    /// Whether a change of the journal adds an entry of this topology.
    pub(super) fn is_entry(&self, change: &RowChange) -> bool {
        let is_of_topology = matches!(change.row.key.first(), Some(ColumnValue::Bytes(name)) if name.starts_with(self.family.as_bytes()));
        is_of_topology && change.row.operation == RowOperation::Insert
    }

    /// The note in an entry. Empty if it has none.
    ///
    /// # Errors
    /// `OMS-SRC-0008` for a large note whose entry was removed.
    pub(super) async fn note(&self, conn: &mut Conn, entry: &RowChange) -> Result<Vec<u8>, Failure> {
        use ColumnValue::{Bytes, Unsigned};
        let [
            Bytes(component),
            Unsigned(made),
            Unsigned(session),
            Unsigned(item),
        ] = entry.row.key.as_slice()
        else {
            return Err(Failure::new(codes::src::CORRUPT_EVENT, "a key of the journal"));
        };
        if component != self.site.as_bytes() {
            return Ok(Vec::new());
        }

        let types = STORED_TYPES.map(|number| StoredType { number, scale: 0 });
        let values = entry.images(&types).ok().and_then(|images| images.new);
        if let Some(LoggedValue::Bytes(note)) = values.unwrap_or_default().pop() {
            return Ok(note.into_owned());
        }

        // The log lacks the note. Entries never change, so no snapshot is needed.
        let query = format!(
            "SELECT written FROM {META_DATABASE}.{JOURNAL_TABLE} \
             WHERE component = '{}' AND made = {made} AND session = {session} AND item = {item}",
            self.site
        );
        let note = conn.query_first(query).await.map_err(at_source)?;
        note.ok_or_else(|| Failure::new(codes::src::LOG_PURGED, "a link's note has left the journal"))
    }
}
