//! Parses the addresses of a data source's failover hosts and standby.

use std::{fmt, net::Ipv6Addr};

use oms_core::{Failure, codes};
use oms_proto::v1::Connection;

/// The limit on a data source's replicas, which are polled every few seconds.
const MAX_FAILOVER_HOSTS: usize = 8;

/// The host and port of a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// Host name or address.
    pub host: String,
    /// TCP port.
    pub port: u16,
}

impl Address {
    /// `host`, `host:port`, an IPv6 address, or `[address]:port`.
    fn parse(text: &str, usual_port: u32, field: &str) -> Result<Self, Failure> {
        let text = text.trim();
        let (host, port) = match text.rsplit_once(':') {
            Some(_) if text.parse::<Ipv6Addr>().is_ok() || text.ends_with(']') => (text, Some(usual_port)),
            Some((host, port)) => (host, port.parse().ok()),
            None => (text, Some(usual_port)),
        };
        let host = host
            .strip_prefix('[')
            .and_then(|h| h.strip_suffix(']'))
            .unwrap_or(host);
        let is_name = !host.is_empty() && host.chars().all(|c| c.is_alphanumeric() || "-._".contains(c));
        match port.and_then(|port| u16::try_from(port).ok()) {
            Some(port @ 1..) if is_name || host.parse::<Ipv6Addr>().is_ok() => Ok(Self {
                host: host.to_owned(),
                port,
            }),
            _ => Err(invalid(format!("{field}: {text:?} is not `host` or `host:port`"))),
        }
    }

    /// The connection's failover hosts.
    ///
    /// # Errors
    /// `OMS-API-0001` for an entry that is no address, and for too many.
    pub fn failover_hosts(connection: &Connection) -> Result<Vec<Self>, Failure> {
        let entries = connection
            .failover_hosts
            .split(',')
            .filter(|e| !e.trim().is_empty());
        if entries.clone().count() > MAX_FAILOVER_HOSTS {
            return Err(invalid(format!("failover_hosts: at most {MAX_FAILOVER_HOSTS}")));
        }
        entries
            .map(|entry| Self::parse(entry, connection.port, "failover_hosts"))
            .collect()
    }

    /// The connection's standby.
    ///
    /// # Errors
    /// `OMS-API-0001` when it is no address.
    pub fn standby(connection: &Connection) -> Result<Option<Self>, Failure> {
        let text = Some(connection.standby_host.trim()).filter(|text| !text.is_empty());
        text.map(|text| Self::parse(text, connection.port, "standby_host"))
            .transpose()
    }

    /// The connection in which this failover host has changed places with the host.
    ///
    /// # Errors
    /// `OMS-API-0001` for an entry that is no address.
    pub fn promoted(&self, connection: &Connection) -> Result<Connection, Failure> {
        let former = Self::parse(&connection.host, connection.port, "host")?;
        let mut others = Self::failover_hosts(connection)?;
        others.retain(|other| other != self && *other != former);
        others.push(former);
        let others: Vec<String> = others.iter().map(Self::to_string).collect();
        // All with their ports: the usual one changes.
        Ok(Connection {
            host: self.host.clone(),
            port: self.port.into(),
            failover_hosts: others.join(","),
            standby_host: Self::standby(connection)?
                .map(|a| a.to_string())
                .unwrap_or_default(),
            ..connection.clone()
        })
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.contains(':') {
            true => write!(f, "[{}]:{}", self.host, self.port),
            false => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

fn invalid(detail: String) -> Failure {
    Failure::new(codes::api::INVALID_ARGUMENT, detail)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_promoted_host_changes_places_and_no_port_changes() {
        let before = Connection {
            host: "a".into(),
            port: 3306,
            failover_hosts: "b:3307, c,::1,[::2]:7".into(),
            standby_host: "c".into(),
            ..Connection::default()
        };
        let after = Address::failover_hosts(&before).unwrap()[0]
            .promoted(&before)
            .unwrap();
        assert_eq!((after.host.as_str(), after.port), ("b", 3307));
        assert_eq!(after.failover_hosts, "c:3306,[::1]:3306,[::2]:7,a:3306");
        assert_eq!(after.standby_host, "c:3306");
    }

    #[test]
    fn what_is_no_address_is_refused() {
        for text in [
            "a:",
            ":1",
            "a:0",
            "a:65536",
            "a b",
            "a,b",
            "a:1:2",
            "[",
            "mysql://a",
        ] {
            assert!(Address::parse(text, 3306, "f").is_err(), "{text}");
        }
    }
}
