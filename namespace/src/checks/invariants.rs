//! Asserts the invariants of the stored rows, independently of the commands that wrote them. For tests and simulations.

mod ciphers;
mod classes;
mod decoded_rows;
mod feed_replica;
mod feeds;
mod journals;
mod named_keys;
mod protection;
mod sign_on;
mod stripes;

use std::collections::{BTreeMap, BTreeSet};

use types::{BlockId, InodeId, NodeId, SessionId};

use self::decoded_rows::DecodedRows;
pub use self::feed_replica::FeedReplica;
use crate::checks::fsck::{FindingKind, Fsck, PathFinding};
use crate::checks::replica_index::IndexCheck;
use crate::model::{BlockState, FileData, InodeBody, InodeKind, LockKind, MemoryView, PathRef, SystemRow, Usage, key};
use crate::planning::repair::ClusterFacts;
use crate::queries;
use crate::rules::access::AccessContext;

fn check_volume_owners(state: &MemoryView, is_indexed: bool) {
    let nodes = queries::nodes(state).expect("in-memory reads cannot fail");
    let expected = nodes.iter().filter(|_| is_indexed).flat_map(crate::rules::volume_owners::rows_of);
    let expected: BTreeMap<_, _> = expected.map(|row| (row.key, row.value)).collect();
    let stored = state.rows().range(vec![b'&']..vec![b'&' + 1]).map(|(key, value)| (key.clone(), Some(value.clone())));
    assert_eq!(expected, stored.collect(), "the volume owner index differs");
}

/// Checks all invariants, and panics with a description of the first violation.
pub fn check(state: &MemoryView) {
    let rows = decoded_rows::read(state);
    let system = rows.system.as_ref().expect("the cluster is formatted");
    assert_eq!(system.blocks, rows.blocks.len() as u64);
    assert_eq!(system.sessions, rows.sessions.len() as u64);
    assert!(rows.sessions_with_results.is_subset(&rows.sessions), "an ended session has stored results");
    check_volume_owners(state, system.replica_index.is_some());
    check_tree(&rows);
    let long_xattrs = rows.entries.values().chain(rows.unnamed.values()).flat_map(|row| {
        let long_xattrs = row.xattrs.iter().flatten().filter(|xattr| xattr.value.is_none());
        long_xattrs.map(|xattr| (row.inode, xattr.name.clone()))
    });
    assert_eq!(rows.long_xattrs, long_xattrs.collect(), "long xattr rows differ from their references");
    check_acls(&rows);
    check_files(&rows);
    check_parts(&rows);
    let mut non_file_blocks = journals::check(state);
    non_file_blocks.extend(stripes::check(state, &rows.blocks));
    check_blocks(&rows, &non_file_blocks);
    ciphers::check(state, &rows);
    classes::check(state, &rows);
    check_handles(&rows);
    check_locks(&rows);
    check_trash(&rows);
    check_ttl_index(&rows);
    check_policies(&rows);
    check_users(&rows);
    check_identities(&rows);
    sign_on::check(state, &rows);
    named_keys::check(state, system);
    feeds::check(state, &rows, system);
    check_delegations(&rows, system);
    protection::check(state);
    check_fsck(state);
}

/// Checks that fsck reports no violation and visits the whole tree.
fn check_fsck(state: &MemoryView) {
    let root = PathRef { base: InodeId::ROOT, path: Vec::new() };
    let mut fsck = Fsck::new(state, AccessContext::SYSTEM, &root).expect("the root exists");
    let mut violations = Vec::new();
    let mut report = |finding: PathFinding| match finding.kind {
        FindingKind::Broken(invariant) => violations.push((finding.path, invariant)),
        FindingKind::Block { .. } => {}
    };
    while !fsck.step(state, &ClusterFacts::default(), 7, &mut report).expect("in-memory reads cannot fail") {}
    let mut index = IndexCheck::default();
    while !index.step(state, 7, &mut report).expect("in-memory reads cannot fail") {}
    assert_eq!(violations, []);
    let usage = queries::stat(state, AccessContext::SYSTEM, &root)
        .expect("the root exists")
        .usage
        .expect("expected a directory");
    let progress = fsck.progress();
    assert_eq!(
        (progress.files, progress.directories, progress.bytes),
        (usage.files, usage.directories + 1, usage.bytes)
    );
}

