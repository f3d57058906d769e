//! The keeper's server, with one thread per mount.

use std::collections::HashMap;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

use nonpoison::Mutex;
use rustix::event::{PollFd, PollFlags, Timespec};
use rustix::fs::OFlags;
use tracing::{info, warn};

use super::message;
use crate::host::connection;

const MAX_MOUNTS: usize = 1024;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// How long requests wait for a successor before they fail.
const SUCCESSOR_TIMEOUT: Duration = Duration::from_secs(60);
/// The uptime after which a successor resets [`SUCCESSOR_TIMEOUT`]. This keeps a crash loop from blocking programs
/// forever.
const MIN_STABLE_UPTIME: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Holds the kernel connections of the mounts that name its socket in their option `keeper`.
#[derive(Debug)]
pub struct Keeper {
    /// The kept mounts, keyed by device number.
    mounts: Mutex<HashMap<String, Arc<KeptMount>>>,
}

#[derive(Debug)]
struct KeptMount {
    device: String,
    state: String,
    descriptors: Vec<OwnedFd>,
    /// `None` while a process serves the mount. The keeper reads requests only under this lock.
    outage: Mutex<Option<MountOutage>>,
}

/// A period during which no process serves a mount.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct MountOutage {
    since: Instant,
    /// The time after which requests are rejected.
    deadline: Instant,
}

impl KeptMount {
    /// Returns the events of the connection. `ERR` means that it has ended, and that its device number can belong to another mount.
    fn poll(&self, timeout: Duration) -> PollFlags {
        let mut polled = [PollFd::new(&self.descriptors[0], PollFlags::IN)];
        match rustix::event::poll(&mut polled, Timespec::try_from(timeout).ok().as_ref()) {
            Ok(_) => polled[0].revents(),
            Err(_) => PollFlags::empty(),
        }
    }

    fn has_ended(&self) -> bool {
        self.poll(Duration::ZERO).contains(PollFlags::ERR)
    }
}

impl Keeper {
    /// Serves a socket until the process exits. Any process that can connect to it can take over a mount.
    pub fn start(listener: UnixListener) -> io::Result<()> {
        listener.set_nonblocking(false)?;
        let keeper = Arc::new(Self { mounts: Mutex::default() });
        let accept = move || {
            for stream in listener.incoming() {
                let keeper = keeper.clone();
                let started = stream.and_then(|stream| {
                    spawn(move || keeper.serve(&stream).unwrap_or_else(|error| warn!(%error, "cannot keep a mount")))
                });
                if let Err(error) = started {
                    warn!(%error, "cannot accept a mount");
                    std::thread::sleep(POLL_INTERVAL);
                }
            }
        };
        spawn(accept)
    }

    fn serve(&self, stream: &UnixStream) -> io::Result<()> {
        stream.set_read_timeout(Some(REQUEST_TIMEOUT))?;
        let (request, descriptors) = message::receive(stream)?;
        let (mount, previous_outage, replied) = match request.splitn(3, ' ').collect::<Vec<_>>()[..] {
            ["keep", device, state] => {
                (self.insert(device, state, descriptors)?, None, message::send(stream, "kept", &[]))
            }
            ["claim", device] => match self.claim(device) {
                Ok((mount, outage)) => {
                    let replied = message::send(stream, &format!("granted {}", mount.state), &mount.descriptors);
                    (mount, Some(outage), replied)
                }
                Err(refusal) => return message::send(stream, refusal, &[]),
            },
            _ => return Err(message::malformed()),
        };
        let started = Instant::now();
        if replied.is_ok() {
            info!(device = mount.device, "keeping a mount");
            message::wait_for_close(stream);
        }
        let since = Instant::now();
        let previous_outage = previous_outage.filter(|_| since - started < MIN_STABLE_UPTIME);
        self.await_successor(
            &mount,
            MountOutage {
                since,
                deadline: previous_outage.map_or(since + SUCCESSOR_TIMEOUT, |previous_outage| previous_outage.deadline),
            },
        );
        replied
    }

    fn insert(&self, device: &str, state: &str, descriptors: Vec<OwnedFd>) -> io::Result<Arc<KeptMount>> {
        rustix::fs::fcntl_setfl(descriptors.first().ok_or_else(message::malformed)?, OFlags::NONBLOCK)?;
        let mut mounts = self.mounts.lock();
        if mounts.len() >= MAX_MOUNTS {
            return Err(io::Error::other(format!("a keeper holds at most {MAX_MOUNTS} mounts")));
        }
        let mount = Arc::new(KeptMount {
            device: device.to_owned(),
            state: state.to_owned(),
            descriptors,
            outage: Mutex::default(),
        });
        if let Some(replaced) = mounts.insert(device.to_owned(), mount.clone()) {
            *replaced.outage.lock() = None;
        }
        Ok(mount)
    }

