//! Adds, removes and moves directory entries, and keeps the usage of all ancestors exact (invariant 3).

use types::{ByteSize, InodeId, Timestamp};

use crate::model::{
    DirectoryRow, EntryRef, Error, FileBody, FileData, FileDestination, FileLayout, GarbageRow, InodeBody, InodeRow,
    Outcome, OwnerAndMode, PathRef, Right, Rows, Usage, UsageChange, View, ViewError, key, limits, path,
};
use crate::rules::accounting::{self, EntryCountChange};
use crate::rules::home::InodeLocation;
use crate::rules::transaction::Transaction;
use crate::rules::{access, classes, directory_settings, file_keys, garbage, names, protection, resolve, xattr};

/// The mode of automatically created parents. The umask applies unless there is a default access control list.
const PARENT_MODE: u32 = 0o777;
const PARENT_UMASK: u32 = 0o022;
/// The permissions that the creator of a parent needs to continue below it.
const OWNER_WRITE_SEARCH: u32 = 0o300;

/// Returns the ownership of automatically created parents.
pub(crate) const fn parent((uid, gid): (u32, u32)) -> OwnerAndMode {
    OwnerAndMode { uid, gid, mode: PARENT_MODE, umask: Some(PARENT_UMASK) }
}

/// Returns the ownership that HDFS gives to a missing parent in `directory`: the permissions of the directory that is
/// being created, or for the parents of a file those of `directory`.
fn hdfs_parent(
    view: &dyn View,
    directory: InodeId,
    (uid, gid): (u32, u32),
    new_directory: Option<OwnerAndMode>,
) -> Result<OwnerAndMode, ViewError> {
    let (mode, umask) = match new_directory {
        Some(ownership) => (ownership.mode, ownership.umask),
        None => (access::directory_entry(view, directory)?.0.mode, None),
    };
    let mode = mode & PARENT_MODE | OWNER_WRITE_SEARCH;
    Ok(OwnerAndMode { uid, gid, mode, umask: umask.map(|umask| umask & !OWNER_WRITE_SEARCH) })
}

/// Creates a directory in an empty slot.
pub(crate) fn add_directory(
    txn: &mut Transaction<'_>,
    slot: &EntryRef,
    ownership: OwnerAndMode,
) -> Result<InodeRow, ViewError> {
    let inode = txn.next_inode();
    let mut row = InodeRow::new(inode, ownership, txn.now, InodeBody::Directory);
    if !slot.is_root() {
        txn.caller.inherit(&txn.rows, slot.directory, &mut row)?;
    }
    txn.put_entry(slot.directory, &slot.name, &row);
    let directory = DirectoryRow {
        parent: slot.directory,
        name: slot.name.clone(),
        mtime: txn.now,
        ctime: txn.now,
        usage: Usage::default(),
        quota: None,
        implicit: false,
        subdirectories: Some(0),
        ttl_nanos: None,
        policy: None,
        protection: None,
        has_feed: None,
    };
    txn.put_directory(inode, &directory);
    accounting::account(txn, slot.directory, EntryCountChange::added(&row.body), UsageChange::directory(&directory))?;
    Ok(row)
}

/// Resolves a path to a slot, and creates missing parents with the caller's permissions. `new_directory` is the
/// ownership of the directory that the slot is for, if it is for one.
pub(crate) fn slot_with_parents(
    txn: &mut Transaction<'_>,
    place: &PathRef,
    owner: (u32, u32),
    new_directory: Option<OwnerAndMode>,
) -> Outcome<EntryRef> {
    let path = resolve::parse(place)?;
    let Some(last) = path.last() else { return resolve::slot(&txn.rows, txn.caller, place) };
    let mut directory = resolve::base_directory(&txn.rows, txn.caller, place.base)?;
    for (index, name) in path.names()[..path.names().len() - 1].iter().enumerate() {
        directory = match txn.rows.entry(directory, name.as_bytes())? {
            Some(row) if row.body == InodeBody::Directory => {
                txn.caller.check(&row, Right::Search, || path::show_names(place.base, &path, index + 1))?;
                row.inode
            }
            Some(row) => return Err(resolve::not_a_directory(place, index + 1, &row).into()),
            None => {
                txn.caller.check_add(&txn.rows, directory, || path::show_names(place.base, &path, index))?;
                let slot = EntryRef { directory, name: name.as_bytes().to_vec() };
                let ownership = if txn.caller.has_hadoop_permissions() {
                    hdfs_parent(&txn.rows, directory, owner, new_directory)?
                } else {
                    parent(owner)
                };
                add_directory(txn, &slot, ownership)?.inode
            }
        };
    }
    Ok(EntryRef { directory, name: last.as_bytes().to_vec() })
}

