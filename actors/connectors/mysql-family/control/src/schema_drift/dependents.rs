//! Opens one item for all views and stored programs that would need omsnode's account after the switchover.

use std::collections::BTreeSet;

use oms_connector::DriftAction;
use oms_core::{Failure, TableName, listed};
use oms_mysql_family::connection::{bound, failure, query_batch};
use oms_plan::{ItemKind, items};

use super::SchemaComparison;
use crate::{schema_check::OpenSource, server::ServerSession};

/// Each gives the kind, name, table and definer of a database's programs that run as their definer.
const PROGRAM_QUERIES: [&str; 3] = [
    "SELECT 'trigger', trigger_name, event_object_table, definer FROM information_schema.triggers WHERE trigger_schema = ?",
    "SELECT 'event', event_name, '', definer FROM information_schema.events WHERE event_schema = ?",
    "SELECT LOWER(routine_type), routine_name, '', definer FROM information_schema.routines WHERE routine_schema = ? AND security_type = 'DEFINER'",
];
/// The errors of a release of OceanBase that lacks one of these views.
const NO_SUCH_VIEW: [u16; 2] = [1109, 1146];

/// The kind, name, table and definer, as `user@host`, of a database's programs that run as their definer.
pub(crate) async fn programs(
    source: &mut ServerSession,
    database: &str,
) -> Result<Vec<[String; 4]>, Failure> {
    let mut all = Vec::new();
    let queries = PROGRAM_QUERIES.map(|query| bound(query, &[database]));
    for rows in query_batch(&mut source.conn, &queries)
        .await
        .map_err(|e| failure(e, source.side))?
    {
        let texts = |row: mysql_async::Row| {
            let [kind, name, table, definer]: [String; 4] =
                std::array::from_fn(|at| row.get_opt(at).and_then(Result::ok).unwrap_or_default());
            // OceanBase quotes both parts.
            [
                kind,
                name,
                table,
                definer.replace("'@'", "@").trim_matches('\'').to_owned(),
            ]
        };
        match rows {
            Err(mysql_async::Error::Server(e)) if NO_SUCH_VIEW.contains(&e.code) => {}
            rows => all.extend(rows.map_err(|e| failure(e, source.side))?.into_iter().map(texts)),
        }
    }
    Ok(all)
}

impl SchemaComparison<'_> {
    /// Notes an object that cannot get the definer that it has at the source.
    pub(super) fn note_dependent(&mut self, object: String, definer: &str) {
        // A dry run has not created the accounts that the switchover will move.
        let may_come = self.action == DriftAction::List
            && self.definers.may_name_others()
            && self.scope.switchover().is_some_and(|s| s.move_accounts);
        if !may_come {
            let definer = if definer.is_empty() { "root" } else { definer };
            self.dependents.push(format!("{object} ({definer})"));
        }
    }

    async fn note_programs(&mut self, source: &mut ServerSession) -> Result<(), Failure> {
        let tables: BTreeSet<TableName> = self
            .scope
            .tables()
            .iter()
            .map(|name| source.folded(name))
            .collect();
        for database in tables.iter().map(|name| &name.database).collect::<BTreeSet<_>>() {
            for [kind, name, table, definer] in programs(source, database).await? {
                let item = ItemKind::named(&kind).item_in(database, &name).to_string();
                let moves = (table.is_empty() || tables.contains(&TableName::new(database, table)))
                    && !items::is_done_by_user(self.scope.items(), &item);
                if moves && self.definers.choose(&definer).is_none() {
                    self.note_dependent(item, &definer);
                }
            }
        }
        Ok(())
    }

    /// Call it after the views and the emulations.
    pub(super) async fn report_dependents(&mut self, source: &mut OpenSource<'_>) -> Result<(), Failure> {
        // Switching back restores the old database's own programs.
        if let OpenSource::Family(source) = source
            && self.scope.earlier.is_empty()
        {
            self.note_programs(source).await?;
        }
        if self.dependents.is_empty() {
            return Ok(());
        }
        let remedy = match self.definers.may_name_others() {
            true => "create these definers at the destination with their privileges",
            false => "run what `omsnode grants destination --steps switchover` prints for definers",
        };
        let what = format!(
            "{remedy}, and `retry`; or accept that {} must keep its privileges for good",
            self.definers.own
        );
        let why = format!(
            "these would run as omsnode's account instead of their definers, and fail once it is revoked or dropped: {}",
            listed(&self.dependents)
        );
        self.found.add(items::left("definers".to_owned(), what, &[], why));
        Ok(())
    }
}
