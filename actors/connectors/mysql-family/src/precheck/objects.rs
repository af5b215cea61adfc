//! Checks the project's objects at the source and the destination.

mod engines;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use oms_core::{
    ColumnType, Failure, PrecheckKey, PrecheckPlan, PrecheckSide, TableName, TablePair, TableSchema, codes,
    table_rules::{KeyProblem, key_problems, name_collisions},
};

use super::{
    foreign_keys,
    ledger::{PrecheckCollector, listed},
    visibility::{HiddenPrograms, hidden_programs},
};
use crate::{
    catalog::{Catalog, CatalogObject, Database, ObjectType},
    connection::{Flavor, ServerInfo, Side},
};

pub(super) use oms_core::table_rules::folded;

/// Columns that one destination table may have (OceanBase: 4096 minus its hidden ones).
const COLUMN_LIMIT: usize = 4_092;

/// The source tables that the object checks read, kept for later checks.
#[derive(Debug, Default)]
pub(super) struct SourceObjects {
    pub(super) tables: Vec<TableSchema>,
}

/// Adds the items about source objects.
pub(super) async fn source(
    catalog: &mut Catalog<'_>,
    info: &ServerInfo,
    plan: &PrecheckPlan,
    ledger: &mut PrecheckCollector,
) -> Result<SourceObjects, Failure> {
    let side = PrecheckSide::Source;
    let existing = existing_objects(catalog, plan.source_databases(), side, ledger).await?;
    let fold = info.lower_case_table_names != 0;
    let find = |name: &TableName| find(&existing, name, fold);

    let missing: Vec<String> = plan
        .tables
        .iter()
        .chain(&plan.views)
        .filter(|(s, _)| find(s).is_none())
        .map(|(s, _)| s.to_string())
        .collect();
    let code = codes::src::TABLE_MISSING;
    ledger.none_of(
        PrecheckKey::RdbTableExist,
        side,
        code,
        &missing,
        "missing objects",
        code.action(),
    );

    let mut wrong_type = Vec::new();
    let mut readable = Vec::new();
    for (name, _) in &plan.tables {
        let Some(object) = find(name) else { continue };
        match &object.object_type {
            ObjectType::Table => readable.push(object.name.clone()),
            ObjectType::View => wrong_type.push(format!("{name} (a view)")),
            ObjectType::Other(kind) => wrong_type.push(format!("{name} ({kind})")),
        }
    }
    ledger.none_of(
        PrecheckKey::DbTableType,
        side,
        codes::src::TYPE_NOT_SUPPORTED,
        &wrong_type,
        "objects that are not base tables",
        "Leave them out of the tables; list views as views.",
    );

    let unreadable = catalog.unreadable_columns(&readable).await?;
    let code = codes::src::TYPE_NOT_SUPPORTED;
    ledger.none_of(
        PrecheckKey::DbDataType,
        side,
        code,
        &unreadable,
        "columns of unsupported types",
        code.action(),
    );
    let is_readable = |name: &&TableName| !unreadable.iter().any(|c| c.starts_with(&format!("{name}.")));
    let readable: Vec<TableName> = readable.iter().filter(is_readable).cloned().collect();
    let tables = catalog.load_tables(&readable).await?;
    engines::source(catalog, &tables, plan, ledger).await?;
    keys(&tables, info, plan, ledger);

    foreign_keys::check(catalog, plan, fold, ledger).await?;
    views(catalog, plan, &existing, fold, ledger).await?;
    Ok(SourceObjects { tables })
}

