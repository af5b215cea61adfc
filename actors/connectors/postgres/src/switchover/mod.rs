//! Switchover of server objects. Sequences and AUTO_INCREMENT counters are carried over to each other; all other
//! objects are left to the user.

mod from_postgres;
pub(crate) mod open_transactions;
mod sequences;
mod to_postgres;
mod write_freeze;
pub(crate) mod writer_sessions;

use oms_connector::{ObjectsReport, Routine};
use oms_core::{Failure, counted};
use oms_plan::{ItemKind, SwitchoverScope, items};
use oms_proto::v1::SwitchoverItem;

pub(crate) use self::{from_postgres::FromPostgresObjects, to_postgres::ToPostgresObjects};

/// The source's databases that have tables of the project.
fn source_databases(scope: &SwitchoverScope) -> Vec<String> {
    let mut all: Vec<String> = scope
        .all_tables()
        .into_iter()
        .map(|(from, _)| from.database)
        .collect();
    all.sort_unstable();
    all.dedup();
    all
}

/// Items for what is written in the source's procedural language, and for accounts if they were asked for.
fn untranslated(scope: &SwitchoverScope, routines: Vec<Routine>) -> Vec<SwitchoverItem> {
    let why = "omsnode does not translate it";
    let mut all: Vec<SwitchoverItem> = routines
        .into_iter()
        .map(|Routine { kind, database, name }| {
            let what = format!("write the {kind} for the destination, if applications need it there");
            let item = ItemKind::named(&kind).item_in(&database, &name);
            items::left(item.to_string(), what, &[], why.to_owned())
        })
        .collect();
    if scope
        .switchover()
        .is_some_and(|switchover| switchover.move_accounts)
    {
        all.push(items::left(
            items::ACCOUNTS.to_owned(),
            "create the applications' accounts at the destination".to_owned(),
            &[],
            "passwords and privileges cannot move between PostgreSQL and the MySQL family. Create a user for each application \
             with CREATE USER and GRANT, and then accept this item"
                .to_owned(),
        ));
    }
    all
}

fn report(summary: &str, mut all: Vec<SwitchoverItem>) -> Result<ObjectsReport, Failure> {
    all.sort_by(|a, b| a.name.cmp(&b.name));
    let left = all.iter().filter(|item| !item.automatic).count();
    Ok(ObjectsReport {
        summary: if left == 0 {
            summary.to_owned()
        } else {
            format!("{summary}; {} left to you", counted(left, "item"))
        },
        items: items::bounded(all)?,
        accounts: Vec::new(),
    })
}

/// Nothing is enabled or disabled: triggers of PostgreSQL do not fire for replicated rows.
fn nothing_to_activate() -> ObjectsReport {
    ObjectsReport {
        summary: "no trigger or event changes sides".to_owned(),
        ..ObjectsReport::default()
    }
}
