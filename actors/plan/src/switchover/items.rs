//! The items of a switchover, as its component reports them.

use oms_core::{Failure, codes};
use oms_meta::MAX_PROGRAM_ITEMS;
use oms_proto::v1::SwitchoverItem;
use prost::Message as _;

/// Bytes of all items. They are part of every answer about the project.
const MAX_BYTES: usize = 2 << 20;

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

/// Whether the user has completed the item of this name.
pub fn is_done_by_user(items: &[SwitchoverItem], name: &str) -> bool {
    items
        .iter()
        .any(|i| i.name == name && i.completed_at_ms != 0 && !i.automatic)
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
