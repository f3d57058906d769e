//! Generates random client operations. They use few names, so that clients conflict often.

use namespace::command::{
    AbandonBlock, AddBlock, AttrChange, BlockDone, Command, Complete, Create, Delete, Exchange, FileDestination,
    FileLayout, Mkdir, NewBlock, OwnerAndMode, PathRef, PutInline, RemoveXattr, Rename, RestoreTrash, SetAttr,
    SetXattr, Trash, XattrMode,
};
use namespace::row::BlockLocation;
use types::{ByteSize, InodeId, NodeId, StorageId, TrashId};

use crate::seeded_rng::SeededRng;

const OWNER: OwnerAndMode = OwnerAndMode { uid: 1000, gid: 100, mode: 0o755, umask: None };
const LAYOUT: FileLayout = FileLayout { replication: 2, block_size: ByteSize::new(1 << 20), spread: None, class: None };
/// The retention time of the trash in nanoseconds.
const KEEP_NANOS: u64 = 300_000_000;
const NAMES: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

/// A file that a client has open for writing.
#[derive(Debug, Clone)]
pub(crate) struct SimOpenFile {
    pub(crate) inode: InodeId,
    pub(crate) block: Option<NewBlock>,
}

fn path(rng: &mut SeededRng) -> PathRef {
    let depth = rng.between(1, 4);
    let names: Vec<&str> = (0..depth).map(|_| rng.one_of(&NAMES)).collect();
    PathRef { base: InodeId::ROOT, path: format!("/{}", names.join("/")).into_bytes() }
}

fn destination(rng: &mut SeededRng) -> FileDestination {
    FileDestination { place: path(rng), overwrite: rng.happens(600_000), parents: rng.happens(500_000) }
}

fn targets(rng: &mut SeededRng) -> Vec<BlockLocation> {
    let first = rng.below(4) as u8;
    let location = |number: u8| BlockLocation {
        node: NodeId::new(100 + u64::from(number)),
        storage: StorageId::from_bytes([number + 1; 16]),
    };
    vec![location(first), location((first + 1) % 4)]
}

fn finished_block(rng: &mut SeededRng, block: &NewBlock) -> BlockDone {
    BlockDone {
        block: block.block,
        generation: block.generation,
        length: ByteSize::new(rng.between(1, 5000)),
        replicas: block.targets.iter().map(|target| target.storage).collect(),
    }
}

/// Returns a random operation on an open file.
fn write_operation(rng: &mut SeededRng, file: &SimOpenFile) -> Command {
    let inode = file.inode;
    let last_block = file.block.as_ref().map(|block| finished_block(rng, block));
    match (rng.below(4), &file.block) {
        (0, _) => Command::AddBlock(AddBlock { inode, previous: last_block, targets: targets(rng), min_replicas: 1 }),
        (1, Some(block)) => Command::AbandonBlock(AbandonBlock { inode, block: block.block }),
        _ => Command::Complete(Complete { inode, last: last_block, min_replicas: 1, publish: None, mtime: None }),
    }
}

pub(crate) fn next(rng: &mut SeededRng, open_files: &[SimOpenFile]) -> Command {
    if !open_files.is_empty() && rng.happens(400_000) {
        let index = rng.below(open_files.len() as u64) as usize;
        return write_operation(rng, &open_files[index]);
    }
    match rng.below(20) {
        0..4 => Command::Mkdir(Mkdir { place: path(rng), ownership: OWNER, parents: rng.happens(500_000) }),
        4..8 => {
            let length = rng.one_of(&[0, 20, 300, 4000, 12_000, 12_000]);
            let content = vec![rng.number() as u8; length];
            Command::PutInline(PutInline {
                destination: destination(rng),
                ownership: OWNER,
                layout: LAYOUT,
                content,
                mtime: None,
            })
        }
        8..11 => Command::Create(Create {
            destination: Some(destination(rng)),
            ownership: OWNER,
            layout: LAYOUT,
            targets: if rng.happens(700_000) { targets(rng) } else { vec![] },
        }),
        11..14 => Command::Rename(Rename { from: path(rng), to: path(rng), overwrite: rng.happens(500_000) }),
        14 => Command::Exchange(Exchange { first: path(rng), second: path(rng) }),
        15..17 => {
            let place = path(rng);
            let recursive = rng.happens(600_000);
            match place.path.ends_with(b"a") || place.path.ends_with(b"b") {
                true => Command::Trash(Trash { place, recursive, keep_nanos: KEEP_NANOS }),
                false => Command::Delete(Delete { place, recursive }),
            }
        }
        17 => {
            let change = AttrChange { mode: Some(0o750), replication: Some(2), ..AttrChange::default() };
            Command::SetAttr(SetAttr { place: path(rng), change })
        }
        18 => Command::SetXattr(SetXattr {
            place: path(rng),
            name: b"user.note".to_vec(),
            value: vec![7; rng.one_of(&[1, 900])],
            mode: XattrMode::Any,
        }),
        _ => match path(rng) {
            to if to.path.ends_with(b"a") => {
                // Trash items and inodes take their ids from the same sequence.
                let item = TrashId::new(rng.between(2, 400));
                Command::RestoreTrash(RestoreTrash {
                    uid: 0,
                    item,
                    to: rng.happens(500_000).then_some(to),
                    parents: true,
                })
            }
            place => Command::RemoveXattr(RemoveXattr { place, name: b"user.note".to_vec() }),
        },
    }
}