/// Links a new file at its destination, replacing an existing file if requested. As with rename(2), replacing needs
/// write permission on the directory, not on the file.
pub(crate) fn place_file(
    txn: &mut Transaction<'_>,
    destination: &FileDestination,
    row: &mut InodeRow,
) -> Outcome<EntryRef> {
    let place = &destination.place;
    let slot = if destination.parents {
        slot_with_parents(txn, place, (row.uid, row.gid), None)?
    } else {
        resolve::slot(&txn.rows, txn.caller, place)?
    };
    place_in_slot(txn, place, destination.overwrite, &slot, row)?;
    file_keys::check_new_file(txn, row, || path::show(place))?;
    Ok(slot)
}

/// Links a new file into a slot, replacing an existing file if `overwrite` is set. `place` is the path for errors.
pub(crate) fn place_in_slot(
    txn: &mut Transaction<'_>,
    place: &PathRef,
    overwrite: bool,
    slot: &EntryRef,
    row: &mut InodeRow,
) -> Outcome<()> {
    let mut entries = EntryCountChange::added(&row.body);
    let mut delta = UsageChange::of_inode(&row.body);
    match txn.rows.entry(slot.directory, &slot.name)? {
        None => check_add(txn, place, slot)?,
        Some(_) if !overwrite => return Err(Error::Exists { place: path::show(place) }.into()),
        Some(InodeRow { body: InodeBody::Directory, .. }) => {
            return Err(Error::IsDirectory { place: path::show(place) }.into());
        }
        Some(target) => {
            check_remove(txn, place, slot, &target)?;
            if txn.caller.has_hadoop_permissions() {
                txn.caller.check(&target, Right::Write, || path::show(place))?;
            }
            check_not_written_by_another(txn, place, &target)?;
            entries = EntryCountChange::TOUCHED;
            delta = delta.plus(names::unlink(txn, slot, &target)?.negated());
        }
    }
    txn.caller.inherit(&txn.rows, slot.directory, row)?;
    txn.put_entry(slot.directory, &slot.name, row);
    txn.put_link(row.inode, slot.directory, &slot.name);
    accounting::account(txn, slot.directory, entries, delta)?;
    Ok(())
}

/// Links a new non-directory inode at a path, which must not exist.
pub(crate) fn add_non_directory(txn: &mut Transaction<'_>, place: &PathRef, row: &mut InodeRow) -> Outcome<()> {
    let slot = empty_slot(txn, place)?;
    txn.caller.inherit(&txn.rows, slot.directory, row)?;
    txn.put_entry(slot.directory, &slot.name, row);
    txn.put_link(row.inode, slot.directory, &slot.name);
    accounting::account(txn, slot.directory, EntryCountChange::added(&row.body), UsageChange::of_inode(&row.body))?;
    Ok(())
}

/// Creates a hard link. The counting directory of the inode does not change.
pub(crate) fn add_name(txn: &mut Transaction<'_>, from: &PathRef, to: &PathRef) -> Outcome<InodeRow> {
    let (slot, mut row) = resolve::find(&txn.rows, txn.caller, from)?;
    if row.body == InodeBody::Directory {
        return Err(Error::LinkDirectory { place: path::show(from) }.into());
    }
    let home = InodeLocation::at(&slot, &row);
    let source_directory = slot.directory;
    let slot = empty_slot(txn, to)?;
    file_keys::prepare_move(txn, &row, (source_directory, slot.directory), to)?;
    names::add(txn, &home, &mut row, &slot, || path::show(from))?;
    accounting::account(txn, slot.directory, EntryCountChange::added(&row.body), UsageChange::default())?;
    Ok(row)
}