    fn claim(&self, device: &str) -> Result<(Arc<KeptMount>, MountOutage), &'static str> {
        let mount = self.mounts.lock().get(device).filter(|mount| !mount.has_ended()).cloned().ok_or("unknown")?;
        let outage = mount.outage.lock().take().ok_or("busy")?;
        Ok((mount, outage))
    }

    /// Waits for a successor or the end of the mount. After the deadline it refuses requests, so that programs do not hang.
    fn await_successor(&self, mount: &Arc<KeptMount>, outage: MountOutage) {
        *mount.outage.lock() = Some(outage);
        let is_current =
            |mounts: &HashMap<_, _>| mounts.get(&mount.device).is_some_and(|kept| Arc::ptr_eq(kept, mount));
        let mut buffer = Vec::new();
        while is_current(&self.mounts.lock()) && !mount.has_ended() {
            let is_expired = Instant::now() >= outage.deadline;
            let has_request = is_expired && mount.poll(POLL_INTERVAL).contains(PollFlags::IN);
            let current = mount.outage.lock();
            if *current != Some(outage) {
                return;
            }
            if has_request && buffer.is_empty() {
                warn!(device = mount.device, "no process has resumed a mount; its requests fail until one does");
            }
            let has_failed = has_request && connection::refuse_request(&mount.descriptors[0], &mut buffer).is_err();
            drop(current);
            if !is_expired || has_failed {
                std::thread::sleep(POLL_INTERVAL);
            }
        }
        let mut mounts = self.mounts.lock();
        if is_current(&mounts) {
            mounts.remove(&mount.device);
        }
    }
}

fn spawn(run: impl FnOnce() + Send + 'static) -> io::Result<()> {
    std::thread::Builder::new().name("keeper".to_owned()).spawn(run).map(drop)
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};

    use super::*;

    /// Sends a request to a thread of the keeper, and returns the connection.
    fn request(keeper: &Arc<Keeper>, line: &str, descriptors: &[OwnedFd]) -> UnixStream {
        let (client, server) = UnixStream::pair().expect("a socket pair");
        message::send(&client, line, descriptors).expect("sent");
        let keeper = keeper.clone();
        std::thread::spawn(move || keeper.serve(&server));
        client
    }

    #[test]
    fn deposit_is_granted_only_after_its_process_has_ended() {
        let keeper = Arc::new(Keeper { mounts: Mutex::default() });
        let claim = |line| message::receive(&request(&keeper, line, &[])).expect("a reply");
        let (reader, _writer) = io::pipe().expect("a pipe");
        let mount = request(&keeper, "keep 0:9 any state", &[reader.into()]);
        assert_eq!(message::receive(&mount).expect("a reply").0, "kept");
        assert_eq!([claim("claim 0:9").0, claim("claim 0:8").0], ["busy", "unknown"]);
        drop(mount);
        let (reply, descriptors) = std::iter::repeat_with(|| claim("claim 0:9"))
            .find(|(reply, _)| reply != "busy")
            .expect("the iterator is infinite");
        assert_eq!((reply.as_str(), descriptors.len()), ("granted any state", 1));
    }

    #[test]
    fn malformed_request_ends_only_its_connection() {
        let keeper = Arc::new(Keeper { mounts: Mutex::default() });
        for line in ["", "keep", "keep 0:9 without a descriptor", "claim 0:9 more", &"x".repeat(5000)] {
            assert!(message::receive(&request(&keeper, line, &[])).is_err(), "{line}");
        }
        assert!(keeper.mounts.lock().is_empty());
    }

    #[test]
    fn full_keeper_refuses_a_deposit() {
        let keeper = Keeper { mounts: Mutex::default() };
        let insert = |device| keeper.insert(device, "", vec![io::pipe().expect("a pipe").0.into()]);
        let first = insert("0:1").expect("the keeper has capacity");
        keeper.mounts.lock().extend((2..MAX_MOUNTS).map(|minor| (format!("0:{minor}"), first.clone())));
        assert!(insert("1:0").is_ok());
        assert_eq!(
            insert("1:1").expect_err("a full keeper must reject the mount").to_string(),
            "a keeper holds at most 1024 mounts"
        );
    }

    #[test]
    fn requests_fail_after_the_deadline_until_a_claim() {
        let keeper = Arc::new(Keeper { mounts: Mutex::default() });
        let (mut kernel, device) = UnixStream::pair().expect("a socket pair");
        kernel.set_read_timeout(Some(SUCCESSOR_TIMEOUT)).expect("a socket");
        let mount = keeper.insert("0:9", "", vec![device.into()]).expect("the keeper has capacity");
        let since = Instant::now();
        let outage = MountOutage { since, deadline: since + 3 * POLL_INTERVAL };
        let waiter = std::thread::spawn({
            let keeper = keeper.clone();
            move || keeper.await_successor(&mount, outage)
        });

        kernel.write_all(&[7; 40]).expect("a request");
        let mut reply = [0; 16];
        kernel.read_exact(&mut reply).expect("a reply");
        assert!(Instant::now() >= outage.deadline);
        assert_eq!(reply[4..8], (-libc::ENOTCONN).to_ne_bytes());
        assert_eq!(reply[8..], [7; 8]);

        assert_eq!(keeper.claim("0:9").map(|(_, claimed)| claimed), Ok(outage));
        waiter.join().expect("the keeper stops reading");
    }
}
