//! Lists the objects that a switchover migrates besides rows, and reports those that the project's accounts may lack
//! the privileges to see.

use std::collections::BTreeSet;

use oms_connector::{ObjectsPreview, ObjectsReport};
use oms_core::{Failure, TableName, codes, listed};
use oms_mysql::{
    connection::Side,
    precheck::{HiddenPrograms, PROGRAMS_KEY},
};
use oms_plan::items;
use oms_proto::v1::SwitchoverItem;

use super::{
    SwitchoverServers, accounts,
    inventory::{self, PlannedRoutine},
    triggers,
};
use crate::server::ServerSession;

/// Lists routines and accounts, so that the user can take any of them over before writes are stopped.
pub(super) async fn list(ends: &SwitchoverServers) -> Result<ObjectsReport, Failure> {
    let mut source = ServerSession::open(&ends.source, Side::Source).await?;
    let mut destination = ServerSession::open(&ends.destination, Side::Destination).await?;
    let programs = inventory::programs(ends, &mut source, &mut destination).await?;
    let accounts = accounts::list(ends, &mut source, &destination).await?;
    let item = |planned: &PlannedRoutine| match &planned.rendered {
        Ok(_) => SwitchoverItem {
            name: planned.name.clone(),
            what: "omsnode creates it at the destination, unless you complete this item before".to_owned(),
            program: planned.saved.clone(),
            ..Default::default()
        },
        Err(why) => planned.left(why.clone()),
    };
    let said = format!(
        "{} triggers, routines and events are to move, {} of them by hand; {}",
        programs.len(),
        programs.iter().filter(|p| p.rendered.is_err()).count(),
        accounts.words()
    );
    Ok(ObjectsReport {
        items: items::bounded(programs.iter().map(item).collect())?,
        accounts: accounts.shown(),
        summary: said,
    })
}

/// Predicts the changes to the source's triggers and events, and whether both ends would create triggers.
pub(super) async fn preview(ends: &SwitchoverServers, reverse: bool) -> Result<ObjectsPreview, Failure> {
    let mut source = ServerSession::open(&ends.source, Side::Source).await?;
    let mut destination = ServerSession::open(&ends.destination, Side::Destination).await?;
    let (mut source_changes, mut replaced, mut created) = (Vec::new(), Vec::new(), Vec::new());
    for planned in inventory::programs(ends, &mut source, &mut destination).await? {
        if planned.program.kind == "trigger" && planned.rendered.is_ok() {
            created.push(TableName::new(&planned.database, &planned.program.name));
        }
        let Some(saved) = planned.saved.filter(|saved| !saved.database.is_empty()) else {
            continue;
        };
        let name = TableName::new(&saved.database, &saved.name);
        if saved.kind == "event" && saved.enabled {
            source_changes.push(format!("event {name} is disabled"));
        } else if saved.kind == "trigger" && reverse {
            source_changes.push(match triggers::drops_triggers(&source) {
                true => format!("trigger {name} is dropped; switching back creates it again"),
                false => format!(
                    "trigger {name} is replaced by one that ignores replicated rows; its definer becomes omsnode's account unless \
                     that may name {}",
                    saved.definer
                ),
            });
            replaced.push(name);
        }
    }
    Ok(ObjectsPreview {
        source_changes,
        source_refusal: trigger_refusal(&mut source, "source", &replaced).await?,
        destination_refusal: trigger_refusal(&mut destination, "destination", &created).await?,
    })
}

/// Why the server would refuse to create these triggers, with the remedy.
async fn trigger_refusal(
    server: &mut ServerSession,
    end: &str,
    names: &[TableName],
) -> Result<Option<String>, Failure> {
    let Some(first) = names.first() else {
        return Ok(None);
    };
    let names: Vec<String> = names.iter().map(ToString::to_string).collect();
    Ok(triggers::needs_trust(server, &first.database).await?.then(|| {
        format!(
            "the {end} writes a binary log, and would not let this account create the triggers {}. Run there: \
             SET GLOBAL log_bin_trust_function_creators = ON;",
            listed(&names)
        )
    }))
}

/// For each end where routines may be hidden from the account: what is missing, and the GRANT. Nothing where the project's
/// spec skips that item.
pub(super) async fn hidden_programs(ends: &SwitchoverServers) -> Result<Vec<String>, Failure> {
    let spec = ends.record.public.as_ref().and_then(|p| p.spec.as_ref());
    let mut skipped = spec
        .and_then(|s| s.precheck.as_ref())
        .into_iter()
        .flat_map(|p| &p.skip);
    if skipped.any(|key| key.eq_ignore_ascii_case(PROGRAMS_KEY)) {
        return Ok(Vec::new());
    }
    let (from, to): (Vec<_>, Vec<_>) = ends.all_tables().into_iter().unzip();
    let mut all = Vec::new();
    for (place, connector, side, tables) in [
        ("source", &ends.source, Side::Source, from),
        ("destination", &ends.destination, Side::Destination, to),
    ] {
        let mut server = ServerSession::open(connector, side).await?;
        let hidden =
            oms_mysql::precheck::hidden_programs(&mut server.conn, &server.info, &tables, side).await?;
        if !hidden.is_empty() {
            let (message, grants) = HiddenPrograms::words(&hidden);
            all.push(format!("at the {place}: {message}. Run there: {grants}"));
        }
    }
    Ok(all)
}

/// Where the precheck was skipped for another reason, the user has not been told yet that routines may be hidden.
pub(super) async fn hidden_item(ends: &SwitchoverServers) -> Result<Option<SwitchoverItem>, Failure> {
    let mut skips = ends.switchover().into_iter().flat_map(|s| &s.skips);
    if skips.any(|skip| {
        skip.error
            .starts_with(codes::switchover::PROGRAMS_HIDDEN.as_str())
    }) {
        return Ok(None);
    }
    let hidden = hidden_programs(ends).await?;
    let what = "grant what is missing and `retry`, or see to it yourself that no trigger, routine or event is overlooked";
    Ok((!hidden.is_empty()).then(|| {
        items::left(
            "hidden-programs".to_owned(),
            what.to_owned(),
            &[],
            hidden.join(" "),
        )
    }))
}

/// The routines that belong to what moves, for a switchover that began below feature level 7 and moves none itself.
pub(super) async fn items_for_user(ends: &SwitchoverServers) -> Result<Vec<SwitchoverItem>, Failure> {
    let tables = ends.tables();
    let databases: BTreeSet<&str> = tables.iter().map(|t| t.database.as_str()).collect();
    let mut source = ServerSession::open(&ends.source, Side::Source).await?;
    let mut catalog = source.catalog();
    let mut items = Vec::new();
    let comes_back = ends.has_reverse();
    let mut add = |kind: &str, database: &str, name: &str| {
        let mut what =
            format!("create the {kind} `{name}` at the destination, if applications need it there");
        match kind {
            "trigger" if comes_back => what.push_str(
                ", and drop it at the source when writes have stopped: it would run again for every row that comes back",
            ),
            "event" if comes_back => what.push_str(", and disable it at the source when writes have stopped"),
            _ => {}
        }
        items.push(SwitchoverItem {
            name: format!("{kind}/{database}.{name}"),
            what,
            ..Default::default()
        });
    };
    for database in databases {
        for trigger in catalog.triggers(database).await? {
            if tables.contains(&trigger.table) {
                add("trigger", database, &trigger.name);
            }
        }
        for program in catalog.programs(database).await? {
            if program.kind != "trigger" {
                add(&program.kind, database, &program.name);
            }
        }
    }
    Ok(items)
}
