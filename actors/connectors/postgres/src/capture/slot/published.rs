//! The recorded definitions of a publication's tables, stored in its comment so that every node finds them.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{Failure, TableName, codes, listed};
use serde::{Deserialize, Serialize};

use super::{Adoption, Slot, columns::Followed, identity_statement, unpublishable, views::WatchedView};
use crate::{
    catalog::{Attribute, Relation, RelationKind, Table},
    connection::Session,
    sql,
};

/// The contents of the publication's comment. The format is persistent: add fields with defaults, and change none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PublicationRecord {
    /// Whether the slot has been created.
    pub(super) has_slot: bool,
    pub(super) tables: Vec<PublishedTable>,
    /// Set under `incremental.ddl: follow`. Only the Store writes the record then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) compared: Option<Comparison>,
    /// Set if the slot began as a copy of another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) adoption: Option<Adoption>,
    /// The project's destination is a queue.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) is_for_messages: bool,
    /// The number of the last change of the project's tables that it has taken in.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) last_change: u32,
    /// The selected views, once they were compared under `incremental.ddl: follow`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) views: Option<Vec<WatchedView>>,
}

/// The last comparison of the record with the catalogue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Comparison {
    /// The schemas whose new tables it looked for.
    pub(super) schemas: Vec<String>,
    /// The catalogue's fingerprint before the comparison.
    pub(super) fingerprint: String,
    /// The comparison saw all commits before this LSN.
    pub(super) lsn: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PublishedTable {
    pub(super) oid: u32,
    pub(super) name: TableName,
    /// The relations that hold its rows, each with its file.
    pub(super) leaves: BTreeMap<u32, u32>,
    /// The partitions that were added empty, each with the commit LSN of its first change if it has had one.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) added: BTreeMap<u32, Option<u64>>,
    /// Whether the server publishes partitions that are added.
    pub(super) takes_partitions: bool,
    /// By `attnum`; also those that have been dropped since.
    pub(super) columns: BTreeMap<i16, PublishedColumn>,
    /// The `columns` that were added after the start.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) added_columns: BTreeSet<i16>,
    /// The `columns` that were dropped.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) dropped_columns: BTreeSet<i16>,
    /// The `columns` whose type was widened.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) widened_columns: BTreeSet<i16>,
    /// Definitions that were read before this LSN may lack the last change of these three.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) columns_changed_at: Option<u64>,
    pub(super) key: Vec<i16>,
    /// How the table was changed beyond what can be followed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) redefined: Option<String>,
    /// The name that a table which is gone has got.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) renamed_to: Option<TableName>,
    /// The table was selected by name although it is a partition.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) is_partition: bool,
    /// For each leaf: [`Relation::column_version`] and [`Relation::attachment`].
    #[serde(default)]
    pub(super) versions: BTreeMap<u32, (i64, i64)>,
    /// The checksums of the enum labels and composite types in each column that has some, at any depth.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) labels: BTreeMap<i16, Vec<u32>>,
    /// The types of its columns, and those that they are built from, as far as users can alter them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) user_types: BTreeSet<u32>,
    /// To a queue: the last column that was added with a constant default, which older rows show. With the LSN.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) backfilled: Option<(u64, String)>,
    /// To a queue: the last column that was added while the table was rewritten, so that older rows may have any value.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) rewritten_with: Option<(u64, String)>,
    /// The last change after which values may differ without having been logged, with its LSN.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) unexplained: Option<(u64, String)>,
    // The rest is used under `incremental.ddl: follow`, and gives the changes of [`oms_connector::CapturedTable`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) redefined_at: Option<u64>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) replaced_at: Option<u64>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) how: String,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) adjusted_at: Option<u64>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) is_gone: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) obstacle: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) renamed_at: Option<u64>,
    /// The checksum of the table's defaults, indexes and constraints.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) checksum: u32,
    /// Partitions that it has lost, whose changes the server may still send.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) former_leaves: BTreeSet<u32>,
    /// By `attnum`, the names that changes before `redefined_at` may have for a column.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) former_names: BTreeSet<(i16, String)>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// A new partition inherits the primary key, but not REPLICA IDENTITY FULL.
fn takes_partitions(session: &Session, table: &Table) -> bool {
    session.version >= 130_000
        && table.relation.kind == RelationKind::Partitioned
        && table.row_key().is_some_and(|key| key.is_primary)
}

/// The relations that the publication names for a table.
pub(super) fn members<'t>(
    session: &Session,
    table: &'t Table,
) -> impl Iterator<Item = &'t Relation> + use<'t> {
    let root = takes_partitions(session, table).then_some(&table.relation);
    table.leaves.iter().chain(root)
}

