//! Classifies the remote end of a connection: a cluster node, a client with credentials, or unauthenticated.

use std::net::SocketAddr;

use rustls::pki_types::{CertificateDer, ServerName};
use webpki::EndEntityCert;

use super::authority::{CLIENT, NODE};

/// The kind of caller, as far as its connection proves it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Caller {
    /// A node of this cluster: it has the cluster's key.
    Node,
    /// A client with credentials that the cluster issued.
    Client,
    /// A caller on this machine.
    Local,
    /// A browser on another machine, under the console's certificate. Only a login lets them do anything.
    Web,
    /// A caller on another machine without credentials.
    Unauthenticated,
}

impl Caller {
    /// Classifies the holder of a certificate that the cluster's authority has signed.
    pub(super) fn certified(certificate: &CertificateDer<'_>) -> Option<Self> {
        let certificate = EndEntityCert::try_from(certificate).ok()?;
        let is = |name: &'static str| {
            let name = ServerName::try_from(name).ok();
            name.is_some_and(|name| certificate.verify_is_valid_for_subject_name(&name).is_ok())
        };
        match (is(NODE), is(CLIENT)) {
            (true, _) => Some(Self::Node),
            (false, true) => Some(Self::Client),
            (false, false) => None,
        }
    }

    /// Classifies a caller without a certificate.
    pub(super) fn uncertified(local: Option<SocketAddr>, remote: Option<SocketAddr>) -> Self {
        let is_local = remote.is_some_and(|remote| {
            let ip = remote.ip().to_canonical();
            ip.is_loopback() || local.is_some_and(|local| local.ip().to_canonical() == ip)
        });
        if is_local {
            Self::Local
        } else {
            Self::Unauthenticated
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neighbours_are_known_by_their_address() {
        let at = |text: &str| Some(text.parse::<SocketAddr>().unwrap());
        let who = |local, remote| Caller::uncertified(at(local), at(remote));
        assert_eq!(who("10.0.0.5:7070", "10.0.0.5:4000"), Caller::Local);
        assert_eq!(who("127.0.0.1:7070", "127.0.0.9:4000"), Caller::Local);
        assert_eq!(who("[::]:7070", "[::ffff:127.0.0.1]:4000"), Caller::Local);
        assert_eq!(who("10.0.0.5:7070", "10.0.0.6:4000"), Caller::Unauthenticated);
        assert_eq!(Caller::uncertified(None, None), Caller::Unauthenticated);
    }
}
