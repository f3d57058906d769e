//! Data that goes to the end of a file, wherever that is when the cluster puts it there.
//!
//! It is on its way at once. What programs append meanwhile gathers, and follows with the next commit: however many short
//! lines a program writes, each commit takes all that are there.
//!
//! Invariants:
//! 1. What one call appends is in one piece, and follows what was appended before through this mount. The kernel splits a long call into
//!    requests of the longest size, so after such a request the next one is awaited.
//! 2. What was written elsewhere in the file before is in the cluster first, and what is written elsewhere later waits until
//!    what was appended is: at the end of the file as it was then.
//! 3. What is gathered has its permits of the budget.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use bytes::{Bytes, BytesMut};
use client::{Attributes, ContentOptions, FileReader};
use futures::FutureExt as _;
use tracing::warn;
use types::{Code, SessionId, Timestamp};

use crate::error::{Cause, Error};
use crate::file::{File, Writer};
use crate::store;

/// The size of the parts into which an interface splits a long write.
pub const MAX_WRITE: u32 = 1 << 20;
/// What one commit takes, unless a single call brings more: a block of a good size.
const AT_ONCE: usize = 4 << 20;
/// A request that is no longer than this ends its call. Others have as many whole pages as the longest, so the first one is shorter by the
/// offset of its data in a page.
const SHORTEST_PART: usize = MAX_WRITE as usize - 4096;
/// The longest call that is appended in one piece.
const LONGEST_CALL: usize = 64 << 20;
/// How long the next request of a split call is awaited. It comes at once, unless the program is stopped or memory runs out.
const PART: Duration = Duration::from_secs(1);
/// The same while a program waits for what was appended: mostly the writer, whose call ended with a request of the longest size.
const PART_WHILE_AWAITED: Duration = Duration::from_millis(20);
/// How much others may have appended since, when the file is searched for an append whose reply was lost.
const SEARCHED: usize = 64 << 20;

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Appends {
    gathered: BytesMut,
    /// Who has brought that.
    writer: Writer,
    /// Calls taken in so far, and those of `gathered` among them.
    taken: u64,
    calls: u64,
    /// Bytes on their way.
    under_way: u64,
    /// A task takes what is gathered.
    is_running: bool,
    /// When the last request came, if its call may continue.
    continues: Option<Instant>,
    /// A program waits for what is gathered.
    is_awaited: bool,
}

/// What one commit takes.
struct Part {
    data: Bytes,
    calls: u64,
    writer: Writer,
}

impl Appends {
    pub(crate) fn is_empty(&self) -> bool {
        self.bytes() == 0
    }

    /// That are not known to be in the cluster.
    pub(crate) fn bytes(&self) -> u64 {
        self.gathered.len() as u64 + self.under_way
    }

    /// How many calls were taken in.
    fn taken(&self) -> u64 {
        self.taken
    }

    /// Whether data is gathered that depends on another session.
    fn is_apart(&self, writer: Writer) -> bool {
        self.calls > 0 && self.writer.session != writer.session
    }

    /// Gathers what a call brings. True: somebody is to carry it off.
    fn gather(&mut self, data: &[u8], writer: Writer) -> bool {
        self.gathered.extend_from_slice(data);
        self.writer = Writer { clear_suid: self.writer.clear_suid || writer.clear_suid, ..writer };
        self.taken += 1;
        self.calls += 1;
        let may_continue = data.len() > SHORTEST_PART && self.gathered.len() < LONGEST_CALL;
        self.continues = may_continue.then(Instant::now);
        !std::mem::replace(&mut self.is_running, true)
    }

    /// How much longer the next request of a split call is awaited.
    fn continues_within(&self) -> Option<Duration> {
        let patience = if self.is_awaited { PART_WHILE_AWAITED } else { PART };
        patience.checked_sub(self.continues?.elapsed()).filter(|left| !left.is_zero())
    }

    /// Everything that is gathered. Nothing: whoever asks need not ask again.
    fn take(&mut self) -> Option<Part> {
        if self.calls == 0 {
            self.is_running = false;
            return None;
        }
        self.is_awaited = false;
        let data = self.gathered.split().freeze();
        self.under_way = data.len() as u64;
        let (calls, writer) = (std::mem::take(&mut self.calls), std::mem::take(&mut self.writer));
        Some(Part { data, calls, writer })
    }

    fn is_full(&self) -> bool {
        self.gathered.len() >= AT_ONCE && self.continues_within().is_none()
    }
}

impl File {
    /// Takes in what is to go to the end of the file. Waits for memory.
    pub async fn append(self: &Arc<Self>, data: &[u8], writer: Writer) -> Result<(), Error> {
        // While nothing is stored, all that fits into memory is gathered.
        if self.lock().appends.is_full() && self.progress.borrow().stalled.is_none() {
            // A failure is told below.
            drop(self.settle().await);
        }
        self.write_back.reserve(data.len()).await?;
        while self.lock().appends.is_apart(writer) {
            self.settle().await.inspect_err(|_| self.write_back.give_back(data.len() as u64))?;
        }
        let is_idle = {
            let mut state = self.lock();
            if let Some(cause) = state.failed {
                self.write_back.give_back(data.len() as u64);
                return Err(cause.into());
            }
            state.written = Some(SystemTime::now());
            state.dirty_since.get_or_insert_with(Instant::now);
            state.appends.gather(data, writer)
        };
        self.write_back.note(self);
        self.part.notify_one();
        if is_idle {
            let file = self.clone();
            self.write_back.spawn(async move { file.carry_off().await });
        }
        Ok(())
    }

