//! Builds the switchover items (objects to move, and manual tasks) that the switchover component reports.

use std::collections::BTreeSet;

use oms_core::{Failure, codes};
use oms_meta::MAX_PROGRAM_ITEMS;
use oms_proto::v1::SwitchoverItem;
use prost::Message as _;

use super::ItemName;

/// Bytes of all items. They are part of every answer about the project.
const MAX_BYTES: usize = 2 << 20;

/// The name of the item that stands for all accounts, where they cannot be listed or moved.
pub const ACCOUNTS: &str = "accounts";
/// The name of the item that says that the destination does not run events.
pub const EVENT_SCHEDULER: &str = "event-scheduler";
/// Begins `what` of a stored program that could not be rehearsed.
pub const NOT_REHEARSED: &str = "not checked at the destination";

/// An item that omsnode has done.
pub fn done(name: String, what: String) -> SwitchoverItem {
    SwitchoverItem {
        name,
        what,
        automatic: true,
        ..Default::default()
    }
}

/// An item that is left to the user, with the statements that would do it.
pub fn left(name: String, what: String, statements: &[String], error: String) -> SwitchoverItem {
    SwitchoverItem {
        name,
        what,
        statement: statements.iter().map(|s| format!("{s};\n")).collect(),
        error,
        ..Default::default()
    }
}

/// The item of an account whose application would fail at the destination. It holds up traffic, and nothing else.
pub fn failing_login(name: String, statements: &[String], error: String) -> SwitchoverItem {
    let what = "let it log in at the destination, or accept that no application needs it there";

    SwitchoverItem {
        automatic: true,
        blocks_traffic: true,
        ..left(name, what.to_owned(), statements, error)
    }
}

/// The item for all accounts, where their logins cannot be checked.
pub fn unknown_logins(why: String) -> SwitchoverItem {
    SwitchoverItem {
        what: "grant what is missing, or see to it yourself that applications can log in at the destination"
            .to_owned(),
        ..failing_login("logins".to_owned(), &[], why)
    }
}

/// Whether the user has completed the item of this name.
pub fn is_done_by_user(items: &[SwitchoverItem], name: &str) -> bool {
    items
        .iter()
        .any(|i| i.name == name && i.completed_at_ms != 0 && !i.automatic)
}

/// Completes a new listing of the objects before the write stop: closes the `known` items that need the user and are not in it.
pub fn close_unlisted(known: &[SwitchoverItem], listed: &mut Vec<SwitchoverItem>) {
    let names: BTreeSet<String> = listed.iter().map(|i| i.name.clone()).collect();
    for item in known
        .iter()
        .filter(|i| (i.needs_user() || i.holds_up_traffic()) && !i.schema_difference)
    {
        let is_account = ItemName::parse(&item.name).kind.is_account();
        if names.contains(&item.name) || (is_account && names.contains(ACCOUNTS)) {
            continue;
        }
        let what = match item.creation_mark.is_empty() {
            true => "nothing is left to do",
            false => "it does not move any more; what omsnode has created of it stays at the destination",
        };
        listed.push(SwitchoverItem {
            creation_mark: item.creation_mark.clone(),
            ..done(item.name.clone(), what.to_owned())
        });
    }
}

/// Refuses what the metadata should not hold: nothing is left out in silence.
pub fn bounded(items: Vec<SwitchoverItem>) -> Result<Vec<SwitchoverItem>, Failure> {
    let bytes: usize = items.iter().map(SwitchoverItem::encoded_len).sum();
    if items.len() <= MAX_PROGRAM_ITEMS && bytes <= MAX_BYTES {
        return Ok(items);
    }
    Err(Failure::new(
        codes::switchover::TOO_MANY_ITEMS,
        format!(
            "{} items of {bytes} bytes; at most {MAX_PROGRAM_ITEMS} of {MAX_BYTES} bytes are recorded",
            items.len()
        ),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_item_is_closed_only_if_the_listing_would_have_shown_it() {
        let open = |name: &str| left(name.to_owned(), String::new(), &[], "refused".to_owned());
        let view = SwitchoverItem {
            schema_difference: true,
            ..open("view/d.v")
        };
        let known = [
            open("account/a@%"),
            open(EVENT_SCHEDULER),
            open("function/d.f"),
            view,
        ];
        for (reported, closed) in [
            ("function/d.f", ["account/a@%", EVENT_SCHEDULER]),
            (ACCOUNTS, [EVENT_SCHEDULER, "function/d.f"]),
        ] {
            let mut listed = vec![open(reported)];
            close_unlisted(&known, &mut listed);
            let done: Vec<&str> = listed
                .iter()
                .filter(|i| i.automatic)
                .map(|i| i.name.as_str())
                .collect();
            assert_eq!(done, closed);
        }
    }
}
