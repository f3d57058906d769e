//! A directory tree as the queries show it.

use std::collections::{BTreeMap, BTreeSet};

use types::{BlockId, InodeId, Timestamp};

use crate::model::{Attributes, InodeKind, PathRef, View};
use crate::query::{self, OpenedContent};
use crate::rules::access::AccessContext;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ModelByte {
    Value(u8),
    Of(BlockId, u64),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ModelInode {
    pub(super) attributes: Attributes,
    xattrs: Vec<(Vec<u8>, Vec<u8>)>,
    content: Vec<ModelByte>,
    pub(super) entries: BTreeMap<Vec<u8>, InodeId>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Tree {
    pub(super) nodes: BTreeMap<InodeId, ModelInode>,
}

/// A directory, a name, and the inodes that it refers to before and after.
pub(super) type ChangedName = (InodeId, Vec<u8>, Option<InodeId>, Option<InodeId>);

pub(super) fn by_inode(inode: InodeId) -> PathRef {
    PathRef { base: inode, path: Vec::new() }
}

impl Tree {
    pub(super) fn read(view: &dyn View, top: InodeId) -> Self {
        let mut nodes = BTreeMap::new();
        let mut left = vec![top];
        while let Some(inode) = left.pop() {
            let node = ModelInode::read(view, inode);
            left.extend(node.entries.values());
            nodes.insert(inode, node);
        }
        Self { nodes }
    }

    pub(super) fn changed_entries(&self, other: &Self) -> Vec<ChangedName> {
        let mut changed = Vec::new();
        for (directory, old) in &self.nodes {
            let Some(new) = other.nodes.get(directory) else { continue };
            for name in old.entries.keys().chain(new.entries.keys()).collect::<BTreeSet<_>>() {
                let before = old.entries.get(name).copied();
                let after = new.entries.get(name).copied();
                changed.extend((before != after).then(|| (*directory, name.clone(), before, after)));
            }
        }
        changed
    }

    /// Returns the inodes that a difference must report as modified, and the inodes that it may report. An inode with a
    /// new name is optional.
    pub(super) fn modified_inodes(&self, other: &Self) -> (BTreeSet<InodeId>, BTreeSet<InodeId>) {
        // A plain difference does not report that a file has become a version, or that a directory has versions.
        // `no_xattrs` depends on the former too; the extended attributes are compared themselves.
        let essence = |node: &ModelInode| {
            (
                Attributes { usage: None, holes: None, object: None, no_xattrs: false, ..node.attributes.clone() },
                node.attributes.object.as_ref().is_some_and(|object| object.is_implicit),
                node.xattrs.clone(),
                node.content.clone(),
            )
        };
        let differs = |(inode, old): &(&InodeId, &ModelInode)| {
            other.nodes.get(inode).is_some_and(|new| essence(new) != essence(old))
        };
        let possible: BTreeSet<InodeId> = self.nodes.iter().filter(differs).map(|(inode, _)| *inode).collect();
        let kept_name = |inode: &&InodeId| {
            let stays =
                |directory, name| other.nodes.get(directory).is_some_and(|new| new.entries.get(name) == Some(*inode));
            self.nodes[inode].attributes.kind == InodeKind::Directory
                || self
                    .nodes
                    .iter()
                    .any(|(directory, old)| old.entries.iter().any(|(name, at)| at == *inode && stays(directory, name)))
        };
        (possible.iter().filter(kept_name).copied().collect(), possible)
    }
}

impl ModelInode {
    fn read(view: &dyn View, inode: InodeId) -> Self {
        let place = by_inode(inode);
        let stated = query::stat(view, AccessContext::SYSTEM, &place).expect("the inode is linked");
        let attributes = Attributes { atime: Timestamp::EPOCH, writing: false, allows_snapshots: None, ..stated };
        let value = |name: Vec<u8>| (query::xattr(view, AccessContext::SYSTEM, &place, &name).expect("listed"), name);
        let xattrs =
            query::xattr_names(view, AccessContext::SYSTEM, &place).expect("names").into_iter().map(value).collect();
        let mut entries = BTreeMap::<Vec<u8>, InodeId>::new();
        let mut more = attributes.kind == InodeKind::Directory;
        while more {
            let after = entries.keys().next_back().cloned().unwrap_or_default();
            let page = query::list(view, AccessContext::SYSTEM, &place, &after, 2).expect("a directory");
            entries.extend(page.entries.into_iter().map(|(name, attributes)| (name, attributes.inode)));
            more = page.more;
        }
        let content = if attributes.kind == InodeKind::File {
            content(view, &place, attributes.length.get())
        } else {
            Vec::new()
        };
        Self { attributes, xattrs, content, entries }
    }
}

/// Reads a file in two halves, so that a range begins inside an extent.
fn content(view: &dyn View, place: &PathRef, length: u64) -> Vec<ModelByte> {
    let mut bytes = vec![ModelByte::Value(0); length as usize];
    for half in [0..length / 2, length / 2..length] {
        match query::open(view, AccessContext::SYSTEM, place, half.start, half.end - half.start)
            .expect("a file")
            .content
        {
            OpenedContent::Inline(content) => return content.into_iter().map(ModelByte::Value).collect(),
            OpenedContent::Blocks { blocks, .. } => {
                for extent in blocks {
                    assert!(extent.offset + extent.length.get() <= length, "{extent:?} ends after {length}");
                    for at in (0..extent.length.get()).filter(|at| half.contains(&(extent.offset + at))) {
                        bytes[(extent.offset + at) as usize] =
                            ModelByte::Of(extent.block, extent.block_offset.get() + at);
                    }
                }
            }
        }
    }
    bytes
}
