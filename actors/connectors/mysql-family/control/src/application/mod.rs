//! Checks an application's statements against the destination. `node/docs/design/assessment.md` has the argument.

mod calls;
mod confined;
mod digest;
mod execution;
mod full_text;
mod planning;
mod prepare;
mod proven_read;
mod recorded;
mod replay;
mod scratch;
mod session;
mod statement;
mod table_names;

use async_trait::async_trait;
use oms_connector::{ApplicationCheck, Workload};
use oms_core::Failure;
use oms_mysql_family::connection::{Flavor, Side};
use oms_plan::Findings;
use oms_proto::v1::FindingSeverity;

use self::{
    execution::ExecutionCheck, planning::PlanCheck, prepare::PrepareCheck, scratch::ScratchSchema,
    session::ApplicationSession, statement::StatementKind,
};
use crate::route::MysqlFamilyRoute;

/// The key of findings about preparing statements.
const STATEMENTS: &str = "STATEMENTS";
/// The title of statements that were not reached.
const OUT_OF_TIME: &str = "statements that were not reached within the time budget";
const MORE_TIME: &str = "Assess again with a larger --budget.";

#[async_trait]
impl ApplicationCheck for MysqlFamilyRoute {
    async fn statements(&self, workload: &Workload<'_>, findings: &mut Findings) -> Result<(), Failure> {
        let mut source = Box::pin(ApplicationSession::open(&self.source.endpoint, Side::Source)).await?;
        let recorded;
        let mut given = workload.statements;
        if given.is_empty() {
            recorded = recorded::read(&mut source.server, workload.names, findings).await?;
            given = &recorded;
        }
        let mut statements = statement::select(given, workload, source.dialect, findings);
        if statements.is_empty() {
            return Ok(());
        }
        let opening = ApplicationSession::open(&self.destination.endpoint, Side::Destination);
        let mut destination = Box::pin(opening).await?;
        let distinct = statements.len();
        let executed: Vec<_> = statements
            .extract_if(.., |s| s.kind != StatementKind::Prepared)
            .collect();
        // MySQL and MariaDB have all operators.
        if destination.server.info.flavor == Flavor::OceanBase {
            let endpoint = &self.destination.endpoint;
            Box::pin(full_text::check(
                endpoint,
                &mut statements,
                source.dialect,
                findings,
            ))
            .await;
        }
        let mut scratch = ScratchSchema::new(self, workload);
        let mut preparation = Box::pin(PrepareCheck::new(&mut source, &mut destination, workload)).await?;
        let prepared = Box::pin(preparation.run(&statements, &mut scratch, findings)).await?;
        let routines = preparation.into_routines();
        let mut planning = PlanCheck {
            source: &mut source,
            destination: &mut destination,
            workload,
            routines: &routines,
        };
        let mut accepted = Box::pin(planning.run(prepared, findings)).await?;
        let mut execution = ExecutionCheck {
            route: self,
            source: &mut source,
            workload,
        };
        let executed = Box::pin(execution.run(&executed, &mut scratch, findings)).await?;
        Box::pin(scratch.close(findings)).await;
        let title = format!(
            "the destination accepts {} of the application's {distinct} distinct statements",
            accepted.len() + executed
        );
        findings.entry(FindingSeverity::Note, STATEMENTS, &title);
        if let Some(lag) = workload.replay_lag {
            for one in accepted.extract_if(.., |one| one.database == oms_core::META_DATABASE) {
                let title = "statements that are not replayed, because the destination lacks their tables";
                one.statement
                    .report(findings.entry(FindingSeverity::NotChecked, STATEMENTS, title), "");
            }
            let mut replay = replay::QueryReplay {
                source,
                destination,
                routines,
                budget: workload.budget,
                with_literals: workload.with_literals,
            };
            Box::pin(replay.run(&accepted, lag, findings)).await?;
        }
        Ok(())
    }
}
