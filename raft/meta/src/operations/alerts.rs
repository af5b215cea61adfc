//! Stores alerts and their notification channels.

use std::sync::Arc;

use oms_proto::{
    meta::{AlertChannelRecord, AlertMessage, AlertRecord, NoteDeliveries, UpdateAlerts},
    v1::{Alert, AlertChannel, AlertDelivery, AlertState},
};
use oms_types::codes;

use super::{Parameter, shortened};
use crate::state::{CommandResult, MetaState, refuse};

/// Resolved alerts. Firing ones are bounded by projects and nodes.
const MAX_RESOLVED_ALERTS: usize = 2_000;
const MAX_CHANNELS: usize = 32;
const MAX_SILENCE_SECONDS: u64 = 30 * 86_400;

fn fires(record: &AlertRecord) -> bool {
    record
        .public
        .as_ref()
        .is_some_and(|alert| alert.state() == AlertState::Firing)
}

impl MetaState {
    /// Alerts, the oldest first.
    pub fn alerts(&self) -> impl DoubleEndedIterator<Item = &Alert> {
        self.operations
            .alerts
            .iter()
            .filter_map(|record| record.public.as_ref())
    }

    /// The key and the id of each alert that fires.
    pub fn firing_alerts(&self) -> impl Iterator<Item = (&str, u64)> {
        let firing = self.operations.alerts.iter().filter(|record| fires(record));
        firing.filter_map(|record| Some((record.key.as_str(), record.public.as_ref()?.id)))
    }

    /// The alert with this key, if it fires.
    pub fn firing_alert(&self, key: &str) -> Option<&Alert> {
        let mut records = self.operations.alerts.iter().rev();
        records
            .find(|record| record.key == key && fires(record))?
            .public
            .as_ref()
    }

    /// The update that gives the firing alert with this key this message; `None` if it has it.
    pub fn alert_update(&self, key: &str, message: &str) -> Option<AlertMessage> {
        let alert = self.firing_alert(key)?;
        let message = shortened(message);
        (alert.message != message).then_some(AlertMessage {
            id: alert.id,
            message,
        })
    }

    /// Channels by name.
    pub fn alert_channels(&self) -> impl Iterator<Item = &AlertChannelRecord> {
        self.operations.alert_channels.values()
    }

    pub(super) fn put_alert_channel(&mut self, now: i64, record: &AlertChannelRecord) -> CommandResult {
        let channel = AlertChannel {
            created_at_ms: now,
            ..record.public.clone().unwrap_or_default()
        };
        let name = channel.name.clone();
        let channels = &mut self.operations.alert_channels;
        if !(1..=50).contains(&name.chars().count()) || name.contains(char::is_control) {
            return refuse(
                codes::api::INVALID_ARGUMENT,
                "a channel's name has 1 to 50 characters",
            );
        }
        if channels.len() >= MAX_CHANNELS && !channels.contains_key(&name) {
            return refuse(codes::api::QUOTA, format!("there are {MAX_CHANNELS} channels"));
        }
        Arc::make_mut(channels).insert(
            name,
            AlertChannelRecord {
                public: Some(channel),
                ..record.clone()
            },
        );
        Ok(0)
    }

    pub(super) fn delete_alert_channel(&mut self, name: &str) -> CommandResult {
        if Arc::make_mut(&mut self.operations.alert_channels)
            .remove(name)
            .is_none()
        {
            return refuse(
                codes::api::NOT_FOUND,
                format!("alert channel {name:?} does not exist"),
            );
        }
        self.change_alerts(
            |alert| alert.deliveries.iter().any(|delivery| delivery.channel == name),
            |alert| alert.deliveries.retain(|delivery| delivery.channel != name),
        );
        Ok(0)
    }

    pub(super) fn fire_alert(&mut self, now: i64, record: &AlertRecord) -> CommandResult {
        if let Some((_, id)) = self.firing_alerts().find(|(key, _)| *key == record.key) {
            return Ok(id);
        }

        let id = self.operations.last_alert_id.saturating_add(1);
        let kept_from = self.kept_from(now, Parameter::AlertDays);
        let given = record.public.clone().unwrap_or_default();
        let alert = Alert {
            id,
            state: AlertState::Firing as i32,
            fired_at_ms: now,
            message: shortened(&given.message),
            ..given
        };
        self.operations.last_alert_id = id;

        let alerts = Arc::make_mut(&mut self.operations.alerts);
        let mut resolved = alerts.iter().filter(|record| !fires(record)).count();
        alerts.retain(|record| {
            let is_dropped = !fires(record)
                && (resolved >= MAX_RESOLVED_ALERTS
                    || record
                        .public
                        .as_ref()
                        .is_none_or(|alert| alert.resolved_at_ms < kept_from));
            resolved -= usize::from(is_dropped);
            !is_dropped
        });

        alerts.push(Arc::new(AlertRecord {
            public: Some(alert),
            key: record.key.clone(),
        }));
        Ok(id)
    }

    pub(super) fn resolve_alert(&mut self, now: i64, id: u64) -> CommandResult {
        self.change_alerts(
            |alert| alert.id == id && alert.state() == AlertState::Firing,
            |alert| (alert.state, alert.resolved_at_ms) = (AlertState::Resolved as i32, now),
        );
        Ok(id)
    }

    pub(super) fn silence_alert(&mut self, now: i64, id: u64, seconds: u64) -> CommandResult {
        if seconds > MAX_SILENCE_SECONDS {
            return refuse(
                codes::api::INVALID_ARGUMENT,
                "an alert is silenced for at most 30 days",
            );
        }
        if !self.firing_alerts().any(|(_, firing)| firing == id) {
            return refuse(codes::api::WRONG_STATE, format!("alert {id} does not fire"));
        }
        let until_ms = match seconds {
            0 => 0,
            _ => now.saturating_add_unsigned(seconds * 1_000),
        };
        self.change_alerts(|alert| alert.id == id, |alert| alert.silenced_until_ms = until_ms);
        Ok(id)
    }

    pub(super) fn update_alerts(&mut self, command: &UpdateAlerts) -> CommandResult {
        for update in &command.messages {
            self.change_alerts(
                |alert| alert.id == update.id && alert.state() == AlertState::Firing,
                |alert| alert.message = shortened(&update.message),
            );
        }
        Ok(0)
    }

    pub(super) fn note_deliveries(&mut self, now: i64, command: &NoteDeliveries) -> CommandResult {
        if !self.operations.alert_channels.contains_key(&command.channel) {
            return refuse(
                codes::api::NOT_FOUND,
                format!("alert channel {:?} does not exist", command.channel),
            );
        }
        for (ids, state) in [
            (&command.firing, AlertState::Firing),
            (&command.resolved, AlertState::Resolved),
        ] {
            self.change_alerts(
                |alert| ids.contains(&alert.id),
                |alert| {
                    alert
                        .deliveries
                        .retain(|delivery| delivery.channel != command.channel);
                    alert.deliveries.push(AlertDelivery {
                        channel: command.channel.clone(),
                        state: state as i32,
                        at_ms: now,
                        error: shortened(&command.error),
                    });
                },
            );
        }
        Ok(0)
    }

    fn change_alerts(&mut self, is_meant: impl Fn(&Alert) -> bool, change: impl Fn(&mut Alert)) {
        for record in Arc::make_mut(&mut self.operations.alerts) {
            if record.public.as_ref().is_some_and(&is_meant) {
                change(Arc::make_mut(record).public.get_or_insert_default());
            }
        }
    }
}