fn keys(tables: &[TableSchema], info: &ServerInfo, plan: &PrecheckPlan, ledger: &mut PrecheckCollector) {
    let side = PrecheckSide::Source;
    let mut float = 0usize;
    let mut generated = Vec::new();
    let mut keyless = Vec::new();
    let mut functional = Vec::new();
    let mut wide = Vec::new();
    let mut large = 0usize;
    for table in tables {
        if table.row_key().is_none() {
            keyless.push(table.name.to_string());
        }
        let problems = key_problems(table);
        let has = |wanted: KeyProblem| problems.iter().any(|(_, problem)| *problem == wanted);
        float += usize::from(has(KeyProblem::Float));
        if has(KeyProblem::Generated) {
            generated.push(table.name.to_string());
        }
        if table
            .keys
            .iter()
            .any(|k| k.parts.iter().any(|p| p.column.is_none()))
        {
            functional.push(table.name.to_string());
        }
        if table.columns.len() > COLUMN_LIMIT {
            wide.push(format!("{} ({})", table.name, table.columns.len()));
        }
        let lob = |ty: &ColumnType| {
            matches!(
                ty,
                ColumnType::Text { tier: 4, .. } | ColumnType::Blob { tier: 4 }
            )
        };
        large += table.columns.iter().filter(|c| lob(&c.ty)).count();
    }
    ledger.passed(
        PrecheckKey::DbDataTypeIndex,
        side,
        format!("{float} tables have a key on FLOAT or DOUBLE; such keys are compared exactly"),
    );
    if plan.needs_old_rows.for_messages {
        ledger.passed(
            PrecheckKey::DbGeneratedKey,
            side,
            "messages carry generated columns, also in their keys",
        );
    } else if !generated.is_empty() && (plan.steps.full || plan.steps.incr) {
        ledger.failed_skippable(
            PrecheckKey::DbGeneratedKey,
            side,
            Some(codes::import::KEY_NOT_USABLE),
            format!("tables whose key holds a generated column: {}", listed(&generated)),
            "Rows are found by their keys, and what the destination generates is not written. Give them another key or leave \
             them out. If you skip this, schema migration makes such a column of a primary key an ordinary one, and there can be no reverse replication.",
        );
    } else {
        ledger.passed(
            PrecheckKey::DbGeneratedKey,
            side,
            "no key holds a generated column",
        );
    }
    if keyless.is_empty() {
        ledger.passed(PrecheckKey::DbUkIndex, side, "every table has a key");
    } else if info.flavor == Flavor::Mysql && info.server.contains('@') && plan.steps.full {
        ledger.warning(
            PrecheckKey::DbUkIndex,
            side,
            format!("tables without a key: {}", listed(&keyless)),
            "They are read in one snapshot, whose position may not be known without GTID mode.",
        );
    } else {
        ledger.warning(
            PrecheckKey::DbUkIndex,
            side,
            format!("tables without a key: {}", listed(&keyless)),
            "They are read in one consistent snapshot, by one connection, and from the start after an interruption. A key \
             makes them faster.",
        );
    }
    if functional.is_empty() {
        ledger.passed(
            PrecheckKey::DbFunctionBased,
            side,
            "no unique key is on an expression",
        );
    } else {
        ledger.warning(
            PrecheckKey::DbFunctionBased,
            side,
            format!("unique keys on expressions: {}", listed(&functional)),
            "Changes of these tables are applied one after the other, because conflicts cannot be foreseen.",
        );
    }
    ledger.none_of(
        PrecheckKey::DbColumnCount,
        side,
        codes::schema::DEFINITION_DIFFERS,
        &wide,
        "tables with too many columns",
        "Leave them out.",
    );
    ledger.passed(
        PrecheckKey::DbTableLobSize,
        side,
        format!("{large} columns may hold values above 48 MB; they are carried up to 1 GB"),
    );
}

async fn views(
    catalog: &mut Catalog<'_>,
    plan: &PrecheckPlan,
    existing: &BTreeMap<TableName, CatalogObject>,
    fold: bool,
    ledger: &mut PrecheckCollector,
) -> Result<(), Failure> {
    let (key, side) = (PrecheckKey::RdbObjectDependencyIntegrity, PrecheckSide::Source);
    if plan.views.is_empty() {
        ledger.passed(key, side, "no views are selected");
        return Ok(());
    }
    let names: BTreeSet<TableName> = existing.keys().cloned().collect();
    let selected: BTreeSet<TableName> = plan
        .tables
        .iter()
        .chain(&plan.views)
        .map(|(s, _)| folded(s, fold))
        .collect();
    let mut open = Vec::new();
    for (view, _) in &plan.views {
        if find(existing, view, fold).is_none() {
            continue;
        }
        match catalog.view_dependencies(view, &names).await {
            Ok(needs) => {
                let unselected = needs.iter().filter(|n| !selected.contains(&folded(n, fold)));
                open.extend(unselected.map(|n| format!("{view} reads {n}")));
            }
            Err(e) if e.code() == codes::src::PRIVILEGE_MISSING => {
                ledger.not_checked(key, side, format!("the definition of {view} may not be read"));
                return Ok(());
            }
            Err(e) => return Err(e),
        }
    }
    if open.is_empty() {
        ledger.passed(key, side, "views read selected objects only");
    } else {
        ledger.failed_skippable(
            key,
            side,
            None,
            format!("views that read what is not selected: {}", listed(&open)),
            "Select those objects too. Skip this if they exist at the destination already.",
        );
    }
    Ok(())
}

