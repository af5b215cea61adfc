//! Prepares the destination for applications once replication to it has stopped: counters, accounts and routines.
//!
//! The source is only read. Every step is idempotent: objects that already exist are recognized.

use std::collections::BTreeSet;

use oms_connector::ObjectsReport;
use oms_core::Failure;
use oms_mysql::connection::Side;
use oms_plan::items;
use oms_proto::v1::SwitchoverItem;

use super::{
    SwitchoverServers, accounts, counters,
    inventory::{self, PlannedRoutine},
    listing,
    triggers::{drop_trigger, probe},
};
use crate::{
    routines::{RenderedRoutine, is_same, timing},
    server::ServerSession,
};

pub(super) async fn create(ends: &SwitchoverServers) -> Result<ObjectsReport, Failure> {
    let mut source = ServerSession::open(&ends.source, Side::Source).await?;
    let mut destination = ServerSession::open(&ends.destination, Side::Destination).await?;
    let mut items = Vec::new();
    let raised = counters::raise(ends, &mut source, &mut items).await?;
    counters::advance_sequences(ends, &mut source, &mut destination, &mut items).await?;
    // Before routines, whose definers they may be.
    let listed = accounts::list(ends, &mut source, &destination).await?;
    let created = match ends.switchover().is_some_and(|s| s.move_accounts) {
        true => Some(accounts::create(ends, &listed, &mut source, &mut destination).await?),
        false => None,
    };
    let programs = inventory::programs(ends, &mut source, &mut destination).await?;
    drop_guarded(ends, &programs, &mut destination).await?;
    let accounts = destination.accounts().await?.unwrap_or_default();
    let mut creator = Creator {
        session: ServerSession::open(&ends.destination, Side::Destination).await?,
        destination,
        accounts: accounts
            .into_iter()
            .map(|(user, host)| format!("{user}@{host}"))
            .collect(),
        incomplete: BTreeSet::new(),
    };
    for planned in &programs {
        items.push(match items::is_done_by_user(ends.items(), &planned.name) {
            true => planned.left(String::new()),
            false => creator.create(planned).await?,
        });
    }
    if let Some(created) = created {
        items.extend(accounts::grant(&listed, created, &mut creator.destination).await?);
    }
    items.extend(listing::hidden_item(ends).await?);
    settle_former(ends, &mut items);
    let is_left = |i: &&SwitchoverItem| !i.automatic && !items::is_done_by_user(ends.items(), &i.name);
    let said = format!(
        "{raised} AUTO_INCREMENT counters were raised; {} items are done and {} left to the user",
        items.iter().filter(|i| i.automatic).count(),
        items.iter().filter(is_left).count(),
    );
    Ok(ObjectsReport {
        items: items::bounded(items)?,
        accounts: listed.shown(),
        summary: said,
    })
}

/// When switching back: drops the guarded triggers that the earlier switchover has left at what is now the destination.
async fn drop_guarded(
    ends: &SwitchoverServers,
    programs: &[PlannedRoutine],
    destination: &mut ServerSession,
) -> Result<(), Failure> {
    let saved = ends.earlier.iter().filter_map(|i| i.program.as_ref());
    let mut triggers: BTreeSet<(&str, &str)> = saved
        .filter(|p| p.kind == "trigger" && !p.database.is_empty())
        .map(|p| (p.database.as_str(), p.name.as_str()))
        .collect();
    for planned in programs.iter().filter(|p| p.program.kind == "trigger") {
        if items::is_done_by_user(ends.items(), &planned.name) {
            triggers.remove(&(planned.database.as_str(), planned.program.name.as_str()));
        }
    }
    if triggers.is_empty() {
        return Ok(());
    }
    let mut session = ServerSession::open(&ends.destination, Side::Destination).await?;
    for database in triggers
        .iter()
        .map(|(database, _)| *database)
        .collect::<BTreeSet<_>>()
    {
        for name in destination.catalog().guarded_triggers(database).await? {
            if !triggers.contains(&(database, name.as_str())) {
                continue;
            }
            let successor = programs.iter().find(|p| {
                p.program.kind == "trigger"
                    && p.program.name == name
                    && p.database.eq_ignore_ascii_case(database)
            });
            let is_replaceable = match successor.map(|p| &p.rendered) {
                Some(Ok(rendered)) => probe(&mut session, database, rendered).await?.is_ok(),
                Some(Err(_)) => false,
                // The user has dropped it at the other end since.
                None => true,
            };
            // If it stays, its successor is refused and becomes an item.
            if is_replaceable {
                drop_trigger(destination, database, &name).await?.ok();
            }
        }
    }
    Ok(())
}

