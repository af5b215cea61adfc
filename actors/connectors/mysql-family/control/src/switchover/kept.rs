//! Saves counters and routines while the source is reachable, and creates them at the destination in an emergency cut-over.

use oms_connector::ObjectsReport;
use oms_core::{Failure, TableName, summary_of_counts};
use oms_mysql_family::connection::Side;
use oms_plan::{SwitchoverScope, items, kept};
use oms_proto::{
    meta::{KeptObjects, KeptRoutine},
    v1::SavedProgram,
};

use super::{
    SwitchoverServers, accounts,
    activation::{self, alter_event, runs_events, set_event},
    conversion_triggers, counters,
    creation::{CreationStage, create_programs},
    inventory::{self, PlannedRoutine},
    listing, routine_security, saved,
    scratch::ScratchSession,
};
use crate::{routines::RenderedRoutine, server::ServerSession};

/// A copy of `ends` without the triggers and events that a switch back restores.
fn without_earlier(ends: &SwitchoverServers) -> SwitchoverServers {
    SwitchoverServers {
        source: ends.source.clone(),
        destination: ends.destination.clone(),
        scope: SwitchoverScope {
            earlier: Vec::new(),
            ..ends.scope.clone()
        },
    }
}

fn record(planned: PlannedRoutine) -> KeptRoutine {
    let routine = KeptRoutine {
        name: planned.name,
        definition: Some(saved::record(planned.program, planned.database)),
        enabled: planned.saved.map(|saved| saved.enabled),
        ..Default::default()
    };
    match planned.rendered {
        Ok(rendered) => KeptRoutine {
            session: rendered.session,
            statement: rendered.rest,
            probe: rendered.probe,
            notes: rendered.notes,
            ..routine
        },
        Err(refusal) => KeptRoutine {
            refusal: Some(refusal),
            ..routine
        },
    }
}

fn to_planned_routine(routine: KeptRoutine) -> PlannedRoutine {
    let definition = routine.definition.unwrap_or_default();
    PlannedRoutine {
        name: routine.name,
        database: definition.destination_database.clone(),
        saved: routine.enabled.map(|enabled| SavedProgram {
            enabled,
            ..definition.clone()
        }),
        program: saved::definition(definition),
        rendered: match routine.refusal {
            Some(refusal) => Err(refusal),
            None => Ok(RenderedRoutine {
                session: routine.session,
                notes: routine.notes,
                probe: routine.probe,
                rest: routine.statement,
                // A cut-over rehearses nothing.
                rehearsal: String::new(),
                table: String::new(),
            }),
        },
    }
}

/// As [`oms_connector::ServerObjects::keep`]. It fails if a table is missing, so a source that is being destroyed does not replace
/// what was kept.
pub(super) async fn read(ends: &SwitchoverServers) -> Result<KeptObjects, Failure> {
    // A reverse project starts before the switchover that saves those is done, so they are added when they are needed.
    let ends = &without_earlier(ends);
    let mut source = ServerSession::open(&ends.source, Side::Source).await?;
    let mut destination = ServerSession::open(&ends.destination, Side::Destination).await?;
    let programs = inventory::programs(ends, &mut source, &mut destination).await?;
    let accounts = accounts::list(ends, &mut source, &mut destination)
        .await?
        .to_api_accounts();
    let mut left = counters::sequence_items(ends, &mut source, &destination).await?;
    left.extend(routine_security::item(&programs, &mut source, &mut destination).await?);
    let hidden = listing::hidden_programs(ends).await?;
    if !hidden.is_empty() {
        let what =
            "create the triggers, routines and events that omsnode's account could not see, if there are any";
        left.push(items::left(
            "hidden-programs".to_owned(),
            what.to_owned(),
            &[],
            hidden.join(" "),
        ));
    }
    let tables = ends.all_tables();
    let names: Vec<TableName> = tables.iter().map(|(from, _)| from.clone()).collect();
    let found = counters::read_counters(&ends.source, Side::Source, &names).await?;
    Ok(KeptObjects {
        counters: tables
            .iter()
            .filter_map(|(from, to)| Some(kept::counter(to, "", found.get(from)?.1)))
            .collect(),
        routines: programs.into_iter().map(record).collect(),
        items: left,
        accounts,
        has_all_routines: hidden.is_empty(),
        ..Default::default()
    })
}

