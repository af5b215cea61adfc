//! Finds the project's tables that an error, a statement or a verification is about.

use std::collections::BTreeSet;

use oms_core::TableName;
use oms_plan::table_name;
use oms_proto::{
    meta::{ProjectRecord, QualifiedName},
    v1::ErrorInfo,
};

/// Tables of one action. The others are offered after it.
pub(super) const MAX_TABLES: usize = 500;

/// The selected tables that have these names at the source. An empty table name stands for a whole database.
pub(super) fn selected(record: &ProjectRecord, names: &[QualifiedName]) -> Vec<TableName> {
    let wanted: BTreeSet<(&str, &str)> = names
        .iter()
        .map(|n| (n.database.as_str(), n.table.as_str()))
        .collect();
    let is_wanted = |name: &&QualifiedName| {
        wanted.contains(&(name.database.as_str(), name.table.as_str()))
            || wanted.contains(&(name.database.as_str(), ""))
    };
    let sources = record
        .selection
        .iter()
        .filter_map(|object| object.source.as_ref());
    sources
        .filter(is_wanted)
        .take(MAX_TABLES)
        .map(table_name)
        .collect()
}

/// The selected tables that an error names: by its fields, or else in its message, which may list several.
pub(super) fn of_error(record: &ProjectRecord, error: &ErrorInfo) -> Vec<TableName> {
    let fields = error.fields.iter().filter(|fields| !fields.table.is_empty());
    let in_fields: Vec<QualifiedName> = fields
        .map(|fields| QualifiedName {
            database: fields.database.clone(),
            table: fields.table.clone(),
        })
        .collect();
    let at_destination = error.code.starts_with("OMS-DST-");
    let find = |names: Vec<QualifiedName>| -> Vec<TableName> {
        let written = record.selection.iter().filter(|object| {
            at_destination
                && object
                    .destination
                    .as_ref()
                    .is_some_and(|name| names.contains(name))
        });
        let sources = written.filter_map(|object| object.source.as_ref());
        let found: Vec<TableName> = sources.take(MAX_TABLES).map(table_name).collect();
        if found.is_empty() {
            selected(record, &names)
        } else {
            found
        }
    };
    let found = find(in_fields);
    if found.is_empty() {
        find(quoted_names(&error.message))
    } else {
        found
    }
}

/// The tables in which the last verification found rows that differ.
pub(super) fn differing(record: &ProjectRecord) -> Vec<TableName> {
    let tables = record.verified_tables.iter();
    let incomplete = oms_core::codes::verify::TOPIC_INCOMPLETE;
    let differing = tables.filter(|t| {
        t.source_only + t.destination_only + t.mismatched > 0
            || t.error.as_ref().is_some_and(|e| e.code == incomplete.as_str())
    });
    differing
        .take(MAX_TABLES)
        .map(|t| TableName::new(&t.database, &t.table))
        .collect()
}

/// The names in a text that are written as [`TableName`] displays them.
pub(super) fn quoted_names(text: &str) -> Vec<QualifiedName> {
    let (mut names, mut rest) = (Vec::new(), text);
    while let Some((database, after)) = rest.split_once('`').and_then(|(_, open)| identifier(open)) {
        rest = after;
        if let Some((table, after)) = after.strip_prefix(".`").and_then(identifier) {
            rest = after;
            names.extend((!table.is_empty()).then_some(QualifiedName { database, table }));
        }
    }
    names
}

/// Splits the text after an opening backquote into the identifier and what follows its closing one.
fn identifier(mut text: &str) -> Option<(String, &str)> {
    let mut name = String::new();
    loop {
        let (part, rest) = text.split_once('`')?;
        name.push_str(part);
        match rest.strip_prefix('`') {
            Some(rest) => text = rest,
            None => return Some((name, rest)),
        }
        name.push('`');
    }
}

/// The tables whose topics the last verification could not compare. Only a rebuild gets past their messages.
pub(crate) fn not_comparable(record: &ProjectRecord) -> Vec<TableName> {
    verified_with(record, oms_core::codes::verify::TOPIC_NOT_COMPARABLE.as_str())
}

/// The tables whose topics have rows under former keys, by the last verification or a report.
pub(super) fn with_former_keys(record: &ProjectRecord) -> Vec<TableName> {
    let stale = record.public.iter().flat_map(|project| &project.stale_topics);
    let reported = stale
        .filter(|stale| stale.needs_new_topic)
        .filter_map(|stale| stale.table.as_ref())
        .map(|name| TableName::new(&name.database, &name.table));
    let verified = verified_with(record, oms_core::codes::verify::TOPIC_HAS_FORMER_KEYS.as_str());

    let all: BTreeSet<TableName> = reported.chain(verified).collect();
    all.into_iter().take(MAX_TABLES).collect()
}

fn verified_with(record: &ProjectRecord, code: &str) -> Vec<TableName> {
    let tables = record
        .verified_tables
        .iter()
        .filter(|t| t.error.as_ref().is_some_and(|e| e.code == code));
    tables
        .take(MAX_TABLES)
        .map(|t| TableName::new(&t.database, &t.table))
        .collect()
}
