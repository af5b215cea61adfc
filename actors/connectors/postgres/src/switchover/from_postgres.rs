//! A switchover from PostgreSQL to the MySQL family.

use std::collections::BTreeMap;

use async_trait::async_trait;
use oms_connector::{ObjectsReport, ServerObjects};
use oms_core::{Failure, TableName, summary_of_counts};
use oms_mysql_family_control::MysqlFamilyDestination;
use oms_plan::{ItemKind, ItemName, SwitchoverScope, items, kept};
use oms_proto::{
    meta::KeptObjects,
    v1::{Handover, SwitchoverItem},
};

use super::{nothing_to_activate, report, sequences::sequences, source_databases, untranslated};
use crate::{catalog, connection::Side, database::PostgresDatabase};

pub(crate) struct FromPostgresObjects {
    pub(crate) source: PostgresDatabase,
    pub(crate) destination: MysqlFamilyDestination,
    pub(crate) scope: SwitchoverScope,
}

impl FromPostgresObjects {
    /// The numbers that the destination's counters must give next, and what is left to the user.
    async fn inventory(&self) -> Result<(BTreeMap<TableName, u128>, Vec<SwitchoverItem>), Failure> {
        let (session, schemas) = (self.source.session().await?, source_databases(&self.scope));
        let tables: BTreeMap<TableName, TableName> = self.scope.all_tables().into_iter().collect();
        let counters = self
            .destination
            .counters(Side::Destination, &Vec::from_iter(tables.values().cloned()))
            .await?;
        let mut left = untranslated(&self.scope, catalog::routines(&session, &schemas).await?);
        // The precheck may have been skipped, or be older than the column.
        for column in catalog::oid_columns(&session).await? {
            if tables.contains_key(&column.table)
                && !session.values.is_large_object(&column.table, &column.name)
                && column.contents(&session).await? == catalog::OidContents::LargeObjects
            {
                let what = "copy their contents to the destination".to_owned();
                let why = "the project moves only their numbers".to_owned();
                let name = format!("{}.{}", column.table.table, column.name);
                left.push(items::left(
                    ItemKind::LargeObjects
                        .item_in(&column.table.database, &name)
                        .to_string(),
                    what,
                    &[],
                    why,
                ));
            }
        }
        let mut wanted: BTreeMap<TableName, u128> = BTreeMap::new();
        for sequence in sequences(&session, &schemas).await? {
            let moved: Vec<_> = sequence
                .columns
                .iter()
                .filter_map(|(table, column)| Some((tables.get(table)?, column)))
                .collect();
            if moved.is_empty() && !sequence.columns.is_empty() {
                continue;
            }
            let mut is_carried = moved.len() == 1 && sequence.increment > 0;
            for (table, column) in moved {
                match (counters.get(table), u128::try_from(sequence.next)) {
                    (Some((counter, _)), Ok(next)) if counter == column => {
                        let highest = wanted.entry(table.clone()).or_default();
                        *highest = next.max(*highest);
                    }
                    _ => is_carried = false,
                }
            }
            if !is_carried {
                let what = format!(
                    "give the applications its numbers at the destination, from {} on",
                    sequence.next
                );
                let why = "it is not the AUTO_INCREMENT counter of exactly one table there".to_owned();
                left.push(items::left(sequence.item_name(), what, &[], why));
            }
        }
        Ok((wanted, left))
    }
}

#[async_trait]
impl ServerObjects for FromPostgresObjects {
    // The catalogue shows every routine to every account.
    async fn hidden(&self) -> Result<Vec<String>, Failure> {
        Ok(Vec::new())
    }

    async fn list(&self) -> Result<ObjectsReport, Failure> {
        let (wanted, left) = self.inventory().await?;
        report(
            &format!("counters that follow a sequence: {}", wanted.len()),
            left,
        )
    }

    // PostgreSQL has no events.
    async fn pause_events(&self) -> Result<(), Failure> {
        Ok(())
    }

    async fn resume_events(&self) -> Result<String, Failure> {
        Ok(String::new())
    }

    async fn create(&self) -> Result<ObjectsReport, Failure> {
        let (wanted, mut left) = self.inventory().await?;
        let raised = self
            .destination
            .raise_counters(&self.scope, wanted, &mut left)
            .await?;
        report(
            &summary_of_counts(&[(raised, "AUTO_INCREMENT counter", "raised")]),
            left,
        )
    }

    async fn activate(&self) -> Result<ObjectsReport, Failure> {
        Ok(nothing_to_activate())
    }

    async fn hand_over(&self) -> Result<Handover, Failure> {
        let (wanted, mut tasks) = self.inventory().await?;
        let mut failed = Vec::new();
        self.destination
            .raise_counters(&self.scope, wanted, &mut failed)
            .await?;

        tasks.retain(|item| ItemName::parse(&item.name).kind == ItemKind::Sequence);
        tasks.extend(self.destination.definer_tasks(&self.scope).await?);
        Ok(Handover { failed, tasks })
    }

    async fn keep(&self) -> Result<KeptObjects, Failure> {
        let (wanted, mut left) = self.inventory().await?;
        for item in left
            .iter_mut()
            .filter(|item| ItemName::parse(&item.name).kind == ItemKind::Sequence)
        {
            item.what
                .push_str(", or after those that the source has given since it was last read");
        }
        Ok(KeptObjects {
            counters: wanted
                .iter()
                .map(|(table, next)| kept::counter(table, "", *next))
                .collect(),
            items: left,
            ..Default::default()
        })
    }

    async fn create_kept(&self, objects: &KeptObjects) -> Result<ObjectsReport, Failure> {
        let (least, mut left) = (kept::least_numbers(&self.scope, objects), Vec::new());
        let raised = self
            .destination
            .raise_counters(&self.scope, least, &mut left)
            .await?;
        Ok(ObjectsReport {
            summary: format!("AUTO_INCREMENT counters that were raised: {raised}"),
            items: left,
            accounts: Vec::new(),
        })
    }

    async fn activate_kept(&self) -> Result<ObjectsReport, Failure> {
        Ok(nothing_to_activate())
    }
}