/// Checks that each mode agrees with its access control list, and that only unnamed inodes have withheld mode bits.
fn check_acls(rows: &DecodedRows) {
    for row in rows.entries.values().chain(rows.unnamed.values()) {
        if let Some(acl) = &row.acl {
            assert!(acl.is_extended(), "the ACL is equivalent to the mode");
            assert_eq!(row.mode & 0o777, acl.mode());
        }
        assert!(row.default_acl.is_none() || row.body == InodeBody::Directory);
        assert!(row.withheld.is_none() || row.links() == 0);
    }
}

/// Checks the usage of directories (invariant 3), and that each entry agrees with its back link.
fn check_tree(rows: &DecodedRows) {
    let mut named_inodes = BTreeSet::new();
    let mut directories = BTreeSet::new();
    let mut usages: BTreeMap<InodeId, Usage> = BTreeMap::new();
    let mut subdirectories: BTreeMap<InodeId, u64> = BTreeMap::new();
    check_names(rows);
    let shared_entries = rows.references.iter().map(|(slot, inode)| (slot, &rows.unnamed[inode]));
    for ((parent, name), entry) in rows.entries.iter().chain(shared_entries) {
        assert!(
            *parent == InodeId::NONE || rows.directories.contains_key(parent),
            "entry {name:?} has no parent directory"
        );
        match &entry.body {
            InodeBody::Directory => {
                directories.insert(entry.inode);
                let row = &rows.directories[&entry.inode];
                assert_eq!((row.parent, &row.name), (*parent, name));
                *subdirectories.entry(*parent).or_default() += 1;
            }
            InodeBody::File(_) | InodeBody::Symlink(_) | InodeBody::Special(_) => {
                named_inodes.insert(entry.inode);
                let link = &rows.links[&entry.inode];
                let is_counting_name = (link.parent, &link.name) == (*parent, name);
                assert!(
                    is_counting_name || entry.names.is_some(),
                    "the link row of {} points to another entry",
                    entry.inode
                );
                if !is_counting_name {
                    usages.entry(*parent).or_default().entries += 1;
                    continue;
                }
            }
        }
        if *parent != InodeId::NONE && !key::is_noncurrent_name(name) {
            usages.entry(*parent).or_default().entries += 1;
        }
        let mut ancestor = Some(*parent);
        while let Some(directory) = ancestor.filter(|inode| *inode != InodeId::NONE) {
            let usage = usages.entry(directory).or_default();
            match &entry.body {
                InodeBody::Directory => usage.directories += 1,
                InodeBody::Symlink(_) | InodeBody::Special(_) => usage.files += 1,
                InodeBody::File(file) => {
                    usage.files += 1;
                    usage.bytes += file.length.get();
                    usage.raw_bytes += file.length.get() * u64::from(file.replication);
                }
            }
            ancestor = rows.directories.get(&directory).map(|row| row.parent);
        }
    }
    assert!(rows.links.keys().eq(&named_inodes), "links and named files differ");
    for (inode, row) in &rows.directories {
        let is_garbage = rows.garbage.get(inode) == Some(&InodeKind::Directory);
        assert!(directories.contains(inode) != is_garbage, "{inode} must be either in the tree or garbage");
        // The entries of a removed tree are freed one by one without updating its usage.
        let ancestors = std::iter::successors(Some((*inode, row)), |(_, row)| {
            rows.directories.get_key_value(&row.parent).map(|(inode, row)| (*inode, row))
        });
        let roots = [Some(InodeId::ROOT), trash_root(rows)];
        let is_attached = ancestors.into_iter().any(|(inode, _)| roots.contains(&Some(inode)));
        if is_attached {
            assert_eq!(row.usage, usages.get(inode).copied().unwrap_or_default(), "wrong usage of {inode}");
            assert_eq!(row.subdirectories, Some(subdirectories.get(inode).copied().unwrap_or_default()), "{inode}");
        }
    }
}

/// Checks that each name of a shared inode has a back link, and that its link count is correct.
fn check_names(rows: &DecodedRows) {
    let references: BTreeSet<_> =
        rows.references.iter().map(|((parent, name), inode)| (*parent, name.clone(), *inode)).collect();
    assert_eq!(rows.back_links, references, "back links differ from entries");
    for (inode, row) in &rows.unnamed {
        let link_count = rows.references.values().filter(|target| *target == inode).count();
        assert_eq!(row.names.map(|count| count as usize), Some(link_count), "wrong link count of {inode}");
        let link = rows.links.get(inode).map(|link| (link.parent, link.name.clone(), *inode));
        assert_eq!(link.is_some(), link_count > 0);
        assert!(
            link.is_none_or(|link| rows.back_links.contains(&link)),
            "the counting name of {inode} has no back link"
        );
    }
}