/// Adds the items about destination objects.
pub(super) async fn destination(
    catalog: &mut Catalog<'_>,
    info: &ServerInfo,
    plan: &PrecheckPlan,
    source: &SourceObjects,
    ledger: &mut PrecheckCollector,
) -> Result<(), Failure> {
    let side = PrecheckSide::Destination;
    let fold = info.lower_case_table_names != 0;
    collisions(plan, fold, ledger);
    let databases = plan.destination_databases();
    let system: Vec<String> = databases
        .iter()
        .filter(|d| Database::is_system(d))
        .map(|d| (*d).to_owned())
        .collect();
    ledger.none_of(
        PrecheckKey::RdbSchemaExist,
        side,
        codes::dst::TABLE_MISSING,
        &system,
        "system databases among the destinations",
        "Map these objects to other databases.",
    );
    let mut objects = BTreeMap::new();
    let mut triggers = Vec::new();
    let destinations: BTreeSet<TableName> = plan.tables.iter().map(|(_, d)| folded(d, fold)).collect();
    for database in databases {
        for object in catalog.objects(database).await? {
            objects.insert(object.name.clone(), object);
        }
        for trigger in catalog.firing_triggers(database).await? {
            if destinations.contains(&folded(&trigger.table, fold)) {
                triggers.push(format!("`{}` on {}", trigger.name, trigger.table));
            }
        }
    }
    let existing: Vec<&(TableName, TableName)> = plan
        .tables
        .iter()
        .filter(|(_, d)| find(&objects, d, fold).is_some())
        .collect();
    let names: Vec<TableName> = existing.iter().map(|(_, d)| d.clone()).collect();
    let hidden = hidden_triggers(catalog, info, &names).await?;
    report_triggers(&triggers, &hidden, ledger);
    if !plan.steps.schema {
        let missing: Vec<String> = plan
            .tables
            .iter()
            .filter(|(_, d)| find(&objects, d, fold).is_none())
            .map(|(_, d)| d.to_string())
            .collect();
        let code = codes::dst::TABLE_MISSING;
        ledger.none_of(
            PrecheckKey::RdbTableExist,
            side,
            code,
            &missing,
            "missing tables",
            code.action(),
        );
    }
    let loaded = catalog.load_tables(&names).await?;
    engines::destination(&loaded, ledger);
    let mut different = Vec::new();
    let is_merged = |to: &TableName| plan.tables.iter().filter(|(_, d)| d == to).count() > 1;
    for ((from, to), definition) in existing.iter().zip(loaded) {
        let Some(table) = source.tables.iter().find(|t| t.name == *from) else {
            continue;
        };
        let pair = (plan.seen)(table.clone())
            .and_then(|seen| TablePair::by_name(Arc::new(seen), Arc::new(definition)));
        match pair {
            Err(e) => different.push(e.detail().to_owned()),
            // Only values of their own key are checked for occurring in two of the merged tables.
            Ok(pair) if !pair.uses_source_row_key() && is_merged(to) => different.push(format!(
                "{to} has no unique key over the columns of the key of {from}, which is merged into it"
            )),
            Ok(_) => {}
        }
    }
    ledger.none_of(
        PrecheckKey::SyncSchemaConsistency,
        side,
        codes::schema::DEFINITION_DIFFERS,
        &different,
        "existing tables that cannot take the source's rows",
        // A switchover shows this for its reverse project, whose destination is in production: it must not advise a DROP.
        "Add the missing columns at the destination. Where a key is missing, add a unique key over NOT NULL columns at \
         either end, so that both tables have it.",
    );
    Ok(())
}

