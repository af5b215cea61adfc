//! The start options of a test server.

use std::collections::BTreeMap;

/// The purpose of a server, which decides whether it writes a binlog.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Binlog on, row format, full images, a server id.
    Source,
    /// Binlog off, `local_infile` on.
    Destination,
}

/// Settings of one server. Begin with [`ServerOptions::source`] or [`ServerOptions::destination`].
#[derive(Debug, Clone)]
pub struct ServerOptions {
    pub(crate) role: Role,
    pub(crate) gtid: bool,
    pub(crate) binlog: bool,
    pub(crate) durable: bool,
    pub(crate) rpc_service: bool,
    pub(crate) variables: BTreeMap<String, Option<String>>,
}

impl ServerOptions {
    /// A source: binlog in row format with full images; GTID on where it can be chosen.
    pub fn source() -> Self {
        Self {
            role: Role::Source,
            gtid: true,
            binlog: true,
            durable: false,
            rpc_service: true,
            variables: BTreeMap::new(),
        }
    }

    /// A destination: no binlog, `LOAD DATA LOCAL` allowed.
    pub fn destination() -> Self {
        Self {
            role: Role::Destination,
            gtid: false,
            binlog: false,
            durable: false,
            rpc_service: true,
            variables: BTreeMap::new(),
        }
    }

    /// MySQL's `gtid_mode`; MariaDB has its GTIDs always and seekdb none, both ignore this.
    pub fn gtid(mut self, on: bool) -> Self {
        self.gtid = on;
        self
    }

    /// Whether MySQL's `gtid_mode` is asked for.
    pub fn gives_gtids(&self) -> bool {
        self.gtid
    }

    /// Whether there is a binlog at all (seekdb has none and ignores this).
    pub fn binlog(mut self, on: bool) -> Self {
        self.binlog = on;
        self
    }

    /// Flush and sync at every commit. Off by default: an ended process loses nothing either way, only an ended machine
    /// does.
    pub fn durable(mut self, on: bool) -> Self {
        self.durable = on;
        self
    }

    /// Whether seekdb serves its redo log at [`Server::rpc_port`](super::Server::rpc_port), as it does by default.
    ///
    /// The service listens on all interfaces, which no parameter changes, and asks for no password.
    pub fn rpc_service(mut self, on: bool) -> Self {
        self.rpc_service = on;
        self
    }

    /// Sets a server variable (a parameter for seekdb), over the testbed's own choice. Underscores as in `SHOW VARIABLES`.
    pub fn set(mut self, variable: &str, value: &str) -> Self {
        self.variables
            .insert(variable.replace('-', "_"), Some(value.to_owned()));
        self
    }

    /// Adds an option that has no value, such as `skip_ssl`.
    pub fn flag(mut self, option: &str) -> Self {
        self.variables.insert(option.replace('-', "_"), None);
        self
    }

    /// The role.
    pub fn role(&self) -> Role {
        self.role
    }
}