fn trash_root(rows: &DecodedRows) -> Option<InodeId> {
    let mut roots = rows.entries.iter().filter(|((parent, name), _)| *parent == InodeId::NONE && !name.is_empty());
    roots.next().map(|(_, row)| row.inode)
}

/// Checks the index of directories with a TTL (invariant 2 of module `ttl`).
fn check_ttl_index(rows: &DecodedRows) {
    let with_ttl = rows.directories.iter().filter(|(_, row)| row.ttl_nanos.is_some());
    assert_eq!(rows.ttl_directories, with_ttl.map(|(inode, _)| *inode).collect(), "the TTL index differs");
}

/// Checks that uids are unique and that access keys are indexed by user (invariants 1 and 2 of module `users`).
fn check_users(rows: &DecodedRows) {
    let uids: BTreeSet<u32> = rows.users.values().map(|row| row.principal.uid).collect();
    assert_eq!(uids.len(), rows.users.len(), "duplicate uid");
    let user_keys = rows.access_keys.iter().filter_map(|(id, user)| Some((user.as_ref()?, id)));
    assert!(user_keys.clone().all(|(user, _)| rows.users.contains_key(user)), "an access key has an unknown user");
    let index_keys: BTreeSet<Vec<u8>> = user_keys.map(|(user, id)| key::user_key_index(user, id)).collect();
    assert_eq!(rows.keys_of_users, index_keys, "the access key index differs");
}

/// Checks the stored number of directories with a policy (invariant 3 of module `directory_policy`).
fn check_policies(rows: &DecodedRows) {
    let policy_count = rows.directories.values().filter(|row| row.policy.is_some()).count() as u64;
    let stored_count = rows.system.as_ref().and_then(|system| system.policies);
    assert_eq!(stored_count, (policy_count > 0).then_some(policy_count), "wrong count of directory policies");
}

/// Checks that trash items, their entries and the expiry index agree (invariant 1 of module `trash`).
fn check_trash(rows: &DecodedRows) {
    let expiry_keys = rows.trash.iter().map(|((uid, item), row)| key::trash_due(row.due, *uid, *item));
    assert_eq!(rows.trash_due, expiry_keys.collect(), "the trash expiry index differs");
    let Some(root) = trash_root(rows) else {
        return assert!(rows.trash.is_empty(), "trash items exist without a trash directory");
    };
    let names = rows.entries.keys().chain(rows.references.keys()).filter(|(parent, _)| *parent == root);
    let items: BTreeSet<Vec<u8>> = rows.trash.keys().map(|(_, item)| item.get().to_string().into_bytes()).collect();
    assert_eq!(
        names.map(|(_, name)| name.clone()).collect::<BTreeSet<_>>(),
        items,
        "trash items differ from trash entries"
    );
}

