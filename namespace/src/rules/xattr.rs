//! Extended attributes. Names and short values are stored in the inode row, and long values in separate rows.
//!
//! As on Linux, the prefix of a name determines the permissions: `user.` follows the mode of the inode, `trusted.` is
//! visible only to the superuser, and `security.` is readable by all and writable by the superuser. Access control
//! lists appear as `system.posix_acl_access` and `system.posix_acl_default` (module `acl`).

use types::ClusterLevel;

use crate::model::ciphertext::CUSTOMER_KEY_MARK;
use crate::model::limits::{MAX_XATTR_NAME, MAX_XATTR_VALUE, MAX_XATTRS, MAX_XATTRS_SIZE, SMALL_XATTR, SMALL_XATTRS};
use crate::model::{
    DirectoryRow, EncryptionError, Error, InodeBody, InodeRow, Outcome, Right, Rows, StoredValue, StreamPosition, View,
    ViewError, Xattr, XattrMode, XattrRow, codec, key, path,
};
use crate::rules::access::{AccessContext, STICKY};
use crate::rules::acl_xattr::{self, AclKind};
use crate::rules::home::InodeLocation;
use crate::rules::key_access::{self, Decryptor};
use crate::rules::transaction::Transaction;

const CAPABILITY: &[u8] = b"security.capability";
/// The level from which [`MAX_XATTRS_SIZE`] applies.
const SIZE_LIMIT_LEVEL: ClusterLevel = ClusterLevel::new(4);
/// The level from which the owner and the writers of a file may remove its capabilities.
const CAPABILITY_REMOVAL_LEVEL: ClusterLevel = ClusterLevel::new(4);
/// The level from which only the owner changes the `user.` attributes of a sticky directory.
const STICKY_LEVEL: ClusterLevel = ClusterLevel::new(5);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum XattrNamespace {
    User,
    Trusted,
    Security,
}

fn namespace_of(name: &[u8]) -> Result<XattrNamespace, Error> {
    let namespace = [
        (&b"user."[..], XattrNamespace::User),
        (b"trusted.", XattrNamespace::Trusted),
        (b"security.", XattrNamespace::Security),
    ]
    .into_iter()
    .find(|(prefix, _)| name.starts_with(prefix) && name.len() > prefix.len());
    match namespace {
        Some((_, namespace)) if name.len() <= MAX_XATTR_NAME && !name.contains(&0) => Ok(namespace),
        _ => Err(Error::XattrName { name: path::show_xattr_name(name) }),
    }
}

pub(crate) fn set(
    txn: &mut Transaction<'_>,
    row: &mut InodeRow,
    name: &[u8],
    value: &[u8],
    mode: XattrMode,
    place: impl Fn() -> String,
) -> Outcome<()> {
    if let Some(kind) = AclKind::from_name(name) {
        acl_xattr::check_presence(row, kind, mode, &place)?;
        return Ok(acl_xattr::set(txn.caller, row, kind, value, &place)?);
    }
    check_change(txn, row, name, &place)?;
    if value.len() > MAX_XATTR_VALUE {
        return Err(Error::XattrTooLarge {
            place: place(),
            name: path::show_xattr_name(name),
            limit: MAX_XATTR_VALUE as u64,
        }
        .into());
    }
    let xattrs = row.xattrs.as_deref().unwrap_or_default();
    let position = xattrs.binary_search_by(|xattr| xattr.name.as_slice().cmp(name));
    match (position, mode) {
        (Ok(_), XattrMode::Create) => {
            return Err(Error::XattrExists { place: place(), name: path::show_xattr_name(name) }.into());
        }
        (Err(_), XattrMode::Replace) => {
            return Err(Error::NoXattr { place: place(), name: path::show_xattr_name(name) }.into());
        }
        (Ok(_) | Err(_), _) => {}
    }
    let fits = match xattrs.len() + usize::from(position.is_err()) {
        ..=MAX_XATTRS => true,
        _ if txn.level() < SIZE_LIMIT_LEVEL => position.is_ok(),
        _ => fits_size_limit(&txn.rows, row, name, value.len())?,
    };
    if !fits {
        return Err(Error::TooManyXattrs { place: place(), limit: MAX_XATTRS as u32 }.into());
    }
    put(txn, row, name, value);
    Ok(())
}

