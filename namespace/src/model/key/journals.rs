//! The keys of write journals. The table in the parent module lists them.

use types::{InodeId, SessionId};

use super::{KeyRange, number, tagged};

pub(crate) fn journal(inode: InodeId) -> Vec<u8> {
    number(b'L', inode.get())
}

pub(crate) fn all_journals() -> KeyRange {
    KeyRange::with_prefix(vec![b'L'])
}

/// Returns the range of the journals of the inodes `first..=last`.
pub(crate) fn journals_between(first: InodeId, last: InodeId) -> KeyRange {
    KeyRange { from: journal(first), to: KeyRange::with_prefix(journal(last)).to }
}

pub(crate) fn journal_of_session(session: SessionId, inode: InodeId) -> Vec<u8> {
    tagged(b'G', &[&session.get().to_be_bytes(), &inode.get().to_be_bytes()])
}

pub(crate) fn journals_of_session(session: SessionId) -> KeyRange {
    KeyRange::with_prefix(number(b'G', session.get()))
}
