//! The name of the block pool, which clients return with each block. Every file has pools of its own.

use std::fmt::Display;

use client::InodeId;

use crate::protocol::exception::{ExceptionClass, Result};
use crate::protocol::messages::Block;

/// The file of a block, and the writer or the content that the block belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct BlockPool {
    pub(super) inode: InodeId,
    /// The number of the grant under which the block is written.
    pub(super) grant: Option<u64>,
}

impl BlockPool {
    /// Returns the pool of a block that a gateway has described.
    pub(super) fn from_block(block: &Block) -> Result<Self> {
        let mut parts = block.pool.rsplit('-');
        let foreign =
            || ExceptionClass::Io.with(format!("the block pool {:?} does not belong to this cluster", block.pool));
        let inode = parts.next().and_then(|inode| inode.parse().ok()).map(InodeId::new).ok_or_else(foreign)?;
        Ok(Self { inode, grant: parts.next().and_then(|part| part.strip_prefix('g')?.parse().ok()) })
    }

    /// Returns the name of the pool.
    ///
    /// After a failed read, Hadoop's client locates its path again and continues if the blocks have the same names. So `rewrites`, the count
    /// of the located content, is part of the name.
    pub(super) fn name(self, cluster: impl Display, rewrites: u64) -> String {
        let inode = self.inode.get();
        match (self.grant, rewrites) {
            (Some(grant), _) => format!("BP-{cluster}-g{grant}-{inode}"),
            (None, 0) => format!("BP-{cluster}-{inode}"),
            (None, _) => format!("BP-{cluster}-r{rewrites}-{inode}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(pool: &str) -> Option<BlockPool> {
        BlockPool::from_block(&Block { pool: pool.to_owned(), ..Block::default() }).ok()
    }

    #[test]
    fn name_returns_its_file_and_grant() {
        for (grant, rewrites) in [(None, 0), (None, 3), (Some(9), 0)] {
            let pool = BlockPool { inode: InodeId::new(7), grant };
            assert_eq!(parse(&pool.name("12ab-34", rewrites)), Some(pool));
        }
        assert_eq!(["", "BP-", "BP-g1-x", "BP-1-99999999999999999999"].map(parse), [None; 4]);
    }
}
