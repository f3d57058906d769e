//! The refusals that concern permissions and access control lists.

subject! {
    access:
    BadMode = 27 { 0 mode: u32 } => Code::InvalidArgument, ("invalid mode {mode:#o}"), remedy ("use at most 0o7777");
    AccessDenied = 38 { 0 place: String, 1 uid: u32, 2 right: Right } => Code::Denied, at place,
        ("permission denied: uid {uid} has no {right} there");
    NotOwner = 39 { 0 place: String, 1 uid: u32 } => Reason::NotOwner, at place,
        ("operation not permitted: uid {uid} is neither its owner nor the superuser");
    OwnerFixed = 40 { 0 place: String, 1 uid: u32 } => Reason::NotSuperuser, at place,
        ("operation not permitted for uid {uid}: only the superuser can change the owner, and the owner can \
          change the group only to one of its own groups");
    Sticky = 41 { 0 place: String, 1 uid: u32 } => Reason::StickyDirectory, at place,
        ("operation not permitted: its directory is sticky, and uid {uid} owns neither the entry nor the directory");
    TreeTooLarge = 42 { 0 place: String, 1 limit: u32 } => Code::TooLarge, of place,
        ("contains more than {limit} entries, too many to check permissions for"), remedy ("remove it in parts");
    OnlySuperuser = 43 { 0 place: String, 1 uid: u32 } => Reason::NotSuperuser, at place,
        ("operation not permitted: only the superuser can do this, not uid {uid}");
    BadAcl = 100 { 0 place: String, 1 reason: String } => Code::InvalidArgument, at place,
        ("invalid access control list: {reason}");
    AclOfSymlink = 101 { 0 place: String } => Code::NotSupported, at place,
        ("a symbolic link has no access control list"), remedy ("specify its target");
    DefaultAclOfFile = 102 { 0 place: String } => Code::Denied, at place,
        ("permission denied: only a directory can have a default access control list");
}
