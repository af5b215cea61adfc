//! The logs from which a switchover learns which rows change after they were verified.

use std::{cmp::Reverse, collections::BTreeMap, sync::Arc};

use oms_connector::{DataSource, SourceFacts, SourceOptions};
use oms_core::{
    CapturedTables, Failure, GeneratedKind, LoggedDdl, META_DATABASE, Position, PrecheckKey, PrecheckPlan,
    PrecheckStatus, PrecheckSteps, Source, TableName, TablePair, TableSchema, codes,
};
use oms_plan::{
    captured_tables, mappings, merged,
    options::{incremental::applies_partial_rows, values::has_large_objects},
    server_charsets, server_id, spec_of, transformed, transforms,
};
use oms_proto::{
    meta::ProjectRecord,
    v1::{ChangeVerification, UntrackedTable},
};
use oms_verify::{
    ChangeLogs, DdlTargets, IndirectTracking, Side, TrackedTableTraits, VerifyOptions, untracked_beforehand,
};

use crate::{definitions::ParsedDdl, pairs::load_pairs_each, switchover_ends::SwitchoverDatabases};

/// Tables that are named.
const MAX_NAMED_TABLES: usize = 50;
/// The prechecks that verify that a log holds all changes and may be read.
const LOG_PRECHECK_KEYS: [PrecheckKey; 2] = [PrecheckKey::DbIncrLog, PrecheckKey::DbAccountIncrReadPrivilege];

/// The logs of both ends, for tracking these tables. Unlike the project, their readers leave out nobody's writes.
pub(crate) async fn change_logs(
    ends: &SwitchoverDatabases,
    tables: &[TablePair],
) -> Result<ChangeLogs, Failure> {
    let (record, reader) = (&ends.scope.record, ends.verification());
    let are_keys_enough = !tables.iter().any(sums_omitted_values);
    let shapes = transforms(&spec_of(record), &record.selection);
    let has_filters = shapes.values().any(|shape| !shape.columns_read().is_empty());

    let of_source = SourceOptions {
        reader_id: server_id(&reader.to_string()),
        project: Some(reader.project().clone()),
        tables: captured_tables(record),
        partial_rows: applies_partial_rows(&spec_of(record)),
        ..SourceOptions::default()
    };
    let source = ends.source.as_source()?.source(of_source.clone())?;
    let (destination, _, folds_names) = ends.destination_log(&reader).await?;
    let ddl_targets = ddl_targets(
        parser_facts(&ends.source, &source).await?,
        parser_facts(&ends.destination, &destination).await?,
    );

    let (from, to, project) = (ends.source.clone(), ends.destination.clone(), record.clone());
    let open_polled = move |side: Side,
                            tables: Vec<TableName>,
                            as_of: Option<&Position>|
          -> Result<Arc<dyn Source>, Failure> {
        let (end, mut options) = match side {
            Side::Source => (&from, of_source.clone()),
            Side::Destination => (&to, SourceOptions::default()),
        };
        options.tables = CapturedTables::these(tables);
        options.as_of = as_of.cloned();
        options.row_needs.allows_omissions = match side {
            Side::Source => are_keys_enough && !has_filters,
            Side::Destination => are_keys_enough,
        };

        let rows = end.as_source()?.source(options)?;
        Ok(match side {
            Side::Source => transformed(rows, &project).0,
            Side::Destination => rows,
        })
    };
    Ok(ChangeLogs {
        source: transformed(source, record).0,
        destination,
        polled: [&ends.source, &ends.destination].map(|end| end.capabilities().net_changes),
        open_polled: Arc::new(open_polled),
        ddl_targets,
        indirect: indirect(ends),
        folds_names,
        traits: traits(record),
    })
}

/// Whether a table is tracked by a sum of whole rows, and a log could [omit](oms_plan::RowNeeds::allows_omissions) some of
/// their values: virtual ones, or unchanged ones where its side has a key.
fn sums_omitted_values(pair: &TablePair) -> bool {
    let may_omit = |table: &TableSchema| {
        let mut columns = table.columns.iter();
        table.row_key().is_some() || columns.any(|column| column.generated == Some(GeneratedKind::Virtual))
    };

    pair.key.is_none() && (may_omit(&pair.source) || may_omit(&pair.destination))
}

/// The settings with which a database's DDL is parsed; `None` if its log has no statements of the MySQL family.
async fn parser_facts(database: &DataSource, log: &Arc<dyn Source>) -> Result<Option<SourceFacts>, Failure> {
    match database.as_source()?.schema_reader(log.clone()) {
        Some(reader) => reader.facts().await.map(Some),
        None => Ok(None),
    }
}

fn ddl_targets(source: Option<SourceFacts>, destination: Option<SourceFacts>) -> DdlTargets {
    Arc::new(move |side: Side, ddl: &LoggedDdl, tables: &[&[TableName]]| {
        let facts = match side {
            Side::Source => &source,
            Side::Destination => &destination,
        };
        let parsed = ParsedDdl::new(ddl.clone(), facts.as_ref());

        tables
            .iter()
            .map(|names| names.iter().any(|name| parsed.may_change(name)))
            .collect()
    })
}

