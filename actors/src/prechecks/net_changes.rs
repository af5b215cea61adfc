//! Checks that a queue gets every version of a row, unless its user has asked for net changes.

use oms_connector::{DataSource, RedoLogProbe};
use oms_core::{Failure, PrecheckItem, PrecheckKey, PrecheckSide, codes};
use oms_plan::refuses_net_changes;
use oms_proto::v1::ProjectSpec;

use super::redo_log;

pub(crate) const KEY: PrecheckKey = PrecheckKey::MqNetChanges;

/// The item `MQ_NET_CHANGES` of a stream. `None` if its source never gives net changes.
pub(super) async fn item(spec: &ProjectSpec, source: &DataSource) -> Option<PrecheckItem> {
    let capabilities = source.capabilities();
    if !capabilities.net_changes {
        return None;
    }
    if !refuses_net_changes(spec, &source.record) {
        let message = "net changes are accepted, so the queue may not get every version of a row";
        return Some(PrecheckItem::passed(KEY, PrecheckSide::Source, message));
    }

    let log = redo_log::probe(source).await?;
    Some(log_item(
        &source.record.name,
        capabilities.has_only_net_changes(),
        log,
    ))
}

/// The item of a stream that needs this log. `polls`: its data source does not take the log's transactions.
fn log_item(name: &str, polls: bool, log: RedoLogProbe) -> PrecheckItem {
    let (cause, remedy) = match log {
        RedoLogProbe::Unreadable { reason, remedy, .. } => (reason, remedy),
        RedoLogProbe::Readable { .. } if polls => (
            "the data source polls, although the redo log can be read".to_owned(),
            "",
        ),
        RedoLogProbe::Readable { partial_images, .. } if !partial_images.is_empty() => {
            return partial_images_item(&partial_images);
        }
        RedoLogProbe::Readable { .. } => {
            let message = "the queue gets every version of a row from the redo log";
            return PrecheckItem::passed(KEY, PrecheckSide::Source, message);
        }
    };

    let message = format!(
        "the queue would get only net changes, without short-lived rows and intermediate versions: {cause}"
    );
    let update = format!("omsnode datasource update {name} --capture");
    let switch = match polls {
        true => format!("Run `{update} redo` to use the log."),
        false => String::new(),
    };
    let acceptance = format!("If net changes will do, run `{update} polling`.");
    let mut actions = vec![remedy, switch.as_str(), acceptance.as_str()];
    actions.retain(|action| !action.is_empty());

    let failure = Failure::new(codes::message::LOSS_NOT_ACCEPTED, message);
    PrecheckItem::failed(KEY, PrecheckSide::Source, &failure, &actions.join(" ")).skippable()
}

/// The item of a stream whose log lacks values under these settings, each with the assignment that ends that.
fn partial_images_item(settings: &[(String, &str)]) -> PrecheckItem {
    let findings: Vec<&str> = settings.iter().map(|(finding, _)| finding.as_str()).collect();
    let message = format!(
        "{}: the redo log lacks values, so the stream would stop at a large transaction, or at one that changes a row twice",
        findings.join(" and ")
    );

    let statements: Vec<String> = settings
        .iter()
        .map(|(_, assignment)| format!("`SET GLOBAL {assignment}`"))
        .collect();
    let action = format!(
        "Run {} at the source, and let the applications reconnect. If the net changes of such transactions will do, \
         add `MQ_NET_CHANGES` to `precheck.skip`.",
        statements.join(" and ")
    );

    let failure = Failure::new(codes::message::LOSS_NOT_ACCEPTED, message);
    PrecheckItem::failed(KEY, PrecheckSide::Source, &failure, &action).skippable()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use oms_core::PrecheckStatus;

    use super::*;

    #[test]
    fn a_stream_passes_only_if_its_data_source_reads_a_readable_log() {
        let open = RedoLogProbe::Readable {
            is_proven: false,
            took: Duration::ZERO,
            reach: String::new(),
            partial_images: Vec::new(),
        };
        let closed = RedoLogProbe::Unreadable {
            reason: "it is closed".to_owned(),
            remedy: "Open it.",
            is_timeout: false,
        };

        assert_eq!(log_item("ob", false, open.clone()).status, PrecheckStatus::Passed);
        for (polls, log) in [(true, open), (true, closed.clone()), (false, closed)] {
            let item = log_item("ob", polls, log);
            assert_eq!(item.status, PrecheckStatus::Failed);
            assert_eq!(item.action.contains("update ob --capture redo"), polls);
            assert!(item.action.contains("update ob --capture polling"));
        }
    }

    #[test]
    fn a_log_with_partial_images_is_refused_with_the_statement_that_repairs_it() {
        let setting = "binlog_row_image is MINIMAL";
        let log = RedoLogProbe::Readable {
            is_proven: false,
            took: Duration::ZERO,
            reach: String::new(),
            partial_images: vec![(setting.to_owned(), "binlog_row_image = 'FULL'")],
        };

        let item = log_item("ob", false, log);
        assert_eq!(item.status, PrecheckStatus::Failed);
        assert!(item.message.contains(setting));
        assert!(item.action.contains("`SET GLOBAL binlog_row_image = 'FULL'`"));
    }
}
