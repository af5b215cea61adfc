//! Alerts: the leader finds what is wrong, keeps it in the metadata, and sends it to the channels.

mod channel;
mod conditions;
mod dispatcher;
mod evaluator;

pub(crate) use channel::Channel;
pub(crate) use dispatcher::dispatch;
pub(crate) use evaluator::evaluate;
