//! Adds tables to an existing publication, and drops them from it.

use std::collections::BTreeSet;

use oms_connector::SourceOptions;
use oms_core::{Failure, TableName};

use super::{
    Slot,
    locking::execute_locking,
    published::{PublicationRecord, PublishedTable, members, refuse_unpublishable},
};
use crate::{
    catalog::{self, Relation, RelationKind, Table},
    connection::Session,
    sql,
};

/// The first releases that do not lose changes of a table which is published while a transaction writes it.
const PUBLISH_SAFELY: [u32; 5] = [130_021, 140_018, 150_013, 160_009, 170_005];

fn publishes_safely(version: u32) -> bool {
    let first = PUBLISH_SAFELY
        .iter()
        .find(|first| *first / 10_000 == version / 10_000);
    first.map_or(version >= 180_000, |first| version >= *first)
}

fn names<'r>(relations: impl IntoIterator<Item = &'r Relation>) -> BTreeSet<String> {
    relations
        .into_iter()
        .map(|r| format!("ONLY {}", sql::table(&r.name)))
        .collect()
}

impl Slot {
    /// The relations of which the publication has all rows and columns.
    pub(super) async fn published_relations(&self, session: &Session) -> Result<BTreeSet<u32>, Failure> {
        let query = format!(
            "SELECT r.prrelid FROM pg_publication_rel r JOIN pg_publication p ON p.oid = r.prpubid WHERE p.pubname::text = $1 {}",
            session.since(150_000, "AND r.prqual IS NULL AND r.prattrs IS NULL", "")
        );
        let rows = session.rows(&query, &[&self.name]).await?;
        rows.iter().map(|row| session.get(row, 0)).collect()
    }

    /// The statements that publish what is lacking of these tables, one entry for each relation.
    pub(super) fn publish_statements<'t>(
        &self,
        session: &Session,
        tables: impl IntoIterator<Item = &'t Table>,
        published: &BTreeSet<u32>,
    ) -> Vec<String> {
        let mut lacking = Vec::new();
        for table in tables {
            // The server publishes the partitions of a member by itself.
            if !members(session, table)
                .any(|m| m.kind == RelationKind::Partitioned && published.contains(&m.oid))
            {
                lacking.extend(members(session, table).filter(|m| !published.contains(&m.oid)));
            }
        }
        let publish = |name: &String| {
            let add = format!("ALTER PUBLICATION {} ADD TABLE {name}", self.name);
            match publishes_safely(session.version) {
                true => add,
                false => format!("LOCK TABLE {name} IN SHARE MODE; {add}"),
            }
        };
        names(lacking).iter().map(publish).collect()
    }

    /// The statements that drop these relations, one for each.
    pub(super) fn unpublish_statements<'r>(
        &self,
        relations: impl IntoIterator<Item = &'r Relation>,
    ) -> Vec<String> {
        let unpublish = |name: &String| format!("ALTER PUBLICATION {} DROP TABLE {name}", self.name);
        names(relations).iter().map(unpublish).collect()
    }

    /// Publishes the recorded tables before the slot exists, each relation in a transaction of its own. Idempotent.
    pub(super) async fn publish_recorded(
        &self,
        session: &Session,
        record: &PublicationRecord,
    ) -> Result<(), Failure> {
        let oids: Vec<u32> = record.tables.iter().map(|table| table.oid).collect();
        let tables =
            catalog::load_relations(session, catalog::relations_by_oid(session, &oids).await?).await?;
        refuse_unpublishable(&tables)?;
        let published = self.published_relations(session).await?;
        let members = tables.iter().flat_map(|table| members(session, table));
        for name in names(members.filter(|member| !published.contains(&member.oid))) {
            let add = format!("ALTER PUBLICATION {} ADD TABLE {name}", self.name);
            execute_locking(session, vec![add], "").await?;
        }
        Ok(())
    }

    /// Records the project's options, and publishes the tables that were added to it with their present definitions. Under
    /// `incremental.ddl: follow` the watch does the latter.
    pub(super) async fn adjust(
        &self,
        session: &Session,
        recorded: &PublicationRecord,
        options: &SourceOptions,
    ) -> Result<(), Failure> {
        let changes = options.selection_changes.iter();
        let new = changes.filter(|change| change.adds && change.number > recorded.last_change);
        let record = PublicationRecord {
            is_for_messages: options.for_messages,
            last_change: new
                .clone()
                .map(|change| change.number)
                .max()
                .unwrap_or(recorded.last_change),
            ..recorded.clone()
        };
        if record == *recorded {
            return Ok(());
        }
        let added = new.flat_map(|change| &change.tables);
        let added = added.filter(|name| options.tables.has(name) && !options.tables.has_ddl());
        self.record_and_publish(session, record, &added.cloned().collect())
            .await
    }

    /// As [`oms_connector::ColumnChanges::accept`].
    pub(crate) async fn accept(
        &self,
        session: &Session,
        tables: &BTreeSet<TableName>,
    ) -> Result<(), Failure> {
        match PublicationRecord::read(session, self)
            .await?
            .ok_or_else(|| self.publication_lost())?
        {
            record if record.compared.is_none() => self.record_and_publish(session, record, tables).await,
            _ => Ok(()),
        }
    }

    /// Saves the record with the present definitions of these tables, and publishes them.
    async fn record_and_publish(
        &self,
        session: &Session,
        mut record: PublicationRecord,
        names: &BTreeSet<TableName>,
    ) -> Result<(), Failure> {
        let tables = catalog::load(session, &Vec::from_iter(names.clone())).await?;
        refuse_unpublishable(&tables)?;
        let is_replaced = |known: &PublishedTable| {
            names.contains(&known.name) || tables.iter().any(|t| t.relation.oid == known.oid)
        };
        record.tables.retain(|known| !is_replaced(known));
        record.tables.extend(
            tables
                .iter()
                .map(|table| PublishedTable::from_table(session, table)),
        );
        let steps = self.publish_statements(session, &tables, &self.published_relations(session).await?);
        execute_locking(session, steps, &record.save_statements(self)).await
    }

    /// As [`oms_connector::ColumnChanges::captures`].
    pub(crate) async fn captures(&self, session: &Session, tables: &[TableName]) -> Result<bool, Failure> {
        let record = PublicationRecord::read(session, self).await?;
        let record = record.ok_or_else(|| self.publication_lost())?;
        let captured = record
            .tables
            .iter()
            .filter(|table| !table.is_gone && table.redefined.is_none());
        let captured: BTreeSet<&TableName> = captured.map(|table| &table.name).collect();
        // A table that is gone is reported by its copy.
        let present = catalog::relations_by_name(session, tables).await?;
        Ok(present.keys().all(|name| captured.contains(name)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn older_minor_releases_need_the_lock() {
        let versions = [120_022, 160_008, 160_009, 170_004, 180_000];
        assert_eq!(versions.map(publishes_safely), [false, false, true, false, true]);
    }
}