fn indirect(ends: &SwitchoverDatabases) -> IndirectTracking {
    IndirectTracking {
        same_collations: ends.source.capabilities().product == ends.destination.capabilities().product,
        sums_keyless: !VerifyOptions::from_spec(&spec_of(&ends.scope.record), true).ignore_destination_only,
    }
}

fn traits(record: &ProjectRecord) -> BTreeMap<TableName, TrackedTableTraits> {
    let mut all: BTreeMap<TableName, TrackedTableTraits> = BTreeMap::new();
    let spec = spec_of(record);
    for (table, shape) in transforms(&spec, &record.selection) {
        let traits = all.entry(table).or_default();
        (traits.filtered, traits.leaves_out_changes) = (!shape.is_plain(), !shape.changes.is_all());
    }
    for (first, members) in merged(record).iter() {
        let leaves_out = members
            .iter()
            .any(|m| all.get(m).is_some_and(|t| t.leaves_out_changes));
        let traits = all.entry(first.clone()).or_default();
        (traits.members, traits.leaves_out_changes) = (members.to_vec(), leaves_out);
        traits.has_large_objects = members.iter().any(|m| has_large_objects(&spec, m));
    }
    for table in mappings(record).into_iter().map(|m| m.source) {
        if has_large_objects(&spec, &table) {
            all.entry(table).or_default().has_large_objects = true;
        }
    }
    all
}

/// The reason why the logs would miss changes; `None` if they hold all.
pub(crate) async fn unusable(ends: &SwitchoverDatabases, now_ms: i64) -> Result<Option<String>, Failure> {
    if let Some(why) = ends.source.as_source()?.single_reader().await? {
        return Ok(Some(why));
    }
    let kind = ends.destination.capabilities();
    if kind.needs_slot {
        return Ok(Some(format!(
            "{} keeps no changes for the project to read",
            kind.product
        )));
    }
    let (_, tables, _) = ends.destination_log(&ends.verification()).await?;
    let plan = PrecheckPlan {
        tables: tables.into_iter().map(|table| (table.clone(), table)).collect(),
        views: Vec::new(),
        steps: PrecheckSteps {
            schema: false,
            full: false,
            incr: true,
            follows_ddl: false,
        },
        meta_database: META_DATABASE.to_owned(),
        now_us: now_ms.saturating_mul(1_000),
        merges: false,
        locks_keyless_tables: false,
        needs_old_rows: oms_core::OldRowNeeds::default(),
        sets_replica_identity: false,
        seen: Arc::new(Ok),
    };
    let items = ends.destination.as_source()?.precheck(&plan).await;
    let of_log: Vec<_> = items
        .iter()
        .filter(|item| LOG_PRECHECK_KEYS.contains(&item.key))
        .collect();
    let fails =
        |status: PrecheckStatus| matches!(status, PrecheckStatus::Failed | PrecheckStatus::NotChecked);
    // Keys are in every row image.
    let failed = of_log
        .iter()
        .find(|item| fails(item.status) && item.code != Some(codes::src::ROW_IMAGE));
    let why = match failed {
        Some(item) => item.message.as_str(),
        None if of_log.is_empty() => "its prechecks could not be run",
        None => return Ok(None),
    };
    Ok(Some(format!(
        "the destination's log would not show the writes of others; as a source: {why}"
    )))
}

/// Tables with their estimated rows and a reason, as the API shows them.
pub(crate) fn untracked_report(mut tables: Vec<(TableName, u64, String)>) -> ChangeVerification {
    tables.sort_by_key(|(_, rows, _)| Reverse(*rows));
    let named = |(table, estimated_rows, reason): &(TableName, u64, String)| UntrackedTable {
        table: table.to_string(),
        reason: reason.clone(),
        estimated_rows: *estimated_rows,
    };
    ChangeVerification {
        untracked: tables.iter().take(MAX_NAMED_TABLES).map(named).collect(),
        untracked_tables: tables.len() as u64,
        untracked_rows: tables.iter().map(|(_, rows, _)| rows).sum(),
        differing_rows: 0,
    }
}

/// All tables, for one reason.
pub(crate) fn all_untracked(tables: &[TablePair], why: &str) -> ChangeVerification {
    let listed = tables
        .iter()
        .map(|p| (p.source.name.clone(), p.source.estimated_rows, why.to_owned()));
    untracked_report(listed.collect())
}

/// The tables that a switchover would compare completely while writes are stopped, and the estimated rows of all tables.
pub async fn untracked_plan(
    ends: &SwitchoverDatabases,
    now_ms: i64,
) -> Result<(ChangeVerification, u64), Failure> {
    let (source, sink) = (ends.reads()?, ends.destination.sink()?);
    let pairs = load_pairs_each(&*source, &*sink, &mappings(&ends.scope.record)).await?;
    let pairs: Vec<TablePair> = pairs.into_iter().filter_map(|(_, pair)| pair.ok()).collect();
    let rows = pairs.iter().map(|pair| pair.source.estimated_rows).sum();
    if let Some(why) = unusable(ends, now_ms).await? {
        return Ok((all_untracked(&pairs, &why), rows));
    }
    let (traits, logs_cascades) = (traits(&ends.scope.record), source.logs_cascades().await?);
    Ok((
        untracked_report(untracked_beforehand(
            &pairs,
            &traits,
            logs_cascades,
            indirect(ends),
            &server_charsets(),
        )),
        rows,
    ))
}