/// Checks the leases, and that the extents of each file are disjoint and lie within their blocks and the file length.
fn check_files(rows: &DecodedRows) {
    let files = rows.entries.values().chain(rows.unnamed.values());
    let mut leased_files = BTreeSet::new();
    for row in files {
        let InodeBody::File(file) = &row.body else { continue };
        let inode = row.inode;
        let lease = rows.leases.get(&inode);
        assert_eq!(lease.is_some(), file.writing, "the lease of {inode} disagrees with its writing flag");
        if let Some(lease) = lease {
            let has_holder = rows.sessions.contains(&lease.session) || (lease.is_recovering() && lease.block.is_some());
            assert!(has_holder, "{inode} is written by a session that has ended");
            leased_files.insert((lease.session, inode));
        }
        let open_block = lease.and_then(|lease| lease.block).map(|number| BlockId::new(inode, number));
        let mut end = 0;
        let mut count = 0;
        let mut extent_bytes = 0;
        for ((_, offset), extent) in rows.extents.range((inode, 0)..=(inode, u64::MAX)) {
            assert!(*offset >= end, "extents of {inode} overlap at {offset}");
            let block = &rows.blocks[&extent.block];
            let is_writing = block.state == BlockState::Writing;
            assert_eq!(is_writing, open_block == Some(extent.block), "only the open block is being written");
            assert_eq!(is_writing, extent.length.get() == 0, "an extent of {inode} at {offset} is empty");
            let visible_length = if is_writing { block.length.get() } else { extent.length.get() };
            assert!(
                extent.block_offset.get() + visible_length <= block.length.get(),
                "an extent exceeds the length of {}",
                extent.block
            );
            assert!(
                block.requirements().covers(file.requirements()),
                "{} has weaker requirements than {inode}",
                extent.block
            );
            end = offset + visible_length;
            count += 1;
            extent_bytes += visible_length;
        }
        assert!(end <= file.length.get(), "{inode} ends before its last extent");
        let holes = file.holes.unwrap_or_default().get();
        if matches!(file.data, FileData::Blocks { .. }) {
            assert_eq!(holes, file.length.get() - extent_bytes, "wrong hole size of {inode}");
        }
        match &file.data {
            FileData::Blocks { next_block, extents } => {
                assert_eq!(*extents, count, "wrong extent count of {inode}");
                let unallocated_ids = BlockId::new(inode, *next_block)..=BlockId::new(inode, u32::MAX);
                assert_eq!(rows.blocks.range(unallocated_ids).next(), None, "{inode} has blocks beyond next_block");
            }
            FileData::Inline { content, .. } => {
                let actual = (file.length.get(), count);
                assert_eq!(
                    actual,
                    (content.len() as u64, u64::from(open_block.is_some())),
                    "inconsistent inline content of {inode}"
                );
            }
        }
    }
    let open_inodes: BTreeSet<InodeId> = rows.handles.keys().map(|(inode, _)| *inode).collect();
    let is_in_use = |inode| rows.leases.contains_key(inode) || open_inodes.contains(inode);
    let unlinked_rows = rows.unnamed.values().filter(|row| row.links() == 0);
    assert!(
        unlinked_rows.into_iter().all(|row| is_in_use(&row.inode)),
        "an unnamed file has neither a lease nor a handle"
    );
    assert_eq!(rows.leases.len(), leased_files.len(), "a lease has no file");
    leased_files.extend(rows.leases.iter().filter_map(|(inode, lease)| Some((lease.writer?, *inode))));
    assert_eq!(rows.open_files, leased_files);
    let writers: BTreeSet<_> = rows.leases.values().filter_map(|lease| lease.writer).collect();
    assert!(writers.iter().eq(rows.writers.keys()), "exactly the writers with leases have sessions");
    let active_writers = rows.writers.iter().filter(|(_, row)| !row.ending);
    let names = active_writers.filter_map(|(session, row)| Some((key::writer(row.writer?, &row.client), *session)));
    assert_eq!(rows.writer_names, names.collect());
}

/// Checks that each part belongs to an upload, is not also a file, and has valid extents (module `upload`).
fn check_parts(rows: &DecodedRows) {
    assert!(rows.uploads_of_parts.is_subset(&rows.uploads), "an ended upload has parts");
    for (inode, part) in &rows.parts {
        let is_file = rows.unnamed.contains_key(inode) || rows.links.contains_key(inode);
        assert!(!is_file && !rows.leases.contains_key(inode), "{inode} is a part and a file");
        let mut end = 0;
        let mut count = 0;
        for ((_, offset), extent) in rows.extents.range((*inode, 0)..=(*inode, u64::MAX)) {
            let block = &rows.blocks[&extent.block];
            assert!(
                *offset >= end && extent.length.get() > 0,
                "part {inode} has an empty or overlapping extent at {offset}"
            );
            assert_eq!(block.state, BlockState::Committed, "{}", extent.block);
            assert!(
                extent.block_offset.get() + extent.length.get() <= block.length.get(),
                "an extent exceeds the length of {}",
                extent.block
            );
            assert!(
                block.requirements().covers(part.requirements()),
                "{} has weaker requirements than {inode}",
                extent.block
            );
            end = offset + extent.length.get();
            count += 1;
        }
        assert!(end <= part.length.get() && count == part.extents, "wrong length or extent count of part {inode}");
    }
}

