//! Tests whether the destination supports the constructs of a schema plan. The design is in
//! `node/docs/design/schema-conversion.md`.

mod copies;
mod findings;
mod refusals;
mod scratch;
mod search_operators;
mod values;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use oms_core::{Failure, META_DATABASE, PrecheckItem, TableName, codes};
use oms_mysql_family::{
    connection::{Endpoint, Side, failure},
    precheck::{Grants, account_name},
};
use oms_proto::v1::ProjectSpec;
use oms_schema::{
    Construct, DeferredParts, DestinationTraits, Flavor, MigrationPlan, RehearsalPlan, TableDefinition,
};

use crate::{
    server::{ServerSession, StatementRefusal},
    traits::dialect,
};
pub(crate) use copies::ScratchCopies;
use findings::RehearsalFindings;
pub(crate) use refusals::recorded as recorded_refusals;
use scratch::{ScratchTable, fatal_failure};
pub(crate) use search_operators::unsupported_operators as refused_search_operators;

/// The privileges that a rehearsal needs on `omsnode_meta`. Without DROP it would leave its table behind.
const PRIVILEGES: [&str; 7] = ["SELECT", "INSERT", "DELETE", "CREATE", "ALTER", "INDEX", "DROP"];

/// No further deferred part is tried after this time.
const DEFERRED_PARTS_LIMIT: Duration = Duration::from_secs(60);
/// How long the precheck waits for a destination whose DDL is blocked.
const TIMEOUT: Duration = Duration::from_secs(180);

/// The errors by which servers say that they lack a construct. Any other, such as a full disk, must not cost a table its index.
const NOT_SUPPORTED: [u16; 10] = [
    1064, // ER_PARSE_ERROR
    1067, // ER_INVALID_DEFAULT
    1101, // ER_BLOB_CANT_HAVE_DEFAULT
    1128, // ER_FUNCTION_NOT_DEFINED, of a parser
    1149, // ER_SYNTAX_ERROR
    1178, // ER_CHECK_NOT_IMPLEMENTED
    1214, // ER_TABLE_CANT_HANDLE_FT
    1235, // ER_NOT_SUPPORTED_YET
    1289, // ER_FEATURE_DISABLED
    1464, // ER_TABLE_CANT_HANDLE_SPKEYS
];

/// The errors that another rehearsal can cause: `ER_NO_SUCH_TABLE` and `ER_CHECK_CONSTRAINT_DUP_NAME`.
const CONCURRENT_REHEARSAL_ERRORS: [u16; 2] = [1146, 3822];

/// The result of [`rehearse`].
pub(crate) struct RehearsalOutcome {
    /// `None` if there was nothing to try.
    pub(crate) item: Option<PrecheckItem>,
    /// Whether the plan may use a construct that is recorded as refused, and must be made again.
    pub(crate) outdates_plan: bool,
}

/// Rehearses a plan that was made without regard to recorded refusals, and updates that record.
pub(crate) async fn rehearse(
    destination: &Endpoint,
    spec: &ProjectSpec,
    plan: &MigrationPlan,
) -> RehearsalOutcome {
    let mut plan = RehearsalPlan::of(plan);
    if spec.replicates_ddl() {
        plan.add_unused_constructs();
    }

    let findings = if plan.is_empty() {
        RehearsalFindings::default()
    } else {
        // A task of its own, which removes the scratch table even if the caller has gone.
        let task = tokio::spawn(Box::pin(run(
            destination.clone(),
            oms_plan::server_id(&spec.name),
            plan,
        )));
        let unchecked = |why: String| RehearsalFindings {
            unchecked: vec![why],
            ..RehearsalFindings::default()
        };
        match tokio::time::timeout(TIMEOUT, task).await {
            Ok(Ok(findings)) => findings,
            Ok(Err(error)) => unchecked(error.to_string()),
            Err(_) => unchecked(format!(
                "DDL at the destination did not end in {} s",
                TIMEOUT.as_secs()
            )),
        }
    };
    RehearsalOutcome {
        item: findings.item(),
        outdates_plan: !findings.lacking.is_empty() || !findings.unchecked.is_empty(),
    }
}

