//! POSIX access control lists (acl(5), the withdrawn POSIX.1e), and their encoding in Linux extended attributes.
//!
//! 1. An ACL has exactly one entry each for the owner, the group and others, at most one per named user or group, and a
//!    mask if it has named entries.
//! 2. The permission bits of an inode with an ACL mirror its entries for the owner, the mask (or else the group) and
//!    others.

use std::fmt;

use minicbor::{Decode, Encode};

/// The name of the extended attribute that holds the access ACL.
pub const ACCESS_ACL: &[u8] = b"system.posix_acl_access";
/// The name of the extended attribute that holds a directory's default ACL.
pub const DEFAULT_ACL: &[u8] = b"system.posix_acl_default";

/// The maximum number of entries in an ACL. The ACL is stored in the inode's row, which every path lookup reads.
pub const MAX_ACL_ENTRIES: usize = 256;

/// The header of an encoded ACL. Each following entry has a tag (2 bytes), permissions (2) and an ID (4),
/// little-endian.
const VERSION: [u8; 4] = [2, 0, 0, 0];
const ENTRY_BYTES: usize = 8;
/// The ID field of entries other than named users and groups.
const UNDEFINED_ID: u32 = u32::MAX;

const USER_OBJ: u16 = 0x01;
const USER: u16 = 0x02;
const GROUP_OBJ: u16 = 0x04;
const GROUP: u16 = 0x08;
const MASK: u16 = 0x10;
const OTHER: u16 = 0x20;

