//! A FUSE daemon with one directory of files in memory.
//!
//! It performs its next action whenever the directory is opened. That request holds no lock, and its caller waits, so
//! both kernels see the action at the same point. The error of a notification fails the open, which reveals whether
//! the kernel has the inode in its cache.

use std::collections::BTreeMap;
use std::ffi::c_int;

use virtual_os::Device;

use super::steps::{DaemonAction, WHOLE_FILE, repeat};
use crate::kernel::protocol::{
    Arguments, NOTIFY_ENTRY, NOTIFY_INODE, NOTIFY_STORE, OPEN_KEEP_CACHE, Opcode, REPLY_HEADER, REQUEST_HEADER, ROOT,
    SET_SIZE, long_at, word_at,
};

/// The capabilities of the mount that concern caches: `BIG_WRITES`, `AUTO_INVAL_DATA`, `PARALLEL_DIROPS`, `POSIX_ACL`,
/// `HANDLE_KILLPRIV_V2` and `INIT_EXT`. `ASYNC_READ` is left out, because read-ahead would race with the next step.
const CAPABILITIES: u32 = 1 << 5 | 1 << 12 | 1 << 18 | 1 << 20 | 1 << 28 | 1 << 30;
/// `DIRECT_IO_ALLOW_MMAP`, in the second word.
const MORE_CAPABILITIES: u32 = 1 << 4;
const MAX_TRANSFER: u32 = WHOLE_FILE.end as u32;
const EXPIRE_ONLY: u32 = 1;
/// `FORGET`, `INTERRUPT` and `BATCH_FORGET`.
const WITHOUT_REPLY: [u32; 3] = [2, 36, 42];

#[derive(Debug, Default)]
pub(super) struct Daemon {
    names: BTreeMap<String, u64>,
    /// All files that have ever existed, by their node.
    files: BTreeMap<u64, MemoryFile>,
    name_lifetime: u64,
    attribute_lifetime: u64,
    open_flags: u32,
}

#[derive(Debug, Default)]
struct MemoryFile {
    bytes: Vec<u8>,
    /// The number of changes, which serves as the time of modification.
    changes: u64,
}

fn fields() -> Arguments {
    Arguments::default()
}

impl Daemon {
    /// Serves requests until the device returns an empty one.
    pub(super) fn serve(device: &impl Device, mut actions: impl Iterator<Item = DaemonAction>) {
        let mut daemon =
            Self { name_lifetime: 3600, attribute_lifetime: 3600, open_flags: OPEN_KEEP_CACHE, ..Self::default() };
        daemon.create("a");
        for request in std::iter::repeat_with(|| device.read()).take_while(|request| !request.is_empty()) {
            let (opcode, unique, node) = (word_at(&request, 4), long_at(&request, 8), long_at(&request, 16));
            let action = (opcode == Opcode::OpenDirectory as u32).then(|| actions.next()).flatten();
            let notified = action.and_then(|action| daemon.perform(action)).map_or(Ok(()), |(code, body)| {
                // The byte of a store is counted but missing.
                let result = send(device, code, 0, &body.0, (code == NOTIFY_STORE).into());
                // Linux keeps expired negative dentries where the model has none. Both give the same results.
                if (code, result) == (NOTIFY_ENTRY, Err(libc::ENOENT)) { Ok(()) } else { result }
            });
            if !WITHOUT_REPLY.contains(&opcode) {
                let reply = notified.and_then(|()| daemon.reply(opcode, node, &request[REQUEST_HEADER..]));
                let (code, body) = reply.map_or_else(|errno| (-errno, fields()), |body| (0, body));
                // The last release can be overtaken by the unmount.
                let _ = send(device, code, unique, &body.0, 0);
            }
        }
    }

    /// Performs an action, and returns its notification, if it has one.
    fn perform(&mut self, action: DaemonAction) -> Option<(i32, Arguments)> {
        let node = |name| self.names.get(name).copied();
        match action {
            DaemonAction::Write(name, range, byte) => self.write(node(name)?, range.start, &repeat(byte, &range)),
            DaemonAction::Truncate(name, size) => self.change(node(name)?).resize(size as usize, 0),
            DaemonAction::Replace(name) => self.create(name),
            DaemonAction::Rename(from, to) => self.rename(from, to).ok()?,
            DaemonAction::Unlink(name) => drop(self.names.remove(name)),
            DaemonAction::NameLifetime(seconds) => self.name_lifetime = seconds,
            DaemonAction::AttributeLifetime(seconds) => self.attribute_lifetime = seconds,
            DaemonAction::OpenFlags(flags) => self.open_flags = flags,
            DaemonAction::InvalidateAttributes(name) => {
                return Some((NOTIFY_INODE, fields().longs(&[node(name)?, u64::MAX, 0])));
            }
            DaemonAction::InvalidatePages(name) => return Some((NOTIFY_INODE, fields().longs(&[node(name)?, 0, 0]))),
            DaemonAction::ExpireName(name) => {
                let body = fields().longs(&[ROOT]).words(&[name.len() as u32, EXPIRE_ONLY]).name(name);
                return Some((NOTIFY_ENTRY, body));
            }
            DaemonAction::RaiseSize(name) => {
                let last = self.size(node(name)?).checked_sub(1)?;
                return Some((NOTIFY_STORE, fields().longs(&[node(name)?, last]).words(&[1, 0])));
            }
        }
        None
    }

