//! The reasons that distinguish errors with the same code.

use std::fmt;

use super::Code;

macro_rules! reasons {
    ($($(#[$doc:meta])* $name:ident = $number:literal, $code:ident $(as $errno:ident)?, $text:literal;)*) => {
        /// The cause of an error, where its [`Code`] covers several. Later versions add reasons.
        ///
        /// Each reason belongs to one code, so a program that does not know a reason can still react to the code.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum Reason {
            $($(#[$doc])* $name,)*
        }

        impl Reason {
            /// Every reason that this version knows.
            pub const ALL: &[Self] = &[$(Self::$name),*];

            /// Returns the number on the wire, which is never zero and never changes its meaning.
            pub const fn number(self) -> u32 {
                match self { $(Self::$name => $number,)* }
            }

            /// Returns the reason with this number, if this version knows it.
            #[deny(unreachable_patterns, reason = "rejects a number that is used twice")]
            pub const fn from_number(number: u32) -> Option<Self> {
                match number { $($number => Some(Self::$name),)* _ => None }
            }

            /// Returns the code of every error with this reason.
            pub const fn code(self) -> Code {
                match self { $(Self::$name => Code::$code,)* }
            }

            /// Returns the errno that replaces the code's default errno.
            pub(super) const fn own_errno(self) -> Option<i32> {
                match self {
                    $($(Self::$name => Some(libc::$errno),)?)*
                    _ => None,
                }
            }
        }

        impl fmt::Display for Reason {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(match self { $(Self::$name => $text,)* })
            }
        }
    };
}

// A new reason also needs a row in integration-tests/tests/cluster/reasons/table.rs, and one in docs/library.md.
reasons! {
    /// The cluster is in safe mode, and refuses all changes.
    SafeMode = 1, NotPermitted as EROFS, "the cluster is in safe mode";
    /// The operation would change a snapshot.
    ReadOnlySnapshot = 2, NotPermitted as EROFS, "snapshots are read-only";
    /// The operation requires the owner or the superuser.
    NotOwner = 3, NotPermitted, "the user is not the owner";
    /// The operation requires the superuser.
    NotSuperuser = 4, NotPermitted, "the user is not the superuser";
    /// The directory is sticky, and the user owns neither it nor the entry.
    StickyDirectory = 5, NotPermitted, "the directory is sticky";
    /// The directory does not allow snapshots.
    SnapshotsNotAllowed = 6, NotPermitted, "the directory does not allow snapshots";
    /// The directory has as many snapshots as it allows.
    SnapshotLimit = 7, QuotaExceeded, "the limit of snapshots is reached";
    /// The operation would remove a directory that has snapshots.
    HasSnapshots = 8, NotEmpty, "the directory has snapshots";
    /// The operation would change, move or remove versions of objects, other than through their bucket.
    ImmutableVersion = 9, NotPermitted, "versions of objects are immutable";
    /// The version of an object is under legal hold or retention.
    ObjectLocked = 10, NotPermitted, "the version is locked";
    /// A directory would exceed its quota of bytes.
    SpaceQuota = 11, QuotaExceeded, "the quota of bytes is exceeded";
    /// A directory would exceed its quota of files and directories.
    InodeQuota = 12, QuotaExceeded, "the quota of files and directories is exceeded";
    /// The cluster has no storage class of this name.
    UnknownClass = 13, InvalidArgument, "unknown storage class";
    /// The user or the key may not make this administrative request.
    AdminDenied = 14, Io as EPERM, "the request is not permitted";
    /// An argument of an administrative request is invalid.
    AdminInvalid = 15, Io as EINVAL, "the request is invalid";
    /// An administrative request names a node, a volume or a task that does not exist.
    AdminNotFound = 16, Io as ENOENT, "the subject of the request does not exist";
    /// The state of the cluster does not allow an administrative request.
    AdminConflict = 17, Io as EBUSY, "the state of the cluster does not allow the request";
    /// The namenode has not unwrapped the encryption key, because its master key is missing, wrong or unreachable.
    KeyUnavailable = 18, Io as ENOKEY, "the encryption key is unavailable";
    /// An operator has disabled the encryption key, and can enable it again.
    KeyDisabled = 19, NotPermitted as ENOKEY, "the encryption key is disabled";
    /// The encryption key is destroyed, and its content is permanently unreadable.
    KeyDestroyed = 20, NotPermitted as ENOKEY, "the encryption key is destroyed";
    /// The cluster has no encryption key of this name.
    UnknownKey = 21, InvalidArgument, "unknown encryption key";
    /// The user may not choose this encryption key.
    KeyDenied = 22, NotPermitted, "the user may not choose the encryption key";
    /// The operation would move or share content between encryption keys. The content must be copied instead.
    KeyMismatch = 23, NotSupported as EXDEV, "the encryption keys differ";
    /// The object is encrypted with a customer key, which only an S3 request can supply.
    CustomerKeyRequired = 24, NotPermitted as ENOKEY, "the object needs its customer key";
    /// Neither the directory nor one above it has a change feed.
    NoFeed = 25, InvalidArgument, "the directory has no change feed";
    /// The events after a cursor are no longer stored, or the cursor belongs to another feed. The reader must list the directory again.
    CursorExpired = 26, PreconditionFailed as ESTALE, "the cursor has expired";
    /// A directory requires another encryption key for everything below it.
    KeyRequired = 27, NotPermitted, "the directory requires another encryption key";
}
