//! The refusals that concern encrypted content.

use types::{Code, InodeId, Reason};

refusals! {
    /// The reason why an operation on encrypted content is refused.
    enum EncryptionError;
    rows {
        Unknown = 0 { 0 name: String } => Reason::UnknownKey,
            ("{name:?} is not an encryption key"), remedy ("list the keys with `ashlar admin encryption ls`");
        Disabled = 1 { 0 name: String } => Reason::KeyDisabled,
            ("the encryption key {name} is disabled"), remedy ("an operator can run `ashlar admin encryption enable {name}`");
        Destroyed = 2 { 0 name: String } => Reason::KeyDestroyed,
            ("the encryption key {name} is destroyed, and its content cannot be recovered");
        Unavailable = 3 { 0 name: String } => Reason::KeyUnavailable,
            ("the encryption key {name} is unavailable, because the namenode has not unwrapped it"),
            remedy ("run `ashlar admin doctor`");
        Denied = 4 { 0 name: String, 1 uid: u32 } => Reason::KeyDenied,
            ("uid {uid} may not choose the encryption key {name}"),
            remedy ("an operator can permit it with `ashlar admin encryption allow`");
        Mismatch = 5 { 0 place: String, 1 wanted: Option<String>, 2 found: Option<String> } => Reason::KeyMismatch, at place,
            ("the destination has {}, but the content has {}", describe(wanted.as_deref()), describe(found.as_deref())),
            remedy ("copy the content instead");
        ClientTooOld = 6 { 0 name: String } => Code::NotSupported,
            ("the content is encrypted with the key {name}, which this client does not support"),
            remedy ("use Ashlar 0.4.0 or later");
        /// Never stored: the leader encrypts the repeated operation under the right key.
        OutdatedCipher = 7 => Code::Busy,
            ("the encryption key of the file was not known when the operation was proposed"), remedy ("retry in a moment");
        TooManySegments = 8 { 0 inode: InodeId, 1 limit: u32 } => Code::StoredOtherwise,
            ("the encrypted inline content of {inode} would have more than {limit} segments"), remedy ("rewrite it as a block");
        CustomerKeyRequired = 9 { 0 place: String } => Reason::CustomerKeyRequired, of place,
            ("is encrypted with a customer key"), remedy ("access it through S3 with that key");
        ReservedMark = 10 { 0 place: String } => Code::NotPermitted, at place,
            ("the attribute user.s3.sse-c marks objects with customer keys, and cannot be changed");
        Unwrapping = 11 { 0 name: String } => Code::Busy,
            ("the namenode is unwrapping the encryption key {name}"), remedy ("retry in a moment");
        Required = 12 { 0 name: String } => Reason::KeyRequired,
            ("the directory, or one above it, requires the encryption key {name}"),
            remedy ("`ashlar admin policy ls --path DIR` shows which");
        UncheckedDirectory = 13 { 0 place: String, 1 name: String } => Reason::KeyMismatch, at place,
            ("the destination requires the encryption key {name}, but the directory may contain other keys"),
            remedy ("copy the content instead");
    }
}

fn describe(key: Option<&str>) -> String {
    key.map_or_else(|| "no encryption key".to_owned(), |name| format!("the encryption key {name}"))
}