/// The privileges that the account lacks to see the triggers of these destination tables.
async fn hidden_triggers(
    catalog: &mut Catalog<'_>,
    info: &ServerInfo,
    tables: &[TableName],
) -> Result<Vec<HiddenPrograms>, Failure> {
    if tables.is_empty() {
        return Ok(Vec::new());
    }

    let mut hidden = hidden_programs(catalog.connection(), info, tables, Side::Destination).await?;
    hidden.retain(|programs| programs.kind == "triggers");
    Ok(hidden)
}

fn report_triggers(firing: &[String], hidden: &[HiddenPrograms], ledger: &mut PrecheckCollector) {
    let key = PrecheckKey::DbTrigger;
    let side = PrecheckSide::Destination;
    if firing.is_empty() && hidden.is_empty() {
        ledger.passed(key, side, "no triggers on destination tables");
    }

    if !firing.is_empty() {
        ledger.failed_skippable(
            key,
            side,
            None,
            format!("triggers on destination tables: {}", listed(firing)),
            "Drop them until the migration is over: they would run again for every row that is written.",
        );
    }

    if !hidden.is_empty() {
        let (message, grants) = HiddenPrograms::message_and_grants(hidden);
        ledger.failed_skippable(
            key,
            side,
            Some(codes::dst::PRIVILEGE_MISSING),
            message,
            &format!("A trigger would run for every row that is written. Run at that server: {grants}"),
        );
    }
}

/// Two sources may not become one destination table, also not by the destination's folding, unless they are merged.
fn collisions(plan: &PrecheckPlan, fold: bool, ledger: &mut PrecheckCollector) {
    let mut same = Vec::new();
    for (first, pair) in name_collisions(plan.tables.iter().chain(&plan.views), fold) {
        let (source, destination) = pair;
        let merged = plan.merges && plan.tables.contains(first) && plan.tables.contains(pair);
        if !(merged && first.1 == *destination) {
            same.push(format!("{} and {source} become {destination}", first.0));
        }
    }
    ledger.none_of(
        PrecheckKey::DbTableNameUnique,
        PrecheckSide::Destination,
        codes::schema::DEFINITION_DIFFERS,
        &same,
        "objects that become one",
        "Rename one of them in the project.",
    );
}

fn find<'o>(
    objects: &'o BTreeMap<TableName, CatalogObject>,
    name: &TableName,
    fold: bool,
) -> Option<&'o CatalogObject> {
    objects.get(name).or_else(|| {
        let wanted = folded(name, fold);
        objects
            .iter()
            .find(|(n, _)| fold && folded(n, fold) == wanted)
            .map(|(_, o)| o)
    })
}

async fn existing_objects(
    catalog: &mut Catalog<'_>,
    databases: Vec<&str>,
    side: PrecheckSide,
    ledger: &mut PrecheckCollector,
) -> Result<BTreeMap<TableName, CatalogObject>, Failure> {
    let known = catalog.databases().await?;
    let fold = catalog.folds_case();
    let exists = |name: &str| {
        known
            .iter()
            .any(|d| d.name == name || (fold && d.name.to_lowercase() == name.to_lowercase()))
    };
    let mut wrong: Vec<String> = Vec::new();
    for database in &databases {
        if Database::is_system(database) {
            wrong.push(format!("`{database}` belongs to the server"));
        } else if !exists(database) {
            wrong.push(format!("`{database}` does not exist or may not be seen"));
        }
    }
    let code = codes::src::TABLE_MISSING;
    ledger.none_of(
        PrecheckKey::RdbSchemaExist,
        side,
        code,
        &wrong,
        "unusable databases",
        code.action(),
    );
    let mut objects = BTreeMap::new();
    for database in databases {
        for object in catalog.objects(database).await? {
            objects.insert(object.name.clone(), object);
        }
    }
    Ok(objects)
}