/// The permissions of an entry: read (4), write (2), and execute or search (1).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Encode, Decode)]
#[cbor(transparent)]
pub struct Permissions(#[n(0)] u8);

impl Permissions {
    pub const NONE: Self = Self(0);
    pub const ALL: Self = Self(7);

    /// Returns the permissions in the three lowest bits of `bits`.
    pub const fn of_bits(bits: u32) -> Self {
        Self((bits & 7) as u8)
    }

    pub const fn bits(self) -> u32 {
        (self.0 & 7) as u32
    }

    pub const fn and(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    pub const fn or(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Returns whether these permissions include all of `required`.
    pub const fn contain(self, required: Self) -> bool {
        self.0 & required.0 == required.0
    }
}

impl fmt::Display for Permissions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let letter = |bit: u8, letter| if self.0 & bit == 0 { '-' } else { letter };
        write!(f, "{}{}{}", letter(4, 'r'), letter(2, 'w'), letter(1, 'x'))
    }
}

impl fmt::Debug for Permissions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The entry of a named user or group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct Named {
    #[n(0)]
    pub id: u32,
    #[n(1)]
    pub permissions: Permissions,
}

/// A valid access control list (invariant 1).
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Acl {
    #[n(0)]
    owner: Permissions,
    #[n(1)]
    group: Permissions,
    #[n(2)]
    others: Permissions,
    /// The upper bound on the permissions of the group and of all named entries.
    #[n(3)]
    mask: Option<Permissions>,
    /// The named users, sorted by ID.
    #[n(4)]
    users: Vec<Named>,
    #[n(5)]
    groups: Vec<Named>,
}

/// The reason why an ACL is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum AclError {
    #[error("its format version is not 2")]
    Version,
    #[error("its last entry is truncated")]
    Cut,
    #[error("it has an entry of unknown kind, {0:#x}")]
    UnknownTag(u16),
    #[error("an entry has permissions other than r, w and x: {0:#o}")]
    UnknownPermission(u16),
    #[error("an entry for a named user or group has no id")]
    NoName,
    #[error("it has two entries for the {0}")]
    Twice(&'static str),
    #[error("it names user {0} twice")]
    UserTwice(u32),
    #[error("it names group {0} twice")]
    GroupTwice(u32),
    #[error("it has no entry for the {0}")]
    Missing(&'static str),
    #[error("it names users or groups and has no mask")]
    NoMask,
    #[error("it has more than {MAX_ACL_ENTRIES} entries")]
    TooMany,
}

/// The unvalidated entries from which an [`Acl`] is built.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AclEntries {
    pub owner: Option<Permissions>,
    pub group: Option<Permissions>,
    pub others: Option<Permissions>,
    pub mask: Option<Permissions>,
    pub users: Vec<Named>,
    pub groups: Vec<Named>,
}

impl AclEntries {
    /// Validates the entries (invariant 1) and returns the ACL.
    pub fn build(mut self) -> Result<Acl, AclError> {
        self.users.sort_unstable();
        self.groups.sort_unstable();
        let find_duplicate =
            |named: &[Named]| named.windows(2).find(|pair| pair[0].id == pair[1].id).map(|pair| pair[0].id);
        if let Some(id) = find_duplicate(&self.users) {
            return Err(AclError::UserTwice(id));
        }
        if let Some(id) = find_duplicate(&self.groups) {
            return Err(AclError::GroupTwice(id));
        }
        if self.mask.is_none() && !(self.users.is_empty() && self.groups.is_empty()) {
            return Err(AclError::NoMask);
        }
        let acl = Acl {
            owner: self.owner.ok_or(AclError::Missing("owner"))?,
            group: self.group.ok_or(AclError::Missing("owning group"))?,
            others: self.others.ok_or(AclError::Missing("others"))?,
            mask: self.mask,
            users: self.users,
            groups: self.groups,
        };
        if acl.len() > MAX_ACL_ENTRIES { Err(AclError::TooMany) } else { Ok(acl) }
    }
}

impl Acl {
    /// Returns the minimal ACL that is equivalent to the permission bits of `mode`.
    pub const fn of_mode(mode: u32) -> Self {
        Self {
            owner: Permissions::of_bits(mode >> 6),
            group: Permissions::of_bits(mode >> 3),
            others: Permissions::of_bits(mode),
            mask: None,
            users: Vec::new(),
            groups: Vec::new(),
        }
    }

    /// Decodes the value of an extended attribute, whose entries may be in any order. Returns `None` if it has no
    /// entries.
    pub fn of_xattr(value: &[u8]) -> Result<Option<Self>, AclError> {
        let entries = value.strip_prefix(&VERSION).ok_or(AclError::Version)?;
        let (chunks, rest) = entries.as_chunks::<ENTRY_BYTES>();
        if !rest.is_empty() {
            return Err(AclError::Cut);
        }
        if entries.is_empty() {
            return Ok(None);
        }
        if chunks.len() > MAX_ACL_ENTRIES {
            return Err(AclError::TooMany);
        }
        let mut list = AclEntries::default();
        for entry in chunks {
            let read_u16 = |offset: usize| u16::from_le_bytes([entry[offset], entry[offset + 1]]);
            let id = u32::from_le_bytes([entry[4], entry[5], entry[6], entry[7]]);
            list.add(read_u16(0), read_u16(2), id)?;
        }
        list.build().map(Some)
    }

    /// Encodes the ACL as an extended attribute, with its entries in the order that Linux requires.
    pub fn to_xattr(&self) -> Vec<u8> {
        let mut bytes = VERSION.to_vec();
        let mut push_entry = |tag: u16, permissions: Permissions, id: u32| {
            bytes.extend_from_slice(&tag.to_le_bytes());
            bytes.extend_from_slice(&u16::from(permissions.0).to_le_bytes());
            bytes.extend_from_slice(&id.to_le_bytes());
        };
        push_entry(USER_OBJ, self.owner, UNDEFINED_ID);
        self.users.iter().for_each(|user| push_entry(USER, user.permissions, user.id));
        push_entry(GROUP_OBJ, self.group, UNDEFINED_ID);
        self.groups.iter().for_each(|group| push_entry(GROUP, group.permissions, group.id));
        if let Some(mask) = self.mask {
            push_entry(MASK, mask, UNDEFINED_ID);
        }
        push_entry(OTHER, self.others, UNDEFINED_ID);
        bytes
    }

    /// Converts the ACL into editable entries.
    pub fn into_entries(self) -> AclEntries {
        let Self { owner, group, others, mask, users, groups } = self;
        AclEntries { owner: Some(owner), group: Some(group), others: Some(others), mask, users, groups }
    }

    /// Returns the number of entries.
    pub fn len(&self) -> usize {
        3 + usize::from(self.mask.is_some()) + self.users.len() + self.groups.len()
    }

    /// Always returns `false`: every ACL has entries for the owner, the group and others.
    pub const fn is_empty(&self) -> bool {
        false
    }

    pub const fn owner(&self) -> Permissions {
        self.owner
    }

    pub const fn group(&self) -> Permissions {
        self.group
    }

    pub const fn others(&self) -> Permissions {
        self.others
    }

    pub const fn mask(&self) -> Option<Permissions> {
        self.mask
    }

    /// Returns the entries of named users, sorted by their unique IDs.
    pub fn users(&self) -> &[Named] {
        &self.users
    }

    pub fn groups(&self) -> &[Named] {
        &self.groups
    }

    /// Returns whether the ACL has entries that a mode cannot express.
    pub const fn is_extended(&self) -> bool {
        self.mask.is_some()
    }

    /// Returns the permission bits that correspond to this ACL (invariant 2).
    pub fn mode(&self) -> u32 {
        let group = self.mask.unwrap_or(self.group);
        self.owner.bits() << 6 | group.bits() << 3 | self.others.bits()
    }

    /// Applies a mode as chmod(2) does: the group bits set the mask if there is one.
    pub const fn set_mode(&mut self, mode: u32) {
        self.owner = Permissions::of_bits(mode >> 6);
        self.others = Permissions::of_bits(mode);
        let class = Permissions::of_bits(mode >> 3);
        match &mut self.mask {
            Some(mask) => *mask = class,
            None => self.group = class,
        }
    }

    /// Returns the ACL that an inode created with `mode` inherits from this default ACL.
    pub fn limited_to(&self, mode: u32) -> Self {
        let mut acl = self.clone();
        acl.set_mode(self.mode() & mode);
        acl
    }
}

impl AclEntries {
    fn add(&mut self, tag: u16, bits: u16, id: u32) -> Result<(), AclError> {
        if u32::from(bits) & !Permissions::ALL.bits() != 0 {
            return Err(AclError::UnknownPermission(bits));
        }
        let permissions = Permissions::of_bits(bits.into());
        let (slot, name) = match tag {
            USER_OBJ => (&mut self.owner, "owner"),
            GROUP_OBJ => (&mut self.group, "owning group"),
            OTHER => (&mut self.others, "others"),
            MASK => (&mut self.mask, "mask"),
            USER | GROUP if id == UNDEFINED_ID => return Err(AclError::NoName),
            USER => {
                self.users.push(Named { id, permissions });
                return Ok(());
            }
            GROUP => {
                self.groups.push(Named { id, permissions });
                return Ok(());
            }
            other => return Err(AclError::UnknownTag(other)),
        };
        if slot.replace(permissions).is_some() { Err(AclError::Twice(name)) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests;
