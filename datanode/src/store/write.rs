//! Writing a replica, from its beginning or from where another chain left it.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};

use transfer::{Extent, Flags, Level, Packet, Resume};
use types::checksum::{CHUNK, word};
use types::inventory::Stored;
use types::{BlockId, ByteSize, GenStamp};

use super::StoreError;
use super::error::during;
use super::volume::Volume;
use crate::replica::container::MAX_REPLICA;
use crate::replica::{Header, Layout, State, SyncMarks, final_path, writing_path};
use crate::store::read::read_word;
use crate::store::writing::{Acked, Writing, ZerosAhead};

/// A wish to write.
#[derive(Debug, Clone)]
pub(crate) struct Begin {
    pub(crate) block: BlockId,
    pub(crate) generation: GenStamp,
    pub(crate) level: Level,
    pub(crate) max_length: ByteSize,
    pub(crate) resume: Option<Resume>,
}

impl Volume {
    /// Does the same as [`Self::begin`] for a client. A new replica of a client must leave the work reserve free.
    pub(crate) fn begin_for_client(&self, begin: &Begin) -> Result<(Extent, Acked), StoreError> {
        self.check_alive()?;
        self.check_space(begin.resume.is_none())?;
        self.begin_unchecked(begin)
    }

    /// Makes the caller the writer of a block (invariant 1). Gives what is there, and where to note what is acknowledged.
    pub(crate) fn begin(&self, begin: &Begin) -> Result<(Extent, Acked), StoreError> {
        self.check_alive()?;
        self.check_space(false)?;
        self.begin_unchecked(begin)
    }

    fn begin_unchecked(&self, begin: &Begin) -> Result<(Extent, Acked), StoreError> {
        self.with_block(begin.block, |writing| {
            let finals = self.finals(begin.block)?;
            let newest = writing.iter().map(|writing| writing.generation).chain(finals.iter().copied()).max();
            if let Some(have) = newest.filter(|have| *have >= begin.generation) {
                return Err(StoreError::Stale { have });
            }
            self.check_fence(begin.block, begin.generation)?;
            self.check_not_deleted(begin.block, begin.generation)?;
            let last = match begin.resume {
                None => None,
                Some(resume) => self.find_resumable(begin, resume, writing, newest)?,
            };
            let started = match last {
                None => self.create(begin, writing)?,
                Some(last) => last,
            };
            let result = (started.written, started.acked.clone());
            *writing = Some(started);
            if begin.level == Level::Memory || !self.containers.takes_records() {
                self.create_deferred(begin.block, writing)?;
            }
            Ok(result)
        })
    }

    /// A new, empty replica; one that an older writer had begun is dropped.
    fn create(&self, begin: &Begin, old: &mut Option<Writing>) -> Result<Writing, StoreError> {
        if let Some(old) = old.take() {
            let path = writing_path(&self.root, begin.block, old.generation);
            fs::remove_file(path).map_err(|error| self.write_failed("removing an older replica", error))?;
        }
        Ok(Writing {
            generation: begin.generation,
            max_length: begin.max_length,
            layout: Layout::new(begin.max_length),
            level: begin.level,
            file: None,
            is_deferred: true,
            written: Extent::default(),
            synced: Extent::default(),
            acked: Acked::new(Extent::default()),
            behind: 0,
            named: false,
            intact: true,
            zeros: ZerosAhead::OFF,
        })
    }

    /// Gives a new replica its file, if it has none. On an error the replica is gone.
    pub(super) fn create_deferred(&self, block: BlockId, slot: &mut Option<Writing>) -> Result<(), StoreError> {
        let Some(writing) = slot.take_if(|writing| writing.is_deferred) else { return Ok(()) };
        let path = writing_path(&self.root, block, writing.generation);
        let file = File::options().read(true).write(true).create(true).truncate(true).open(&path);
        let file = file.map_err(|error| self.write_failed("creating a replica", error))?;
        let header = self.header(block, writing.generation, writing.max_length, State::Writing);
        if let Err(error) = file.write_all_at(&header.encode(), 0) {
            let _ = fs::remove_file(&path);
            return Err(self.write_failed("writing the header", error));
        }
        *slot = Some(Writing { file: Some(file), is_deferred: false, ..writing });
        Ok(())
    }

    /// The replica to go on with, cut to what was acknowledged (invariant 2). None: nothing was, so a new one will do.
    fn find_resumable(
        &self,
        begin: &Begin,
        resume: Resume,
        writing: &mut Option<Writing>,
        newest: Option<GenStamp>,
    ) -> Result<Option<Writing>, StoreError> {
        let offset = resume.offset.get();
        let Some(have) = newest.filter(|have| *have >= resume.from_generation) else {
            return match offset {
                0 => Ok(None),
                _ => Err(StoreError::NoSuchReplica { reason: "no generation has the acknowledged bytes" }),
            };
        };
        let in_writing = writing.as_ref().is_some_and(|writing| writing.generation == have);
        if !in_writing {
            self.reopen_final(begin.block, have, writing)?;
        }
        let mut found = writing.take().expect("it was there, or was reopened");
        let result = self.cut(begin, offset, &mut found);
        if let Err(error) = result {
            // As it was: another chain may ask for less.
            found.file = None;
            *writing = Some(found);
            return Err(error);
        }
        Ok(Some(found))
    }

