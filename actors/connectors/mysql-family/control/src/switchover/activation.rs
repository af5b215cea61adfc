//! Hands triggers and events over from the source to the destination. Only objects saved in the metadata are replaced
//! or disabled, and every step is idempotent.

use oms_connector::ObjectsReport;
use oms_core::{Failure, TableName, summary_of_counts_or};
use oms_mysql_family::{connection::Side, precheck::account_name};
use oms_plan::items;
use oms_proto::v1::{SavedProgram, SwitchoverItem};

use super::{SwitchoverServers, triggers};
use crate::server::{ServerSession, StatementResult};

/// `ER_EVENT_DOES_NOT_EXIST`.
const NO_EVENT: u16 = 1539;

/// The saved routines of a kind, with their items.
pub(super) fn saved_programs<'e>(
    ends: &'e SwitchoverServers,
    kind: &str,
) -> Vec<(&'e SwitchoverItem, &'e SavedProgram)> {
    let all = ends.items().iter().filter_map(|i| Some((i, i.program.as_ref()?)));
    all.filter(|(_, p)| p.kind == kind).collect()
}

/// The events that ran at the source.
fn running_events(ends: &SwitchoverServers) -> Vec<&SavedProgram> {
    let events = saved_programs(ends, "event").into_iter().map(|(_, p)| p);
    events.filter(|p| p.enabled && !p.database.is_empty()).collect()
}

pub(super) fn alter_event(database: &str, name: &str, enabled: bool) -> String {
    let status = if enabled { "ENABLE" } else { "DISABLE" };
    format!("EVENT {} {status}", TableName::new(database, name))
}

/// Enables or disables an event, unless it is so already.
pub(super) async fn set_event(
    server: &mut ServerSession,
    database: &str,
    name: &str,
    enabled: bool,
) -> StatementResult<()> {
    let alter = alter_event(database, name, enabled);
    match server.catalog().create_program(database, "event", name).await {
        Ok(now) if now.enabled == enabled => return Ok(Ok(())),
        // Without the clause, the event would run as omsnode's account from now on.
        Ok(now) => {
            let keeping = format!("ALTER DEFINER = {} {alter}", account_name(&now.definer));
            if server.execute(&keeping).await?.is_ok() {
                return Ok(Ok(()));
            }
        }
        Err(failure) if failure.is_transient() => return Err(failure),
        Err(_) => {}
    }
    Ok(match server.execute(&format!("ALTER {alter}")).await? {
        Err(refusal) if refusal.code == NO_EVENT && !enabled => Ok(()),
        answer => answer,
    })
}

/// Disables the source's events for the stop of writes. One that cannot be disabled becomes an item later.
pub(super) async fn pause_events(ends: &SwitchoverServers) -> Result<(), Failure> {
    let events = running_events(ends);
    if events.is_empty() {
        return Ok(());
    }
    let mut source = ServerSession::open(&ends.source, Side::Source).await?;
    for event in events {
        if let Err(refusal) = set_event(&mut source, &event.database, &event.name, false).await? {
            tracing::warn!(event = event.name, %refusal, "an event of the source stays enabled");
        }
    }
    Ok(())
}

/// Undoes [`pause_events`]; what was done, in words that continue a sentence.
pub(super) async fn resume_events(ends: &SwitchoverServers) -> Result<String, Failure> {
    let events = running_events(ends);
    if events.is_empty() {
        return Ok(String::new());
    }
    let mut source = ServerSession::open(&ends.source, Side::Source).await?;
    let mut message = "; events that were enabled are enabled".to_owned();
    for event in events {
        if let Err(refusal) = set_event(&mut source, &event.database, &event.name, true).await? {
            message.push_str(&format!(
                ", but not `{}`.`{}` ({refusal})",
                event.database, event.name
            ));
        }
    }
    Ok(message)
}

/// Keeps the source's triggers from firing for rows that come back, disables its events, and enables those of the destination.
pub(super) async fn activate(ends: &SwitchoverServers) -> Result<ObjectsReport, Failure> {
    let (mut source, mut destination) = ends.sessions().await?;
    let mut left = Vec::new();
    let (guarded, dropped) = match ends.has_reverse() {
        true if triggers::drops_triggers(&source) => (0, triggers::guard(ends, &mut left).await?),
        true => (triggers::guard(ends, &mut left).await?, 0),
        false => (0, 0),
    };
    let mut enabled = 0usize;
    for (item, event) in saved_programs(ends, "event")
        .into_iter()
        .filter(|(_, p)| p.enabled)
    {
        let (database, name) = (&event.destination_database, &event.name);
        let enable = format!("ALTER {}", alter_event(database, name, true));
        if !event.database.is_empty()
            && let Err(refusal) = set_event(&mut source, &event.database, name, false).await?
        {
            left.push(items::left(
                format!("source-{}", item.name),
                "disable the event at the source, then enable it at the destination".to_owned(),
                &[
                    format!("ALTER {}", alter_event(&event.database, name, false)),
                    enable,
                ],
                refusal.to_string(),
            ));
        } else if item.automatic {
            match set_event(&mut destination, database, name, true).await? {
                Ok(()) => enabled += 1,
                Err(refusal) => left.push(items::left(
                    format!("destination-{}", item.name),
                    "enable the event at the destination".to_owned(),
                    &[enable],
                    refusal.to_string(),
                )),
            }
        }
    }
    if enabled > 0 {
        left.extend(scheduler_item(&mut source, &mut destination).await?);
    }
    let counts = [
        (
            guarded,
            "trigger",
            "guarded against replicated rows at the source",
        ),
        (dropped, "trigger", "dropped at the source"),
        (enabled, "event", "enabled at the destination"),
    ];
    let summary = summary_of_counts_or(&counts, "no trigger or event changes sides");
    Ok(ObjectsReport {
        items: left,
        summary,
        accounts: Vec::new(),
    })
}

/// The item for the user if only the source runs events.
pub(super) async fn scheduler_item(
    source: &mut ServerSession,
    destination: &mut ServerSession,
) -> Result<Option<SwitchoverItem>, Failure> {
    let is_off = runs_events(source).await? && !runs_events(destination).await?;
    Ok(is_off.then(|| {
        items::left(
            items::EVENT_SCHEDULER.to_owned(),
            "turn the event scheduler on at the destination, also in its configuration".to_owned(),
            &["SET GLOBAL event_scheduler = ON".to_owned()],
            "the source runs events, and the destination does not".to_owned(),
        )
    }))
}

pub(super) async fn runs_events(server: &mut ServerSession) -> Result<bool, Failure> {
    let value = server.value("SELECT @@GLOBAL.event_scheduler", 0).await?;
    Ok(matches!(value.as_deref(), Ok("ON" | "1")))
}