impl PublishedTable {
    /// The table as it is now.
    pub(super) fn from_table(session: &Session, table: &Table) -> Self {
        Self {
            oid: table.relation.oid,
            name: table.name().clone(),
            leaves: table.leaves.iter().map(|leaf| (leaf.oid, leaf.file)).collect(),
            added: BTreeMap::new(),
            takes_partitions: takes_partitions(session, table),
            columns: table.columns.iter().map(|c| (c.number, column(c))).collect(),
            added_columns: BTreeSet::new(),
            dropped_columns: BTreeSet::new(),
            widened_columns: BTreeSet::new(),
            columns_changed_at: None,
            key: key(table),
            redefined: None,
            renamed_to: None,
            is_partition: table.relation.is_partition,
            redefined_at: None,
            replaced_at: None,
            how: String::new(),
            adjusted_at: None,
            is_gone: false,
            obstacle: None,
            renamed_at: None,
            checksum: 0,
            unexplained: None,
            labels: labels(table),
            user_types: user_types(table),
            backfilled: None,
            rewritten_with: None,
            versions: table
                .leaves
                .iter()
                .map(|leaf| (leaf.oid, (leaf.column_version, leaf.attachment)))
                .collect(),
            former_leaves: BTreeSet::new(),
            former_names: BTreeSet::new(),
        }
    }

    /// Whether some of its rows have a new file, so that their values may have changed without being logged.
    pub(super) fn was_rewritten(&self, table: &Table) -> bool {
        let is_rewritten =
            |leaf: &Relation| self.leaves.get(&leaf.oid).is_some_and(|file| *file != leaf.file);
        table.leaves.iter().any(is_rewritten)
    }

    /// Describes a change of its storage that may have changed rows. TRUNCATE and VACUUM FULL leave the columns alone.
    pub(super) fn storage_change(&self, table: &Table) -> Option<String> {
        table.leaves.iter().find_map(|leaf| {
            let (file, versions) = (self.leaves.get(&leaf.oid)?, self.versions.get(&leaf.oid));
            if *file != leaf.file && versions.is_none_or(|(columns, _)| *columns != leaf.column_version) {
                return Some("was rewritten".to_owned());
            }
            (versions?.1 != leaf.attachment)
                .then(|| format!("had its partition {} detached and attached again", leaf.name))
        })
    }

    /// Whether the table has columns that the Store has yet to record.
    pub(super) fn lacks_columns_of(&self, table: &Table) -> bool {
        let is_new = |column: &Attribute| !self.columns.contains_key(&column.number);
        self.redefined.is_none() && table.columns.iter().any(is_new)
    }

    /// Records the present storage.
    pub(super) fn note_storage(&mut self, table: &Table) {
        for leaf in &table.leaves {
            self.leaves.insert(leaf.oid, leaf.file);
            self.versions
                .insert(leaf.oid, (leaf.column_version, leaf.attachment));
        }
    }
}

pub(super) fn labels(table: &Table) -> BTreeMap<i16, Vec<u32>> {
    let mut labels = BTreeMap::new();
    for column in &table.columns {
        let entries = &column.ty.layout.entries;
        if !entries.is_empty() {
            labels.insert(
                column.number,
                entries.iter().map(|entry| oms_plan::server_id(entry)).collect(),
            );
        }
    }
    labels
}

