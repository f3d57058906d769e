//! Finds the local user who owns the other end of a TCP connection, according to the kernel.
//!
//! Invariants, cited by tests:
//! 1. Only a socket that stayed connected to ours throughout the lookup has an owner. The kernel reports uid 0 for
//!    sockets in `TIME_WAIT`, and returns a listener if no connection matches.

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

/// The reason why the owner of a connection cannot be determined.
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
    let local = canonical(stream.local_addr()?);
    let peer = canonical(stream.peer_addr()?);
    let inode = rustix::fs::fstat(stream.as_fd()).map_err(io::Error::from)?.st_ino;
    let client = KernelSocket::find(peer, local)?;
    // Check our end last: while it is still connected, no other socket can have reused the client's addresses.
    let is_connected = KernelSocket::find(local, peer)?.is_some_and(|entry| entry.inode == inode);
    match client {
        _ if !is_connected => Err(OwnerError::Closed),
        None => Err(OwnerError::Unlisted),
        Some(KernelSocket { uid: OVERFLOW_UID, .. }) if !maps_all_users() => Err(OwnerError::OtherUserNamespace),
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
struct KernelSocket {
    uid: u32,
    inode: u64,
}

impl KernelSocket {
    /// Finds the socket that is bound to `local` and connected to `remote`.
    fn find(local: SocketAddr, remote: SocketAddr) -> io::Result<Option<Self>> {
        // The kernel also reports "not found" if sock_diag is missing or forbidden, so fall back to /proc.
        Self::query_netlink(local, remote).or_else(|_| Self::scan_procfs(local, remote))
    }

    /// Looks up one socket through sock_diag. Returns `None` if it is no longer connected, and an error if it is not
    /// found.
    fn query_netlink(local: SocketAddr, remote: SocketAddr) -> io::Result<Option<Self>> {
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
                // This value matches any cookie.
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
        let NetlinkPayload::InnerMessage(SockDiagMessage::InetResponse(response)) = reply.payload else {
            return Err(io::ErrorKind::NotFound.into());
        };
        let response = &response.header;
        let id = &response.socket_id;
        let address = |ip: IpAddr, port| SocketAddr::new(ip.to_canonical(), port);
        let addresses =
            (address(id.source_address, id.source_port), address(id.destination_address, id.destination_port));
        // The kernel may have returned a listener instead (invariant 1).
        if addresses != (local, remote) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let is_connected = response.state == TCP_ESTABLISHED && response.inode != 0;
        Ok(is_connected.then(|| Self { uid: response.uid, inode: response.inode.into() }))
    }

    /// Searches the socket tables in /proc. Any process may do this, but the cost grows with the number of sockets.
    fn scan_procfs(local: SocketAddr, remote: SocketAddr) -> io::Result<Option<Self>> {
        let v4 = procfs::net::tcp().map_err(io::Error::other)?;
        // This table is missing if the kernel has no IPv6.
        let v6 = procfs::net::tcp6().unwrap_or_default();
        let matches = |entry: &procfs::net::TcpNetEntry| {
            canonical(entry.local_address) == local && canonical(entry.remote_address) == remote
        };
        let entry = v4.into_iter().chain(v6).find(matches);
        // A closing socket has no reliable owner (invariant 1).
        let entry = entry.filter(|entry| entry.state == TcpState::Established && entry.inode != 0);
        Ok(entry.map(|entry| Self { uid: entry.uid, inode: entry.inode }))
    }
}

/// Converts an IPv4-mapped IPv6 address to IPv4.
fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::fchown;

    use tokio::net::{TcpListener, TcpSocket};

    use super::*;

    const CLIENT_UID: u32 = 1001;

    #[expect(clippy::print_stdout, reason = "the test runner lists these lines")]
    fn skipped_without_root(test: &str) -> bool {
        let is_root = rustix::process::geteuid().is_root();
        if !is_root {
            println!("SKIPPED: {test}: only root can create sockets of other users");
        }
        !is_root
    }

    /// Returns a client socket owned by `uid`, and the server's end of its connection. Requires root.
    async fn connection(listen: &str, uid: u32) -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind(listen).await.expect("a free port");
        let address = listener.local_addr().expect("the listener is bound");
        let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() };
        let socket = socket.expect("a socket");
        fchown(socket.as_fd(), Some(uid), None).expect("tests run as root");
        let client = socket.connect(address).await.expect("the connection succeeds");
        (client, listener.accept().await.expect("a connection").0)
    }

    #[tokio::test]
    async fn netlink_and_procfs_find_the_owner() {
        if skipped_without_root("netlink_and_procfs_find_the_owner") {
            return;
        }
        for listen in ["127.0.0.1:0", "[::1]:0"] {
            let (client, server) = connection(listen, CLIENT_UID).await;
            assert_eq!(find(&server).expect("the owner is found"), CLIENT_UID);
            let local = server.local_addr().expect("bound");
            let peer = client.local_addr().expect("bound");
            let socket = KernelSocket::query_netlink(peer, local).expect("the sock_diag query succeeds");
            assert_eq!(socket.map(|entry| entry.uid), Some(CLIENT_UID));
            assert_eq!(KernelSocket::scan_procfs(peer, local).expect("readable"), socket);
        }
    }

    /// Checks invariant 1 for a closed connection.
    #[tokio::test]
    async fn closed_connection_has_no_owner() {
        if skipped_without_root("closed_connection_has_no_owner") {
            return;
        }
        let (client, server) = connection("127.0.0.1:0", CLIENT_UID).await;
        let local = server.local_addr().expect("bound");
        let peer = client.local_addr().expect("bound");
        drop(client);
        assert!(matches!(find(&server), Err(OwnerError::Closed)));
        // This needs no scan of /proc, whose cost grows with all sockets of the machine.
        assert_eq!(KernelSocket::query_netlink(peer, local).expect("the sock_diag query succeeds"), None);
        // The client's side is in TIME_WAIT then, and the kernel reports it as root's.
        drop(server);
        assert_eq!(KernelSocket::find(peer, local).expect("readable"), None);
    }

    /// Checks invariant 1 for a listener.
    #[tokio::test]
    async fn listener_does_not_match_a_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("the listener is bound");
        let unconnected = SocketAddr::from(([127, 0, 0, 1], 1));
        assert_eq!(KernelSocket::find(address, unconnected).expect("readable"), None);
    }

    #[tokio::test]
    async fn overflow_uid_is_refused_only_with_unmapped_users() {
        if skipped_without_root("overflow_uid_is_refused_only_with_unmapped_users") {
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
