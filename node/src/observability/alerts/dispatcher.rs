//! The leader's loop that sends alerts. Deliveries are recorded in the metadata, so a new leader resumes from there.

use std::{collections::BTreeMap, time::Duration};

use oms_meta::{MetaState, operation};
use oms_proto::{
    meta::{AlertChannelRecord, NoteDeliveries, change_operations::Change},
    v1::{Alert, AlertChannel, AlertState},
};
use tokio::time::{Instant, sleep};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use super::NotificationChannel;
use crate::api::Backend;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The interval between messages to one channel: DingTalk blocks a robot that sends more than 20 a minute.
const MIN_SEND_INTERVAL: Duration = Duration::from_secs(4);
/// The pause after a message that was not delivered.
const RETRY_DELAY: Duration = Duration::from_secs(20);
/// Alerts of one message.
const MAX_ALERTS_PER_MESSAGE: usize = 20;
/// An alert that resolved so long ago is no longer sent.
const STALE_MS: i64 = 86_400_000;

/// Runs until cancelled. Each channel has at most one message under way, in a task of its own, so a dead one holds up nothing else.
pub(crate) async fn dispatch(backend: Backend, cancel: CancellationToken) {
    let mut sending: BTreeMap<String, AbortOnDropHandle<()>> = BTreeMap::new();
    while cancel.run_until_cancelled(sleep(POLL_INTERVAL)).await.is_some() {
        sending.retain(|_, task| !task.is_finished());
        let Some(state) = backend
            .metadata
            .state()
            .ok()
            .filter(|_| backend.liveness.time_as_leader(Instant::now()).is_some())
        else {
            continue;
        };
        for (record, channel) in state
            .alert_channels()
            .filter_map(|record| Some((record, record.public.as_ref()?)))
        {
            let alerts = due_alerts(&state, channel, backend.metadata.now_ms());
            if !alerts.is_empty() && !sending.contains_key(&channel.name) {
                sending.insert(
                    channel.name.clone(),
                    AbortOnDropHandle::new(tokio::spawn(send(backend.clone(), record.clone(), alerts))),
                );
            }
        }
    }
}

/// The alerts due for a channel, the longest waiting first; each with the time after which it is stale unless it is
/// sent again.
fn due_alerts(state: &MetaState, channel: &AlertChannel, now_ms: i64) -> Vec<(Alert, i64)> {
    let mut due = Vec::new();
    for alert in state.alerts() {
        let repeat_ms = state
            .alert_thresholds(alert.level())
            .map_or(0, |thresholds| thresholds.repeat_ms);
        let last = alert
            .deliveries
            .iter()
            .find(|delivery| delivery.channel == channel.name);
        let told = last.filter(|last| last.error.is_empty() && last.state == alert.state);
        let is_due = match (alert.state(), told) {
            (AlertState::Firing, _) if now_ms < alert.silenced_until_ms => false,
            (AlertState::Firing, told) => {
                told.is_none_or(|told| now_ms >= told.at_ms.saturating_add_unsigned(repeat_ms))
            }
            (_, Some(_)) => false,
            (_, None) => {
                now_ms - alert.resolved_at_ms < STALE_MS
                    && (last.is_some() || alert.resolved_at_ms >= channel.created_at_ms)
            }
        };
        if is_due {
            due.push((
                told.map_or(0, |told| told.at_ms),
                alert,
                now_ms.saturating_add_unsigned(4 * repeat_ms),
            ));
        }
    }
    due.sort_by_key(|(told_ms, ..)| *told_ms);
    due.into_iter()
        .take(MAX_ALERTS_PER_MESSAGE)
        .map(|(_, alert, stale_ms)| (alert.clone(), stale_ms))
        .collect()
}

async fn send(backend: Backend, record: AlertChannelRecord, alerts: Vec<(Alert, i64)>) {
    let channel = record
        .public
        .as_ref()
        .map(|channel| channel.name.clone())
        .unwrap_or_default();
    let sent = async {
        NotificationChannel::open(&record, &backend.vault)?
            .send(&backend.cluster_id, &alerts, backend.metadata.now_ms())
            .await
    }
    .await;
    let error = sent.err().map(|failure| failure.text()).unwrap_or_default();
    let pause = if error.is_empty() {
        MIN_SEND_INTERVAL
    } else {
        RETRY_DELAY
    };
    if !error.is_empty() {
        tracing::warn!(channel, "alerts were not delivered: {error}");
    }
    let ids = |state: AlertState| {
        alerts
            .iter()
            .filter(|(alert, _)| alert.state() == state)
            .map(|(alert, _)| alert.id)
            .collect()
    };
    let note = NoteDeliveries {
        channel,
        firing: ids(AlertState::Firing),
        resolved: ids(AlertState::Resolved),
        error,
    };
    if let Err(failure) = backend
        .metadata
        .propose(operation(Change::NoteDeliveries(note)))
        .await
    {
        tracing::debug!("alerts will be sent again: {failure}");
    }
    sleep(pause).await;
}

#[cfg(test)]
mod tests {
    use oms_meta::command;
    use oms_proto::{meta::AlertRecord, v1::SilenceAlertRequest};

    use super::*;

    #[test]
    fn an_alert_is_sent_suppressed_repeated_and_resolved() {
        let mut state = MetaState::default();
        let channel = AlertChannel {
            name: "c".into(),
            ..Default::default()
        };
        let mut after = |change: Option<Change>, now_ms: i64| {
            change
                .into_iter()
                .for_each(|change| drop(state.apply_bytes(&command(now_ms, operation(change)))));
            due_alerts(&state, &channel, now_ms)
                .iter()
                .map(|(alert, _)| alert.state().name())
                .collect::<String>()
        };
        let noted = |firing: &[u64], resolved: &[u64], error: &str| {
            Some(Change::NoteDeliveries(NoteDeliveries {
                channel: "c".into(),
                firing: firing.into(),
                resolved: resolved.into(),
                error: error.into(),
            }))
        };
        assert_eq!(
            after(
                Some(Change::PutAlertChannel(AlertChannelRecord {
                    public: Some(channel.clone()),
                    ..Default::default()
                })),
                0
            ),
            ""
        );
        assert_eq!(
            after(Some(Change::FireAlert(AlertRecord::default())), 1),
            "firing"
        );
        assert_eq!(after(noted(&[1], &[], "refused"), 2), "firing");
        assert_eq!(after(noted(&[1], &[], ""), 3), "");
        assert_eq!(after(None, 180_002), "");
        assert_eq!(after(None, 180_003), "firing");
        let silence = |seconds| Some(Change::SilenceAlert(SilenceAlertRequest { id: 1, seconds }));
        assert_eq!(after(silence(60), 180_003), "");
        assert_eq!(after(None, 240_003), "firing");
        assert_eq!(after(silence(0), 180_003), "firing");
        assert_eq!(after(silence(u64::MAX), 180_003), "firing");
        assert_eq!(after(Some(Change::ResolveAlert(1)), 180_004), "resolved");
        assert_eq!(after(noted(&[], &[1], ""), 180_005), "");
        assert_eq!(after(None, 999_000), "");
    }
}
