//! Tracks the state that direct operations touch, and which of them overlap in time.

use std::collections::{BTreeMap, VecDeque};

use proto::v1;
use proto::v1::op::Kind as Op;
use proto::v1::set_directory_policy::Setting;
use types::InodeId;

use crate::metadata::{Scope, follow};

/// The number of ended commands that the log retains.
const MAX_ENDED_COMMANDS: usize = 256;

/// A place that the cache can resolve: an inode, or one name in a directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum CacheTarget {
    Inode(InodeId),
    Name(InodeId, Vec<u8>),
}

impl CacheTarget {
    /// Converts a place. Returns `None` for a path with several components.
    pub(super) fn from_place(place: &v1::Where) -> Option<Self> {
        let base = InodeId::new(place.base).max(InodeId::ROOT);
        match place.path.strip_prefix(b"/").unwrap_or(&place.path) {
            [] => Some(Self::Inode(base)),
            name => (!name.contains(&b'/')).then(|| Self::Name(base, name.to_vec())),
        }
    }

    pub(super) const fn base(&self) -> InodeId {
        let (Self::Inode(base) | Self::Name(base, _)) = self;
        *base
    }

    pub(super) fn place(&self) -> Option<v1::Where> {
        let path = if let Self::Name(_, name) = self { [b"/", &name[..]].concat() } else { Vec::new() };
        Some(v1::Where { base: self.base().get(), path })
    }
}

/// A part of the state that a direct command may change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Touch {
    /// Whether the session has a file open.
    Handles(InodeId),
    Times(InodeId),
    /// The access time alone. The cache keeps the other attributes; see `access_times`.
    AccessTime(InodeId),
    /// Any property of an inode. For a directory, this includes all descendants.
    Object(CacheTarget),
    /// The path of a directory, which a local change has moved.
    Path(InodeId),
    /// Whether the session holds the delegation of a directory.
    Delegation(InodeId),
    Everything,
}

/// The part of the namespace that an operation reads or changes.
#[derive(Debug)]
pub(super) enum Footprint {
    /// The operation does not access the namespace.
    None,
    /// The operation reads this target, or unknown places if it is `None`.
    Reads(Option<CacheTarget>),
    Changes(Vec<Touch>),
}

impl Footprint {
    pub(super) fn from_op(op: &mut Op, scope: Scope) -> Self {
        let targets: Vec<_> = follow::places(op).into_iter().map(|place| CacheTarget::from_place(place)).collect();
        let first = targets.first().cloned().flatten();
        Self::Changes(match (&*op, first) {
            (
                Op::AllocateBlocks(_)
                | Op::ReleaseBlocks(_)
                | Op::ReportBadReplica(_)
                | Op::KeepAlive(_)
                | Op::CancelLocks(_)
                | Op::ReturnLocks(_)
                | Op::ReadSnapshot(_)
                | Op::FindOutcome(_)
                | Op::Unwatch(_),
                _,
            ) => return Self::None,
            (Op::Watch(v1::Watch { inode }) | Op::TestLock(v1::TestLock { inode, .. }), _) => {
                return Self::Reads(Some(CacheTarget::Inode(InodeId::new(*inode))));
            }
            (Op::OpenHandle(v1::OpenHandle { create: None, .. }), target) => return Self::Reads(target),
            // A delegation above a directory with snapshots must end, because a removal in it can be refused.
            (Op::CreateSnapshot(_), _) => vec![Touch::Everything],
            // All deferred files of a delegation get one key, so a delegation above the directory must end too.
            (Op::SetDirectoryPolicy(v1::SetDirectoryPolicy { setting: Some(Setting::EncryptionKey(_)), .. }), _) => {
                vec![Touch::Everything]
            }
            (_, target) if scope == Scope::Read => return Self::Reads(target),
            (Op::SetLock(_) | Op::ReleaseLocks(_) | Op::DelegateLocks(_), _) => Vec::new(),
            (
                Op::OpenJournal(v1::OpenJournal { inode, .. })
                | Op::CheckpointJournal(v1::CheckpointJournal { block: Some(v1::BlockId { inode, .. }), .. })
                | Op::CloseJournal(v1::CloseJournal { block: Some(v1::BlockId { inode, .. }), .. }),
                _,
            ) => vec![Touch::Object(CacheTarget::Inode(InodeId::new(*inode)))],
            (Op::CloseHandles(op), _) => {
                op.closed.iter().map(|file| Touch::Handles(InodeId::new(file.inode))).collect()
            }
            (Op::NoteReads(op), _) => op.reads.iter().map(|read| Touch::AccessTime(InodeId::new(read.inode))).collect(),
            (Op::SetAttr(v1::SetAttr { mode: None, uid: None, gid: None, .. }), Some(CacheTarget::Inode(inode))) => {
                vec![Touch::Times(inode)]
            }
            // When addressed by inode, these operations remove a name that the request does not contain.
            (Op::Rename(_) | Op::Exchange(_) | Op::Delete(_) | Op::Trash(_) | Op::Concat(_), _)
                if targets.iter().any(|target| matches!(target, Some(CacheTarget::Inode(_)))) =>
            {
                vec![Touch::Everything]
            }
            (_, None) => vec![Touch::Everything],
            _ => targets.into_iter().map(|target| target.map_or(Touch::Everything, Touch::Object)).collect(),
        })
    }
}

/// A point in the order of events.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(super) struct CommandTicket(u64);

/// The direct commands that are in flight or have ended recently.
#[derive(Debug, Default)]
pub(super) struct CommandLog {
    clock: CommandTicket,
    /// The commands in flight, keyed by the ticket of their start.
    running_commands: BTreeMap<CommandTicket, Vec<Touch>>,
    /// The ended commands with the ticket of their end, oldest first.
    ended_commands: VecDeque<(CommandTicket, Vec<Touch>)>,
    /// The end of the newest command that was dropped from `ended_commands`.
    evicted_up_to: CommandTicket,
}

impl CommandLog {
    pub(super) const fn ticket(&mut self) -> CommandTicket {
        self.clock.0 += 1;
        self.clock
    }

    pub(super) fn begin(&mut self, touches: Vec<Touch>) -> CommandTicket {
        let ticket = self.ticket();
        self.running_commands.insert(ticket, touches);
        ticket
    }

    pub(super) fn end(&mut self, start_ticket: CommandTicket) {
        let ticket = self.ticket();
        let touches = self.running_commands.remove(&start_ticket).expect("the command is running");
        self.ended_commands.push_back((ticket, touches));
        if self.ended_commands.len() > MAX_ENDED_COMMANDS {
            (self.evicted_up_to, _) = self.ended_commands.pop_front().expect("the log is not empty");
        }
    }

    /// Returns what may have changed since a ticket, or may still change.
    pub(super) fn touched_since(&self, ticket: CommandTicket) -> impl Iterator<Item = &Touch> {
        let ended_commands =
            self.ended_commands.iter().rev().take_while(move |(end, _)| *end > ticket).map(|(_, touches)| touches);
        self.running_commands
            .values()
            .chain(ended_commands)
            .flatten()
            .chain((self.evicted_up_to > ticket).then_some(&Touch::Everything))
    }
}
