//! Before a switchover: whether the destination is close behind the source, and what there is to move besides rows.

use std::{collections::BTreeSet, time::Duration};

use oms_core::{Failure, codes};
use oms_mysql::{
    catalog::Catalog,
    connection::{ServerInfo, Side, connect},
    precheck::{HiddenPrograms, PROGRAMS_KEY},
};
use oms_proto::{
    meta::report_switchover::Outcome as Said,
    v1::{ObjectKind, ObjectState, SwitchoverItem},
};
use tokio::time::Instant;

use super::{
    Ends, Report, accounts,
    inventory::{self, Planned},
    items,
    server::Server,
};

/// Between two looks at what has arrived.
const ASK: Duration = Duration::from_millis(200);

/// Waits for what the source's log holds now, for as long as the allowed lag.
///
/// # Errors
/// `OMS-SWITCH-0001` when it has not arrived by then; `OMS-SWITCH-0006` when programs may be hidden from an account.
pub(super) async fn look(ends: &Ends) -> Result<Report, Failure> {
    let allowed = ends
        .record
        .public
        .as_ref()
        .and_then(|p| p.switchovers.last())
        .map_or(oms_meta::DEFAULT_MAX_LAG_SECONDS, |s| s.max_lag_seconds);
    let allowed = Duration::from_secs(u64::from(allowed));
    let (source, sink) = (ends.reads()?, ends.destination.sink()?);
    let target = source.current_position().await?;
    let began = Instant::now();
    loop {
        let applied = sink.applied(&ends.incr_sync()).await?;
        if applied.is_some_and(|a| a.watermark.position >= target) {
            break;
        }
        if began.elapsed() > allowed {
            return Err(Failure::new(
                codes::switchover::BEHIND,
                format!(
                    "what the source's log held up to {target} was not at the destination after {} s",
                    allowed.as_secs()
                ),
            ));
        }
        tokio::time::sleep(ASK).await;
    }
    let lag = began.elapsed();
    let deferred = deferred(&ends.record.objects);
    let said = format!(
        "the destination had what the source's log held after {} ms; {deferred} foreign keys and checks wait",
        lag.as_millis()
    );
    let hidden = hidden_programs(ends).await?;
    if !hidden.is_empty() {
        return Err(Failure::new(codes::switchover::PROGRAMS_HIDDEN, hidden.join(" ")));
    }
    if ends.switchover().is_some_and(|s| s.moves_programs) {
        return Box::pin(announce(ends, said)).await;
    }
    let items = items_for_user(ends).await?;
    let said = format!("{said}; {} items are left to the user", items.len());
    Ok(Report {
        items,
        ..Said::Done(said).into()
    })
}

/// Lists programs and accounts, so that the user can take any of them over before writes are stopped.
async fn announce(ends: &Ends, said: String) -> Result<Report, Failure> {
    let mut source = Server::open(&ends.source, Side::Source).await?;
    let mut destination = Server::open(&ends.destination, Side::Destination).await?;
    let programs = inventory::programs(ends, &mut source, &mut destination).await?;
    let accounts = accounts::list(ends, &mut source, &destination).await?;
    let item = |planned: &Planned| match &planned.rendered {
        Ok(_) => SwitchoverItem {
            name: planned.name.clone(),
            what: "omsnode creates it at the destination, unless you complete this item before".to_owned(),
            program: planned.saved.clone(),
            ..Default::default()
        },
        Err(why) => planned.left(why.clone()),
    };
    let said = format!(
        "{said}; {} triggers, routines and events are to move, {} of them by hand; {}",
        programs.len(),
        programs.iter().filter(|p| p.rendered.is_err()).count(),
        accounts.words()
    );
    Ok(Report {
        items: items::bounded(programs.iter().map(item).collect())?,
        accounts: accounts.shown(),
        ..Said::Done(said).into()
    })
}

/// For each end where programs may be hidden from the account: what is missing, and the GRANT. Nothing where the project's
/// spec skips that item.
pub(crate) async fn hidden_programs(ends: &Ends) -> Result<Vec<String>, Failure> {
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
        let mut server = Server::open(connector, side).await?;
        let hidden =
            oms_mysql::precheck::hidden_programs(&mut server.conn, &server.info, &tables, side).await?;
        if !hidden.is_empty() {
            let (message, grants) = HiddenPrograms::words(&hidden);
            all.push(format!("at the {place}: {message}. Run there: {grants}"));
        }
    }
    Ok(all)
}

/// Where the precheck was skipped for another reason, the user has not been told yet that programs may be hidden.
pub(super) async fn hidden_item(ends: &Ends) -> Result<Option<SwitchoverItem>, Failure> {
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

/// Foreign keys and checks that are still to be created.
pub(crate) fn deferred(objects: &[oms_proto::v1::SchemaObject]) -> usize {
    let waits = |o: &&oms_proto::v1::SchemaObject| {
        o.at_switchover
            && (matches!(o.kind(), ObjectKind::ForeignKey | ObjectKind::Check) || !o.statements.is_empty())
            && !matches!(
                o.state(),
                ObjectState::Completed | ObjectState::Converted | ObjectState::Skipped | ObjectState::Removed
            )
    };
    objects.iter().filter(waits).count()
}

/// The programs that belong to what moves, for a switchover that began below feature level 7 and moves none itself.
async fn items_for_user(ends: &Ends) -> Result<Vec<SwitchoverItem>, Failure> {
    let tables = ends.tables();
    let databases: BTreeSet<&str> = tables.iter().map(|t| t.database.as_str()).collect();
    let mut conn = connect(&ends.source.endpoint, Side::Source).await?;
    let info = ServerInfo::probe(&mut conn, Side::Source).await?;
    let mut catalog = Catalog::new(&mut conn, info.flavor, Side::Source);
    let mut items = Vec::new();
    let comes_back = ends.has_way_back();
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
