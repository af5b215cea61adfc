//! Users' access, trust between nodes, and stored secrets.

pub(crate) mod access;
pub(crate) mod secrets;
pub(crate) mod tls_pins;
pub(crate) mod trust;