/// Returns whether a value of `length` bytes keeps the attributes within [`MAX_XATTRS_SIZE`], or at least adds nothing.
fn fits_size_limit(view: &dyn View, row: &InodeRow, name: &[u8], length: usize) -> Result<bool, ViewError> {
    let growth = match stored_value(view, row, name)? {
        Some(old) if old.bytes.len() >= length => return Ok(true),
        Some(old) => length - old.bytes.len(),
        None => name.len() + 1 + length,
    };
    let xattrs = row.xattrs.as_deref().unwrap_or_default();
    let mut size: usize =
        xattrs.iter().map(|xattr| xattr.name.len() + 1 + xattr.value.as_ref().map_or(0, Vec::len)).sum();
    for (key, value) in view.page(&key::xattrs(row.inode), xattrs.len())? {
        size += codec::decode::<XattrRow>(&key, &value)?.value.len();
    }
    Ok(size + growth <= MAX_XATTRS_SIZE)
}

/// Sets an attribute without checking permissions. The caller must have validated the name and the length.
pub(crate) fn put(txn: &mut Transaction<'_>, row: &mut InodeRow, name: &[u8], value: &[u8]) {
    let inode = row.inode;
    let xattrs = row.xattrs.get_or_insert_default();
    let position = xattrs.binary_search_by(|xattr| xattr.name.as_slice().cmp(name));
    let other_xattrs = xattrs.iter().filter(|xattr| xattr.name != name);
    let inline_bytes: usize = other_xattrs.filter_map(|xattr| xattr.value.as_ref().map(Vec::len)).sum();
    let is_small = value.len() <= SMALL_XATTR && inline_bytes + value.len() <= SMALL_XATTRS;
    let xattr = Xattr { name: name.to_vec(), value: is_small.then(|| value.to_vec()), stream: None };
    let key = key::xattr(inode, name);
    match position {
        Ok(index) => {
            if is_small && xattrs[index].value.is_none() {
                txn.remove(key.clone());
            }
            xattrs[index] = xattr;
        }
        Err(index) => xattrs.insert(index, xattr),
    }
    if !is_small {
        txn.put(key, &XattrRow { value: value.to_vec() });
    }
}

/// Sets an attribute like [`put`], to a value that may be encrypted.
pub(crate) fn put_stored(txn: &mut Transaction<'_>, row: &mut InodeRow, name: &[u8], value: &StoredValue) {
    put(txn, row, name, &value.bytes);
    set_stream(row, name, value.stream);
}

/// Records the position at which the value of an attribute was encrypted.
pub(crate) fn set_stream(row: &mut InodeRow, name: &[u8], stream: Option<StreamPosition>) {
    if let Some(xattr) = row.xattrs.iter_mut().flatten().find(|xattr| xattr.name == name) {
        xattr.stream = stream;
    }
}

/// Refuses to add, change or remove the mark of a customer key, or an attribute that continues it.
pub(crate) fn check_not_mark(txn: &Transaction<'_>, name: &[u8], place: impl FnOnce() -> String) -> Outcome<()> {
    if name.starts_with(CUSTOMER_KEY_MARK) && key_access::is_bound_by_marks(&txn.rows, txn.caller)? {
        return Err(EncryptionError::ReservedMark { place: place() }.into());
    }
    Ok(())
}

pub(crate) fn remove(
    txn: &mut Transaction<'_>,
    row: &mut InodeRow,
    name: &[u8],
    place: impl Fn() -> String,
) -> Outcome<()> {
    if let Some(kind) = AclKind::from_name(name) {
        return Ok(acl_xattr::remove(txn.caller, row, kind, &place)?);
    }
    // Linux removes them in the name of the user who is about to change the content or the group.
    let may_drop_capabilities = name == CAPABILITY
        && txn.level() >= CAPABILITY_REMOVAL_LEVEL
        && (txn.caller.owns(row) || txn.caller.check(row, Right::Write, String::new).is_ok());
    if !may_drop_capabilities {
        check_change(txn, row, name, &place)?;
    }
    check_not_mark(txn, name, &place)?;
    if take(txn, row, name) {
        Ok(())
    } else {
        Err(Error::NoXattr { place: place(), name: path::show_xattr_name(name) }.into())
    }
}

/// Removes an attribute without checking permissions. Returns whether it existed.
pub(crate) fn take(txn: &mut Transaction<'_>, row: &mut InodeRow, name: &[u8]) -> bool {
    let mut xattrs = row.xattrs.take().unwrap_or_default();
    let position = xattrs.iter().position(|xattr| xattr.name == name);
    if let Some(index) = position
        && xattrs.remove(index).value.is_none()
    {
        txn.remove(key::xattr(row.inode, name));
    }
    row.xattrs = Some(xattrs).filter(|xattrs| !xattrs.is_empty());
    position.is_some()
}