async fn run(destination: Endpoint, project: u32, plan: RehearsalPlan) -> RehearsalFindings {
    let (mut findings, mut reserved) = (RehearsalFindings::default(), None);
    let tried = Box::pin(try_all(&destination, project, plan, &mut reserved, &mut findings)).await;
    let Err(failure) = tried else {
        return findings;
    };
    findings
        .unchecked
        .push(format!("the rehearsal broke off: {}", failure.text()));
    if let Some(name) = reserved {
        // The first connection may be lost.
        let scratch = ScratchTable { name };
        let removed = match Box::pin(ServerSession::open(&destination, Side::Destination)).await {
            Ok(mut server) => scratch.remove(&mut server).await,
            Err(failure) => Err(failure),
        };
        if removed.is_err() {
            let message = format!("{} may remain until the next rehearsal", scratch.name);
            findings.unchecked.push(message);
        }
    }
    findings
}

/// `reserved` gets the scratch table's name before the table is first created.
async fn try_all(
    destination: &Endpoint,
    project: u32,
    mut plan: RehearsalPlan,
    reserved: &mut Option<TableName>,
    findings: &mut RehearsalFindings,
) -> Result<(), Failure> {
    let mut server = Box::pin(ServerSession::open(destination, Side::Destination)).await?;
    let flavor = dialect(server.info.flavor);
    plan.constructs.retain(|construct, _| construct.varies_in(flavor));
    plan.values.retain(|trial| trial.varies_in(flavor));
    if plan.is_empty() {
        return Ok(());
    }
    findings.grant = missing_grant(&mut server).await?;
    if findings.grant.is_some() {
        let mut names: Vec<&str> = plan.constructs.keys().map(|c| c.name()).collect();
        names.extend((!plan.deferred.is_empty()).then_some("deferred checks and indexes"));
        names.extend((!plan.values.is_empty()).then_some("extreme values and defaults"));
        findings.unchecked.push(format!(
            "{}: the account may not create and drop a scratch table in {META_DATABASE}",
            names.join(", ")
        ));
        return Ok(());
    }
    for setting in DestinationTraits::new(flavor, BTreeMap::new(), BTreeSet::new()).session_statements() {
        // Not every release has each, and schema migration continues without it as well.
        server.execute(setting).await?.ok();
    }
    let scratch = ScratchTable::reserve(&mut server, project).await?;
    *reserved = Some(scratch.name.clone());
    let mut rehearsal = RehearsalSession {
        server,
        flavor,
        scratch,
        findings,
    };
    let recorded = recorded_refusals(&mut rehearsal.server.conn).await?;
    for (construct, tables) in plan.constructs {
        let was_refused = recorded.contains(&construct);
        rehearsal.construct(construct, tables, was_refused).await?;
    }
    Box::pin(rehearsal.values(plan.values)).await?;
    let began = Instant::now();
    for (name, deferred) in &plan.deferred {
        if began.elapsed() < DEFERRED_PARTS_LIMIT {
            rehearsal.deferred_parts(name, deferred).await?;
        } else {
            let message = format!("deferred checks and indexes of {name}: out of time");
            rehearsal.findings.unchecked.push(message);
        }
    }
    Ok(())
}

/// The statement that grants what the account lacks for a rehearsal.
async fn missing_grant(server: &mut ServerSession) -> Result<Option<String>, Failure> {
    let grants = Grants::query(&mut server.conn).await;
    let grants = grants.map_err(|e| failure(e, Side::Destination))?;
    let mut missing = PRIVILEGES.to_vec();
    missing.retain(|privilege| !grants.has_on_database(privilege, META_DATABASE));
    if missing.is_empty() {
        return Ok(None);
    }
    let account = server.current_user().await?;
    Ok(Some(format!(
        "GRANT {} ON `{META_DATABASE}`.* TO {};",
        missing.join(", "),
        account_name(&account)
    )))
}

/// Opens a session whose account may create and drop scratch tables.
async fn scratch_session(destination: &Endpoint) -> Result<ServerSession, Failure> {
    let mut server = Box::pin(ServerSession::open(destination, Side::Destination)).await?;
    if let Some(grant) = missing_grant(&mut server).await? {
        let message = format!("the account may not create and drop a scratch table; run {grant}");
        return Err(Failure::new(codes::dst::PRIVILEGE_MISSING, message));
    }
    Ok(server)
}

