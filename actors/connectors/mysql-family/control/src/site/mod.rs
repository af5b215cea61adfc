//! A server of the MySQL family as a site of a replication group. The design is in `node/docs/design/triggers.md`.

mod advice;
mod editor;
mod programs;

use std::collections::BTreeSet;

use async_trait::async_trait;
use oms_connector::{AutoIncrement, DataSource, ProgramCopies, ProgramReport, Site};
use oms_core::{Failure, TableName, codes};
use oms_mysql_family::{
    catalog::Trigger,
    connection::{Flavor, Side, failure},
    precheck::{Grants, HiddenPrograms, account_name, hidden_programs},
};
use oms_plan::{SwitchoverScope, server_id};
use oms_sql::quote_identifier;

pub(crate) use self::advice::guard_advice;
use self::editor::{TriggerEditor, WRITE_BLOCK_TRIGGER};
use crate::{
    database::MysqlFamilyDatabase,
    routines::{
        PROBE_TRIGGER, SCRATCH, guarded,
        guarded_trigger::{STAND_IN, hex_literal},
    },
    server::ServerSession,
    switchover::{SwitchoverServers, triggers::may_need_trust},
};

/// How online schema change tools begin the names of their triggers.
const TOOL_PREFIXES: [&str; 2] = ["pt_osc_", "lhmt_"];

