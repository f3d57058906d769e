//! Sends and receives a line of text with file descriptors. Requests and replies alternate, so each message arrives
//! whole.

use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::net::UnixStream;

use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage, SendFlags,
};

const MAX_LINE: usize = 1024;
const MAX_DESCRIPTORS: usize = 8;

pub(super) fn send(stream: &UnixStream, line: &str, descriptors: &[OwnedFd]) -> io::Result<()> {
    let line = format!("{line}\n");
    let descriptors: Vec<_> = descriptors.iter().map(OwnedFd::as_fd).collect();
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(MAX_DESCRIPTORS))];
    let mut ancillary = SendAncillaryBuffer::new(&mut space);
    if !descriptors.is_empty() && !ancillary.push(SendAncillaryMessage::ScmRights(&descriptors)) {
        return Err(malformed());
    }
    let parts = [IoSlice::new(line.as_bytes())];
    rustix::io::retry_on_intr(|| rustix::net::sendmsg(stream, &parts, &mut ancillary, SendFlags::NOSIGNAL))?;
    Ok(())
}

pub(super) fn receive(stream: &UnixStream) -> io::Result<(String, Vec<OwnedFd>)> {
    let mut bytes = [0; MAX_LINE];
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(MAX_DESCRIPTORS))];
    let mut ancillary = RecvAncillaryBuffer::new(&mut space);
    let received = rustix::io::retry_on_intr(|| {
        rustix::net::recvmsg(stream, &mut [IoSliceMut::new(&mut bytes)], &mut ancillary, RecvFlags::CMSG_CLOEXEC)
    })?;
    let mut descriptors = Vec::new();
    for message in ancillary.drain() {
        if let RecvAncillaryMessage::ScmRights(rights) = message {
            descriptors.extend(rights);
        }
    }
    let line = str::from_utf8(&bytes[..received.bytes]).ok().and_then(|text| text.strip_suffix('\n'));
    Ok((line.ok_or_else(malformed)?.to_owned(), descriptors))
}

/// Blocks until the peer closes the connection, which happens when it exits.
pub(super) fn wait_for_close(stream: &UnixStream) {
    if stream.set_read_timeout(None).is_ok() {
        // A connection reset counts as a close.
        let _ = io::copy(&mut &*stream, &mut io::sink());
    }
}

pub(super) fn malformed() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the message between the mount and its keeper is malformed")
}
