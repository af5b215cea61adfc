//! Tries, before writes stop, the triggers by which the switchover keeps defaults at OceanBase.

use std::collections::BTreeMap;

use oms_connector::DriftAction;
use oms_core::{Failure, ObjectKind, TableName};
use oms_mysql_family::connection::Endpoint;
use oms_plan::ItemKind;
use oms_proto::v1;
use oms_schema::{
    ColumnDefinition, Flavor, MigrationPlan, ObjectRecord, ObjectState, PlannedObject, TableDefinition,
};

use super::{SchemaComparison, findings::item_name};
use crate::{
    routines::SCRATCH,
    switchover::scratch::{RehearsalOutcome, ScratchSession},
};

/// A planned trigger, on the scratch table of its database.
struct TriggerTrial {
    table: String,
    trigger: String,
}

/// `None`: the object is no trigger for defaults that is still to be created.
fn pending_trial(plan: &MigrationPlan, record: &ObjectRecord) -> Option<TriggerTrial> {
    let name = &record.name;
    if name.kind != ObjectKind::Trigger
        || record.state != ObjectState::Ready
        || !name.part.ends_with("_default_insert")
    {
        return None;
    }
    let head = format!(
        "CREATE TRIGGER {} BEFORE INSERT ON {} ",
        TableName::new(&name.database, &name.part),
        TableName::new(&name.database, &name.table)
    );
    let body = record.statements.iter().find_map(|s| s.strip_prefix(&head))?;
    let is_its = |o: &&PlannedObject| {
        o.definition.is_some() && o.record.name.database == name.database && o.record.name.table == name.table
    };
    let definition = plan.objects.iter().find(is_its)?.definition.as_ref()?;
    let large = definition.columns.iter().filter(|c| c.ty.is_large());
    let table = TableDefinition {
        columns: large
            .map(|c| ColumnDefinition::new(&c.name, c.ty.clone()))
            .collect(),
        ..TableDefinition::default()
    };
    let scratch = TableName::new(&name.database, SCRATCH);
    Some(TriggerTrial {
        table: table.to_sql(&scratch, Flavor::OceanBase),
        trigger: format!("CREATE TRIGGER {scratch} BEFORE INSERT ON {scratch} {body}"),
    })
}

impl SchemaComparison<'_> {
    /// Opens an item for each table whose triggers the destination refuses, or that cannot be tried.
    pub(super) async fn default_triggers(
        &mut self,
        plan: &MigrationPlan,
        destination: &Endpoint,
    ) -> Result<(), Failure> {
        let mut scratch = ScratchSession::new(destination);
        // The triggers differ only in columns and values, so one stands for those of its database.
        let mut obstacles: BTreeMap<String, Option<String>> = BTreeMap::new();
        for object in &plan.objects {
            let record = &object.record;
            let table = TableName::new(&record.source.database, &record.source.table);
            let item = item_name(ItemKind::DefaultTrigger, &table, "");
            let Some(trial) = pending_trial(plan, record).filter(|_| self.is_tried(&item)) else {
                continue;
            };
            let database = &record.name.database;

            let known = obstacles.get(database).cloned();
            let obstacle = match known {
                _ if self.is_skipped(record) => Some("its trigger was skipped".to_owned()),
                Some(obstacle) => obstacle,
                None => {
                    let trying = scratch.rehearse_trigger(database, &trial.table, &trial.trigger);
                    let obstacle = match Box::pin(trying).await? {
                        RehearsalOutcome::Accepted => None,
                        RehearsalOutcome::Refused(why) => {
                            Some(format!("the destination refuses a trigger ({why})"))
                        }
                        RehearsalOutcome::NotChecked(why) => {
                            Some(format!("no trigger could be tried ({why})"))
                        }
                    };
                    obstacles.insert(database.clone(), obstacle.clone());
                    obstacle
                }
            };
            if let Some(obstacle) = obstacle {
                let why = format!(
                    "TEXT, BLOB and JSON columns would lack their defaults. omsnode's account needs CREATE, DROP and \
                     TRIGGER on the database; {obstacle}"
                );
                self.found.open(item, &why, &record.statements);
            }
        }
        scratch.close().await
    }

    /// While writes are stopped, only the triggers of an open item are tried again.
    fn is_tried(&self, item: &str) -> bool {
        let is_stopped = matches!(
            self.action,
            DriftAction::BeforeVerification | DriftAction::AfterWriteStop
        );
        !is_stopped
            || self
                .scope
                .items()
                .iter()
                .any(|i| i.name == item && i.completed_at_ms == 0)
    }

    pub(super) fn is_skipped(&self, trigger: &ObjectRecord) -> bool {
        let name = &trigger.source;
        self.scope.record.objects.iter().any(|o| {
            (&o.database, &o.table, &o.part) == (&name.database, &name.table, &name.part)
                && matches!(o.state(), v1::ObjectState::Skipped | v1::ObjectState::Removed)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use oms_core::ObjectName;
    use oms_schema::{ConvertOptions, DestinationTraits, PlanRequest, SourceObject, SourceTraits, plan};

    use super::*;

    #[test]
    fn each_trigger_for_defaults_has_a_trial() {
        let table = "CREATE TABLE `t` (`id` int NOT NULL, `a` text NOT NULL DEFAULT ('x'), PRIMARY KEY (`id`)) \
                     DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_general_ci";
        let collation = "utf8mb4_general_ci".to_owned();
        let defaults = [("utf8mb4".to_owned(), collation.clone())].into();
        let name = ObjectName {
            kind: ObjectKind::Table,
            database: "d".to_owned(),
            table: "t".to_owned(),
            part: String::new(),
        };
        let planned = plan(PlanRequest {
            objects: vec![SourceObject {
                name,
                definition: Ok(table.to_owned()),
            }],
            source: &SourceTraits {
                flavor: Flavor::MySql,
                default_collations: Default::default(),
                logged_generated: Vec::new(),
            },
            destination: &DestinationTraits::new(Flavor::OceanBase, defaults, [collation].into()),
            options: &ConvertOptions {
                keeps_behaviour: true,
                switches_over: true,
                ..ConvertOptions::default()
            },
            existing_tables: &BTreeMap::new(),
            existing_objects: &BTreeSet::new(),
        });
        let trials: Vec<TriggerTrial> = planned
            .objects
            .iter()
            .filter_map(|o| pending_trial(&planned, &o.record))
            .collect();
        assert_eq!(trials.len(), 1, "{planned:#?}");
        assert!(trials[0].table.contains("`a` text"));
        assert_eq!(
            trials[0].trigger,
            "CREATE TRIGGER `d`.`_omsnode_probe` BEFORE INSERT ON `d`.`_omsnode_probe` FOR EACH ROW \
             BEGIN IF NEW.`a` IS NULL THEN SET NEW.`a` = 'x'; END IF; END"
        );
    }
}
