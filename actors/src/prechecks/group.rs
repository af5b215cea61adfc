//! The prechecks of a replication group: of each site, and of all sites together.

use oms_connector::DataSource;
use oms_core::{
    Failure, PrecheckItem, PrecheckKey, PrecheckSide, PrecheckStatus, StorageEngineClass, TableName,
    TableSchema, are_connected, codes, listed,
};
use oms_plan::resolve;
use oms_proto::v1::{self, GroupSpec, ProjectSpec, Steps};

use super::{
    auto_increment, conflict_rules,
    items::{api_item, plan},
};
use crate::trigger_watch::{site_of, skips_triggers};

/// A site as the prechecks see it.
pub struct CheckedSite {
    /// The site's data source.
    pub data_source: DataSource,
    /// The site has the group's tables and rows. Otherwise it gets a copy.
    pub has_tables: bool,
}

/// Runs the prechecks of a group, and lists what its links will do to triggers, routines and events. Changes nothing.
///
/// # Errors
/// When the selection cannot be resolved at the first site that has the tables, or a site stops answering.
pub async fn group_prechecks(
    group: &GroupSpec,
    sites: &[CheckedSite],
    now_us: i64,
) -> Result<(Vec<v1::PrecheckItem>, Vec<String>), Failure> {
    let spec = Box::new(ProjectSpec {
        name: group.name.clone(),
        databases: group.databases.clone(),
        precheck: group.precheck.clone(),
        conflicts: group.conflicts.clone(),
        steps: Some(Steps {
            incremental: true,
            ..Steps::default()
        }),
        ..ProjectSpec::default()
    });
    let Some(first) = sites
        .iter()
        .find(|site| site.has_tables)
        .map(|site| &site.data_source)
    else {
        return Err(Failure::new(
            codes::api::INVALID_ARGUMENT,
            "sites: none has the group's tables",
        ));
    };
    let databases = oms_plan::databases(&spec, &[]);
    let catalog = first.as_source()?.catalog();
    let existing = catalog.objects(&databases).await;
    let existing = existing.map_err(|failure| failure.context(format!("site {}", first.record.name)))?;
    let mut selection = resolve(&spec, &existing)?.selected;
    selection.retain(|object| !object.view);
    let names = selection.iter().filter_map(|object| object.source.as_ref());
    let tables: Vec<TableName> = names.map(oms_plan::table_name).collect();
    let programs = catalog.routines(&databases).await?;
    let has_triggers = programs.iter().any(|program| program.kind == "trigger");
    let all: Vec<&DataSource> = sites.iter().map(|site| &site.data_source).collect();
    let is_polled = all.iter().any(|site| site.capabilities().net_changes);

    let (mut items, mut changes, mut generated) = (Vec::new(), Vec::new(), Vec::new());
    let began = std::time::Instant::now();
    for site in sites {
        let (end, name) = (&site.data_source, &site.data_source.record.name);
        let now_us = now_us.saturating_add(i64::try_from(began.elapsed().as_micros()).unwrap_or_default());
        let present = if site.has_tables { &selection[..] } else { &[][..] };
        let mut site_plan = plan(&spec, present, end, now_us);
        site_plan.steps.follows_ddl |= end.capabilities().net_changes;
        if end.capabilities().has_only_net_changes() {
            changes.push(format!(
                "site {name} is polled: its last updates and deletes before a table is renamed or rebuilt by ALTER can be undone, \
                 and are then listed as conflicts; a statement that leaves a table without a usable key stops with {}",
                codes::apply::DDL_WITHOUT_JOURNAL_KEY.as_str()
            ));
        }
        let mut own = end.as_source()?.precheck(&site_plan).await;
        if are_connected(&own) {
            generated.push((name.clone(), site_of(end)?.auto_increment(&tables).await?));
            if site.has_tables {
                let schemas = end.reader()?.load_tables(&tables).await?;
                for stricter in table_items(&schemas, is_polled) {
                    own.retain(|item| item.key != stricter.key || item.status == PrecheckStatus::Failed);
                    own.push(stricter);
                }
                let options = spec.conflicts.iter();
                items.extend(options.map(|options| conflict_rules::item(options, end, &schemas, &all)));
            }
            if !skips_triggers(&spec) {
                let gets_triggers = has_triggers && !site.has_tables;
                own.push(Box::pin(trigger_item(end, &tables, gets_triggers, &mut changes)).await?);
                for program in programs.iter().filter(|_| !site.has_tables) {
                    let how = match program.kind.as_str() {
                        "trigger" => " with a guard, if its table is replicated",
                        "event" => " disabled; enable it at one site only",
                        _ => "",
                    };
                    let object = TableName::new(&program.database, &program.name);
                    changes.push(format!(
                        "site {name}: the {} {object} is created{how}",
                        program.kind
                    ));
                }
            }
        }
        for mut item in own {
            // Conflicts are found by whole rows.
            item.skippable &= item.code != Some(codes::src::ROW_IMAGE);
            item.action = item
                .action
                .replace("run `omsnode project verify`", "run `omsnode group repair`");
            item.message = format!("site {name}: {}", item.message);
            items.push(item);
        }
    }
    if generated.len() == sites.len() {
        items.extend(auto_increment::item(&generated));
    }
    let skipped = spec.precheck.map(|options| options.skip).unwrap_or_default();
    Ok((
        items.iter().map(|item| api_item(item, &skipped)).collect(),
        changes,
    ))
}

