//! The local user who has the other end of a TCP connection, as the kernel reports it.
//!
//! Invariants, cited by tests:
//! 1. Only a socket that was connected to ours the whole time has an owner. The kernel reports uid 0 for sockets in
//!    `TIME_WAIT`, and a listener where there is no connection.

mod private_socket;

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsFd;

use netlink_packet_core::{NLM_F_REQUEST, NetlinkHeader, NetlinkMessage, NetlinkPayload};
use netlink_packet_sock_diag::SockDiagMessage;
use netlink_packet_sock_diag::constants::{AF_INET, AF_INET6, IPPROTO_TCP, TCP_ESTABLISHED};
use netlink_packet_sock_diag::inet::{ExtensionFlags, InetRequest, SocketId, StateFlags};
use netlink_sys::protocols::NETLINK_SOCK_DIAG;
use procfs::net::TcpState;
use tokio::net::TcpStream;

pub use private_socket::listen_privately;

/// The uid of `nobody`, which also stands for every user that the user namespace of this process does not map.
const OVERFLOW_UID: u32 = 65_534;

/// Why a connection has no owner.
#[derive(Debug, thiserror::Error)]
pub enum OwnerError {
    #[error("the client closed the connection")]
    Closed,
    #[error("the kernel does not list its socket; is it in a container with its own network namespace?")]
    Unlisted,
    #[error("it is in a container with its own user namespace")]
    OtherUserNamespace,
    #[error("cannot read the socket table: {0}")]
    Io(#[from] io::Error),
}

/// Returns the uid of the process that created the other end of a connection on this machine.
pub fn find(stream: &TcpStream) -> Result<u32, OwnerError> {
    let own = canonical(stream.local_addr()?);
    let peer = canonical(stream.peer_addr()?);
    let inode = rustix::fs::fstat(stream.as_fd()).map_err(io::Error::from)?.st_ino;
    let client = Entry::find(peer, own)?;
    // Afterwards: as long as ours is connected, nobody else can have had the addresses of the other one.
    let is_connected = Entry::find(own, peer)?.is_some_and(|entry| entry.inode == inode);
    match client {
        _ if !is_connected => Err(OwnerError::Closed),
        None => Err(OwnerError::Unlisted),
        Some(Entry { uid: OVERFLOW_UID, .. }) if !maps_all_users() => Err(OwnerError::OtherUserNamespace),
        Some(client) => Ok(client.uid),
    }
}

/// Returns whether every uid is mapped in the user namespace of this process; see user_namespaces(7).
fn maps_all_users() -> bool {
    std::fs::read_to_string("/proc/self/uid_map").is_ok_and(|map| is_full_range(&map))
}

fn is_full_range(uid_map: &str) -> bool {
    let lengths = uid_map.lines().filter_map(|line| line.split_whitespace().nth(2)?.parse::<u64>().ok());
    lengths.sum::<u64>() == u64::from(u32::MAX)
}

/// A connected socket in the tables of the kernel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Entry {
    uid: u32,
    inode: u64,
}

impl Entry {
    /// Finds the socket that is bound to `local` and connected to `remote`.
    fn find(local: SocketAddr, remote: SocketAddr) -> io::Result<Option<Self>> {
        // Without the module or the right to use it, too, the kernel reports that there is no such socket.
        Self::query(local, remote).or_else(|_| Self::read(local, remote))
    }

    /// Asks the kernel for this one socket. Returns `None` if it is no longer connected, and an error if the kernel does not find it.
    fn query(local: SocketAddr, remote: SocketAddr) -> io::Result<Option<Self>> {
        let socket = netlink_sys::Socket::new(NETLINK_SOCK_DIAG)?;
        socket.connect(&netlink_sys::SocketAddr::new(0, 0))?;
        let request = InetRequest {
            family: if local.is_ipv4() { AF_INET } else { AF_INET6 },
            protocol: IPPROTO_TCP,
            extensions: ExtensionFlags::empty(),
            states: StateFlags::all(),
            socket_id: SocketId {
                source_port: local.port(),
                destination_port: remote.port(),
                source_address: local.ip(),
                destination_address: remote.ip(),
                interface_id: 0,
                // Any.
                cookie: [0xff; 8],
            },
        };
        let mut header = NetlinkHeader::default();
        header.flags = NLM_F_REQUEST;
        let mut message = NetlinkMessage::new(header, SockDiagMessage::InetRequest(request).into());
        message.finalize();
        let mut bytes = vec![0; message.buffer_len()];
        message.serialize(&mut bytes);
        socket.send(&bytes, 0)?;
        let (reply, _) = socket.recv_from_full()?;
        let reply = NetlinkMessage::<SockDiagMessage>::deserialize(&reply).map_err(io::Error::other)?;
        let NetlinkPayload::InnerMessage(SockDiagMessage::InetResponse(found)) = reply.payload else {
            return Err(io::ErrorKind::NotFound.into());
        };
        let (found, id) = (&found.header, &found.header.socket_id);
        let address = |ip: IpAddr, port| SocketAddr::new(ip.to_canonical(), port);
        let addresses =
            (address(id.source_address, id.source_port), address(id.destination_address, id.destination_port));
        // Invariant 1.
        if addresses != (local, remote) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let is_connected = found.state == TCP_ESTABLISHED && found.inode != 0;
        Ok(is_connected.then(|| Self { uid: found.uid, inode: found.inode.into() }))
    }