/// Checks that handles agree with their sessions and files (module `handles`).
fn check_handles(rows: &DecodedRows) {
    let expected_index: BTreeSet<_> = rows.handles.keys().map(|(inode, session)| (*session, *inode)).collect();
    assert_eq!(expected_index, rows.opened_inodes);
    assert!(rows.handles.values().all(|row| row.count > 0));
    let files: BTreeSet<InodeId> = rows.entries.values().chain(rows.unnamed.values()).map(|row| row.inode).collect();
    for (session, inode) in &expected_index {
        assert!(rows.sessions.contains(session), "{inode} is open in a session that has ended");
        assert!(files.contains(inode), "{inode} is open but does not exist");
    }
    for (session, stored_count) in &rows.open_file_counts {
        let open_count = expected_index.iter().filter(|(holder, _)| holder == session).count();
        assert!(
            stored_count.is_none_or(|stored_count| stored_count as usize == open_count),
            "{session} records {stored_count:?} and has {open_count} open"
        );
    }
}

/// Checks that locks are merged, free of conflicts, and indexed by live sessions (module `types::lock`).
fn check_locks(rows: &DecodedRows) {
    let mut counts_by_session: BTreeMap<SessionId, u32> = BTreeMap::new();
    for ((inode, family, owner), row) in &rows.locks {
        assert!(rows.sessions.contains(&owner.session), "{inode} is locked by a session that has ended");
        assert!(
            rows.locked_inodes.contains(&(owner.session, *inode)),
            "a lock on {inode} is missing from the session index"
        );
        assert!(!row.held.is_empty(), "empty lock row");
        assert!(
            row.is_delegation.is_none() || rows.locks.keys().filter(|(locked, ..)| locked == inode).count() == 1,
            "{inode} has locks beside their delegation"
        );
        for lock in &row.held {
            assert!(lock.range.first <= lock.range.last);
        }
        for pair in row.held.windows(2) {
            let next_offset = pair[0].range.last.checked_add(1).expect("only the last range can end at u64::MAX");
            assert!(
                next_offset < pair[1].range.first || next_offset == pair[1].range.first && pair[0].kind != pair[1].kind,
                "{row:?}"
            );
        }
        for ((other_inode, other_family, other_owner), other_row) in &rows.locks {
            if (other_inode, other_family) != (inode, family) || other_owner == owner {
                continue;
            }
            for (first_lock, second_lock) in
                row.held.iter().flat_map(|first_lock| other_row.held.iter().map(move |lock| (first_lock, lock)))
            {
                let are_both_shared = first_lock.kind == LockKind::Read && second_lock.kind == LockKind::Read;
                assert!(
                    are_both_shared || !first_lock.range.overlaps(second_lock.range),
                    "{owner:?} and {other_owner:?} hold conflicting locks on {inode}"
                );
            }
        }
        *counts_by_session.entry(owner.session).or_default() +=
            u32::try_from(row.held.len()).expect("the value is in range");
    }
    for (session, stored_count) in &rows.lock_counts {
        let actual_count = counts_by_session.get(session).copied().unwrap_or_default();
        assert!(
            stored_count.is_none_or(|stored_count| stored_count == actual_count),
            "{session} records {stored_count:?} and has {actual_count}"
        );
    }
    for (session, inode) in &rows.locked_inodes {
        let has_lock =
            rows.locks.keys().any(|(locked_inode, _, owner)| locked_inode == inode && owner.session == *session);
        assert!(has_lock, "{session} has no lock on {inode}");
    }
}

/// Checks that delegations agree with their holders and the index of their ancestors (module `delegations`).
fn check_delegations(rows: &DecodedRows, system: &SystemRow) {
    assert_eq!(system.delegations, Some(rows.delegations.len() as u64).filter(|count| *count > 0));
    let index_keys = rows
        .delegations
        .iter()
        .flat_map(|(directory, row)| row.ancestors.iter().map(|ancestor| key::delegation_below(*ancestor, *directory)));
    assert_eq!(rows.delegations_below, index_keys.collect(), "the delegation index differs");
    let mut holder_by_directory = BTreeMap::new();
    for (session, row) in &rows.holders {
        assert!(rows.sessions.contains(session), "{session} has ended but has a reservation");
        assert!(!rows.links.keys().chain(rows.directories.keys()).any(|inode| row.has_reserved(*inode)), "{row:?}");
        holder_by_directory.extend(row.directories.iter().map(|directory| (*directory, *session)));
    }
    assert_eq!(
        holder_by_directory,
        rows.delegations.iter().map(|(directory, row)| (*directory, row.session)).collect()
    );
}