    /// Moves a complete replica back: its chain was lost before all of it was acknowledged.
    pub(super) fn reopen_final(
        &self,
        block: BlockId,
        generation: GenStamp,
        writing: &mut Option<Writing>,
    ) -> Result<(), StoreError> {
        if let Some(older) = writing.take() {
            let path = writing_path(&self.root, block, older.generation);
            fs::remove_file(path).map_err(|error| self.write_failed("removing an older replica", error))?;
        }
        let path = final_path(&self.root, block, generation);
        let size = self.size_of(block, generation);
        let change = self.inventory.change(block);
        let stored = self.look(block, generation).ok().flatten().map(|(stored, _)| stored);
        let failed = |error| self.write_failed("reopening a replica", error);
        match (fs::rename(&path, writing_path(&self.root, block, generation)), self.containers.entry(block, generation))
        {
            (Err(error), Some(entry)) if error.kind() == io::ErrorKind::NotFound => self.unpack_record(entry)?,
            (renamed, _) => renamed.map_err(failed)?,
        }
        self.containers.remove(block, generation).map_err(failed)?;
        change.deleted(block, generation, stored.as_ref(), size);
        drop(change);
        let reopened = self.recover(block, generation, stored.map(|stored| stored.length))?;
        let intact = stored.is_some_and(|stored| stored.length.get() == reopened.written.length);
        *writing = Some(Writing { intact, ..reopened });
        Ok(())
    }

    pub(super) fn cut(&self, begin: &Begin, offset: u64, found: &mut Writing) -> Result<(), StoreError> {
        let available = found.written.length;
        if available < offset {
            return Err(StoreError::Short { available, wanted: offset });
        }
        let old = writing_path(&self.root, begin.block, found.generation);
        let file = File::options().read(true).write(true).open(&old).map_err(during("opening a replica"))?;
        let partial = cut_chunk(&file, found.layout, begin.block, found.written, offset)?;
        let failed = |error| self.write_failed("truncating a replica", error);
        let extent = Extent { length: offset, partial };
        // The bytes that stay must be durable before their mark replaces the older ones.
        self.sync_before_cut(&file)?;
        let digest = found.zeros.is_on().then(|| crc32fast::hash(&[]));
        let marks = SyncMarks { previous: extent, latest: extent, digest };
        if marks.are_needed() {
            // The older marks may lie in later chunks, and would not explain the checksum of a shorter one.
            self.write_sync_marks(&file, marks)?;
            self.sync_before_cut(&file)?;
        }
        if let Some(word) = partial {
            file.write_all_at(&word.to_le_bytes(), found.layout.word(offset)).map_err(failed)?;
            // A power cut between the two must not leave a shorter chunk under the word of the longer one: that could not be
            // told from damage. The other way round, the word says how much of the chunk counts.
            self.sync_before_cut(&file)?;
        }
        file.set_len(found.layout.data(offset)).map_err(failed)?;
        // The header first: after a crash in between, it tells the generation, and the name is mended.
        let header = self.header(begin.block, begin.generation, found.max_length, State::Writing);
        self.rewrite_header(&file, &header)?;
        fs::rename(&old, writing_path(&self.root, begin.block, begin.generation)).map_err(failed)?;
        found.generation = begin.generation;
        found.level = begin.level;
        found.file = Some(file);
        found.written = extent;
        found.synced = extent;
        // A new cell: a writer that was overtaken keeps noting in the old one.
        found.acked = Acked::new(extent);
        found.behind = found.behind.min(offset);
        found.named = false;
        if found.zeros.is_on() {
            found.zeros = ZerosAhead::on(Some(offset));
        }
        Ok(())
    }

    /// Stores packets that were checked, in order, and does what their flags ask for.
    pub(crate) fn append(&self, block: BlockId, generation: GenStamp, packets: &[Packet]) -> Result<(), StoreError> {
        self.check_alive()?;
        self.with_slot(block, |slot| {
            // A fence or a newer writer would have given it a file.
            if let [whole] = packets
                && whole.flags.has(Flags::FINISH)
                && (1..=MAX_REPLICA).contains(&whole.end())
                && let Some(writing) = slot.take_if(|writing| writing.is_deferred && writing.generation == generation)
            {
                return self.finish_as_record(block, &writing, whole);
            }
            self.create_deferred(block, slot)?;
            let writing = match slot {
                Some(writing) if writing.generation == generation => writing,
                Some(newer) => return Err(StoreError::Stale { have: newer.generation }),
                None => return Err(StoreError::NoSuchReplica { reason: "it was deleted or finished" }),
            };
            self.check_fence(block, generation)?;
            let file = writing.file.take().ok_or(StoreError::NoSuchReplica { reason: "its writer was stopped" })?;
            // The packets are acknowledged together, so one sync serves all of them.
            let last_sync = packets.iter().rposition(|packet| packet.flags.has(Flags::SYNC));
            let (synced, unsynced) = packets.split_at(last_sync.map_or(0, |at| at + 1));
            if !synced.is_empty() {
                self.store_all(&file, block, writing, synced)?;
                self.sync_written(&file, writing)?;
            }
            if !unsynced.is_empty() {
                self.store_all(&file, block, writing, unsynced)?;
                self.mark_unsynced(&file, writing)?;
            }
            if packets.last().is_some_and(|packet| packet.flags.has(Flags::FINISH)) {
                return self.finish(&file, block, slot);
            }
            writing.file = Some(file);
            Ok(())
        })
    }

