//! Alerting: the leader evaluates conditions, stores alerts in the metadata and sends them to notification channels.

mod channel;
mod conditions;
mod dispatcher;
mod evaluator;
mod retained_logs;

pub(crate) use channel::NotificationChannel;
pub(crate) use dispatcher::dispatch;
pub(crate) use evaluator::evaluate;