    /// Reads the tables of all sockets, which every process may, but which takes longer the more there are.
    fn read(local: SocketAddr, remote: SocketAddr) -> io::Result<Option<Self>> {
        let v4 = procfs::net::tcp().map_err(io::Error::other)?;
        // Missing where the kernel has no IPv6.
        let v6 = procfs::net::tcp6().unwrap_or_default();
        let is_it = |entry: &procfs::net::TcpNetEntry| {
            canonical(entry.local_address) == local && canonical(entry.remote_address) == remote
        };
        let found = v4.into_iter().chain(v6).find(is_it);
        // Invariant 1.
        let found = found.filter(|entry| entry.state == TcpState::Established && entry.inode != 0);
        Ok(found.map(|entry| Self { uid: entry.uid, inode: entry.inode }))
    }
}

/// The address without the forms in which IPv6 sockets have those of IPv4.
fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::fchown;

    use tokio::net::{TcpListener, TcpSocket};

    use super::*;

    const ANN: u32 = 1001;

    #[expect(clippy::print_stdout, reason = "the test runner lists these lines")]
    fn skipped_without_root(test: &str) -> bool {
        let is_root = rustix::process::geteuid().is_root();
        if !is_root {
            println!("SKIPPED: {test}: only root can create sockets of other users");
        }
        !is_root
    }

    /// A client's socket that belongs to a user, and the server's end. Only root can make one.
    async fn connection(listen: &str, uid: u32) -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind(listen).await.expect("a free port");
        let address = listener.local_addr().expect("it is bound");
        let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() };
        let socket = socket.expect("a socket");
        fchown(socket.as_fd(), Some(uid), None).expect("tests run as root");
        let client = socket.connect(address).await.expect("it listens");
        (client, listener.accept().await.expect("a connection").0)
    }

    #[tokio::test]
    async fn the_owner_of_a_connected_socket_is_found_in_both_ways() {
        if skipped_without_root("the_owner_of_a_connected_socket_is_found_in_both_ways") {
            return;
        }
        for listen in ["127.0.0.1:0", "[::1]:0"] {
            let (client, server) = connection(listen, ANN).await;
            assert_eq!(find(&server).expect("known"), ANN);
            let own = server.local_addr().expect("bound");
            let peer = client.local_addr().expect("bound");
            let queried = Entry::query(peer, own).expect("the kernel answers");
            assert_eq!(queried.map(|entry| entry.uid), Some(ANN));
            assert_eq!(Entry::read(peer, own).expect("readable"), queried);
        }
    }

    /// Invariant 1.
    #[tokio::test]
    async fn a_client_that_closes_at_once_is_nobody() {
        if skipped_without_root("a_client_that_closes_at_once_is_nobody") {
            return;
        }
        let (client, server) = connection("127.0.0.1:0", ANN).await;
        let own = server.local_addr().expect("bound");
        let peer = client.local_addr().expect("bound");
        drop(client);
        assert!(matches!(find(&server), Err(OwnerError::Closed)));
        // The tables, whose cost grows with all sockets of the machine, are not needed for that.
        assert_eq!(Entry::query(peer, own).expect("the kernel answers"), None);
        // The client's side is in TIME_WAIT then, and the kernel reports it as root's.
        drop(server);
        assert_eq!(Entry::find(peer, own).expect("readable"), None);
    }

    /// Invariant 1.
    #[tokio::test]
    async fn a_listener_owns_no_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("it is bound");
        let nobody = SocketAddr::from(([127, 0, 0, 1], 1));
        assert_eq!(Entry::find(address, nobody).expect("readable"), None);
    }

    #[tokio::test]
    async fn nobody_is_refused_only_if_users_are_unmapped() {
        if skipped_without_root("nobody_is_refused_only_if_users_are_unmapped") {
            return;
        }
        let (_client, server) = connection("127.0.0.1:0", OVERFLOW_UID).await;
        match find(&server) {
            Ok(uid) => assert!(uid == OVERFLOW_UID && maps_all_users()),
            Err(error) => assert!(matches!(error, OwnerError::OtherUserNamespace) && !maps_all_users(), "{error}"),
        }
    }

    #[test]
    fn only_the_full_range_maps_all_users() {
        assert!(is_full_range("         0          0 4294967295\n"));
        assert!(!is_full_range("0 1000 1\n1 100000 65536\n") && !is_full_range(""));
    }
}