    fn reply(&mut self, opcode: u32, node: u64, body: &[u8]) -> Result<Arguments, c_int> {
        let is = |candidate: Opcode| candidate as u32 == opcode;
        let name_at = |offset: usize| str::from_utf8(&body[offset..]).ok()?.split('\0').next();
        let name = |offset| name_at(offset).expect("the request has a name");
        let (long, word) = (|offset| long_at(body, offset), |offset| word_at(body, offset));
        Ok(if is(Opcode::Init) {
            fields()
                .words(&[7, 41, MAX_TRANSFER, CAPABILITIES, 0, MAX_TRANSFER, 1, 0, MORE_CAPABILITIES])
                .words(&[0; 7])
        } else if is(Opcode::Lookup) {
            self.entry(name(0))
        } else if is(Opcode::GetAttributes) || is(Opcode::SetAttributes) {
            if is(Opcode::SetAttributes) && word(0) & SET_SIZE != 0 {
                self.change(node).resize(long(16) as usize, 0);
            }
            fields().longs(&[self.attribute_lifetime, 0]).bytes(&self.attributes(node))
        } else if is(Opcode::Open) {
            self.names.values().find(|&&named| named == node).ok_or(libc::ESTALE)?;
            fields().longs(&[0]).words(&[self.open_flags, 0])
        } else if is(Opcode::Create) {
            self.names.get(name(16)).map_or(Ok(()), |_| Err(libc::EEXIST))?;
            self.create(name(16));
            self.entry(name(16)).longs(&[0]).words(&[self.open_flags, 0])
        } else if is(Opcode::Rename) {
            self.rename(name(8), name(9 + name(8).len())).map(|()| fields())?
        } else if is(Opcode::Unlink) {
            self.names.remove(name(0)).map(|_| fields()).ok_or(libc::ENOENT)?
        } else if is(Opcode::Read) {
            fields().bytes(self.read(node, long(8), word(16).into()))
        } else if is(Opcode::Write) {
            // An append lands where the kernel assumes the end, which reveals its cached size.
            self.write(node, long(8), &body[40..]);
            fields().words(&[word(16), 0])
        } else if is(Opcode::Allocate) {
            let (size, end) = (self.size(node), long(8) + long(16));
            let zeros = if word(24) == 0 { size..end.max(size) } else { long(8).min(size)..end.min(size) };
            self.write(node, zeros.start, &repeat(0, &zeros));
            fields()
        } else if is(Opcode::CopyRange) {
            let bytes = self.read(node, long(8), long(40)).to_vec();
            self.write(long(16), long(32), &bytes);
            fields().words(&[bytes.len() as u32, 0])
        } else if is(Opcode::OpenDirectory) {
            fields().longs(&[0, 0])
        } else if [Opcode::Flush, Opcode::Sync, Opcode::SyncDirectory].into_iter().any(is) {
            fields()
        } else {
            return Err(libc::ENOSYS);
        })
    }

    /// Returns a `fuse_entry_out`. Its node is zero if the name does not exist.
    fn entry(&self, name: &str) -> Arguments {
        let node = self.names.get(name).copied().unwrap_or(0);
        fields().longs(&[node, 0, self.name_lifetime, self.attribute_lifetime, 0]).bytes(&self.attributes(node))
    }

    /// Returns a `fuse_attr`.
    fn attributes(&self, node: u64) -> Vec<u8> {
        let kind = if node == ROOT { libc::S_IFDIR } else { libc::S_IFREG };
        let modified = self.files.get(&node).map_or(0, |file| file.changes);
        let longs = fields().longs(&[node, self.size(node), 0, 0, modified, 0]);
        longs.words(&[0, 0, 0, kind | 0o755, 1, 0, 0, 0, 0, 0]).0
    }

    fn create(&mut self, name: &str) {
        let node = ROOT + 1 + self.files.len() as u64;
        self.files.insert(node, MemoryFile::default());
        self.names.insert(name.to_owned(), node);
    }

    fn rename(&mut self, from: &str, to: &str) -> Result<(), c_int> {
        let node = self.names.remove(from).ok_or(libc::ENOENT)?;
        self.names.insert(to.to_owned(), node);
        Ok(())
    }

    fn size(&self, node: u64) -> u64 {
        self.files.get(&node).map_or(0, |file| file.bytes.len() as u64)
    }

    fn read(&self, node: u64, offset: u64, length: u64) -> &[u8] {
        let size = self.size(node);
        &self.files[&node].bytes[offset.min(size) as usize..(offset + length).min(size) as usize]
    }

    fn change(&mut self, node: u64) -> &mut Vec<u8> {
        let file = self.files.get_mut(&node).expect("the file exists");
        file.changes += 1;
        &mut file.bytes
    }

    fn write(&mut self, node: u64, offset: u64, bytes: &[u8]) {
        let (content, end) = (self.change(node), offset as usize + bytes.len());
        content.resize(end.max(content.len()), 0);
        content[offset as usize..end].copy_from_slice(bytes);
    }
}

fn send(device: &impl Device, code: i32, unique: u64, body: &[u8], missing: usize) -> Result<(), c_int> {
    let header = fields().words(&[(REPLY_HEADER + body.len() + missing) as u32, code.cast_unsigned()]);
    device.write(&header.longs(&[unique]).bytes(body).0)
}