/// Whether a trigger is neither omsnode's nor a tool's. A tool's copy of a table needs the replicated rows, too.
fn is_application_trigger(name: &str) -> bool {
    ![STAND_IN, WRITE_BLOCK_TRIGGER, PROBE_TRIGGER, SCRATCH].contains(&name)
        && !TOOL_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

fn databases(tables: &[TableName]) -> BTreeSet<&str> {
    tables.iter().map(|table| table.database.as_str()).collect()
}

/// The rows of a query that no server should refuse.
async fn required_rows(server: &mut ServerSession, query: &str) -> Result<Vec<Vec<String>>, Failure> {
    let rows = server.rows(query).await?;
    rows.map_err(|refusal| Failure::new(codes::dst::STATEMENT_FAILED, format!("{query}: {refusal}")))
}

/// The application's triggers on these tables that would fire for replicated rows.
async fn triggers_without_guard(
    server: &mut ServerSession,
    tables: &[TableName],
) -> Result<Vec<Trigger>, Failure> {
    let folded: BTreeSet<TableName> = tables.iter().map(|table| server.folded(table)).collect();
    let mut all = Vec::new();
    for database in databases(tables) {
        all.extend(server.catalog().firing_triggers(database).await?);
    }
    all.retain(|t| is_application_trigger(&t.name) && folded.contains(&server.folded(&t.table)));
    let mut unguarded = Vec::new();
    for trigger in all {
        // A trigger that replacing would not change must not be replaced again and again.
        let read = server
            .catalog()
            .create_program(&trigger.table.database, "trigger", &trigger.name)
            .await;
        match read {
            Ok(now) if guarded(&now).as_ref() == Some(&now) => {}
            Err(error) if error.is_transient() => return Err(error),
            _ => unguarded.push(trigger),
        }
    }
    Ok(unguarded)
}

async fn find_hidden_programs(
    server: &mut ServerSession,
    tables: &[TableName],
) -> Result<Vec<HiddenPrograms>, Failure> {
    Box::pin(hidden_programs(
        &mut server.conn,
        &server.info,
        tables,
        server.side,
    ))
    .await
}

impl MysqlFamilyDatabase {
    async fn site_session(&self) -> Result<ServerSession, Failure> {
        Box::pin(ServerSession::open(&self.endpoint, Side::Destination)).await
    }
}

#[async_trait]
impl Site for MysqlFamilyDatabase {
    async fn auto_increment(&self, tables: &[TableName]) -> Result<AutoIncrement, Failure> {
        let mut server = self.site_session().await?;
        let query = "SELECT @@GLOBAL.auto_increment_increment, @@GLOBAL.auto_increment_offset";
        let values = required_rows(&mut server, query).await?.concat();
        let number = |at: usize| values.get(at)?.parse::<u32>().ok();
        let Some((increment, offset)) = number(0).zip(number(1)) else {
            return Err(Failure::new(
                codes::dst::STATEMENT_FAILED,
                format!("{query}: no numbers"),
            ));
        };
        let mut generating = BTreeSet::new();
        for database in databases(tables) {
            let query = format!(
                "SELECT DISTINCT table_name AS a FROM information_schema.columns WHERE table_schema = {} \
                 AND extra LIKE '%auto_increment%'",
                hex_literal(database)
            );
            for table in required_rows(&mut server, &query).await?.concat() {
                generating.insert(server.folded(&TableName::new(database, table)));
            }
        }
        let tables = tables
            .iter()
            .filter(|table| generating.contains(&server.folded(table)));
        Ok(AutoIncrement {
            increment,
            offset,
            tables: tables.cloned().collect(),
        })
    }

    async fn unguarded_triggers(&self, tables: &[TableName]) -> Result<Vec<TableName>, Failure> {
        let mut server = self.site_session().await?;
        let mut unseen = find_hidden_programs(&mut server, tables).await?;
        unseen.retain(|programs| programs.kind == "triggers");
        if !unseen.is_empty() {
            let (message, grants) = HiddenPrograms::message_and_grants(&unseen);
            let detail = format!("{message}. Run there: {grants}");
            return Err(Failure::new(codes::precheck::TRIGGER_UNGUARDED, detail));
        }
        let mut triggers = triggers_without_guard(&mut server, tables).await?;
        for database in databases(tables) {
            let all = server.catalog().triggers(database).await?;
            triggers.extend(
                all.into_iter()
                    .filter(|t| t.name == STAND_IN || t.name == WRITE_BLOCK_TRIGGER),
            );
        }
        Ok(triggers
            .iter()
            .map(|t| TableName::new(&t.table.database, &t.name))
            .collect())
    }

    async fn trigger_grants(&self, tables: &[TableName]) -> Result<Vec<String>, Failure> {
        let mut server = self.site_session().await?;
        let mut statements = Vec::new();
        if may_need_trust(&mut server).await? {
            statements.push("SET GLOBAL log_bin_trust_function_creators = ON;".to_owned());
        }
        if server.info.flavor != Flavor::OceanBase {
            let account = required_rows(&mut server, "SELECT CURRENT_USER()").await?;
            let account = account_name(&account.concat().concat());
            let grants = Grants::query(&mut server.conn).await;
            let grants = grants.map_err(|e| failure(e, Side::Destination))?;
            for database in databases(tables) {
                if !grants.has_on_database("LOCK TABLES", database) {
                    let database = quote_identifier(database);
                    statements.push(format!("GRANT LOCK TABLES ON {database}.* TO {account};"));
                }
            }
        }
        Ok(statements)
    }

    async fn guard_triggers(&self, tables: &[TableName]) -> Result<(), Failure> {
        let mut editor = Box::pin(TriggerEditor::open(&self.endpoint)).await?;
        for database in databases(tables) {
            Box::pin(editor.recover(database)).await?;
        }
        for trigger in triggers_without_guard(&mut editor.server, tables).await? {
            Box::pin(editor.guard(&trigger.table.database, &trigger.name)).await?;
        }
        editor.close().await
    }

    async fn programs_checksum(&self, tables: &[TableName]) -> Result<u32, Failure> {
        let mut server = self.site_session().await?;
        let mut texts = Vec::new();
        for database in databases(tables).into_iter().map(hex_literal) {
            for query in [
                format!(
                    "SELECT trigger_name AS a, event_object_table AS b, action_order AS c, action_statement AS d \
                     FROM information_schema.triggers WHERE event_object_schema = {database} ORDER BY a"
                ),
                format!(
                    "SELECT routine_name AS a, routine_type AS b, last_altered AS c \
                     FROM information_schema.routines WHERE routine_schema = {database} ORDER BY a, b"
                ),
                format!(
                    "SELECT event_name AS a FROM information_schema.events WHERE event_schema = {database} ORDER BY a"
                ),
            ] {
                // Not every server has events.
                texts.extend(server.rows(&query).await?.unwrap_or_default().concat());
            }
        }
        Ok(server_id(&texts.join("\n")))
    }

    async fn copy_programs(
        &self,
        source: &DataSource,
        scope: SwitchoverScope,
        copies: &mut ProgramCopies,
    ) -> Result<ProgramReport, Failure> {
        let source = source.downcast::<Self>().ok_or_else(|| {
            Failure::new(
                codes::api::INVALID_ARGUMENT,
                "the sites do not speak the same SQL",
            )
        })?;
        let ends = Box::new(SwitchoverServers {
            source: source.endpoint.clone(),
            destination: self.endpoint.clone(),
            scope,
        });
        Box::pin(programs::copy(&ends, copies)).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn triggers_of_schema_change_tools_are_left_alone() {
        assert!(is_application_trigger("audit_pt_osc_"));
        for name in ["pt_osc_shop_t_ins", "lhmt_upd_t", STAND_IN, WRITE_BLOCK_TRIGGER] {
            assert!(!is_application_trigger(name), "{name}");
        }
    }
}