/// As [`oms_connector::ServerObjects::create_kept`].
pub(super) async fn create(
    ends: &SwitchoverServers,
    objects: &KeptObjects,
) -> Result<ObjectsReport, Failure> {
    // A trigger that is missing from an incomplete list was not dropped, and must stay at the old database.
    let incomplete = (!objects.has_all_routines).then(|| {
        let mut reduced = without_earlier(ends);
        // These were never at the source.
        reduced.scope.earlier.clone_from(&ends.earlier);
        reduced
            .scope
            .earlier
            .retain(|i| i.program.as_ref().is_some_and(conversion_triggers::is_saved));
        reduced
    });
    let ends = incomplete.as_ref().unwrap_or(ends);
    let mut all = Vec::new();
    let least = kept::least_numbers(&ends.scope, objects);
    let raised = counters::raise_to(&ends.destination, ends.is_read_back, least, &mut all).await?;
    let mut destination = ServerSession::open(&ends.destination, Side::Destination).await?;
    let programs: Vec<PlannedRoutine> = objects.routines.iter().cloned().map(to_planned_routine).collect();
    let programs = inventory::in_creation_order(ends, &mut destination, programs).await?;
    let scratch = ScratchSession::new(&ends.destination);
    all.extend(
        Box::pin(create_programs(
            ends,
            CreationStage::Final,
            &programs,
            &mut destination,
            scratch,
        ))
        .await?,
    );
    let created = all.iter().filter(|item| item.automatic).count();
    Ok(ObjectsReport {
        summary: summary_of_counts(&[
            (raised, "AUTO_INCREMENT counter", "raised"),
            (created, "stored program", "created"),
        ]),
        items: all,
        accounts: objects.accounts.clone(),
    })
}

/// As [`oms_connector::ServerObjects::activate_kept`].
pub(super) async fn activate(ends: &SwitchoverServers) -> Result<ObjectsReport, Failure> {
    let mut destination = ServerSession::open(&ends.destination, Side::Destination).await?;
    let (mut enabled, mut left) = (0usize, Vec::new());
    for (item, event) in activation::saved_programs(ends, "event") {
        if !(item.automatic && event.enabled) {
            continue;
        }
        let (database, name) = (&event.destination_database, &event.name);
        match set_event(&mut destination, database, name, true).await? {
            Ok(()) => enabled += 1,
            Err(refusal) => left.push(items::left(
                format!("destination-{}", item.name),
                "enable the event at the destination".to_owned(),
                &[format!("ALTER {}", alter_event(database, name, true))],
                refusal.to_string(),
            )),
        }
    }
    if enabled > 0 && !runs_events(&mut destination).await? {
        left.push(items::left(
            "event-scheduler".to_owned(),
            "turn the event scheduler on at the destination, if it was on at the source".to_owned(),
            &["SET GLOBAL event_scheduler = ON".to_owned()],
            "the destination does not run events".to_owned(),
        ));
    }
    Ok(ObjectsReport {
        summary: summary_of_counts(&[(enabled, "event", "enabled at the destination")]),
        items: left,
        accounts: Vec::new(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kept_routine_is_planned_as_it_was() {
        let event = KeptRoutine {
            name: "event/d.e".into(),
            definition: Some(SavedProgram {
                kind: "event".into(),
                database: "d".into(),
                destination_database: "renamed".into(),
                ..Default::default()
            }),
            enabled: Some(true),
            session: vec!["USE renamed".into()],
            statement: "EVENT e".into(),
            notes: vec!["n".into()],
            ..Default::default()
        };
        let refused = KeptRoutine {
            definition: event.definition.clone(),
            refusal: Some(String::new()),
            ..Default::default()
        };
        assert!(to_planned_routine(refused.clone()).rendered.is_err());
        for routine in [event, refused] {
            assert_eq!(record(to_planned_routine(routine.clone())), routine);
        }
    }
}