/// The items about tables that a group takes less well than a one-way project. `is_polled`: some site is.
fn table_items(tables: &[TableSchema], is_polled: bool) -> Vec<PrecheckItem> {
    let item = |key: PrecheckKey, status: PrecheckStatus, what: &str, names: Vec<String>, action: String| {
        let message = format!("{what}: {}", listed(&names));
        (!names.is_empty()).then(|| PrecheckItem {
            status,
            action,
            ..PrecheckItem::passed(key, PrecheckSide::Source, message)
        })
    };
    let (mut keyless, mut plain) = (Vec::new(), Vec::new());
    for table in tables {
        if table.row_key().is_none() {
            keyless.push(table.name.to_string());
        }
        if StorageEngineClass::of(&table.engine) == StorageEngineClass::TableLocks {
            plain.push(table.name.to_string());
        }
    }
    let fix = |names: &[String], change: &str| {
        let statements = names
            .iter()
            .take(10)
            .map(|name| format!("ALTER TABLE {name} {change};"));
        statements.collect::<Vec<_>>().join(" ")
    };
    let (status, what, advice) = match is_polled {
        true => (
            PrecheckStatus::Failed,
            "tables without a key, in which a polled site cannot tell replicated changes from its own",
            "Leave them out of `databases`, read that site with `capture: binlog`,",
        ),
        false => (
            PrecheckStatus::Warning,
            "tables without a key, in which replicating and comparing a changed row can read the whole table",
            "Update and delete their rows rarely,",
        ),
    };
    let add_key = format!(
        "{advice} or give each table a primary key. On MySQL and MariaDB: {}",
        fix(
            &keyless,
            "ADD COLUMN row_id BIGINT UNSIGNED NOT NULL AUTO_INCREMENT PRIMARY KEY"
        )
    );
    let convert = format!(
        "Leave them out of `databases`, or run: {}",
        fix(&plain, "ENGINE = InnoDB")
    );
    let items = [
        item(PrecheckKey::DbUkIndex, status, what, keyless, add_key),
        item(
            PrecheckKey::DbEngine,
            PrecheckStatus::Failed,
            "tables without transactions, whose changes would go round",
            plain,
            convert,
        ),
    ];
    items.into_iter().flatten().collect()
}

/// Whether a site's triggers can be guarded and created. Those that will be guarded are added to `changes`.
async fn trigger_item(
    end: &DataSource,
    tables: &[TableName],
    gets_triggers: bool,
    changes: &mut Vec<String>,
) -> Result<PrecheckItem, Failure> {
    let (site, side) = (site_of(end)?, PrecheckSide::Destination);
    let unguarded = match site.unguarded_triggers(tables).await {
        Ok(unguarded) => unguarded,
        Err(failure) if failure.code() == codes::precheck::TRIGGER_UNGUARDED => {
            let action = "`omsnode grants site` prints all that the account needs.";
            return Ok(PrecheckItem::failed(
                PrecheckKey::DbTrigger,
                side,
                &failure,
                action,
            ));
        }
        Err(failure) => return Err(failure),
    };
    for trigger in &unguarded {
        changes.push(format!(
            "site {}: the trigger {trigger} is replaced by one that ignores replicated rows; meanwhile writes to its table \
             wait, or at OceanBase fail with error 1205, for about a second",
            end.record.name
        ));
    }
    let passed = PrecheckItem::passed(
        PrecheckKey::DbTrigger,
        side,
        "triggers will fire for the application's rows only",
    );
    if unguarded.is_empty() && !gets_triggers {
        return Ok(passed);
    }
    let statements = site.trigger_grants(tables).await?;
    if statements.is_empty() {
        return Ok(passed);
    }
    Ok(PrecheckItem {
        key: PrecheckKey::DbAccountProgramPrivilege,
        status: PrecheckStatus::Failed,
        skippable: true,
        code: Some(codes::precheck::TRIGGER_UNGUARDED),
        message: "the account may not create and replace triggers".to_owned(),
        action: format!("Run there: {}", statements.join(" ")),
        ..passed
    })
}
