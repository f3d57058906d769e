//! The refusals that concern paths, names and links.

subject! {
    paths:
    InvalidPath = 2 { 0 path: String, 1 reason: String } => Code::InvalidArgument,
        ("{path:?} is not a valid path: {reason}");
    NameTooLong = 3 { 0 path: String, 1 reason: String } => Code::NameTooLong, ("{path:?} is too long: {reason}");
    NotFound = 4 { 0 place: String } => Code::NotFound, at place, ("no such file or directory");
    NotDirectory = 5 { 0 place: String } => Code::NotDirectory, of place, ("is not a directory");
    IsDirectory = 6 { 0 place: String } => Code::IsDirectory, of place, ("is a directory"), remedy ("specify a file");
    Exists = 7 { 0 place: String } => Code::Exists, of place,
        ("already exists"), remedy ("overwrite it, or choose another name");
    NotEmpty = 8 { 0 place: String } => Code::NotEmpty,
        ("the directory {place} is not empty"), remedy ("delete it recursively, or empty it first");
    Cycle = 9 { 0 from: String, 1 to: String } => Code::Cycle,
        ("cannot move the directory {from} to {to}, which is inside it");
    RootFixed = 10 => Code::InvalidArgument, ("the root directory cannot be moved, removed or replaced");
    AlreadyNamed = 30 { 0 inode: InodeId } => Code::InvalidArgument,
        ("{inode} already has a name"), remedy ("complete it without a new name, then rename it");
    NameNeeded = 31 { 0 inode: InodeId } => Code::InvalidArgument,
        ("{inode} has no name yet"), remedy ("specify where to publish it, or abandon it");
    /// The first `names` names of `place` lead to a symbolic link, which the caller may follow.
    SymlinkOnTheWay = 50 {
        0 place: PathRef,
        1 names: u32,
        #[cbor(with = "minicbor::bytes")]
        2 target: Vec<u8>,
    } => Code::SymbolicLink, at path::show(place),
        ("is a symbolic link to {}, which was not followed", String::from_utf8_lossy(target)),
        remedy ("specify its target");
    BadTarget = 51 { 0 length: u64, 1 limit: u64 } => Code::InvalidArgument,
        ("invalid symbolic link target of {length} bytes"), remedy ("use 1 to {limit} bytes without NUL");
    NotAFile = 52 { 0 place: String } => Code::NotSupported, at place,
        ("not a regular file; it is a symbolic link, a fifo, a socket or a device");
    TooManyLinks = 53 { 0 place: String, 1 limit: u32 } => Code::TooManyLinks, at place,
        ("the limit of {limit} hard links is reached"), remedy ("copy the file");
    LinkDirectory = 54 { 0 place: String } => Code::NotPermitted, at place,
        ("operation not permitted: a directory cannot have hard links"), remedy ("create a symbolic link to it");
    BadKind = 55 { 0 kind: InodeKind } => Code::InvalidArgument,
        ("cannot create a {kind:?} with this operation"),
        remedy ("specify a fifo, a socket, or a device with its number");
    NoSuchTrash = 105 { 0 uid: u32, 1 item: TrashId } => Code::NotFound,
        ("there is no {item} of uid {uid} in the trash: it was restored or removed, or has expired");
}
