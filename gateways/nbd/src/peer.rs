//! The client at the other end of a connection.

use std::fmt;
use std::net::IpAddr;
use std::os::fd::OwnedFd;

use procfs::process::Process;
use rustix::event::{PollFd, PollFlags, Timespec, poll};

/// The client of one connection.
#[derive(Debug)]
pub(crate) struct NbdPeer {
    pub(crate) identity: PeerIdentity,
    /// A duplicate of the connection's socket.
    pub(crate) socket: OwnedFd,
}

impl NbdPeer {
    /// Returns whether the client has closed the connection, even if the server has not read all its requests.
    pub(crate) fn has_hung_up(&self) -> bool {
        let mut sockets = [PollFd::new(&self.socket, PollFlags::RDHUP)];
        poll(&mut sockets, Some(&Timespec::default())).is_ok_and(|ready| ready > 0)
    }
}

/// The property by which a client is recognized when it connects again. The protocol has no session identifier.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PeerIdentity {
    /// A process on a Unix socket. The start time, in clock ticks since boot, distinguishes processes with one pid.
    Process { pid: i32, start_time: u64 },
    /// All TCP clients with this address.
    Address(IpAddr),
    /// All processes on a Unix socket that this process cannot see, such as processes in another container.
    Hidden,
}

impl PeerIdentity {
    pub(crate) fn from_pid(pid: i32) -> Self {
        let stat = Process::new(pid).and_then(|process| process.stat());
        stat.map_or(Self::Hidden, |stat| Self::Process { pid, start_time: stat.starttime })
    }

    /// Parses the text that [`fmt::Display`] writes.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        match text.split(' ').collect::<Vec<_>>()[..] {
            ["process", pid, start_time] => {
                Some(Self::Process { pid: pid.parse().ok()?, start_time: start_time.parse().ok()? })
            }
            ["address", address] => address.parse().ok().map(Self::Address),
            ["hidden"] => Some(Self::Hidden),
            _ => None,
        }
    }

    /// Returns whether the client is known to have ended.
    pub(crate) fn has_exited(self) -> bool {
        matches!(self, Self::Process { pid, .. } if Self::from_pid(pid) != self)
    }
}

impl fmt::Display for PeerIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Process { pid, start_time } => write!(f, "process {pid} {start_time}"),
            Self::Address(address) => write!(f, "address {address}"),
            Self::Hidden => f.write_str("hidden"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identity_format_is_stable() {
        for (text, identity) in [
            ("process 7 1234", PeerIdentity::Process { pid: 7, start_time: 1234 }),
            ("address ::1", PeerIdentity::Address(std::net::Ipv6Addr::LOCALHOST.into())),
            ("hidden", PeerIdentity::Hidden),
        ] {
            assert_eq!(identity.to_string(), text);
            assert_eq!(PeerIdentity::parse(text), Some(identity));
        }
        for invalid in ["", "process 7", "process x 1", "address 1.2", "hidden 1"] {
            assert_eq!(PeerIdentity::parse(invalid), None);
        }
    }

    #[test]
    fn reused_pid_is_another_process() {
        let pid = rustix::process::getpid().as_raw_nonzero().get();
        assert!(!PeerIdentity::from_pid(pid).has_exited());
        assert!(PeerIdentity::Process { pid, start_time: u64::MAX }.has_exited());
    }
}
