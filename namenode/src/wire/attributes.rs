//! The attributes and the block map of a file, as replies contain them.

use namespace::placement;
use namespace::query::{OpenedContent, OpenedFile};
use namespace::row::{self, BlockLocation, BlockState, LocatedExtentRow};
use namespace::version::{FileVersion, ObjectState};
use proto::v1;
use types::token::Right;
use types::{BlockId, GenStamp};

use crate::datanodes::DatanodeRegistry;
use crate::wire::catalog::NameCatalog;

pub(crate) fn attributes(row: &row::Attributes, catalog: &NameCatalog) -> v1::Attributes {
    v1::Attributes {
        inode: row.inode.get(),
        kind: inode_kind(row.kind) as i32,
        mode: row.mode,
        uid: row.uid,
        gid: row.gid,
        length: row.length.get(),
        atime: row.atime.signed_nanos(),
        mtime: row.mtime.signed_nanos(),
        ctime: row.ctime.signed_nanos(),
        links: row.links,
        replication: u32::from(row.replication),
        block_size: row.block_size.get(),
        writing: row.writing,
        usage: row.usage.map(|usage| v1::Usage {
            entries: usage.entries,
            files: usage.files,
            directories: usage.directories,
            bytes: usage.bytes,
            raw_bytes: usage.raw_bytes,
        }),
        quota: row.quota.map(|row::Quota { raw_bytes, inodes }| Box::new(v1::Quota { raw_bytes, inodes })),
        device: row.device.unwrap_or(0),
        target: row.target.clone().unwrap_or_default(),
        ttl: row.ttl_nanos,
        spread: spread_of(row.spread).into(),
        policy: row.policy.map(|policy| {
            Box::new(v1::DirectoryPolicy {
                replication: policy.replication.map(u32::from),
                spread: spread_of(policy.spread).into(),
                storage_class: catalog.class(policy.class),
                encryption_key: catalog.key(policy.key),
                is_key_required: policy.is_key_required.is_some(),
            })
        }),
        access_acl: matches!(row.lists, Some(row::AclPresence::Access | row::AclPresence::Both)),
        default_acl: matches!(row.lists, Some(row::AclPresence::Default | row::AclPresence::Both)),
        holes: row.holes.unwrap_or_default().get(),
        no_xattrs: row.no_xattrs,
        allows_snapshots: row.allows_snapshots.is_some(),
        storage_class: catalog.class(row.class),
        encryption_key: catalog.key(row.key),
        has_customer_key: row.has_customer_key,
        changes: row.encrypted.map(|state| state.changes),
        is_key_chosen: row.encrypted.is_some_and(|state| state.is_key_chosen),
        object: row.object.as_deref().map(|state| Box::new(object_state(state))),
    }
}

pub(super) const fn inode_kind(kind: row::InodeKind) -> v1::Kind {
    match kind {
        row::InodeKind::File => v1::Kind::File,
        row::InodeKind::Directory => v1::Kind::Directory,
        row::InodeKind::Symlink => v1::Kind::Symlink,
        row::InodeKind::Fifo => v1::Kind::Fifo,
        row::InodeKind::Socket => v1::Kind::Socket,
        row::InodeKind::CharDevice => v1::Kind::CharDevice,
        row::InodeKind::BlockDevice => v1::Kind::BlockDevice,
    }
}

fn object_state(state: &ObjectState) -> v1::ObjectState {
    let ObjectState { version, is_implicit, is_versioned, has_versions } = *state;
    v1::ObjectState { version: version.map(file_version), is_implicit, is_versioned, has_versions }
}

pub(super) fn file_version(FileVersion { id, is_null, lock }: FileVersion) -> v1::FileVersion {
    v1::FileVersion { id: id.get(), is_null, lock: Some(lock.into()) }
}

pub(crate) const fn spread_of(rule: Option<placement::Policy>) -> v1::Spread {
    match rule {
        None => v1::Spread::Unspecified,
        Some(placement::Policy::TwoRacks) => v1::Spread::TwoRacks,
        Some(placement::Policy::Spread) => v1::Spread::Wide,
    }
}

pub(crate) fn opened_parts(file: OpenedFile, reader: &v1::Reader, datanodes: &DatanodeRegistry) -> v1::Opened {
    let locate_block = |block: LocatedExtentRow| {
        let mut replicas = datanodes.for_reader(&block.row.replicas, reader);
        // Former and damaged replicas have intact chunks. They are marked as silent, so that readers of all versions try them last.
        let last_resorts = if replicas.iter().all(|replica| replica.silent) {
            [block.row.former(), &block.row.bad].concat()
        } else {
            Vec::new()
        };
        replicas.extend(datanodes.decoders(block.block, &block.decoders));
        replicas.extend(
            datanodes.locations(&last_resorts).into_iter().map(|replica| v1::Location { silent: true, ..replica }),
        );
        let nodes = [block.row.replicas, block.decoders, last_resorts].concat();
        v1::LocatedBlock {
            block: Some(block.block.into()),
            generation: block.row.generation.get(),
            offset: block.offset,
            length: block.length.get(),
            block_offset: block.block_offset.get(),
            writing: block.row.state == BlockState::Writing,
            replicas,
            token: sign(datanodes, (block.block, block.row.generation), Right::Read, &nodes),
            key: block.key.map(Into::into),
        }
    };
    let (inline, blocks, known_to) = match file.content {
        OpenedContent::Inline(content) => {
            let length = content.len() as u64;
            (Some(content), Vec::new(), length)
        }
        OpenedContent::Blocks { blocks, known_to } => (None, blocks.into_iter().map(locate_block).collect(), known_to),
    };
    let changes = Some(file.changes);
    v1::Opened {
        attributes: Some(attributes(&file.attributes, &NameCatalog::new(datanodes))),
        inline,
        blocks,
        known_to,
        changes,
        rewrites: file.rewrites,
    }
}

/// Returns a token that the datanodes of these locations accept.
pub(crate) fn sign(
    datanodes: &DatanodeRegistry,
    block: (BlockId, GenStamp),
    right: Right,
    locations: &[BlockLocation],
) -> Option<v1::Token> {
    datanodes.sign(block, right, locations.iter().map(|location| location.node), datanodes.wall_clock.now())
}
