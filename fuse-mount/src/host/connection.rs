//! The operations on a FUSE connection that `fuser` lacks. The structures match `linux/fuse.h`.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd as _, OwnedFd};

use fuser::{Config, Filesystem, Session};
use rustix::net::{AddressFamily, SocketFlags, SocketType};

const REQUEST_HEADER: usize = 40;
const REPLY_HEADER: u32 = 16;
const INIT_LENGTH: usize = REQUEST_HEADER + 64;
const INIT: u32 = 26;
/// The kernel's default read-ahead. It affects only the replayed handshake, whose reply is discarded.
const READ_AHEAD: u32 = 128 << 10;
/// `FORGET`, `INTERRUPT`, `NOTIFY_REPLY` and `BATCH_FORGET`.
const WITHOUT_REPLY: [u32; 4] = [2, 36, 41, 42];
/// The kernel refuses a buffer that could not hold its longest request.
const MAX_REQUEST: usize = (16 << 20) + 4096;

/// The content of the `INIT` request, which the kernel sends only once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct KernelOffer {
    pub(crate) minor_version: u32,
    pub(crate) capabilities: u64,
}

impl KernelOffer {
    fn to_request(self) -> Vec<u8> {
        let header = [INIT_LENGTH as u32, INIT, 1, 1, 0, 0, 0, 0, 0, 0];
        let flags = [self.capabilities as u32, (self.capabilities >> 32) as u32];
        let words = header.into_iter().chain([7, self.minor_version, READ_AHEAD]).chain(flags);
        let mut request: Vec<u8> = words.flat_map(u32::to_ne_bytes).collect();
        request.resize(INIT_LENGTH, 0);
        request
    }
}

/// Returns another descriptor of a connection. When a descriptor is closed, only the requests that were read from it fail.
pub(crate) fn clone_descriptor(connection: impl AsFd) -> io::Result<OwnedFd> {
    let clone = File::options().read(true).write(true).open("/dev/fuse")?;
    let source = connection.as_fd().as_raw_fd();
    let request = rustix::ioctl::opcode::read::<u32>(229, 0);
    // SAFETY: `FUSE_DEV_IOC_CLONE` only reads the number of a descriptor, and both are open.
    match unsafe { libc::ioctl(clone.as_raw_fd(), request as _, &raw const source) } {
        0 => Ok(clone.into()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Returns a session on a connection that another process has initialized.
///
/// `fuser` always performs a handshake, so `INIT` is replayed over a socket, which is then replaced by the connection.
pub(crate) fn resume<F: Filesystem>(
    filesystem: F,
    connection: impl AsFd,
    offer: KernelOffer,
    config: Config,
) -> io::Result<Session<F>> {
    let (kernel, server) =
        rustix::net::socketpair(AddressFamily::UNIX, SocketType::SEQPACKET, SocketFlags::CLOEXEC, None)?;
    rustix::io::write(&kernel, &offer.to_request())?;
    let session = Session::from_fd(filesystem, server, config.acl, config)?;
    let clone = clone_descriptor(connection)?;
    // SAFETY: The session owns the target, which no other thread uses yet, and which stays open.
    match unsafe { libc::dup3(clone.as_raw_fd(), session.as_fd().as_raw_fd(), libc::O_CLOEXEC) } {
        -1 => Err(io::Error::last_os_error()),
        _ => Ok(session),
    }
}

/// Reads one request, and fails it as if the mount had ended.
pub(crate) fn refuse_request(connection: &OwnedFd, buffer: &mut Vec<u8>) -> io::Result<()> {
    if buffer.is_empty() {
        *buffer = vec![0; MAX_REQUEST];
    }
    if rustix::io::read(connection, &mut buffer[..])? < REQUEST_HEADER {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let opcode = &buffer[4..8];
    let unique = &buffer[8..16];
    if WITHOUT_REPLY.iter().all(|candidate| candidate.to_ne_bytes() != opcode) {
        let reply = [&REPLY_HEADER.to_ne_bytes(), &(-libc::ENOTCONN).to_ne_bytes(), unique].concat();
        rustix::io::write(connection, &reply)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixDatagram;

    use super::*;

    #[test]
    fn only_requests_that_expect_a_reply_are_refused() {
        let (kernel, keeper) = UnixDatagram::pair().expect("a socket pair");
        let keeper = OwnedFd::from(keeper);
        for (opcode, unique) in [(2u32, 10u64), (42, 12), (3, 14)] {
            kernel.send(&[&[0; 4][..], &opcode.to_ne_bytes(), &unique.to_ne_bytes(), &[0; 24]].concat()).expect("sent");
            refuse_request(&keeper, &mut Vec::new()).expect("refused");
        }
        let mut reply = [0; 32];
        assert_eq!(kernel.recv(&mut reply).expect("a reply"), 16);
        assert_eq!(reply[4..16], [&(-libc::ENOTCONN).to_ne_bytes()[..], &14u64.to_ne_bytes()].concat());
    }
}
