//! The values from which a client has computed a change.

use minicbor::bytes::ByteVec;
use minicbor::{Decode, Encode};
use types::{ClusterLevel, InodeId, Timestamp};

use crate::model::arguments::PathRef;
use crate::model::usage::Quota;

/// A command with a precondition is refused unless `place` names `inode`, and that has the expected value.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Precondition {
    #[n(0)]
    pub place: PathRef,
    #[n(1)]
    pub inode: InodeId,
    #[n(2)]
    pub expected: ExpectedValue,
}

impl Precondition {
    pub const SINCE: ClusterLevel = ClusterLevel::new(5);
}

/// A property of an inode. Attributes are compared by value, because every new entry changes the `ctime` of a directory.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum ExpectedValue {
    /// The content of a file has not changed after this `ctime`.
    #[n(0)]
    ContentAsOf(#[n(0)] Timestamp),
    #[n(1)]
    MinLength(#[n(0)] u64),
    #[n(2)]
    Mode(#[n(0)] u32),
    #[n(3)]
    Quota(#[n(0)] Quota),
    /// The access list as an extended attribute. Without a list, it is the one that equals the mode.
    #[n(4)]
    AccessAcl(#[n(0)] ByteVec),
    /// The default list as an extended attribute, or empty.
    #[n(5)]
    DefaultAcl(#[n(0)] ByteVec),
}
