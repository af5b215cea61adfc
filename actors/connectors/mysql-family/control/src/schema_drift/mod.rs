//! Brings the destination's views, keys, checks and defaults up to the source's at a switchover, and lists what stays different.
//! The argument is in `node/docs/design/switchover.md`.

mod default_triggers;
pub(crate) mod dependents;
mod emulations;
mod findings;
mod losses;
mod tables;
pub(crate) mod view_statement;
mod views;

use std::collections::BTreeMap;

use oms_connector::{DriftAction, DriftReport};
use oms_core::{DDL_MARKER, Failure, ObjectKind, TableName};
use oms_mysql_family::connection::{Endpoint, Side};
use oms_plan::{SwitchoverScope, spec_of, steps_include};
use oms_proto::{
    meta::SelectedObject,
    v1::{self, ProjectSpec, SchemaBaseline, SchemaObject, StepKind},
};
use oms_schema::DestinationTraits;

use crate::{
    schema_check::{OpenSource, SchemaSource},
    server::{ServerSession, StatementResult},
    switchover::definers::Definers,
    traits::destination_traits,
};
use findings::DriftFindings;

/// One comparison.
struct SchemaComparison<'a> {
    scope: &'a SwitchoverScope,
    spec: ProjectSpec,
    action: DriftAction,
    destination: ServerSession,
    /// Whether `destination` has the settings for DDL.
    has_settings: bool,
    traits: DestinationTraits,
    definers: Definers,
    /// The objects that get omsnode's account as their definer.
    dependents: Vec<String>,
    /// Whether omsnode made the schema of one end. Otherwise the destination's is the user's, and is not changed.
    owns_schema: bool,
    /// Whether the project executes the DDL of the source's log.
    replays_ddl: bool,
    /// The tables and views as schema migration recorded them, by their names at the source.
    recorded: BTreeMap<TableName, &'a SchemaObject>,
    baselines: BTreeMap<TableName, SchemaBaseline>,
    found: &'a mut DriftFindings,
}

impl SchemaComparison<'_> {
    /// Gives the session the settings that converted definitions expect, as far as the server has them.
    async fn set_session(&mut self) -> Result<(), Failure> {
        if std::mem::replace(&mut self.has_settings, true) {
            return Ok(());
        }
        for statement in self.traits.session_statements() {
            self.destination.execute(statement).await?.ok();
        }
        Ok(())
    }

    /// Executes a statement, unless differences are only listed.
    async fn execute(&mut self, statement: &str) -> StatementResult<()> {
        match self.action {
            DriftAction::List => Ok(Ok(())),
            _ => {
                self.set_session().await?;
                let marked = format!("/* {DDL_MARKER}switchover */ {statement}");
                self.destination.execute(&marked).await
            }
        }
    }
}

/// The latest baseline of each view and table, by its name at the source. That of the other direction is turned round.
fn baselines(scope: &SwitchoverScope) -> BTreeMap<TableName, SchemaBaseline> {
    let earlier = scope.earlier.iter().filter_map(|item| item.baseline.clone());
    let turned = earlier
        .filter(|b| b.table_definition.is_empty())
        .map(|b| SchemaBaseline {
            database: b.destination_database,
            name: b.destination_name,
            destination_database: b.database,
            destination_name: b.name,
            source_checksum: b.destination_checksum,
            destination_checksum: b.source_checksum,
            ..b
        });
    let switchovers = scope.record.public.iter().flat_map(|p| &p.switchovers);
    let own = switchovers
        .flat_map(|s| &s.items)
        .filter_map(|item| item.baseline.clone());
    turned
        .chain(own)
        .map(|b| (TableName::new(&b.database, &b.name), b))
        .collect()
}

/// See [`oms_connector::Route::schema_drift`].
pub(crate) async fn compare(
    source: &SchemaSource,
    destination: &Endpoint,
    scope: &SwitchoverScope,
    action: DriftAction,
) -> Result<DriftReport, Failure> {
    let mut found = DriftFindings::new(scope);
    let ended = Box::pin(compare_into(&mut found, source, destination, scope, action)).await;
    found.report(ended)
}

async fn compare_into(
    found: &mut DriftFindings,
    source: &SchemaSource,
    endpoint: &Endpoint,
    scope: &SwitchoverScope,
    action: DriftAction,
) -> Result<(), Failure> {
    let mut open: OpenSource<'_> = source.open().await?;
    let mut destination = ServerSession::open(endpoint, Side::Destination).await?;
    let traits = destination_traits(&mut destination.conn, &destination.info).await?;
    let record = &scope.record;
    let recorded: BTreeMap<TableName, &SchemaObject> = record
        .objects
        .iter()
        .filter(|o| matches!(o.kind(), v1::ObjectKind::Table | v1::ObjectKind::View))
        .map(|o| (TableName::new(&o.database, &o.table), o))
        .collect();
    let mut comparison = SchemaComparison {
        scope,
        spec: spec_of(record),
        action,
        definers: Definers::read(&mut destination).await?,
        dependents: Vec::new(),
        destination,
        has_settings: false,
        traits,
        owns_schema: steps_include(record, StepKind::StructTransfer)
            || record.public.as_ref().is_some_and(|p| !p.reverse_of.is_empty()),
        replays_ddl: spec_of(record).replicates_ddl()
            && match source {
                SchemaSource::Family(_) => true,
                SchemaSource::Foreign(source) => source.logs_ddl(),
            },
        recorded,
        baselines: baselines(scope),
        found,
    };

    let views = match action {
        DriftAction::BeforeVerification => views::SelectedViews::default(),
        _ => comparison.selected_views(&mut open).await?,
    };
    let mut selection: Vec<SelectedObject> = record
        .selection
        .iter()
        .filter(|o| !o.view && !o.gone)
        .cloned()
        .collect();
    selection.extend(views.present.iter().cloned());
    let (plan, _) = source.plan(endpoint, &comparison.spec, &selection).await?;
    let of_source = open.traits().await?;
    Box::pin(comparison.tables(&plan, &of_source, &selection)).await?;
    Box::pin(comparison.default_triggers(&plan, endpoint)).await?;
    comparison.report_emulations(&plan);
    comparison.report_text_limits(&plan);
    comparison.report_cascade_times(&plan, &of_source);
    for (from, to) in &views.dropped {
        comparison.dropped_view(from, to).await?;
    }
    // The plan has them in the order of their dependencies.
    for view in &plan.objects {
        if view.record.source.kind == ObjectKind::View {
            Box::pin(comparison.view(&view.record)).await?;
        }
    }
    Box::pin(comparison.report_dependents(&mut open)).await
}

/// See [`crate::MysqlFamilyDestination::changed_views`].
pub(crate) async fn changed_views(
    source: &Endpoint,
    scope: &SwitchoverScope,
) -> Result<DriftReport, Failure> {
    let mut found = DriftFindings::new(scope);
    let ended = Box::pin(views::list_changed(&mut found, source, scope)).await;
    found.report(ended)
}
