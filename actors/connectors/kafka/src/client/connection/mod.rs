//! Connects to brokers, schema registries and token endpoints.

pub(super) mod clients;
pub(super) mod connect;
pub(super) mod failure;
mod http;
pub(super) mod native;
pub(super) mod oauth;
pub(super) mod probe;
pub(super) mod registry;
