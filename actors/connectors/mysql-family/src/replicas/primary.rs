//! Finds the primary among a source's servers.

use std::time::Duration;

use futures::future::join_all;
use oms_core::{Failure, codes};
use tokio::time::timeout;

use crate::connection::{Endpoint, Side, connect, failure, variables};

/// How long a server may take to answer.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// How long several servers may seem writable. A member that leaves its Group Replication does so for about two seconds.
const ELECTION_SECONDS: u32 = 8;

/// A server's identity, and whether it accepts writes.
#[derive(Debug)]
struct ServerRole {
    /// Equal under all of the server's addresses.
    identity: [Option<String>; 3],
    writable: bool,
}

/// The server among `others` that has replaced `current`: it is the only writable server, and `current` is read-only or
/// cannot be reached. `None` also while no server is writable.
///
/// # Errors
/// `OMS-SRC-0030` when several are writable.
pub async fn find_primary<'a>(
    current: &'a Endpoint,
    others: &'a [Endpoint],
) -> Result<Option<&'a Endpoint>, Failure> {
    if others.is_empty() {
        return Ok(None);
    }
    let all: Vec<&Endpoint> = std::iter::once(current).chain(others).collect();
    let look = || async { choose(&all, &join_all(all.iter().map(|server| role(server))).await) };
    for _ in 0..ELECTION_SECONDS {
        match look().await {
            Err(_) => tokio::time::sleep(Duration::from_secs(1)).await,
            found => return found,
        }
    }
    look().await
}

fn choose<'a>(
    all: &[&'a Endpoint],
    roles: &[Result<ServerRole, Failure>],
) -> Result<Option<&'a Endpoint>, Failure> {
    let mut writable: Vec<(&Endpoint, &ServerRole)> = Vec::new();
    for (server, role) in all.iter().zip(roles) {
        if let Ok(role) = role
            && role.writable
            && writable.iter().all(|(_, known)| known.identity != role.identity)
        {
            writable.push((server, role));
        }
    }
    // A server that refuses the login is there, and may be writable.
    let has_resigned = match roles.first() {
        Some(Ok(role)) => !role.writable,
        Some(Err(failure)) => failure.code() == codes::src::UNREACHABLE,
        None => false,
    };
    match writable.as_slice() {
        [] => Ok(None),
        [(only, _)] => Ok(has_resigned.then_some(*only)),
        several => {
            let places: Vec<String> = several.iter().map(|(server, _)| server.place()).collect();
            let message = format!("{} have read_only=OFF", places.join(" and "));
            Err(Failure::new(codes::src::SEVERAL_PRIMARIES, message))
        }
    }
}

async fn role(server: &Endpoint) -> Result<ServerRole, Failure> {
    let ask = async {
        let mut conn = connect(server, Side::Source).await?;
        // Aurora's replicas have only the second of these on.
        let switches = ["read_only", "innodb_read_only"];
        let identity = ["server_uuid", "server_id", "hostname"];
        let found = variables(&mut conn, &[&switches[..], &identity].concat()).await;
        let found = found.map_err(|e| failure(e, Side::Source))?;
        let is_off = |name: &str| found.get(name).is_none_or(|value| value == "OFF");
        Ok(ServerRole {
            writable: found.contains_key("read_only") && switches.into_iter().all(is_off),
            identity: identity.map(|name| found.get(name).cloned()),
        })
    };
    let silent = |_| Failure::new(codes::src::UNREACHABLE, "no answer");
    timeout(RESPONSE_TIMEOUT, ask).await.map_err(silent)?
}

#[cfg(test)]
mod tests {
    use oms_core::{ErrorCode, Secret};

    use super::*;
    use crate::connection::TlsMode;

    fn is(id: &str, writable: bool) -> Result<ServerRole, Failure> {
        let identity = [Some(id.to_owned()), None, None];
        Ok(ServerRole { identity, writable })
    }

    fn chosen(roles: [Result<ServerRole, Failure>; 3]) -> Result<Option<u16>, ErrorCode> {
        let servers = [1, 2, 3].map(|port| Endpoint {
            host: "db".into(),
            port,
            user: String::new(),
            password: Secret::default(),
            tls: TlsMode::Disable,
            tls_ca_pem: String::new(),
            tls_certificate: None,
            tls_pin: Default::default(),
            identity_check: None,
            pool: Default::default(),
        });
        let found = choose(&servers.each_ref(), &roles);
        found.map(|server| server.map(|s| s.port)).map_err(|f| f.code())
    }

    #[test]
    fn only_the_one_writable_server_replaces_one_that_has_resigned() {
        let fails = |code| Err(Failure::new(code, ""));
        let gone = || fails(codes::src::UNREACHABLE);
        assert_eq!(chosen([is("a", true), is("b", false), gone()]), Ok(None));
        assert_eq!(chosen([gone(), is("b", false), is("c", false)]), Ok(None));
        assert_eq!(chosen([gone(), is("b", false), is("c", true)]), Ok(Some(3)));
        assert_eq!(
            chosen([is("a", false), is("b", true), is("b", true)]),
            Ok(Some(2))
        );
        assert_eq!(chosen([is("a", true), is("a", true), gone()]), Ok(None));
        assert_eq!(
            chosen([fails(codes::src::TRANSIENT), is("b", true), gone()]),
            Ok(None)
        );
        let several = Err(codes::src::SEVERAL_PRIMARIES);
        assert_eq!(chosen([is("a", true), is("b", true), gone()]), several);
        assert_eq!(chosen([gone(), is("b", true), is("c", true)]), several);
    }
}
