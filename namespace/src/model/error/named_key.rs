//! The refusals of commands that manage encryption keys.

use types::{Code, Reason};

refusals! {
    /// The reason why an encryption key cannot be created or changed.
    enum NamedKeyError;
    rows {
        InvalidName = 0 { 0 limit: u32 } => Code::InvalidArgument, ("invalid name of an encryption key"),
            remedy ("use up to {limit} letters, digits, `_`, `-` and `.`, and begin with a letter or a digit");
        Exists = 1 { 0 name: String } => Code::Exists,
            ("the encryption key {name} exists or was destroyed"), remedy ("choose another name");
        TooManyKeys = 2 { 0 limit: u32 } => Code::InvalidArgument,
            ("the cluster already has {limit} encryption keys, including destroyed ones");
        TooManyVersions = 3 { 0 name: String, 1 limit: u32 } => Code::InvalidArgument,
            ("the encryption key {name} already has {limit} versions"), remedy ("create another key");
        TooManyChoosers = 4 { 0 limit: u32 } => Code::InvalidArgument,
            ("at most {limit} users and groups may choose an encryption key"), remedy ("put the users into a group");
        Destroyed = 5 { 0 name: String } => Reason::KeyDestroyed, ("the encryption key {name} is destroyed");
        NotDisabled = 6 { 0 name: String } => Code::PreconditionFailed,
            ("the encryption key {name} is enabled"), remedy ("disable it first: ashlar admin encryption disable {name}");
        /// The command is based on another state of the keys.
        Outdated = 7 => Code::PreconditionFailed,
            ("another operation has changed the encryption keys or locked their content"), remedy ("try again");
        TooManyAliases = 8 { 0 name: String, 1 limit: u32 } => Code::InvalidArgument,
            ("the encryption key {name} already has {limit} aliases");
        AliasExists = 9 { 0 alias: String, 1 name: String } => Code::Exists,
            ("{alias} is an alias of the encryption key {name}"),
            remedy ("remove it first: ashlar admin encryption alias {name} {alias} --remove");
        NoSuchAlias = 10 { 0 alias: String, 1 name: String } => Code::InvalidArgument,
            ("{alias} is not an alias of the encryption key {name}");
    }
}
