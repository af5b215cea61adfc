//! Asks the kernel which account of this machine has opened a connection, by `sock_diag(7)`.
//!
//! That is one look-up. `/proc/net/tcp` lists every socket of the machine, and may skip some while others come and go.

use std::{
    io,
    net::{IpAddr, SocketAddr},
};

use rustix::net::{
    AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink, recv, send, socket_with,
};

const SOCK_DIAG_BY_FAMILY: u16 = 20;
const NLM_F_REQUEST: u16 = 1;
const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;
const IPPROTO_TCP: u8 = 6;

/// The bytes of `nlmsghdr` and `inet_diag_req_v2`.
const REQUEST_LENGTH: u32 = 72;
/// Offsets in the answer, which is `nlmsghdr` and `inet_diag_msg`.
const TYPE_AT: usize = 4;
const REMOTE_PORT_AT: usize = 22;
const UID_AT: usize = 80;
const INODE_AT: usize = 84;

/// Whether the client's end of a connection belongs to this process's account or to root. False if that cannot be seen.
pub(super) fn is_own_or_root(client: SocketAddr, server: SocketAddr) -> bool {
    match owner(client, server) {
        Ok(owner) => owner.is_some_and(|uid| uid == 0 || uid == rustix::process::geteuid().as_raw()),
        Err(error) => {
            tracing::debug!("the account of a caller is not known: {error}");
            false
        }
    }
}

/// The user id of the client's socket; `None` if no process of this machine holds it.
fn owner(client: SocketAddr, server: SocketAddr) -> io::Result<Option<u32>> {
    let kernel = socket_with(
        AddressFamily::NETLINK,
        SocketType::DGRAM,
        SocketFlags::CLOEXEC | SocketFlags::NONBLOCK,
        Some(netlink::SOCK_DIAG),
    )?;

    // The kernel answers before `send` returns.
    let mut answer = [0u8; 512];
    send(&kernel, &request(client, server), SendFlags::empty())?;
    recv(&kernel, &mut answer, RecvFlags::empty())?;

    Ok(owner_in(&answer, server))
}

fn request(client: SocketAddr, server: SocketAddr) -> Vec<u8> {
    let family = match client.ip().to_canonical() {
        IpAddr::V4(_) => AF_INET,
        IpAddr::V6(_) => AF_INET6,
    };
    let any_state = [0xff; 4];
    let interface = match client {
        SocketAddr::V4(_) => 0,
        SocketAddr::V6(client) => client.scope_id(),
    };
    let no_cookie = [0xff; 8];

    [
        &REQUEST_LENGTH.to_ne_bytes()[..],
        &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
        &NLM_F_REQUEST.to_ne_bytes(),
        &[0; 8],
        &[family, IPPROTO_TCP, 0, 0],
        &any_state,
        &client.port().to_be_bytes(),
        &server.port().to_be_bytes(),
        &address_bytes(client),
        &address_bytes(server),
        &interface.to_ne_bytes(),
        &no_cookie,
    ]
    .concat()
}

fn address_bytes(address: SocketAddr) -> [u8; 16] {
    match address.ip().to_canonical() {
        IpAddr::V4(ip) => (u128::from(ip.to_bits()) << 96).to_be_bytes(),
        IpAddr::V6(ip) => ip.octets(),
    }
}

fn owner_in(answer: &[u8], server: SocketAddr) -> Option<u32> {
    fn field<const N: usize>(answer: &[u8], offset: usize) -> Option<[u8; N]> {
        answer.get(offset..)?.first_chunk().copied()
    }

    let is_found = u16::from_ne_bytes(field(answer, TYPE_AT)?) == SOCK_DIAG_BY_FAMILY;
    // Without such a connection the kernel describes a listener on the client's port.
    let is_connection = u16::from_be_bytes(field(answer, REMOTE_PORT_AT)?) == server.port();
    // A socket that its process has closed has no inode, and may be shown as root's.
    let is_open = u32::from_ne_bytes(field(answer, INODE_AT)?) != 0;

    let uid = u32::from_ne_bytes(field(answer, UID_AT)?);
    (is_found && is_connection && is_open).then_some(uid)
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn only_an_open_connection_has_an_owner() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = listener.local_addr().unwrap();
        let stream = TcpStream::connect(server).unwrap();
        let (_accepted, client) = listener.accept().unwrap();

        let own = rustix::process::geteuid().as_raw();
        assert_eq!(owner(client, server).unwrap(), Some(own));

        // As a listener on `[::]` sees both ends.
        let mapped = |address: SocketAddr| format!("[::ffff:127.0.0.1]:{}", address.port()).parse().unwrap();
        assert!(is_own_or_root(mapped(client), mapped(server)));

        let other_listener = TcpListener::bind("127.0.0.1:0").unwrap();
        assert_eq!(owner(other_listener.local_addr().unwrap(), server).unwrap(), None);

        drop(stream);
        assert_eq!(owner(client, server).unwrap(), None);
    }
}