/// Resolves a path that must not exist, and checks that the caller may create it.
fn empty_slot(txn: &Transaction<'_>, place: &PathRef) -> Outcome<EntryRef> {
    let slot = resolve::slot(&txn.rows, txn.caller, place)?;
    if txn.rows.entry(slot.directory, &slot.name)?.is_some() {
        return Err(Error::Exists { place: path::show(place) }.into());
    }
    check_add(txn, place, &slot)?;
    Ok(slot)
}

/// Fails unless the caller may create an entry in a slot.
pub(crate) fn check_add(txn: &Transaction<'_>, place: &PathRef, slot: &EntryRef) -> Outcome<()> {
    txn.caller.check_add(&txn.rows, slot.directory, || resolve::show_parent(place, slot))
}

/// Fails unless the caller may remove the entry in a slot.
pub(crate) fn check_remove(txn: &Transaction<'_>, place: &PathRef, slot: &EntryRef, row: &InodeRow) -> Outcome<()> {
    let parent_path = || resolve::show_parent(place, slot);
    let display_path = || path::show(place);
    txn.caller.check_remove(&txn.rows, slot.directory, row, parent_path, display_path)
}

/// Fails if another session is writing or recovering the file. As in HDFS, the file of a named writer can be replaced.
fn check_not_written_by_another(txn: &Transaction<'_>, place: &PathRef, row: &InodeRow) -> Outcome<()> {
    let is_writing = matches!(&row.body, InodeBody::File(file) if file.writing);
    let lease = if is_writing { txn.rows.lease(row.inode)? } else { None };
    match lease {
        Some(lease) if lease.writer.is_some() => Ok(()),
        Some(lease) if lease.is_recovering() => Err(Error::BeingRecovered { place: path::show(place) }.into()),
        Some(lease) if Some(lease.session) != txn.session => {
            let place = path::show(place);
            let holder = lease.session;
            Err(Error::LeaseHeld { place, holder, soft_limit: None }.into())
        }
        _ => Ok(()),
    }
}

/// Removes an entry from the tree in O(depth). A subtree is left to garbage collection.
pub(crate) fn detach(
    txn: &mut Transaction<'_>,
    place: &PathRef,
    slot: &EntryRef,
    row: &InodeRow,
    recursive: bool,
) -> Outcome<()> {
    if slot.is_root() {
        return Err(Error::RootFixed.into());
    }
    let delta = match &row.body {
        InodeBody::File(_) | InodeBody::Symlink(_) | InodeBody::Special(_) => names::unlink(txn, slot, row)?,
        InodeBody::Directory => {
            protection::check_removal(&txn.rows, place, row.inode)?;
            xattr::drop_all(txn, row);
            let mut directory: DirectoryRow = txn.rows.require(&key::directory(row.inode))?;
            if directory.usage.entries == 0 {
                directory_settings::forget(txn, row.inode, &directory)?;
                txn.remove(key::directory(row.inode));
            } else if recursive {
                directory.parent = InodeId::NONE;
                txn.put_directory(row.inode, &directory);
                garbage::add_garbage(txn, row.inode, GarbageRow::DIRECTORY);
            } else {
                return Err(Error::NotEmpty { place: path::show(place) }.into());
            }
            UsageChange::directory(&directory)
        }
    };
    txn.remove(key::entry(slot.directory, &slot.name));
    accounting::account(txn, slot.directory, EntryCountChange::removed(&row.body), delta.negated())?;
    Ok(())
}

