//! The side of the keeper. It has a thread for each mount.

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
const PATIENCE: Duration = Duration::from_secs(60);
/// A successor that ends sooner does not renew the patience, so a loop of failing starts cannot block programs forever.
const STABLE: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(100);

/// Holds the kernel connections of the mounts that name its socket in their option `keeper`.
#[derive(Debug)]
pub struct Keeper {
    /// By device number.
    mounts: Mutex<HashMap<String, Arc<KeptMount>>>,
}

#[derive(Debug)]
struct KeptMount {
    device: String,
    state: String,
    descriptors: Vec<OwnedFd>,
    /// `None` while a process serves the mount. The keeper reads requests only under this lock.
    vacancy: Mutex<Option<Vacancy>>,
}

/// A time in which no process serves a mount.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Vacancy {
    since: Instant,
    /// Requests fail from then on.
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
    /// Serves a socket until the process ends. Anybody who can connect to it can take over a mount.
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
                    std::thread::sleep(POLL);
                }
            }
        };
        spawn(accept)
    }

    fn serve(&self, stream: &UnixStream) -> io::Result<()> {
        stream.set_read_timeout(Some(REQUEST_TIMEOUT))?;
        let (request, descriptors) = message::receive(stream)?;
        let (mount, earlier, replied) = match request.splitn(3, ' ').collect::<Vec<_>>()[..] {
            ["keep", device, state] => {
                (self.insert(device, state, descriptors)?, None, message::send(stream, "kept", &[]))
            }
            ["claim", device] => match self.claim(device) {
                Ok((mount, vacancy)) => {
                    let replied = message::send(stream, &format!("granted {}", mount.state), &mount.descriptors);
                    (mount, Some(vacancy), replied)
                }
                Err(refusal) => return message::send(stream, refusal, &[]),
            },
            _ => return Err(message::malformed()),
        };
        let started = Instant::now();
        if replied.is_ok() {
            info!(device = mount.device, "keeping a mount");
            message::wait_for_end(stream);
        }
        let since = Instant::now();
        let earlier = earlier.filter(|_| since - started < STABLE);
        self.stand_in(
            &mount,
            Vacancy { since, deadline: earlier.map_or(since + PATIENCE, |earlier| earlier.deadline) },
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
            vacancy: Mutex::default(),
        });
        if let Some(replaced) = mounts.insert(device.to_owned(), mount.clone()) {
            *replaced.vacancy.lock() = None;
        }
        Ok(mount)
    }

    fn claim(&self, device: &str) -> Result<(Arc<KeptMount>, Vacancy), &'static str> {
        let mount = self.mounts.lock().get(device).filter(|mount| !mount.has_ended()).cloned().ok_or("unknown")?;
        let vacancy = mount.vacancy.lock().take().ok_or("busy")?;
        Ok((mount, vacancy))
    }

    /// Waits for a successor or the end of the mount. After the deadline it refuses requests, so that programs do not hang.
    fn stand_in(&self, mount: &Arc<KeptMount>, vacancy: Vacancy) {
        *mount.vacancy.lock() = Some(vacancy);
        let is_current =
            |mounts: &HashMap<_, _>| mounts.get(&mount.device).is_some_and(|kept| Arc::ptr_eq(kept, mount));
        let mut buffer = Vec::new();
        while is_current(&self.mounts.lock()) && !mount.has_ended() {
            let is_late = Instant::now() >= vacancy.deadline;
            let has_request = is_late && mount.poll(POLL).contains(PollFlags::IN);
            let present = mount.vacancy.lock();
            if *present != Some(vacancy) {
                return;
            }
            if has_request && buffer.is_empty() {
                warn!(device = mount.device, "no process has resumed a mount; its requests fail until one does");
            }
            let has_failed = has_request && connection::refuse_request(&mount.descriptors[0], &mut buffer).is_err();
            drop(present);
            if !is_late || has_failed {
                std::thread::sleep(POLL);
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
        let (reply, descriptors) =
            std::iter::repeat_with(|| claim("claim 0:9")).find(|(reply, _)| reply != "busy").expect("endless");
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
}
