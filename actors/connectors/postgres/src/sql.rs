//! Quotes identifiers and strings, and formats and parses LSNs.

use oms_core::TableName;

/// Without these, the planner scans a table of some 100,000 rows for every few hundred keys, and any table if its statistics
/// are stale.
pub(crate) const FORCE_INDEXES: &str =
    "SET enable_seqscan = off; SET enable_hashjoin = off; SET enable_mergejoin = off";
/// Undoes [`FORCE_INDEXES`].
pub(crate) const RESET_PLANNER: &str = "RESET enable_seqscan; RESET enable_hashjoin; RESET enable_mergejoin";

/// A quoted identifier.
pub(crate) fn identifier(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// A quoted table with its schema.
pub(crate) fn table(name: &TableName) -> String {
    format!("{}.{}", identifier(&name.database), identifier(&name.table))
}

/// A string literal that means the same whatever `standard_conforming_strings` is.
pub(crate) fn string(text: &str) -> String {
    let quoted = text.replace('\'', "''");
    match text.contains('\\') {
        true => format!("E'{}'", quoted.replace('\\', "\\\\")),
        false => format!("'{quoted}'"),
    }
}

/// A string literal in dollar quotes, which keeps the body of a DO readable.
pub(crate) fn dollar_quoted(text: &str) -> String {
    let mut tag = "$do$".to_owned();
    while text.contains(&tag) {
        tag.insert(1, '_');
    }
    format!("{tag} {text} {tag}")
}

/// An LSN as servers write it.
pub(crate) fn lsn_text(lsn: u64) -> String {
    format!("{:X}/{:X}", lsn >> 32, lsn & 0xffff_ffff)
}

/// Reads [`lsn_text`].
pub(crate) fn parse_lsn(text: &str) -> Option<u64> {
    let (high, low) = text.split_once('/')?;
    let half = |digits| u32::from_str_radix(digits, 16).ok().map(u64::from);
    Some(half(high)? << 32 | half(low)?)
}

/// The contents of the large object with this `oid`; NULL if there is none.
pub(crate) fn large_object(oid: &str) -> String {
    format!("(SELECT lo_get(oid) FROM pg_largeobject_metadata WHERE oid = {oid})")
}
