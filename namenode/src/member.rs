//! This namenode as a member of its Raft group: its identity, the other members, and how it fails.

pub(crate) mod failure;
pub(crate) mod identity;
pub(crate) mod progress;
pub(crate) mod quarantine;
pub(crate) mod roster;