/// Moves an entry in O(depth). The rows of its subtree do not change.
pub(crate) fn rename(txn: &mut Transaction<'_>, from: &PathRef, to: &PathRef, overwrite: bool) -> Outcome<()> {
    let (source_slot, mut row) = resolve::find(&txn.rows, txn.caller, from)?;
    let target_slot = resolve::slot(&txn.rows, txn.caller, to)?;
    if source_slot.is_root() || target_slot.is_root() {
        return Err(Error::RootFixed.into());
    }
    if source_slot == target_slot {
        return Ok(());
    }
    let is_directory = row.body == InodeBody::Directory;
    if is_directory && resolve::is_within(&txn.rows, target_slot.directory, row.inode)? {
        return Err(Error::Cycle { from: path::show(from), to: path::show(to) }.into());
    }
    let target = txn.rows.entry(target_slot.directory, &target_slot.name)?;
    let replaces_target = target.is_some();
    if overwrite && target.as_ref().is_some_and(|target| target.inode == row.inode) {
        // Two names of one inode: rename(2) leaves both.
        return Ok(());
    }
    if replaces_target && !overwrite {
        return Err(Error::Exists { place: path::show(to) }.into());
    }
    check_remove(txn, from, &source_slot, &row)?;
    match &target {
        Some(target) => check_remove(txn, to, &target_slot, target)?,
        None => check_add(txn, to, &target_slot)?,
    }
    if source_slot.directory != target_slot.directory {
        check_reparent(txn, from, &row)?;
    }
    if let Some(target) = target {
        remove_rename_target(txn, to, &target_slot, &target, is_directory)?;
    }
    file_keys::prepare_move(txn, &row, (source_slot.directory, target_slot.directory), to)?;
    txn.remove(key::entry(source_slot.directory, &source_slot.name));
    let delta = write_moved_entry(txn, &mut row, &source_slot, &target_slot)?;
    if source_slot.directory == target_slot.directory && !replaces_target {
        return Ok(accounting::account(txn, target_slot.directory, EntryCountChange::TOUCHED, UsageChange::default())?);
    }
    accounting::account(txn, source_slot.directory, EntryCountChange::removed(&row.body), delta.negated())?;
    accounting::account(txn, target_slot.directory, EntryCountChange::added(&row.body), delta)?;
    Ok(())
}

/// Moves an entry to an empty slot in O(depth), without any checks.
pub(crate) fn relocate(
    txn: &mut Transaction<'_>,
    row: &mut InodeRow,
    from: &EntryRef,
    to: &EntryRef,
) -> Result<(), ViewError> {
    txn.remove(key::entry(from.directory, &from.name));
    let delta = write_moved_entry(txn, row, from, to)?;
    accounting::account(txn, from.directory, EntryCountChange::removed(&row.body), delta.negated())?;
    accounting::account(txn, to.directory, EntryCountChange::added(&row.body), delta)
}

/// Atomically swaps two entries.
pub(crate) fn exchange(txn: &mut Transaction<'_>, first: &PathRef, second: &PathRef) -> Outcome<()> {
    let (first_slot, mut first_row) = resolve::find(&txn.rows, txn.caller, first)?;
    let (second_slot, mut second_row) = resolve::find(&txn.rows, txn.caller, second)?;
    if first_slot.is_root() || second_slot.is_root() {
        return Err(Error::RootFixed.into());
    }
    if first_slot == second_slot || first_row.inode == second_row.inode {
        return Ok(());
    }
    for (moved_row, to, from_place, to_place) in
        [(&first_row, &second_slot, first, second), (&second_row, &first_slot, second, first)]
    {
        if moved_row.body == InodeBody::Directory && resolve::is_within(&txn.rows, to.directory, moved_row.inode)? {
            return Err(Error::Cycle { from: path::show(from_place), to: path::show(to_place) }.into());
        }
    }
    check_remove(txn, first, &first_slot, &first_row)?;
    check_remove(txn, second, &second_slot, &second_row)?;
    let same_directory = first_slot.directory == second_slot.directory;
    if !same_directory {
        check_reparent(txn, first, &first_row)?;
        check_reparent(txn, second, &second_row)?;
        file_keys::prepare_move(txn, &first_row, (first_slot.directory, second_slot.directory), second)?;
        file_keys::prepare_move(txn, &second_row, (second_slot.directory, first_slot.directory), first)?;
    }
    let first_delta = write_moved_entry(txn, &mut first_row, &first_slot, &second_slot)?;
    let second_delta = write_moved_entry(txn, &mut second_row, &second_slot, &first_slot)?;
    if same_directory {
        return Ok(accounting::account(txn, first_slot.directory, EntryCountChange::TOUCHED, UsageChange::default())?);
    }
    let first = &first_row.body;
    let second = &second_row.body;
    let first_entries = EntryCountChange::exchanged(first, second);
    let second_entries = EntryCountChange::exchanged(second, first);
    accounting::account(txn, first_slot.directory, first_entries, UsageChange::between(first_delta, second_delta))?;
    accounting::account(txn, second_slot.directory, second_entries, UsageChange::between(second_delta, first_delta))?;
    Ok(())
}

