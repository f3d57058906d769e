//! Stores, lists and removes the descriptions of stripes. Each lives as long as the parity replica beside which it is stored.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Read as _};
use std::os::unix::fs::DirBuilderExt as _;

use proto::v1;
use tracing::warn;
use types::storage_class::ErasureCode;
use types::{BlockId, GenStamp};

use super::StoreError;
use super::error::io_context;
use super::volume::Volume;
use crate::identity::replace_file;
use crate::replica::description::{self, DIRECTORY, MAX_LENGTH};

/// The size after which a page is closed, so that it fits in a heartbeat.
const PAGE_BYTES: usize = 256 << 10;

impl Volume {
    /// Stores a description durably, if the volume has that parity block.
    pub(crate) fn describe(
        &self,
        (parity, generation): (BlockId, GenStamp),
        description: &v1::StripeDescription,
    ) -> Result<(), StoreError> {
        self.check_alive()?;
        let bytes = description::encode(description);
        if bytes.len() > MAX_LENGTH {
            return Err(io_context("storing a description")(io::ErrorKind::FileTooLarge.into()));
        }
        // The lock of the block keeps a deletion from leaving the description behind.
        self.with_block(parity, |_| {
            self.open_final(parity, generation)?;
            let directory = self.root.join(DIRECTORY);
            let store = || {
                DirBuilder::new().recursive(true).mode(0o700).create(&directory)?;
                File::open(&self.root)?.sync_all()?;
                replace_file(&directory, &description::name(parity), &bytes)
            };
            let stored = store();
            // Invalidate the cache only after the file exists, so that a concurrent listing rereads the directory.
            *self.described.lock() = None;
            stored.map_err(|error| self.write_failed("storing a description", error))
        })
    }

    /// Removes the description beside a block, if there is one. The caller holds the lock of the block.
    pub(super) fn remove_description(&self, block: BlockId) -> Result<(), StoreError> {
        if block.number() as usize >= ErasureCode::MAX_PARITY {
            return Ok(());
        }
        match fs::remove_file(self.root.join(DIRECTORY).join(description::name(block))) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(self.write_failed("deleting a description", error))
            }
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Returns the descriptions of the parity blocks that follow `after`. It skips damaged ones, and those whose parity is gone.
    pub(crate) fn descriptions(&self, after: BlockId) -> Result<v1::DescriptionPage, StoreError> {
        self.check_alive()?;
        let mut page = v1::DescriptionPage::default();
        let mut size = 0;
        let mut cached = self.described.lock();
        let blocks =
            cached.take().map_or_else(|| self.described_blocks(), Ok).map_err(io_context("listing descriptions"))?;
        for &parity in &blocks[blocks.partition_point(|block| *block <= after)..] {
            let path = self.root.join(DIRECTORY).join(description::name(parity));
            let mut bytes = Vec::new();
            let read = File::open(&path).and_then(|file| file.take(MAX_LENGTH as u64 + 1).read_to_end(&mut bytes));
            match read.ok().and_then(|_| description::decode(&bytes)) {
                _ if self.final_generations(parity)?.is_empty() => {}
                Some(description) => page.descriptions.push(description),
                None => warn!(path = %path.display(), "the description of a stripe is unreadable"),
            }
            size += bytes.len();
            if size >= PAGE_BYTES {
                page.until = Some(parity.into());
                break;
            }
        }
        *cached = page.until.map(|_| blocks);
        Ok(page)
    }

    fn described_blocks(&self) -> io::Result<Vec<BlockId>> {
        let entries = match fs::read_dir(self.root.join(DIRECTORY)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries?,
        };
        let mut blocks = Vec::new();
        for entry in entries {
            blocks.extend(entry?.file_name().to_str().and_then(description::parse_name));
        }
        blocks.sort_unstable();
        Ok(blocks)
    }
}
