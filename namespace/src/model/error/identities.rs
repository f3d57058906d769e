//! The refusals that concern users, groups, sign-ins, access keys and the keys of nodes.

subject! {
    identities:
    BadAccessKey = 94 { 0 id: String } => Code::InvalidArgument,
        ("invalid access key id {id:?}"), remedy ("use 3 to 128 characters of A-Z, a-z, 0-9, '_', '-' and '.', or from cluster level 5 also '@'");
    BadNodeName = 260 { 0 name: String, 1 limit: u32 } => Code::InvalidArgument,
        ("{name:?} is not a valid node name: use up to {limit} letters, digits and _ - . (not only digits)");
    NodeHasKey = 261 { 0 name: String } => Code::Exists,
        ("node {name} already has a key"),
        remedy ("if it was reinstalled, run ashlar admin invite {name} --replace, which revokes the old key");
    NoNodeKey = 262 { 0 name: String } => Code::NotFound, ("there is no node {name} with a key or an invitation");
    InvitationOver = 263 => Code::NotPermitted,
        ("the invitation was used, has expired, or was replaced"), remedy ("create a new one with ashlar admin invite");
    KeyPairKnown = 264 => Code::Exists,
        ("this key pair is already registered and cannot be shared"), remedy ("generate a new one");
    TooManyNodeKeys = 265 { 0 limit: u32 } => Code::NoSpace,
        ("the cluster has reached the limit of {limit} nodes with keys or invitations"),
        remedy ("expel some with ashlar admin expel");
    KeyRevoked = 266 => Code::NotPermitted,
        ("the key of this node was revoked"), remedy ("invite it again with ashlar admin invite");
    BadActsFor = 267 { 0 limit: u32 } => Code::InvalidArgument,
        ("a key can act for up to {limit} uid ranges, each written from lowest to highest"),
        remedy ("correct the ranges");
    BadUser = 249 { 0 name: String, 1 reason: String } => Code::InvalidArgument, ("invalid user {name}: {reason}");
    UserHasKeys = 250 { 0 name: String, 1 keys: u32 } => Code::NotEmpty,
        ("user {name} has {keys} access keys"), remedy ("remove them first, or together with the user");
    TooManyUsers = 251 { 0 limit: u32 } => Code::NoSpace,
        ("the limit of {limit} users is reached"), remedy ("remove some");
    TooManyUserKeys = 252 { 0 name: String, 1 limit: u32 } => Code::NoSpace,
        ("user {name} has reached the limit of {limit} access keys"), remedy ("remove some");
    UnknownSubject = 410 { 0 provider: String, 1 id: String } => Code::Denied,
        ("the subject {id:?} of provider {provider} has no user"),
        remedy ("an administrator can run {}", trust_command("NAME", provider, id));
    UserNameTaken = 411 { 0 name: String, 1 provider: String, 2 id: String } => Code::Denied,
        ("the name {name} belongs to another account"),
        remedy ("if it is the same person, an administrator can run {}", trust_command(name, provider, id));
    NotInDirectory = 412 { 0 name: String } => Code::Denied,
        ("the directory has no usable entry for user {name}"), remedy ("an administrator can check ashlar admin doctor");
    UserDisabled = 413 { 0 name: String } => Code::Denied, ("user {name} is disabled");
    SignedOut = 414 { 0 name: String } => Code::Denied,
        ("user {name} was signed out after this authentication"),
        remedy ("sign out at the identity provider, and sign in again");
    BadSubject = 415 => Code::InvalidArgument,
        ("invalid subject"),
        remedy ("use a provider name of 1 to 64 bytes and a subject of 1 to 255 bytes, without control characters");
    TooManyLogins = 416 { 0 name: String, 1 limit: u32 } => Code::NoSpace,
        ("user {name} has reached the limit of {limit} logins"), remedy ("wait until some have expired");
    BadGroup = 417 { 0 name: String, 1 reason: String } => Code::InvalidArgument, ("invalid group {name:?}: {reason}");
    TooManyGroups = 418 { 0 limit: u32 } => Code::NoSpace, ("the limit of {limit} groups is reached");
    NoFreeId = 419 { 0 start: u32 } => Code::NoSpace,
        ("the ids from {start} on are taken"), remedy ("raise first_id in [namenode] of every namenode");
    TooManyImported = 420 { 0 limit: u32 } => Code::InvalidArgument,
        ("one request can import at most {limit} users and groups"), remedy ("send several");
    DistrustedSubject = 520 { 0 provider: String, 1 id: String } => Code::Denied,
        ("the subject {id:?} of provider {provider} is distrusted"),
        remedy ("an administrator can run {}", trust_command("NAME", provider, id));
    BadNamedPolicy = 570 { 0 name: String, 1 reason: String } => Code::InvalidArgument, ("invalid policy {name:?}: {reason}");
    PolicyAttached = 571 { 0 name: String, 1 holder: String } => Code::NotEmpty,
        ("the policy {name} is attached to {holder}"), remedy ("detach it first, with ashlar admin user set or group set");
    S3OnlyUser = 572 { 0 name: String } => Code::Denied, ("user {name} may only use S3");
    BadKeyOptions = 573 { 0 id: String, 1 reason: String } => Code::InvalidArgument, ("invalid access key {id}: {reason}");
    TooManyRights = 574 { 0 uid: u32, 1 limit: u32 } => Code::TooLarge,
        ("the policies of uid {uid} and its groups are longer than {limit} bytes together"), remedy ("detach some");
}