/// Fails if `row` is a directory that the caller cannot write. Moving it to another parent changes its `..`, which
/// HDFS does not have.
pub(crate) fn check_reparent(txn: &Transaction<'_>, place: &PathRef, row: &InodeRow) -> Outcome<()> {
    if row.body == InodeBody::Directory && !txn.caller.has_hadoop_permissions() {
        txn.caller.check(row, Right::Write, || path::show(place))?;
    }
    Ok(())
}

/// Writes the new entry and back link of a moved inode. Returns the usage that the caller must move between the
/// directories.
fn write_moved_entry(
    txn: &mut Transaction<'_>,
    row: &mut InodeRow,
    from: &EntryRef,
    to: &EntryRef,
) -> Result<UsageChange, ViewError> {
    match &row.body {
        InodeBody::Directory => {
            let mut directory: DirectoryRow = txn.rows.require(&key::directory(row.inode))?;
            directory.parent = to.directory;
            directory.name.clone_from(&to.name);
            directory.ctime = txn.now;
            txn.put_directory(row.inode, &directory);
            txn.put_entry(to.directory, &to.name, row);
            Ok(UsageChange::directory(&directory))
        }
        InodeBody::File(_) | InodeBody::Symlink(_) | InodeBody::Special(_) => {
            row.set_ctime(txn.now);
            names::put(txn, row, from, to)
        }
    }
}

/// Removes the target of a rename. A directory can only replace an empty directory, and a non-directory only a
/// non-directory.
fn remove_rename_target(
    txn: &mut Transaction<'_>,
    to: &PathRef,
    slot: &EntryRef,
    target: &InodeRow,
    moves_directory: bool,
) -> Outcome<()> {
    let place = || path::show(to);
    match (moves_directory, target.body == InodeBody::Directory) {
        (false, true) => Err(Error::IsDirectory { place: place() }.into()),
        (true, false) => Err(Error::NotDirectory { place: place() }.into()),
        (false, false) => {
            check_not_written_by_another(txn, to, target)?;
            detach(txn, to, slot, target, false)
        }
        (true, true) => detach(txn, to, slot, target, false),
    }
}

/// The parameters for the row of a new file.
pub(crate) struct NewFileSpec {
    pub(crate) ownership: OwnerAndMode,
    pub(crate) layout: FileLayout,
    pub(crate) mtime: Timestamp,
    pub(crate) writing: bool,
    pub(crate) length: ByteSize,
    pub(crate) data: FileData,
}

pub(crate) fn new_file(txn: &mut Transaction<'_>, spec: NewFileSpec) -> Outcome<InodeRow> {
    check_mode(spec.ownership.mode)?;
    check_replication(spec.layout.replication)?;
    classes::check(&txn.rows, spec.layout.class)?;
    let block_size = spec.layout.block_size;
    if block_size == ByteSize::ZERO || block_size > limits::MAX_BLOCK_SIZE {
        return Err(Error::BadBlockSize { block_size, limit: limits::MAX_BLOCK_SIZE }.into());
    }
    let file = FileBody {
        mtime: spec.mtime,
        ctime: txn.now,
        length: spec.length,
        replication: spec.layout.replication,
        block_size,
        writing: spec.writing,
        data: spec.data,
        changes: 0,
        holes: None,
        spread: spec.layout.spread,
        class: spec.layout.class,
        rewrites: None,
        key: txn.cipher.key(),
        changed_at: None,
        is_key_chosen: txn.cipher.is_chosen,
    };
    let ownership = txn.caller.ownership(spec.ownership);
    Ok(InodeRow::new(txn.next_inode(), ownership, txn.now, InodeBody::File(file)))
}

pub(crate) fn check_mode(mode: u32) -> Outcome<()> {
    if mode > limits::MAX_MODE { Err(Error::BadMode { mode }.into()) } else { Ok(()) }
}

pub(crate) fn check_replication(replication: u8) -> Outcome<()> {
    let limit = limits::MAX_REPLICATION;
    if (1..=limit).contains(&replication) { Ok(()) } else { Err(Error::BadReplication { replication, limit }.into()) }
}