pub(crate) fn is_not_supported(refusal: &StatementRefusal) -> bool {
    // MariaDB gives this the number of a read-only server.
    NOT_SUPPORTED.contains(&refusal.code) || refusal.message.contains("--skip-partition")
}

/// Names the constructs of a refused CREATE TABLE that some releases lack, if the error may be about one.
pub(crate) fn suspected_constructs(statement: &str, flavor: Flavor, failure: &Failure) -> Vec<&'static str> {
    let table = TableDefinition::parse(statement).ok();
    let table = table.filter(|_| NOT_SUPPORTED.iter().any(|code| failure.is_server_error(code)));
    let used: BTreeSet<Construct> = table.iter().flat_map(Construct::of_table).collect();
    let varying = used.into_iter().filter(|construct| construct.varies_in(flavor));
    varying.map(Construct::name).collect()
}

/// The trials of one session. The scratch table does not exist between them.
struct RehearsalSession<'a> {
    server: ServerSession,
    flavor: Flavor,
    scratch: ScratchTable,
    findings: &'a mut RehearsalFindings,
}

impl RehearsalSession<'_> {
    async fn construct(
        &mut self,
        construct: Construct,
        tables: BTreeSet<TableName>,
        was_refused: bool,
    ) -> Result<(), Failure> {
        if construct
            .requires()
            .is_some_and(|other| self.findings.lacking.contains_key(&other))
        {
            return Ok(());
        }
        let statements = construct.trial(&self.scratch.name, self.flavor);
        let answer = match self.server.execute_all(&statements).await? {
            Ok(()) => self
                .is_ignored(construct)
                .await?
                .then(|| "silently ignored".to_owned()),
            Err(refusal) if is_not_supported(&refusal) || construct.refusal_code() == Some(refusal.code) => {
                Some(format!("error {}", refusal.code))
            }
            // It must not keep the other constructs from being tried.
            Err(refusal) => {
                let message = format!("{}: {refusal}", construct.name());
                self.findings.unchecked.push(message);
                return self.scratch.remove(&mut self.server).await;
            }
        };
        self.scratch.remove(&mut self.server).await?;
        match answer {
            Some(answer) => {
                if !was_refused {
                    refusals::add(&mut self.server, construct)
                        .await?
                        .map_err(fatal_failure)?;
                }
                self.findings.lacking.insert(construct, (answer, tables));
            }
            None => {
                if was_refused {
                    refusals::remove(&mut self.server, construct)
                        .await?
                        .map_err(fatal_failure)?;
                }
                self.findings.accepted.push(construct.name().to_owned());
            }
        }
        Ok(())
    }

    async fn is_ignored(&mut self, construct: Construct) -> Result<bool, Failure> {
        let Some(printed) = construct.printed() else {
            return Ok(false);
        };
        let show = format!("SHOW CREATE TABLE {}", self.scratch.name);
        let definition = self.server.value(&show, 1).await?.map_err(fatal_failure)?;
        Ok(!definition.contains(printed))
    }

    async fn deferred_parts(&mut self, name: &TableName, deferred: &DeferredParts) -> Result<(), Failure> {
        let mut parts = deferred.parts.clone();
        parts.retain(|part| {
            !part
                .constructs
                .iter()
                .any(|c| self.findings.lacking.contains_key(c))
        });
        if parts.is_empty() {
            return Ok(());
        }
        let create = deferred.table.to_sql(&self.scratch.name, self.flavor);
        if let Err(refusal) = self.server.execute(&create).await? {
            // Schema migration stops at such a table, before any row is copied.
            let message = format!("deferred checks and indexes of {name}: {refusal}");
            self.findings.unchecked.push(message);
            return Ok(());
        }
        for part in parts {
            let alter = format!("ALTER TABLE {} ADD {}", self.scratch.name, part.clause);
            let label = format!("{} of {name}", part.label);
            match self.server.execute(&alter).await? {
                Ok(()) => self.findings.accepted.push(label),
                Err(refusal) if CONCURRENT_REHEARSAL_ERRORS.contains(&refusal.code) => {
                    self.findings.unchecked.push(format!("{label}: {refusal}"));
                }
                Err(refusal) => self.findings.refused.push(format!("{label}: {refusal}")),
            }
        }
        self.scratch.remove(&mut self.server).await
    }
}