/// Open items of the precheck or of an earlier attempt that were not met again.
fn settle_former(ends: &SwitchoverServers, items: &mut Vec<SwitchoverItem>) {
    let met: BTreeSet<String> = items.iter().map(|i| i.name.clone()).collect();
    for former in ends
        .items()
        .iter()
        .filter(|i| i.completed_at_ms == 0 && !met.contains(&i.name))
    {
        let kind = former.name.split('/').next().unwrap_or_default();
        items.push(match kind {
            // Whether it was dropped for good or only for the reverse project, the user knows.
            "trigger" | "event" | "function" | "procedure" => SwitchoverItem {
                what: format!("create the {kind} at the destination, if applications need it there"),
                error: "the source had it at the precheck, and does not show it any more".to_owned(),
                statement: former
                    .program
                    .as_ref()
                    .map_or(&former.statement, |p| &p.statement)
                    .clone(),
                program: None,
                ..former.clone()
            },
            _ => items::done(former.name.clone(), "nothing is left to do".to_owned()),
        });
    }
}

struct Creator {
    /// For reading.
    destination: ServerSession,
    /// Gets the settings of each routine.
    session: ServerSession,
    /// Those of the destination, as `user@host`.
    accounts: BTreeSet<String>,
    /// Database, table and timing of triggers that are left to the user.
    incomplete: BTreeSet<(String, String, String)>,
}

impl Creator {
    async fn create(&mut self, planned: &PlannedRoutine) -> Result<SwitchoverItem, Failure> {
        let program = &planned.program;
        let group = (program.kind == "trigger").then(|| {
            (
                planned.database.clone(),
                program.table.to_lowercase(),
                timing(program),
            )
        });
        let outcome = match &planned.rendered {
            Err(why) => Err(why.clone()),
            Ok(_) if group.as_ref().is_some_and(|g| self.incomplete.contains(g)) => Err(
                "it fires after a trigger that is left to the user, and is to be created after that one"
                    .to_owned(),
            ),
            Ok(rendered) => self.execute(planned, rendered).await?,
        };
        Ok(match outcome {
            Ok(what) => SwitchoverItem {
                program: planned.saved.clone(),
                ..items::done(planned.name.clone(), what)
            },
            Err(error) => {
                self.incomplete.extend(group);
                planned.left(error)
            }
        })
    }

    /// What was done, or why not.
    async fn execute(
        &mut self,
        planned: &PlannedRoutine,
        rendered: &RenderedRoutine,
    ) -> Result<Result<String, String>, Failure> {
        let program = &planned.program;
        // With a definer that does not exist it would be created, and fail when it runs.
        let definer = self
            .accounts
            .contains(&program.definer)
            .then_some(program.definer.as_str());
        let refusal = match self.session.create(rendered, definer).await? {
            Ok(has_definer) => {
                let mut what = vec!["created at the destination".to_owned()];
                what.extend(rendered.notes.iter().cloned());
                if !has_definer {
                    what.push(format!(
                        "its definer is omsnode's account instead of {}",
                        program.definer
                    ));
                }
                return Ok(Ok(what.join("; ")));
            }
            Err(refusal) => refusal,
        };
        // Also an account that may not create it may find it there.
        let mut catalog = self.destination.catalog();
        match catalog
            .create_program(&planned.database, &program.kind, &program.name)
            .await
        {
            Ok(there) if is_same(program, rendered, &there) => Ok(Ok("the destination has it".to_owned())),
            Ok(_) => Ok(Err(format!(
                "the destination has another one of this name ({refusal})"
            ))),
            Err(failure) if failure.is_transient() => Err(failure),
            Err(_) => Ok(Err(refusal.to_string())),
        }
    }
}
