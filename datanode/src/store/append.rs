//! Writes the data and the checksums of packets to the file of a replica.

use std::fs::File;
use std::io::{self, IoSlice};
use std::os::unix::fs::FileExt as _;
use std::sync::atomic::Ordering;

use tracing::{info, warn};
use transfer::{DurabilityLevel, Extent, Packet};
use types::BlockId;
use types::checksum::CHUNK;

use super::StoreError;
use super::error::is_full;
use super::volume::Volume;
use super::writing::{IncompleteReplica, ZerosAhead};
use crate::{direct, write_behind};

/// The bytes after which write-out is started, so that closing waits only for the tail.
const WRITE_BEHIND: u64 = 8 << 20;
/// The same for the cached replica, whose sync must not take much longer than those of the directly written ones.
const CACHED_WRITE_BEHIND: u64 = 1 << 20;

impl Volume {
    /// Enables direct writes of large packets, until the file system refuses one.
    pub(crate) fn allow_direct_writes(&self) {
        self.direct_allowed.store(true, Ordering::Relaxed);
    }

    /// Stores consecutive packets without a sync.
    pub(super) fn store_all(
        &self,
        file: &File,
        block: BlockId,
        writing: &mut IncompleteReplica,
        packets: &[Packet],
    ) -> Result<(), StoreError> {
        let before = writing.written;
        let mut runs = packets.chunk_by(|one, next| direct::is_suitable(&one.data) && direct::is_suitable(&next.data));
        let stored = runs.try_for_each(|run| {
            let mut written_directly = self.write_directly(file, writing, run)?;
            for packet in run {
                let skipped = written_directly.min(packet.data.len());
                written_directly -= skipped;
                self.store(file, writing, packet, skipped)?;
            }
            Ok(())
        });
        stored.inspect_err(|error| self.truncate_if_full(file, block, writing, before, error))
    }

    /// Writes the data of packets that are all suitable with one call. Returns the bytes written; the rest needs the page cache.
    fn write_directly(&self, file: &File, writing: &IncompleteReplica, run: &[Packet]) -> Result<usize, StoreError> {
        let offset = run[0].offset.get();
        // Write directly only past the end of the file, where no concurrent reader can bring stale content into the
        // page cache.
        let extends_file = offset == writing.written.length && !writing.zeros.is_on();
        let is_enabled = writing.level != DurabilityLevel::Memory && self.direct_allowed.load(Ordering::Relaxed);
        if !(is_enabled && extends_file && direct::is_suitable(&run[0].data)) {
            return Ok(0);
        }
        if writing.cache.as_ref().is_some_and(|memory| memory.is_plentiful()) {
            return Ok(0);
        }
        let parts: Vec<_> = run.iter().map(|packet| IoSlice::new(&packet.data)).collect();
        match direct::write(file, &parts, writing.layout.data(offset)) {
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                self.direct_allowed.store(false, Ordering::Relaxed);
                info!(path = %self.root.display(), "the file system refuses direct writes; using the page cache");
                Ok(0)
            }
            written => written.map_err(|error| self.write_failed("writing to the replica", error)),
        }
    }

    /// Stores a packet of which `skipped` bytes of data are in the file already.
    fn store(
        &self,
        file: &File,
        writing: &mut IncompleteReplica,
        packet: &Packet,
        skipped: usize,
    ) -> Result<(), StoreError> {
        if packet.data.is_empty() {
            return Ok(());
        }
        let IncompleteReplica { layout, level, .. } = *writing;
        let offset = packet.offset.get();
        let failed = |error| self.write_failed("writing to the replica", error);
        file.write_all_at(&packet.data[skipped..], layout.data(offset + skipped as u64)).map_err(failed)?;
        file.write_all_at(&packet.words, layout.checksum_offset(offset)).map_err(failed)?;
        let partial = (!packet.data.len().is_multiple_of(CHUNK)).then(|| {
            let last = packet.words.last_chunk().expect("a packet with data has checksums");
            u32::from_le_bytes(*last)
        });
        if let ZerosAhead::On { unsynced, .. } = &mut writing.zeros {
            unsynced.update(&packet.data[(writing.written.length - offset) as usize..]);
        }
        writing.written = Extent { length: packet.end(), partial };
        let is_cached = writing.cache.is_some() && skipped == 0 && direct::is_suitable(&packet.data);
        let interval = if is_cached { CACHED_WRITE_BEHIND } else { WRITE_BEHIND };
        if level != DurabilityLevel::Memory && packet.end() - writing.writeback_end.min(packet.end()) >= interval {
            write_behind::start(file, layout.data(writing.writeback_end), packet.end() - writing.writeback_end);
            writing.writeback_end = packet.end();
        }
        Ok(())
    }

    /// Truncates the replica to `before` if the disk is full, to free the space of the failed packets.
    ///
    /// Earlier packets are kept even if they are not acknowledged yet: the downstream hop may be acknowledging them
    /// right now, and the client then relies on them.
    fn truncate_if_full(
        &self,
        file: &File,
        block: BlockId,
        writing: &mut IncompleteReplica,
        before: Extent,
        error: &StoreError,
    ) {
        let StoreError::Io { source, .. } = error else { return };
        if !is_full(source) {
            return;
        }
        let truncate = || -> io::Result<()> {
            if let Some(checksum) = before.partial {
                file.write_all_at(&checksum.to_le_bytes(), writing.layout.checksum_offset(before.length))?;
            }
            file.set_len(writing.layout.data(before.length))
        };
        match truncate() {
            Ok(()) => writing.written = before,
            Err(error) => warn!(%block, %error, "cannot truncate a replica on a full disk"),
        }
    }
}
