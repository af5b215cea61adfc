//! TiDB-specific switchover steps: transfers AUTO_RANDOM counters and sequences, in addition to the MySQL family's
//! objects.

pub(crate) mod other_writers;

use std::collections::{BTreeMap, BTreeSet};

use async_trait::async_trait;
use oms_connector::{ObjectsReport, ServerObjects};
use oms_core::{Failure, ObjectType, TableName};
use oms_mysql_family::{
    catalog::Catalog,
    connection::{Endpoint, Flavor, Side},
};
use oms_mysql_family_control::MysqlFamilyDestination;
use oms_plan::{ItemKind, SwitchoverScope, items, kept};
use oms_proto::{
    meta::KeptObjects,
    v1::{Handover, SwitchoverItem},
};

use crate::{schema::translate, source::open};

pub(crate) struct TidbObjects {
    pub(crate) family: Box<dyn ServerObjects>,
    pub(crate) source: Endpoint,
    pub(crate) destination: MysqlFamilyDestination,
    pub(crate) scope: SwitchoverScope,
}

impl TidbObjects {
    /// For each table of the destination, the number above all that AUTO_RANDOM has given.
    async fn ceilings(&self) -> Result<BTreeMap<TableName, u128>, Failure> {
        let mut conn = open(&self.source).await?;
        let mut catalog = Catalog::new(&mut conn, Flavor::TiDb, Side::Source);
        let mut ceilings = BTreeMap::new();
        for (from, to) in self.scope.all_tables() {
            let printed = catalog.create_table(&from).await?;
            if let Some(ceiling) = translate(&printed, "table").auto_random_ceiling() {
                let highest: &mut u128 = ceilings.entry(to).or_default();
                *highest = ceiling.max(*highest);
            }
        }
        Ok(ceilings)
    }

    /// The report with an item for each sequence of the project's databases. TiCDC sends nothing of them.
    async fn with_sequences(&self, mut report: ObjectsReport) -> Result<ObjectsReport, Failure> {
        let mut conn = open(&self.source).await?;
        let mut catalog = Catalog::new(&mut conn, Flavor::TiDb, Side::Source);
        let tables = self.scope.all_tables();
        let databases: BTreeSet<&str> = tables.iter().map(|(from, _)| from.database.as_str()).collect();
        let mut count = 0;
        for database in databases {
            for object in catalog.objects(database).await? {
                if !matches!(&object.object_type, ObjectType::Other(kind) if kind == "SEQUENCE") {
                    continue;
                }
                let name = ItemKind::Sequence
                    .item_in(database, &object.name.table)
                    .to_string();
                let what = format!(
                    "create the sequence {0} at the destination, beginning at the NEXT_GLOBAL_ROW_ID of \
                     `SHOW TABLE {0} NEXT_ROW_ID` once writes have stopped",
                    object.name
                );
                report.items.retain(|item| item.name != name);
                let why = "TiCDC does not replicate sequences".to_owned();
                report.items.push(items::left(name, what, &[], why));
                count += 1;
            }
        }
        if count > 0 {
            report
                .summary
                .push_str(&format!("; {count} sequences are to move by hand"));
        }
        report.items = items::bounded(report.items)?;
        Ok(report)
    }
}

#[async_trait]
impl ServerObjects for TidbObjects {
    async fn hidden(&self) -> Result<Vec<String>, Failure> {
        self.family.hidden().await
    }

    async fn list(&self) -> Result<ObjectsReport, Failure> {
        self.with_sequences(self.family.list().await?).await
    }

    async fn prepare(&self) -> Result<ObjectsReport, Failure> {
        self.with_sequences(self.family.prepare().await?).await
    }

    async fn pause_events(&self) -> Result<(), Failure> {
        self.family.pause_events().await
    }

    async fn resume_events(&self) -> Result<String, Failure> {
        self.family.resume_events().await
    }

    async fn create(&self) -> Result<ObjectsReport, Failure> {
        let mut report = self.family.create().await?;
        let (ceilings, mut left) = (self.ceilings().await?, Vec::new());
        let raised = self
            .destination
            .raise_counters(&self.scope, ceilings, &mut left)
            .await?;
        if raised > 0 {
            let message = format!("; {raised} counters were raised above the values of AUTO_RANDOM");
            report.summary.push_str(&message);
        }
        report
            .items
            .retain(|item| left.iter().all(|other| other.name != item.name));
        report.items.extend(left);
        self.with_sequences(report).await
    }

    async fn activate(&self) -> Result<ObjectsReport, Failure> {
        self.family.activate().await
    }

    async fn hand_over(&self) -> Result<Handover, Failure> {
        let mut handover = self.family.hand_over().await?;
        self.destination
            .raise_counters(&self.scope, self.ceilings().await?, &mut handover.failed)
            .await?;

        handover
            .tasks
            .extend(self.with_sequences(ObjectsReport::default()).await?.items);
        Ok(handover)
    }

    async fn keep(&self) -> Result<KeptObjects, Failure> {
        let mut objects = self.family.keep().await?;
        for (table, ceiling) in self.ceilings().await? {
            objects.counters.push(kept::counter(&table, "", ceiling));
        }
        let sequences = self.with_sequences(ObjectsReport::default()).await?.items;
        objects
            .items
            .extend(sequences.into_iter().map(|item| SwitchoverItem {
                what:
                    "create the sequence at the destination, after the numbers that its rows use".to_owned(),
                ..item
            }));
        Ok(objects)
    }

    async fn create_kept(&self, objects: &KeptObjects) -> Result<ObjectsReport, Failure> {
        self.family.create_kept(objects).await
    }

    async fn activate_kept(&self) -> Result<ObjectsReport, Failure> {
        self.family.activate_kept().await
    }
}