    /// Waits until everything written so far is in the cluster, or given up, however long that takes.
    pub async fn stored(self: &Arc<Self>) {
        let taken = self.lock().appends.taken();
        self.passed(|progress| progress.appended >= taken).await;
        drop(self.runs_stored().await);
    }

    /// Waits until what was appended so far is in the cluster, or given up. Tells whether there was anything.
    pub async fn settle(&self) -> Result<bool, Error> {
        let taken = {
            let mut state = self.lock();
            state.appends.is_awaited |= state.appends.calls > 0;
            state.appends.taken()
        };
        if self.progress.borrow().appended >= taken {
            return Ok(false);
        }
        self.part.notify_one();
        self.reach(|progress| progress.appended >= taken).await?;
        Ok(true)
    }

    /// Commits what is gathered, again and again, until there is nothing.
    async fn carry_off(self: &Arc<Self>) {
        loop {
            while let Some(left) = self.continues_within() {
                // Either way it is looked at again.
                drop(tokio::time::timeout(left, self.part.notified()).await);
            }
            let (part, written, length) = {
                let mut state = self.lock();
                let Some(part) = state.appends.take() else { return };
                (part, state.written, state.committed_length())
            };
            let Part { data, calls, writer } = part;
            let options =
                ContentOptions { mtime: written.map(Timestamp::from), clear_suid: writer.clear_suid, durability: None };
            let appended = match self.runs_stored().await {
                Ok(()) => {
                    let attempt = || self.append_once(writer.session, &data, length, options).boxed();
                    self.write_back.persist(self, writer.session, attempt).await
                }
                Err(failure) => Err(failure),
            };
            {
                let mut state = self.lock();
                state.let_go();
                state.appends.under_way = 0;
                match appended {
                    Ok(attributes) => state.told(attributes),
                    Err(failure) => {
                        warn!(inode = %self.inode, bytes = data.len(), ?failure, "appended data could not be stored");
                        self.fail(&mut state, &failure, writer.session);
                    }
                }
                state.settled();
            }
            self.write_back.give_back(data.len() as u64);
            self.changed();
            self.settled(|progress| progress.appended += calls);
        }
    }

    fn continues_within(&self) -> Option<Duration> {
        self.lock().appends.continues_within()
    }

    /// Appends to a file that had at least `length` bytes before.
    async fn append_once(
        &self,
        session: Option<SessionId>,
        data: &Bytes,
        length: u64,
        options: ContentOptions,
    ) -> Result<Attributes, Error> {
        let client = self.writer(&self.write_back.client(session));
        match store::append(&client, self.target(), data.clone(), options).await {
            // The session expired before the reply came, so the data may be in the file.
            Err(error) if session.is_none() && matches!(error.code(), Code::SessionExpired | Code::Unknown) => {
                match find(&client.open(self.inode).await?, length, data).await? {
                    Some(attributes) => Ok(attributes),
                    None => Err(error.into()),
                }
            }
            appended => Ok(appended?.attributes),
        }
    }
}

/// Searches the file behind `length` for appended data. Returns the attributes of the file if it is there.
async fn find(file: &FileReader, length: u64, data: &[u8]) -> Result<Option<Attributes>, Error> {
    let added = file.attributes().length.get().saturating_sub(length);
    let added =
        usize::try_from(added).ok().filter(|added| *added <= data.len() + SEARCHED).ok_or(Cause::OutcomeUnknown)?;
    let mut tail = vec![0; added];
    let filled = file.read_at(length, &mut tail).await?;
    let is_there = tail[..filled].windows(data.len()).any(|part| part == data);
    Ok(is_there.then(|| file.attributes().clone()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Invariant 1.
    #[test]
    fn behind_a_part_of_the_longest_size_the_next_is_waited_for() {
        let mut appends = Appends::default();
        let longest = vec![7; MAX_WRITE as usize];
        // Memory that malloc(3) returns begins behind its header.
        appends.gather(&longest[16..], Writer::default());
        for part in 2..=5 {
            appends.gather(&longest, Writer::default());
            assert!(appends.continues_within().is_some() && !appends.is_full(), "part {part}");
        }
        appends.gather(b"the end", Writer::default());
        assert!(appends.continues_within().is_none() && appends.is_full());
        assert_eq!(appends.take().expect("all of it").data.len(), 5 * longest.len() - 9);
        for _ in 0..LONGEST_CALL / longest.len() {
            appends.gather(&longest, Writer::default());
        }
        assert!(appends.continues_within().is_none(), "memory has an end");
    }

    #[test]
    fn what_is_appended_during_a_commit_goes_with_the_next_in_its_order() {
        let mut appends = Appends::default();
        let [plain, clearing] = [false, true].map(|clear_suid| Writer { clear_suid, session: None });
        assert!(appends.gather(b"one ", plain), "somebody is to be sent");
        let first = appends.take().expect("there is something");
        assert!(!appends.gather(b"two ", clearing) && !appends.gather(b"three", plain), "and is on the way");
        assert_eq!((&first.data[..], first.calls, first.writer), (&b"one "[..], 1, plain));
        assert_eq!((appends.bytes(), appends.taken()), (13, 3));
        let second = appends.take().expect("there is more");
        assert_eq!((&second.data[..], second.calls, second.writer), (&b"two three"[..], 2, clearing));
        assert!(appends.take().is_none());
        assert!(appends.gather(b"four", plain), "nobody is on the way any more");
    }
}
