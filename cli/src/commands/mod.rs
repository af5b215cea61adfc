//! The commands, one module per noun.

pub(crate) mod admin;
pub(crate) mod alert;
pub(crate) mod api_key;
pub(crate) mod assess;
pub(crate) mod audit;
pub(crate) mod cluster;
pub(crate) mod component;
pub(crate) mod config;
pub(crate) mod datasource;
pub(crate) mod explain;
#[cfg(feature = "daemon")]
pub(crate) mod grants;
pub(crate) mod history;
#[cfg(feature = "daemon")]
pub(crate) mod join;
#[cfg(feature = "daemon")]
pub(crate) mod migrate;
pub(crate) mod node;
pub(crate) mod ocp;
pub(crate) mod parameter;
pub(crate) mod project;
#[cfg(feature = "daemon")]
pub(crate) mod start;
pub(crate) mod ticket;
pub(crate) mod token;
pub(crate) mod user;