pub(super) fn user_types(table: &Table) -> BTreeSet<u32> {
    let types = table.columns.iter().flat_map(|column| &column.ty.layout.types);
    types.copied().collect()
}

/// Name, type and modifier.
pub(super) type PublishedColumn = (String, u32, i32);

pub(super) fn column(column: &Attribute) -> PublishedColumn {
    (column.name.clone(), column.type_oid, column.modifier)
}

pub(super) fn key(table: &Table) -> Vec<i16> {
    table
        .row_key()
        .iter()
        .flat_map(|index| &index.parts)
        .map(|(number, _)| *number)
        .collect()
}

/// # Errors
/// If publishing these tables would make the application's writes fail.
pub(super) fn refuse_unpublishable(tables: &[Table]) -> Result<(), Failure> {
    let refused: Vec<String> = tables.iter().filter_map(unpublishable).collect();
    if !refused.is_empty() {
        return Err(Failure::new(codes::src::NO_LOGICAL_DECODING, listed(&refused)));
    }
    let statements: Vec<String> = tables
        .iter()
        .flat_map(|table| table.leaves.iter().filter(|leaf| !table.is_identified(leaf)))
        .map(identity_statement)
        .collect();
    match statements.is_empty() {
        true => Ok(()),
        false => Err(Failure::new(codes::src::REPLICA_IDENTITY, statements.join(" "))),
    }
}

impl PublicationRecord {
    /// `None`: there is no such publication.
    pub(super) async fn read(session: &Session, slot: &Slot) -> Result<Option<Self>, Failure> {
        if session.version < crate::capture::wal::FIRST_WITH_CAPTURE {
            return Ok(None);
        }
        let query = format!(
            "SELECT obj_description(oid, 'pg_publication'), pubinsert AND pubupdate AND pubdelete {} FROM pg_publication WHERE pubname::text = $1",
            session.since(110_000, "AND pubtruncate", "")
        );
        let rows = session.rows(&query, &[&slot.name]).await?;
        let Some(row) = rows.first() else { return Ok(None) };
        let published = serde_json::from_str(session.get::<Option<&str>>(row, 0)?.unwrap_or_default());
        match (published, session.get(row, 1)?) {
            (Ok(published), true) => Ok(Some(published)),
            _ => Err(slot.publication_lost()),
        }
    }

    /// The changes that the project follows without a new copy.
    pub(super) fn followed(&self) -> Followed {
        match (self.is_for_messages, &self.compared) {
            (true, _) => Followed::Widening,
            (false, Some(_)) => Followed::InPlace,
            (false, None) => Followed::Columns,
        }
    }

    /// Creates the publication with the record of these tables and no member, unless publishing them would make the application's writes fail.
    pub(super) async fn create(session: &Session, slot: &Slot, tables: &[Table]) -> Result<Self, Failure> {
        refuse_unpublishable(tables)?;
        let published = Self {
            tables: tables
                .iter()
                .map(|table| PublishedTable::from_table(session, table))
                .collect(),
            ..Self::default()
        };
        // Version 18 refuses updates under REPLICA IDENTITY FULL unless stored generated columns are published.
        let options = session.since(180_000, "WITH (publish_generated_columns = stored)", "");
        let create = format!(
            "SET TRANSACTION READ WRITE; CREATE PUBLICATION {} {options}; {}",
            slot.name,
            published.save_statements(slot)
        );
        session
            .execute(&create)
            .await
            .map_err(|failure| failure.context("creating the publication"))?;
        Ok(published)
    }

    /// The statements that store it.
    pub(super) fn save_statements(&self, slot: &Slot) -> String {
        let comment = serde_json::to_string(self).unwrap_or_default();
        format!(
            "SET TRANSACTION READ WRITE; COMMENT ON PUBLICATION {} IS {}",
            slot.name,
            sql::string(&comment)
        )
    }
}
