//! Turns a connector's stored offset into a `start_position` from which no change is missed.

use std::collections::BTreeMap;

use serde_json::Value;

use super::{ConnectorKind, ConnectorSettings, TakeoverError, offsets::StoredOffset};

/// The spec's `start_position`; empty without an offset.
pub(super) fn position(
    kind: ConnectorKind,
    settings: &mut ConnectorSettings,
    offset: Option<&StoredOffset>,
) -> Result<String, TakeoverError> {
    let Some(offset) = offset else {
        settings.discard("slot.");
        settings.discard("plugin.name");
        return Ok(String::new());
    };
    if is_in_snapshot(offset) {
        return Err(TakeoverError(
            "the offset was stored during a snapshot, so rows are missing in the topics; let Debezium finish it and send one more change, or use --snapshot"
                .to_owned(),
        ));
    }
    match kind {
        ConnectorKind::Postgres => in_slot(settings, offset),
        ConnectorKind::Mysql | ConnectorKind::MariaDb => in_binary_log(settings, offset),
    }
}

fn is_in_snapshot(offset: &StoredOffset) -> bool {
    let is_set = |name: &str| match offset.get(name) {
        None | Some(Value::Null) => false,
        Some(Value::Bool(on)) => *on,
        Some(value) => !matches!(value.as_str(), Some("false" | "" | "[]")),
    };
    is_set("incremental_snapshot_collections")
        || (is_set("snapshot") && !is_set("snapshot_completed") && !is_set("last_snapshot_record"))
}

/// A member that is absent is `None`; one that is no number is an error.
fn number(offset: &StoredOffset, name: &str) -> Result<Option<u64>, TakeoverError> {
    let read = |value: &Value| {
        let number = value.as_u64().or_else(|| value.as_str()?.parse().ok());
        number.ok_or_else(|| TakeoverError(format!("`{name}` of the offset is not a whole number")))
    };
    offset
        .get(name)
        .filter(|value| !value.is_null())
        .map(read)
        .transpose()
}

/// `pos` is where the last transaction began; `event` and `row`, which count what was sent of it, are not used.
fn in_binary_log(settings: &mut ConnectorSettings, offset: &StoredOffset) -> Result<String, TakeoverError> {
    let file = offset.get("file").and_then(Value::as_str);
    let (file, at) = file.zip(number(offset, "pos")?).ok_or_else(|| {
        TakeoverError("the offset lacks `file` or `pos`, so it is not one of MySQL or MariaDB".to_owned())
    })?;
    let mut position = format!("resume={file}:{at}");
    // With these settings the set lacks some servers' transactions.
    let is_partial = !settings.names("gtid.source.includes").is_empty()
        || !settings.names("gtid.source.excludes").is_empty();
    let gtids = offset.get("gtids").and_then(Value::as_str).unwrap_or_default();
    let gtids: String = gtids.split_whitespace().collect();
    if !gtids.is_empty() && !is_partial {
        position.push_str(" gtids=");
        position.push_str(&latest_by_domain(&gtids).unwrap_or(gtids));
    }
    Ok(position)
}

/// Debezium keeps a GTID of MariaDB for each server, and a position has one for each domain. `None`: they are MySQL's.
fn latest_by_domain(gtids: &str) -> Option<String> {
    let mut latest: BTreeMap<u64, (u64, u64)> = BTreeMap::new();
    for gtid in gtids.split(',') {
        let numbers: Vec<u64> = gtid
            .split('-')
            .map(|part| part.parse::<u64>().ok())
            .collect::<Option<_>>()?;
        let [domain, server, sequence] = <[u64; 3]>::try_from(numbers).ok()?;
        let entry = latest.entry(domain).or_default();
        *entry = (*entry).max((sequence, server));
    }
    let texts: Vec<String> = latest
        .iter()
        .map(|(domain, (sequence, server))| format!("{domain}-{server}-{sequence}"))
        .collect();
    Some(texts.join(","))
}

/// `lsn_commit` is the end of the last transaction that was sent as a whole. `lsn` is a change's, which orders no transactions.
fn in_slot(settings: &mut ConnectorSettings, offset: &StoredOffset) -> Result<String, TakeoverError> {
    if number(offset, "lsn")?.is_none() {
        return Err(TakeoverError(
            "the offset lacks `lsn`, so it is not one of PostgreSQL".to_owned(),
        ));
    }
    if settings.flag("slot.drop.on.stop")? == Some(true) {
        return Err(TakeoverError(
            "with `slot.drop.on.stop` the slot and its changes are gone once Debezium stops; use --snapshot"
                .to_owned(),
        ));
    }
    if settings.take("plugin.name")?.as_deref() != Some("pgoutput") {
        settings.differs(
            "plugin.name",
            "the slot is read with pgoutput, which shows no change from before the publication existed: create the publication while Debezium runs, and take the offset after it has sent two later transactions",
        );
    }
    let slot = settings
        .take("slot.name")?
        .unwrap_or_else(|| "debezium".to_owned());
    let publication = settings
        .take("publication.name")?
        .unwrap_or_else(|| "dbz_publication".to_owned());
    let mut position = format!("slot={slot} publication={publication}");
    // Before the first commit, the slot's own position is the one.
    if let Some(lsn) = number(offset, "lsn_commit")? {
        position.push_str(&format!(" lsn={:X}/{:X}", lsn >> 32, lsn & 0xffff_ffff));
    }
    Ok(position)
}
