//! Derives a health finding for tables whose message topics may be out of sync with the source.

use oms_core::listed;
use oms_meta::stale_topic_command;
use oms_proto::v1::Project;

use super::finding::{Finding, FindingCause, listed_zh};

/// Tables that the command in a summary names.
const MAX_NAMED_TABLES: usize = 10;

pub(crate) fn finding(project: &Project) -> Option<Finding> {
    let since_ms = project.stale_topics.iter().map(|stale| stale.since_ms).min()?;
    // One command serves one kind, and a repair would not help those that need a new topic.
    let needs_new_topic = project.stale_topics.iter().any(|stale| stale.needs_new_topic);
    let tables = project
        .stale_topics
        .iter()
        .filter(|stale| stale.needs_new_topic == needs_new_topic)
        .filter_map(|stale| stale.table.as_ref());
    let names: Vec<String> = tables
        .map(|name| format!("{}.{}", name.database, name.table))
        .collect();
    let command = stale_topic_command(
        project.spec.as_ref()?,
        names.get(..MAX_NAMED_TABLES).unwrap_or(&names),
        needs_new_topic,
    );
    Some(Finding::new(
        FindingCause::TopicsStale,
        since_ms,
        format!(
            "The topics of these tables are stale: {}. Run `{command}`.",
            listed(&names)
        ),
        format!(
            "以下表的 Topic 已与源端不一致：{}。请运行 `{command}`。",
            listed_zh(&names)
        ),
    ))
}
