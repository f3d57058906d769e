//! The mount's client for the keeper protocol. All calls block.

use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use tracing::{debug, warn};

use super::message;

const REPLY_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// How long a claim waits for the end of the process that serves the mount.
const PREDECESSOR_TIMEOUT: Duration = Duration::from_secs(30);

/// The state and descriptors that a successor needs to resume a mount.
#[derive(Debug)]
pub(crate) struct Deposit {
    /// `MAJOR:MINOR` of the file system.
    pub(crate) device: String,
    /// A single line of text that is opaque to the keeper.
    pub(crate) state: String,
    /// The descriptors to keep open, starting with `/dev/fuse`.
    pub(crate) descriptors: Vec<OwnedFd>,
}

fn connect(socket: &Path) -> io::Result<UnixStream> {
    let stream = UnixStream::connect(socket)?;
    stream.set_read_timeout(Some(REPLY_TIMEOUT))?;
    Ok(stream)
}

/// Claims the deposit for a device. The caller owns it until the returned connection is closed.
///
/// Returns `None` if no keeper runs, or it has no such deposit.
pub(crate) fn claim(socket: &Path, device: &str) -> io::Result<Option<(Deposit, UnixStream)>> {
    let deadline = Instant::now() + PREDECESSOR_TIMEOUT;
    while Instant::now() < deadline {
        let stream = match connect(socket) {
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused) => {
                return Ok(None);
            }
            stream => stream?,
        };
        message::send(&stream, &format!("claim {device}"), &[])?;
        let (reply, descriptors) = message::receive(&stream)?;
        match reply.split_once(' ').unwrap_or((&reply, "")) {
            ("granted", state) => {
                let deposit = Deposit { device: device.to_owned(), state: state.to_owned(), descriptors };
                return Ok(Some((deposit, stream)));
            }
            ("unknown", _) => return Ok(None),
            ("busy", _) => std::thread::sleep(RETRY_PAUSE),
            _ => return Err(message::malformed()),
        }
    }
    Err(io::Error::other("another process serves this mount; stop it first"))
}

fn keep(socket: &Path, deposit: &Deposit) -> io::Result<UnixStream> {
    let stream = connect(socket)?;
    message::send(&stream, &format!("keep {} {}", deposit.device, deposit.state), &deposit.descriptors)?;
    match message::receive(&stream)?.0.as_str() {
        "kept" => Ok(stream),
        _ => Err(message::malformed()),
    }
}

/// Keeps a mount registered with its keeper, across restarts of the keeper, until dropped.
#[derive(Debug)]
pub(crate) struct KeeperLink {
    is_kept: Arc<AtomicBool>,
}

impl KeeperLink {
    /// Starts the link. `claimed` is the connection from [`claim`] if the mount was resumed.
    pub(crate) fn start(socket: PathBuf, deposit: Deposit, claimed: Option<UnixStream>) -> io::Result<Self> {
        let stream = claimed.or_else(|| {
            keep(&socket, &deposit)
                .inspect_err(|error| warn!(socket = %socket.display(), %error, "the mount has no keeper yet"))
                .ok()
        });
        let is_kept = Arc::new(AtomicBool::new(stream.is_some()));
        let flag = Arc::downgrade(&is_kept);
        let run = move || maintain(&socket, &deposit, stream, &flag);
        std::thread::Builder::new().name("fuse-keeper".to_owned()).spawn(run)?;
        Ok(Self { is_kept })
    }

    pub(crate) fn is_kept(&self) -> bool {
        self.is_kept.load(Ordering::Relaxed)
    }
}

fn maintain(socket: &Path, deposit: &Deposit, mut stream: Option<UnixStream>, is_kept: &Weak<AtomicBool>) {
    let set = |value| is_kept.upgrade().inspect(|flag| flag.store(value, Ordering::Relaxed)).is_some();
    loop {
        if let Some(stream) = stream.filter(|_| set(true)) {
            message::wait_for_close(&stream);
        }
        if !set(false) {
            return;
        }
        std::thread::sleep(RETRY_PAUSE);
        stream = keep(socket, deposit).inspect_err(|error| debug!(%error, "cannot reach the keeper")).ok();
    }
}
