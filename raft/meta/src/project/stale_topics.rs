//! Records the tables whose message topics may be out of sync with the source.

use std::collections::BTreeSet;

use oms_proto::{
    meta::{ProjectRecord, ReportStaleTopics},
    v1::{ObjectName, ProjectSpec, StaleTopic},
};
use oms_types::ComponentKind;

use crate::{
    project::bump,
    state::{CommandResult, MetaState},
};

/// The command that makes the topics of these tables equal to the source again. Only Kafka's topics can be read back for a repair.
pub fn stale_topic_command(spec: &ProjectSpec, tables: &[String], needs_new_topic: bool) -> String {
    let option = if needs_new_topic { " --delete-topic" } else { "" };
    let verb = if spec.kafka.is_some() && !needs_new_topic {
        "repair"
    } else {
        "rebuild"
    };
    let words = tables
        .iter()
        .map(|table| format!(" --table {}", shell_word(table)));
    format!(
        "omsnode project {verb} {}{}{option}",
        shell_word(&spec.name),
        words.collect::<String>()
    )
}

fn shell_word(text: &str) -> String {
    if text
        .chars()
        .all(|character| character.is_alphanumeric() || "._-".contains(character))
    {
        text.to_owned()
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}

impl MetaState {
    pub(crate) fn report_stale_topics(&mut self, now: i64, command: &ReportStaleTopics) -> CommandResult {
        let record = self.owned_project(&command.project, ComponentKind::IncrSync, command.epoch)?;
        if let Some(project) = record.public.as_mut() {
            project.stale_topics.retain(|stale| {
                stale
                    .table
                    .as_ref()
                    .is_some_and(|table| !command.corrected.contains(table))
            });
        }
        add(record, command.stale.clone(), now);
        bump(record, now)
    }
}

/// Lists all tables of a project.
pub(crate) fn add_all(record: &mut ProjectRecord, reason: &str, now: i64) {
    let sources = record
        .selection
        .iter()
        .filter_map(|object| object.source.as_ref());
    let stale = sources.map(|name| StaleTopic {
        table: Some(ObjectName {
            database: name.database.clone(),
            table: name.table.clone(),
        }),
        reason: reason.to_owned(),
        ..StaleTopic::default()
    });
    let stale = stale.collect();
    add(record, stale, now);
}

fn add(record: &mut ProjectRecord, stale: Vec<StaleTopic>, now: i64) {
    if let Some(project) = record.public.as_mut() {
        let dated = stale.into_iter().map(|topic| StaleTopic {
            since_ms: now,
            ..topic
        });
        project.stale_topics.extend(dated);
    }
    keep_selected(record);
}

/// Keeps the first entry of each selected table, which bounds the list.
pub(crate) fn keep_selected(record: &mut ProjectRecord) {
    let Some(project) = record
        .public
        .as_mut()
        .filter(|project| !project.stale_topics.is_empty())
    else {
        return;
    };
    let tables = record
        .selection
        .iter()
        .filter(|object| !object.view && !object.gone);
    let mut unlisted: BTreeSet<(String, String)> = tables
        .filter_map(|object| object.source.as_ref())
        .map(|name| (name.database.clone(), name.table.clone()))
        .collect();
    project.stale_topics.retain(|stale| {
        let name = stale.table.clone().unwrap_or_default();
        unlisted.remove(&(name.database, name.table))
    });
}

#[cfg(test)]
mod tests {
    use oms_proto::{
        meta::{QualifiedName, SelectedObject},
        v1::{KafkaOptions, Project},
    };

    use super::*;

    #[test]
    fn a_selected_table_is_listed_once_with_its_first_cause() {
        let object = |table: &str, view| SelectedObject {
            source: Some(QualifiedName {
                database: "d".into(),
                table: table.into(),
            }),
            view,
            ..Default::default()
        };
        let mut record = ProjectRecord {
            public: Some(Project::default()),
            selection: vec![object("a", false), object("b", false), object("v", true)],
            ..Default::default()
        };
        add_all(&mut record, "first", 1);
        add_all(&mut record, "second", 2);
        record.selection[0].gone = true;
        keep_selected(&mut record);
        let listed = record.public.unwrap().stale_topics;
        assert_eq!(listed.len(), 1);
        assert_eq!(listed[0].table.as_ref().unwrap().table, "b");
        assert_eq!((listed[0].reason.as_str(), listed[0].since_ms), ("first", 1));
    }

    #[test]
    fn the_command_fits_the_queue_and_quotes_names() {
        let mut spec = ProjectSpec {
            name: "p".into(),
            ..Default::default()
        };
        let tables = ["d.a".to_owned(), "d.a$'b".to_owned()];
        assert_eq!(
            stale_topic_command(&spec, &tables, false),
            r"omsnode project rebuild p --table d.a --table 'd.a$'\''b'"
        );
        spec.kafka = Some(KafkaOptions::default());
        assert_eq!(
            stale_topic_command(&spec, &tables[..1], false),
            "omsnode project repair p --table d.a"
        );
    }
}
