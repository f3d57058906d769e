//! The keys of named writers and of the results that expire. The table in the parent module lists them.

use types::BlockId;

use super::{KeyRange, block_part, tagged};
use crate::model::principal::CommandOrigin;
use crate::model::relay::CallId;

pub(crate) fn writer(uid: u32, name: &str) -> Vec<u8> {
    tagged(b'Q', &[&uid.to_be_bytes(), name.as_bytes()])
}

pub(crate) fn call(period: u32, uid: u32, call: CallId) -> Vec<u8> {
    tagged(b'@', &[&period.to_be_bytes(), &uid.to_be_bytes(), &call.client, &call.number.to_be_bytes()])
}

pub(crate) fn commit_outcome(period: u32, CommandOrigin { session, sequence }: CommandOrigin) -> Vec<u8> {
    tagged(b'@', &[&period.to_be_bytes(), &session.get().to_be_bytes(), &sequence.get().to_be_bytes()])
}

pub(crate) fn replay_outcome(period: u32, journal: BlockId) -> Vec<u8> {
    tagged(b'@', &[&period.to_be_bytes(), &block_part(journal)])
}

pub(crate) fn calls_before(period: u32) -> KeyRange {
    KeyRange { from: vec![b'@'], to: tagged(b'@', &[&period.to_be_bytes()]) }
}

pub(crate) fn leases() -> KeyRange {
    KeyRange::with_prefix(vec![b'l'])
}