/// Checks that public keys agree with their holders and sessions (module `identity`).
fn check_identities(rows: &DecodedRows) {
    for (key, holder) in &rows.public_keys {
        assert_eq!(rows.key_holders.get(key), Some(holder), "wrong holder of {key:?}");
    }
    assert_eq!(rows.sessions_with_keys, rows.sessions_of_keys, "the index of sessions by key differs");
    let datanodes: BTreeSet<&NodeId> = rows.keyed_datanodes.iter().collect();
    assert_eq!(datanodes.len(), rows.keyed_datanodes.len(), "a datanode belongs to two nodes");
}

/// Checks the owners, live bytes, replicas and scheduled removals of blocks (invariants 4, 6, 7 and 11).
fn check_blocks(rows: &DecodedRows, non_file_blocks: &BTreeSet<BlockId>) {
    let files = rows.entries.values().chain(rows.unnamed.values()).map(|row| row.inode);
    let inodes: BTreeSet<InodeId> = files.chain(rows.parts.keys().copied()).collect();
    let mut live_bytes: BTreeMap<BlockId, u64> = BTreeMap::new();
    for ((inode, _), extent) in &rows.extents {
        let is_garbage = rows.garbage.get(inode) == Some(&InodeKind::File);
        assert!(inodes.contains(inode) != is_garbage, "extents of {inode} belong to a file or are garbage");
        let block = &rows.blocks[&extent.block];
        let referenced_bytes = if block.state == BlockState::Writing { block.length } else { extent.length };
        *live_bytes.entry(extent.block).or_default() += referenced_bytes.get();
    }
    for (block, row) in &rows.blocks {
        if row.state == BlockState::Pending {
            assert_eq!((live_bytes.get(block), row.live.get()), (None, 0), "{block} is preallocated but in use");
            assert_eq!(
                rows.pending.iter().filter(|(_, other)| other == block).count(),
                1,
                "{block} must have exactly one owner"
            );
        } else if non_file_blocks.contains(block) {
            assert_eq!(live_bytes.get(block), None, "{block} of a journal or a stripe is in an extent");
        } else {
            let referenced_bytes = live_bytes.get(block).copied().or(row.preserved.map(|_| 0));
            assert_eq!(referenced_bytes, Some(row.live.get()), "wrong live byte count of {block}");
        }
    }
    for (session, allowance) in &rows.allowances {
        let pending_count = rows.pending.iter().filter(|(owner, _)| owner == session).count();
        assert!(pending_count + *allowance as usize <= crate::MAX_PENDING, "{session} may allocate too many blocks");
    }
    for (session, block) in &rows.pending {
        assert!(rows.sessions.contains(session), "{block} belongs to an ended session");
        assert_eq!(rows.blocks[block].state, BlockState::Pending, "{block}");
    }
    let mut leaving_replicas = BTreeSet::new();
    for (block, row) in &rows.blocks {
        let is_restored = rows.system.as_ref().is_some_and(|system| system.is_restored(row));
        assert!(row.is_readable() || !row.bad.is_empty() || is_restored, "{block} has no replica at all");
        let may_have_former = row.stripe.is_none() && row.length.get() > 0 && !row.former().is_empty();
        assert!(row.former.is_none() || may_have_former, "{block} has a needless list of former replicas");
        let storages: Vec<_> = row.locations().map(|location| location.storage).collect();
        let distinct_storages: BTreeSet<_> = storages.iter().collect();
        assert_eq!(distinct_storages.len(), storages.len(), "{block} lists a storage twice");
        leaving_replicas.extend(row.leaving.iter().map(|location| (location.storage, *block)));
    }
    let live_removals: BTreeSet<_> =
        rows.removals.iter().copied().filter(|(_, block)| rows.blocks.contains_key(block)).collect();
    assert_eq!(live_removals, leaving_replicas, "scheduled removals differ from leaving replicas");
    let duplicate = rows.removed_twice.iter().find(|block| rows.blocks.contains_key(block));
    assert_eq!(duplicate, None, "duplicate removal of a replica");
}

/// Returns the distinct key tags in the state, sorted.
pub fn tags(state: &MemoryView) -> String {
    let tags: BTreeSet<char> = state.rows().keys().map(|key| char::from(key[0])).collect();
    tags.into_iter().collect()
}