    pub(super) fn finish(&self, file: &File, block: BlockId, slot: &mut Option<Writing>) -> Result<(), StoreError> {
        let writing = slot.as_ref().expect("the caller has one");
        let generation = writing.generation;
        let level = writing.level;
        let state = State::Final { length: ByteSize::new(writing.written.length) };
        let header = self.header(block, generation, writing.max_length, state);
        self.remove_zeros(file, writing)?;
        let change = self.inventory.change(block);
        self.finish_file(file, &header, level)?;
        let size = file.metadata().map_or(0, |metadata| metadata.blocks() * 512);
        change.stored(&Stored { block, generation, length: ByteSize::new(writing.written.length) }, size);
        drop(change);
        *slot = None;
        self.remove_older(block, generation)
    }

    fn finish_as_record(&self, block: BlockId, writing: &Writing, whole: &Packet) -> Result<(), StoreError> {
        let generation = writing.generation;
        let length = ByteSize::new(whole.end());
        let header = self.header(block, generation, writing.max_length, State::Final { length });
        let change = self.inventory.change(block);
        change.stored(&Stored { block, generation, length }, self.store_record(&header, whole)?);
        drop(change);
        self.remove_older(block, generation)
    }

    fn remove_older(&self, block: BlockId, generation: GenStamp) -> Result<(), StoreError> {
        if generation > GenStamp::FIRST { self.remove_finals(block, |older| older < generation) } else { Ok(()) }
    }

    /// The caller does not write any more. What is there stays, for another chain or for deletion.
    pub(crate) fn leave(&self, block: BlockId, generation: GenStamp) {
        self.with_block(block, |slot| {
            if let Some(writing) = slot.as_mut().filter(|writing| writing.generation == generation) {
                writing.file = None;
            }
        });
    }

    /// Deletes the replicas of a block up to a generation. A newer one stays; none there is fine.
    pub(crate) fn delete(&self, block: BlockId, generation: GenStamp) -> Result<(), StoreError> {
        self.check_alive()?;
        self.with_block(block, |slot| {
            if slot.as_ref().is_some_and(|writing| writing.generation > generation) {
                return Ok(());
            }
            self.lift_fence(block, generation);
            self.note_deleted(block, generation);
            let found = slot.take().map_or(generation, |writing| writing.generation);
            match fs::remove_file(writing_path(&self.root, block, found)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(self.write_failed("deleting a replica", error));
                }
                Ok(()) | Err(_) => {}
            }
            self.remove_description(block)?;
            self.remove_finals(block, |found| found <= generation)
        })
    }

    pub(super) fn remove_finals(&self, block: BlockId, which: impl Fn(GenStamp) -> bool) -> Result<(), StoreError> {
        for generation in self.finals(block)?.into_iter().filter(|found| which(*found)) {
            let path = final_path(&self.root, block, generation);
            let change = self.inventory.change(block);
            let stored = self.look(block, generation).ok().flatten().map(|(stored, _)| stored);
            let size = self.size_of(block, generation);
            let removed = match fs::remove_file(path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
                Ok(()) | Err(_) => self.containers.remove(block, generation),
            };
            removed.map_err(|error| self.write_failed("deleting a replica", error))?;
            change.deleted(block, generation, stored.as_ref(), size);
        }
        Ok(())
    }

    fn header(&self, block: BlockId, generation: GenStamp, max_length: ByteSize, state: State) -> Header {
        Header { cluster: self.cluster, block, generation, max_length, state }
    }
}

/// The word of the chunk that a cut at `offset` makes short; none for a cut between chunks. The chunk is checked first:
/// a new word over damaged bytes would make them look good.
fn cut_chunk(
    file: &File,
    layout: Layout,
    block: BlockId,
    written: Extent,
    offset: u64,
) -> Result<Option<u32>, StoreError> {
    let short = (offset % CHUNK as u64) as usize;
    if short == 0 {
        return Ok(None);
    }
    let start = offset - short as u64;
    let mut chunk = vec![0; (written.length - start).min(CHUNK as u64) as usize];
    file.read_exact_at(&mut chunk, layout.data(start)).map_err(during("reading the last chunk"))?;
    let number = start / CHUNK as u64;
    let known = match written.partial {
        Some(known) if written.length - start < CHUNK as u64 => known,
        Some(_) | None => read_word(file, layout, start)?,
    };
    if word(block, number, &chunk) != known {
        return Err(StoreError::Damaged { reason: format!("chunk {number} does not match its checksum") });
    }
    Ok(Some(word(block, number, &chunk[..short])))
}