/// Removes the file capabilities. As on Linux, any change of content or owner does so, even by the superuser.
pub(crate) fn drop_capabilities(txn: &mut Transaction<'_>, row: &mut InodeRow) {
    if row.xattrs.is_some() {
        take(txn, row, CAPABILITY);
    }
}

/// Removes the rows of the long values of an inode that is being deleted.
pub(crate) fn drop_all(txn: &mut Transaction<'_>, row: &InodeRow) {
    for xattr in row.xattrs.iter().flatten().filter(|xattr| xattr.value.is_none()) {
        txn.remove(key::xattr(row.inode, &xattr.name));
    }
}

/// Stores an inode after an attribute change, and updates its ctime.
pub(crate) fn save(txn: &mut Transaction<'_>, location: &InodeLocation, mut row: InodeRow) -> Result<(), ViewError> {
    match &row.body {
        InodeBody::File(_) | InodeBody::Symlink(_) | InodeBody::Special(_) => row.set_ctime(txn.now),
        InodeBody::Directory => {
            let mut directory: DirectoryRow = txn.rows.require(&key::directory(row.inode))?;
            directory.ctime = txn.now;
            txn.put_directory(row.inode, &directory);
        }
    }
    location.put(txn, &row);
    Ok(())
}

/// Returns the sorted attribute names that are visible to the caller.
pub(crate) fn names(caller: AccessContext<'_>, row: &InodeRow) -> Vec<Vec<u8>> {
    let all_names = row.xattrs.iter().flatten().map(|xattr| &xattr.name);
    let visible_names = all_names.filter(|name| {
        namespace_of(name) != Ok(XattrNamespace::Trusted) || caller.check_superuser(String::new).is_ok()
    });
    let mut names: Vec<Vec<u8>> = visible_names.cloned().chain(acl_xattr::names(row)).collect();
    names.sort_unstable();
    names
}

pub(crate) fn get(
    view: &dyn View,
    caller: AccessContext<'_>,
    row: &InodeRow,
    name: &[u8],
    place: impl Fn() -> String,
) -> Outcome<Vec<u8>> {
    if let Some(kind) = AclKind::from_name(name) {
        return Ok(acl_xattr::get(row, kind, &place)?);
    }
    match namespace_of(name)? {
        XattrNamespace::User => caller.check(row, Right::Read, &place)?,
        XattrNamespace::Trusted => caller.check_superuser(&place)?,
        XattrNamespace::Security => {}
    }
    let missing = || Error::NoXattr { place: place(), name: path::show_xattr_name(name) };
    Decryptor::new(view, caller).value(stored_value(view, row, name)?.ok_or_else(missing)?)
}

/// Returns the value of an attribute that may be encrypted, without checking permissions.
pub(crate) fn stored_value(view: &dyn View, row: &InodeRow, name: &[u8]) -> Result<Option<StoredValue>, ViewError> {
    let Some(xattr) = row.xattrs.iter().flatten().find(|xattr| xattr.name == name) else { return Ok(None) };
    let bytes = match &xattr.value {
        Some(value) => value.clone(),
        None => view.require::<XattrRow>(&key::xattr(row.inode, name))?.value,
    };
    Ok(Some(StoredValue { bytes, stream: xattr.stream }))
}

/// Returns the value of an attribute that is never encrypted, without checking permissions.
pub(crate) fn stored(view: &dyn View, row: &InodeRow, name: &[u8]) -> Result<Option<Vec<u8>>, ViewError> {
    Ok(stored_value(view, row, name)?.map(|value| value.bytes))
}

fn check_change(txn: &Transaction<'_>, row: &InodeRow, name: &[u8], place: &impl Fn() -> String) -> Result<(), Error> {
    let caller = txn.caller;
    let is_sticky = row.body == InodeBody::Directory && row.mode & STICKY != 0 && txn.level() >= STICKY_LEVEL;
    match namespace_of(name)? {
        XattrNamespace::User if !matches!(row.body, InodeBody::File(_) | InodeBody::Directory) => {
            Err(Error::UserXattr { place: place() })
        }
        // As in Linux: those who may add to a shared directory may not relabel it.
        XattrNamespace::User if is_sticky && !caller.owns(row) => caller.check_owner(row, place),
        XattrNamespace::User => caller.check(row, Right::Write, place),
        XattrNamespace::Trusted | XattrNamespace::Security => caller.check_superuser(place),
    }
}
