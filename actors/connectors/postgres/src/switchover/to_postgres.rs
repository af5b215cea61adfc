//! A switchover from the MySQL family to PostgreSQL.

use std::collections::{BTreeMap, BTreeSet};

use async_trait::async_trait;
use oms_connector::{DataSource, ObjectsReport, ServerObjects};
use oms_core::{Failure, TableName, summary_of_counts};
use oms_mysql_family_control::MysqlFamilyDestination;
use oms_plan::{SwitchoverScope, items, kept};
use oms_proto::{
    meta::KeptObjects,
    v1::{Handover, SwitchoverItem},
};

use super::{
    nothing_to_activate, report,
    sequences::{Sequence, sequences},
    source_databases, untranslated,
};
use crate::{
    connection::{Endpoint, Side},
    sink::writing_session,
    sql,
};

pub(crate) struct ToPostgresObjects {
    pub(crate) source: DataSource,
    pub(crate) family: MysqlFamilyDestination,
    pub(crate) destination: Endpoint,
    pub(crate) scope: SwitchoverScope,
}

impl ToPostgresObjects {
    async fn routines(&self) -> Result<Vec<SwitchoverItem>, Failure> {
        let mut routines = self
            .source
            .as_source()?
            .catalog()
            .routines(&source_databases(&self.scope))
            .await?;
        let staying = self.family.conversion_triggers(&self.scope).await?;
        routines.retain(|r| r.kind != "trigger" || !staying.contains(&TableName::new(&r.database, &r.name)));
        Ok(untranslated(&self.scope, routines))
    }

    /// The source's counters with their columns, by the destination's tables.
    async fn counters(&self) -> Result<BTreeMap<TableName, (String, u128)>, Failure> {
        let tables = self.scope.all_tables();
        let sources: Vec<TableName> = tables.iter().map(|(from, _)| from.clone()).collect();
        let mut found = self.family.counters(Side::Source, &sources).await?;
        let renamed = tables
            .into_iter()
            .filter_map(|(from, to)| Some((to, found.remove(&from)?)));
        Ok(renamed.collect())
    }

    /// Advances the sequences of the project's tables past these counters and past all rows, and says how many.
    async fn advance_sequences(
        &self,
        counters: &BTreeMap<TableName, (String, u128)>,
        left: &mut Vec<SwitchoverItem>,
    ) -> Result<usize, Failure> {
        let tables: BTreeSet<TableName> = self.scope.all_tables().into_iter().map(|(_, to)| to).collect();
        let session = writing_session(&self.destination).await?;
        let schemas: Vec<String> = tables.iter().map(|table| table.database.clone()).collect();
        let mut advanced = 0;
        for sequence in sequences(&session, &schemas).await? {
            let what = "advance it past the numbers that were given at the source".to_owned();
            if sequence.columns.is_empty() || sequence.increment < 0 {
                left.push(items::left(
                    sequence.item_name(),
                    what,
                    &[],
                    "no counter of the source stands for it".to_owned(),
                ));
                continue;
            }
            let mut given = vec!["NULL".to_owned()];
            for (table, column) in &sequence.columns {
                if !tables.contains(table) {
                    continue;
                }
                given.push(format!(
                    "(SELECT max({})::numeric FROM {})",
                    sql::identifier(column),
                    sql::table(table)
                ));
                given.extend(
                    counters
                        .get(table)
                        .filter(|(name, _)| name == column)
                        .map(|(_, next)| format!("{next} - 1")),
                );
            }
            let statement = advance_statement(&sequence, &given);
            match session.rows(&statement, &[]).await {
                Ok(rows) => advanced += rows.len(),
                Err(failure) if failure.is_transient() => return Err(failure),
                Err(failure) => left.push(items::left(
                    sequence.item_name(),
                    what,
                    &[statement],
                    failure.detail().to_owned(),
                )),
            }
        }
        Ok(advanced)
    }
}

/// The statement that sets a sequence to the highest of some numbers, unless that would set it back.
fn advance_statement(sequence: &Sequence, given: &[String]) -> String {
    let name = sql::string(&sql::table(&sequence.name));
    format!(
        "SELECT setval({name}, n::int8) FROM (SELECT greatest({})::numeric) AS given (n) WHERE n >= {}",
        given.join(", "),
        sequence.next
    )
}

#[async_trait]
impl ServerObjects for ToPostgresObjects {
    // No routine is moved, so none that is hidden is missed by omsnode; the summary says whose list it is.
    async fn hidden(&self) -> Result<Vec<String>, Failure> {
        Ok(Vec::new())
    }

    async fn list(&self) -> Result<ObjectsReport, Failure> {
        report(
            "routines are listed as far as the account sees them",
            self.routines().await?,
        )
    }

    // An event that writes after the stop is found in the log, as any late write is.
    async fn pause_events(&self) -> Result<(), Failure> {
        Ok(())
    }

    async fn resume_events(&self) -> Result<String, Failure> {
        Ok(String::new())
    }

    async fn create(&self) -> Result<ObjectsReport, Failure> {
        let mut left = self.routines().await?;
        let advanced = self.advance_sequences(&self.counters().await?, &mut left).await?;
        report(&summary_of_counts(&[(advanced, "sequence", "advanced")]), left)
    }

    async fn activate(&self) -> Result<ObjectsReport, Failure> {
        let dropped = self.family.drop_conversion_triggers(&self.scope).await?;
        if dropped.is_empty() {
            return Ok(nothing_to_activate());
        }
        report("omsnode's triggers at the source were dropped", dropped)
    }

    async fn hand_over(&self) -> Result<Handover, Failure> {
        let mut left = Vec::new();
        self.advance_sequences(&self.counters().await?, &mut left).await?;

        // A sequence for which the source has no counter gets no statement.
        let (tasks, failed) = left.into_iter().partition(|item| item.statement.is_empty());
        Ok(Handover { failed, tasks })
    }

    async fn keep(&self) -> Result<KeptObjects, Failure> {
        let (left, counters) = (self.routines().await?, self.counters().await?);
        Ok(KeptObjects {
            counters: counters
                .iter()
                .map(|(table, (column, next))| kept::counter(table, column, *next))
                .collect(),
            items: left,
            ..Default::default()
        })
    }

    async fn create_kept(&self, objects: &KeptObjects) -> Result<ObjectsReport, Failure> {
        let mut left = Vec::new();
        let advanced = self
            .advance_sequences(&kept::counters(objects), &mut left)
            .await?;
        Ok(ObjectsReport {
            summary: format!("sequences that were advanced: {advanced}"),
            items: left,
            accounts: Vec::new(),
        })
    }

    async fn activate_kept(&self) -> Result<ObjectsReport, Failure> {
        Ok(nothing_to_activate())
    }
}
