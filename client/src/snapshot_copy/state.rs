//! The properties of an inode that a transfer copies. Copying, verification and the search for foreign changes all use
//! it.

use std::collections::BTreeMap;
use std::time::Duration;

use types::{ByteSize, Code, Timestamp};

use crate::client::Client;
use crate::files::status::InodeStatus;
use crate::model::attributes::{Attributes, Kind, Quota};
use crate::model::error::Error;
use crate::model::object_state::ObjectState;
use crate::model::placement::DirectoryPolicy;
use crate::model::wire::DirectoryLimits;

/// The parts of an inode's state that only some transfers copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[expect(clippy::struct_excessive_bools, reason = "it is a set")]
pub(super) struct MirrorSettings {
    pub(super) implicit: bool,
    pub(super) quota: bool,
    pub(super) ttl: bool,
    pub(super) class: bool,
    /// The replication and the spread that a directory sets.
    pub(super) policy: bool,
}

/// The state of an inode, apart from its content and extended attributes. Settings that are not copied have their default values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct InodeState {
    /// The type, the target of a symbolic link, and the number of a device.
    pub(super) identity: (Kind, Option<Vec<u8>>, Option<u64>),
    pub(super) length: ByteSize,
    pub(super) owner: (u32, u32),
    pub(super) mode: u32,
    pub(super) mtime: Timestamp,
    pub(super) is_implicit: bool,
    pub(super) quota: Option<Quota>,
    pub(super) ttl: Option<Duration>,
    pub(super) class: Option<String>,
    pub(super) policy: DirectoryPolicy,
}

impl InodeState {
    /// Extracts the state that is copied. It destructures every field, so a new one does not compile until it is copied
    /// or ignored here.
    pub(super) fn from_status(status: &InodeStatus, settings: MirrorSettings) -> Self {
        // The module `encryption` copies the key. The mark of a customer key is an extended attribute.
        let InodeStatus {
            attributes,
            storage_class,
            object,
            limits,
            allows_snapshots: _,
            encryption_key: _,
            is_key_chosen: _,
            is_key_required: _,
            changes: _,
            has_customer_key: _,
        } = status;
        let DirectoryLimits { quota, ttl } = *limits;
        // The module `sealing` copies the version.
        let ObjectState { is_implicit, version: _, is_versioned: _, has_versions: _ } = *object;
        #[rustfmt::skip]
        let Attributes {
            kind, ref target, device, length, uid, gid, mode, mtime, policy,
            // A snapshot shows these only in `limits`.
            quota: _, ttl: _,
            // These follow from the content, the names or the extended attributes.
            links: _, usage: _, holes: _, access_acl: _, default_acl: _, no_xattrs: _,
            // These are chosen when a file is created.
            replication: _, block_size: _, spread: _,
            // These belong to the cluster.
            inode: _, atime: _, ctime: _, writing: _,
        } = *attributes;
        Self {
            identity: (kind, target.clone(), device),
            length,
            owner: (uid, gid),
            mode,
            mtime,
            is_implicit: is_implicit && settings.implicit,
            quota: quota.filter(|_| settings.quota),
            ttl: ttl.filter(|_| settings.ttl),
            class: storage_class.clone().filter(|_| settings.class),
            policy: policy.filter(|_| settings.policy).unwrap_or_default(),
        }
    }

    /// Describes the first difference from another state.
    pub(super) fn mismatch(&self, other: &Self) -> Option<&'static str> {
        let Self { identity, length, owner, mode, mtime, is_implicit, quota, ttl, class, policy } = self;
        let comparisons = [
            (*identity == other.identity, "the types or link targets differ"),
            (*length == other.length, "the lengths differ"),
            ((*owner, *mode) == (other.owner, other.mode), "the modes or owners differ"),
            (*mtime == other.mtime, "the modification times differ"),
            (*is_implicit == other.is_implicit, "only one of the directories is an object"),
            (*quota == other.quota, "the quotas differ"),
            (*ttl == other.ttl, "the times to live differ"),
            (*class == other.class, "the storage classes differ"),
            (*policy == other.policy, "the placement policies differ"),
        ];
        comparisons.into_iter().find(|(is_equal, _)| !is_equal).map(|(_, problem)| problem)
    }
}

pub(super) type Xattrs = BTreeMap<Vec<u8>, Vec<u8>>;

/// Returns the extended attributes of an inode, with its access control lists.
pub(super) async fn read_xattrs(client: &Client, attributes: &Attributes) -> Result<Xattrs, Error> {
    let mut xattrs = Xattrs::new();
    if !attributes.no_xattrs || attributes.access_acl || attributes.default_acl {
        for name in client.xattr_names(attributes.inode).await? {
            xattrs.insert(name.clone(), client.xattr(attributes.inode, &name).await?);
        }
    }
    Ok(xattrs)
}

/// Returns whether two states of one inode differ in a copied property, or `None` if the user may not read enough to
/// know.
pub(super) async fn differs(
    client: &Client,
    old: &InodeStatus,
    new: &InodeStatus,
    settings: MirrorSettings,
) -> Result<Option<bool>, Error> {
    if InodeState::from_status(old, settings) != InodeState::from_status(new, settings) {
        return Ok(Some(true));
    }
    let compare = async {
        if new.attributes.kind == Kind::File && changes(client, old).await? != changes(client, new).await? {
            return Ok(true);
        }
        let new_xattrs = match read_xattrs(client, &new.attributes).await {
            // A change of the properties advances the ctime, and a change of their key does not.
            Err(error) if error.is_unusable_key() => return Ok(old.attributes.ctime != new.attributes.ctime),
            new_xattrs => new_xattrs?,
        };
        match read_xattrs(client, &old.attributes).await {
            // The properties of an object are encrypted. If the earlier ones are lost, the file is copied again.
            Err(error) if error.is_unusable_key() => Ok(true),
            old_xattrs => Ok::<_, Error>(old_xattrs? != new_xattrs),
        }
    };
    match compare.await {
        Err(error) if error.code() == Code::Denied => Ok(None),
        result => result.map(Some),
    }
}

/// Returns the number of changes of a file's content. It needs no key, unless the namenodes are of 0.4.0.
async fn changes(client: &Client, file: &InodeStatus) -> Result<u64, Error> {
    match file.changes {
        Some(changes) => Ok(changes),
        None => client.content_changes(file.attributes.inode).await,
    }
}

/// Returns the refusal of a file whose key is disabled, destroyed or unavailable.
pub(super) async fn unusable_key(client: &Client, file: &InodeStatus) -> Result<Option<Error>, Error> {
    if file.encryption_key.is_none() || file.attributes.kind != Kind::File {
        return Ok(None);
    }
    match client.content_changes(file.attributes.inode).await {
        Err(error) if error.is_unusable_key() => Ok(Some(error)),
        Err(error) if error.code() != Code::Denied => Err(error),
        Ok(_) | Err(_) => Ok(None),
    }
}
