//! Derives and checks the settings of Debezium's flat messages.

use oms_codec::{AddedMember, DeleteMode, FlatSettings};
use oms_proto::v1::{DebeziumOptions, DeleteHandling, FlattenOptions};

/// The most added fields or headers, and the longest name of one.
const MAX_ADDED: usize = 32;
const MAX_NAME_LEN: usize = 128;

/// The members of a list; `None` for one that is wrong.
fn members(prefix: &str, list: &[String]) -> Vec<Option<AddedMember>> {
    let prefix = match prefix {
        "" => "__",
        "none" => "",
        other => other,
    };
    let member =
        |text: &String| AddedMember::parse(prefix, text).filter(|added| added.name.len() <= MAX_NAME_LEN);
    list.iter().map(member).collect()
}

pub(super) fn flat_settings(options: &DebeziumOptions) -> Option<FlatSettings> {
    let flatten = options.flatten.as_ref().filter(|flatten| flatten.enabled)?;
    let valid = |prefix: &str, list: &[String]| -> Vec<AddedMember> {
        members(prefix, list).into_iter().flatten().collect()
    };
    Some(FlatSettings {
        deletes: match flatten.deletes() {
            DeleteHandling::Unspecified | DeleteHandling::Tombstone => DeleteMode::Tombstone,
            DeleteHandling::Drop => DeleteMode::Drop,
            DeleteHandling::Rewrite => DeleteMode::Rewrite,
            DeleteHandling::RewriteWithTombstone => DeleteMode::RewriteWithTombstone,
            DeleteHandling::DeleteToTombstone => DeleteMode::DeleteToTombstone,
        },
        fields: valid(&flatten.fields_prefix, &flatten.add_fields),
        headers: valid(&flatten.headers_prefix, &flatten.add_headers),
    })
}

/// Lists the problems with `kafka.debezium.flatten`.
pub(super) fn flatten_problems(options: &DebeziumOptions) -> Vec<String> {
    let mut problems = Vec::new();
    let mut problem = |text: &str| problems.push(format!("kafka.debezium.{text}"));
    let flatten = options.flatten.clone().unwrap_or_default();
    if !flatten.enabled && flatten != FlattenOptions::default() {
        problem("flatten: counts only with `enabled: true`");
    }
    if flatten.enabled && options.send_truncates {
        problem("send_truncates: flat messages have no truncate event; leave it out");
    }
    if DeleteHandling::try_from(flatten.deletes).is_err() {
        problem("flatten.deletes: a mode of no known number");
    }
    for (key, prefix, list) in [
        ("add_fields", &flatten.fields_prefix, &flatten.add_fields),
        ("add_headers", &flatten.headers_prefix, &flatten.add_headers),
    ] {
        if list.len() > MAX_ADDED {
            problem(&format!("flatten.{key}: has at most {MAX_ADDED} entries"));
        }
        for (text, _) in list
            .iter()
            .zip(members(prefix, list))
            .filter(|(_, added)| added.is_none())
        {
            problem(&format!(
                "flatten.{key}: `{text}` is not a member of the envelope, such as `op`, `source.ts_ms` or `table:NAME`, with a name of up to {MAX_NAME_LEN} bytes"
            ));
        }
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefixes_are_applied_and_unknown_members_are_named() {
        let options = DebeziumOptions {
            flatten: Some(FlattenOptions {
                enabled: true,
                add_fields: vec!["source.lsn".to_owned(), "tabel".to_owned()],
                add_headers: vec!["op:kind".to_owned()],
                headers_prefix: "none".to_owned(),
                ..Default::default()
            }),
            ..Default::default()
        };
        let flat = flat_settings(&options).unwrap();
        assert_eq!(flat.fields[0].name, "__source_lsn");
        assert_eq!(flat.headers[0].name, "kind");
        let problems = flatten_problems(&options);
        assert!(
            problems.len() == 1 && problems[0].contains("`tabel`"),
            "{problems:?}"
        );
    }
}
