//! Replaces the state of a stopped namenode with one that also has millions of blocks.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use namespace::memory::MemoryView;
use namespace::row::BlockLocation;
use namespace::synthetic::SyntheticState;
use namespace::view::{Row, RowWrite};
use rand_chacha::rand_core::Rng;
use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, DB, DBCompressionType, IngestExternalFileOptions, IteratorMode, Options,
    SstFileWriter,
};
use types::inventory::Bucket;
use types::{ByteSize, NodeId};

use crate::table::{BLOCK_LENGTH, REPLICAS, ReplicaTable, SimulatedBlock, storage_of};

/// The column family with the applied index; see docs/formats/state.md.
const RAFT: &str = "raft";
const TABLE_BYTES: u64 = 64 << 20;
const BLOCKS_PER_FILE: usize = 64;
const FILES_PER_DIRECTORY: usize = 1000;

/// Adds files with `count` blocks below /old to a state without blocks, and their replicas to the table.
pub(crate) fn generate(directory: &Path, count: usize, table: &mut ReplicaTable, random: &mut impl Rng) -> Result<()> {
    let options = options();
    let old = DB::open_cf(&options, directory, [RAFT])?;
    let applied: Vec<_> =
        old.iterator_cf(old.cf_handle(RAFT).context(RAFT)?, IteratorMode::Start).collect::<Result<_, _>>()?;
    let mut names = MemoryView::new();
    for row in old.iterator(IteratorMode::Start) {
        let (key, value) = row?;
        names.store(vec![RowWrite { key: key.into(), value: Some(value.into()) }]);
    }
    drop(old);
    // In an empty database, the files go to the last level and need no compaction.
    fs::remove_dir_all(directory)?;
    let new = DB::open_cf(&options, directory, [RAFT])?;
    let mut files = TableFiles { directory, options: &options, open: BTreeMap::new(), paths: Vec::new() };
    let mut state = SyntheticState::new(names, ByteSize::new(BLOCK_LENGTH));
    add_files(&mut state, &mut files, count, table, random)?;
    state.into_rows().try_for_each(|row| files.add(row))?;
    files.ingest(&new)?;
    let family = new.cf_handle(RAFT).context(RAFT)?;
    applied.into_iter().try_for_each(|(key, value)| new.put_cf(family, key, value))?;
    Ok(new.flush_cf(family)?)
}

fn add_files(
    state: &mut SyntheticState,
    files: &mut TableFiles<'_>,
    count: usize,
    table: &mut ReplicaTable,
    random: &mut impl Rng,
) -> Result<()> {
    let locate = |volume: usize| {
        let node = NodeId::new(table.nodes[volume / table.volumes_per_node].id);
        Ok(BlockLocation { node, storage: proto::storage_id(&storage_of(volume), "storage")? })
    };
    let locations = (0..table.volumes.len()).map(locate).collect::<Result<Vec<_>>>()?;
    let mut contents = vec![Vec::new(); locations.len()];
    table.blocks.reserve(count);
    for file in 0..count.div_ceil(BLOCKS_PER_FILE) {
        let placed: Vec<_> =
            (file * BLOCKS_PER_FILE..count).take(BLOCKS_PER_FILE).map(|_| place(table, random)).collect();
        let replicas: Vec<_> = placed.iter().map(|volumes| volumes.map(|volume| locations[volume])).collect();
        let path = format!("/old/{}/{file}", file / FILES_PER_DIRECTORY);
        for ((block, rows), volumes) in
            state.add_file(&path, &replicas).context("a file was refused")?.into_iter().zip(placed)
        {
            rows.into_iter().try_for_each(|row| files.add(row))?;
            volumes.iter().for_each(|volume| contents[*volume].push((Bucket::of(block), block)));
            let volumes = volumes.map(|volume| volume as u32).into();
            table
                .blocks
                .insert(block, SimulatedBlock { volumes, target_replicas: REPLICAS as u8, is_as_generated: true });
        }
    }
    for (volume, content) in table.volumes.iter_mut().zip(contents) {
        volume.replicas = content.into_iter().collect();
    }
    Ok(())
}

/// Draws one volume, and two on different datanodes in another rack.
fn place(table: &ReplicaTable, random: &mut impl Rng) -> [usize; REPLICAS] {
    let mut draw = |count: usize| random.next_u32() as usize % count;
    let width = table.nodes_per_rack;
    let racks = table.nodes.len() / width;
    let first = draw(racks);
    let second = (first + 1 + draw(racks - 1)) % racks;
    let position = draw(width);
    let nodes = [
        first * width + draw(width),
        second * width + position,
        second * width + (position + 1 + draw(width - 1)) % width,
    ];
    nodes.map(|node| node * table.volumes_per_node + draw(table.volumes_per_node))
}

/// Returns options that write files as a namenode does.
fn options() -> Options {
    let mut table = BlockBasedOptions::default();
    table.set_bloom_filter(10.0, false);
    table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    table.set_partition_filters(true);
    let mut options = Options::default();
    options.set_block_based_table_factory(&table);
    options.set_compression_type(DBCompressionType::Lz4);
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    options
}

/// Sorted files that do not overlap, because each has the rows of one tag.
struct TableFiles<'a> {
    directory: &'a Path,
    options: &'a Options,
    open: BTreeMap<u8, SstFileWriter<'a>>,
    paths: Vec<PathBuf>,
}

impl TableFiles<'_> {
    fn add(&mut self, (key, value): Row) -> Result<()> {
        let mut file = match self.open.entry(key[0]) {
            Entry::Occupied(file) => file,
            Entry::Vacant(slot) => {
                let path = self.directory.join(format!("generated-{}", self.paths.len()));
                let writer = SstFileWriter::create(self.options);
                writer.open(&path)?;
                self.paths.push(path);
                slot.insert_entry(writer)
            }
        };
        file.get_mut().put(key, value)?;
        if file.get().file_size() >= TABLE_BYTES {
            file.remove().finish()?;
        }
        Ok(())
    }

    fn ingest(mut self, database: &DB) -> Result<()> {
        self.open.values_mut().try_for_each(SstFileWriter::finish)?;
        let mut options = IngestExternalFileOptions::default();
        options.set_move_files(true);
        Ok(database.ingest_external_file_opts(&options, self.paths)?)
    }
}
