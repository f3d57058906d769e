//! The end of the inode numbers. Bits 54 to 61 are reserved, and clients use bits 62 and 63 for snapshots.

use types::{ClusterLevel, InodeId};

use crate::model::{Error, Outcome, SystemRow};

/// The first number that is never assigned.
const END: InodeId = InodeId::new(1 << 54);
const SINCE: ClusterLevel = ClusterLevel::new(4);

/// Refuses a command that has taken a reserved number. The refusal discards its writes, and with them the advanced counter.
pub(crate) fn check(system: &SystemRow) -> Outcome<()> {
    if system.level >= SINCE && system.next_inode > END {
        return Err(Error::InodeNumbersExhausted.into());
    }
    Ok(())
}

/// Returns how many of `requested` numbers can still be assigned.
pub(crate) fn available(system: &SystemRow, requested: u64) -> u64 {
    if system.level < SINCE { requested } else { requested.min(END.get().saturating_sub(system.next_inode.get())) }
}
