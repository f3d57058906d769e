//! The bytes of the commands, rows and keys of single sign-on.

use types::{ClusterLevel, Timestamp};

use super::hex;
use crate::command::{
    Command, ExpireLogins, Group, ImportAccounts, MarkIds, NumberEntries, RefuseSubject, SignIn, SignOut,
    SyncDirectory, User, WithdrawGroups,
};
use crate::model::account_history::Revocation;
use crate::model::identity::PublicKey;
use crate::model::sign_on::{
    AccountConflict, AccountCounters, AccountSource, ClaimedGroups, DirectoryDetails, DirectoryEntry, Enrollment,
    GroupEdit, GroupRow, GroupSettings, GroupSources, GroupStatement, LIFECYCLE_SINCE, LoginRow, LoginTerms,
    RevocationRow, Subject,
};
use crate::model::user::UserTimes;
use crate::model::{Principal, Reply, UserEdit, UserRow, codec, key};

const KEY: PublicKey = PublicKey::from_bytes([1; 32]);
const KEY_HEX: &str = "0101010101010101010101010101010101010101010101010101010101010101";

fn time(nanos: u64) -> Timestamp {
    Timestamp::from_nanos(nanos)
}

fn subject() -> Subject {
    Subject { provider: "p".to_owned(), id: "s".to_owned() }
}

fn principal() -> Principal {
    Principal { uid: 7, gid: 8, groups: Vec::new(), path_check: None, verbatim: None }
}

fn group() -> GroupRow {
    GroupRow::new(9, Some(AccountSource::Directory))
}

pub(in crate::tests) fn sign_in() -> SignIn {
    SignIn {
        subject: subject(),
        authenticated: time(2),
        enrollment: Some(Enrollment::Create { name: "a".to_owned() }),
        groups: Some(ClaimedGroups { names: vec!["g".to_owned()], is_admin: true }),
        first_id: 3,
        login: Some(LoginTerms { key: KEY, lifetime_nanos: 4, is_renewal: false }),
        statement: None,
    }
}

/// Returns the hexadecimal form of bytes, with `K` in place of the public key.
fn short_hex(bytes: &[u8]) -> String {
    hex(bytes).replace(&format!("20{KEY_HEX}"), "20K")
}

#[test]
fn commands_keep_their_bytes() {
    let name = || "a".to_owned();
    let edit = |order| Command::from(User { name: name(), order });
    let link = SignIn { enrollment: Some(Enrollment::Link { name: name() }), groups: None, login: None, ..sign_in() };
    let sync = SyncDirectory {
        users: vec![(name(), principal())],
        groups: vec![(name(), 9)],
        departed_users: vec![name()],
        dropped_groups: Vec::new(),
        details: None,
    };
    let users = vec![(name(), UserRow::new(principal(), time(1)))];
    for (command, expected) in [
        (sign_in().into(), "018219019a86826170617302820081616182816167f503835820K04f4"),
        (link.into(), "018219019a858261706173028201816161f603"),
        (SignOut { key: KEY }.into(), "018219019b815820K"),
        (ExpireLogins { limit: 5 }.into(), "018219019c8105"),
        (sync.into(), "018219019d848182616183070880818261610981616180"),
        (
            ImportAccounts { revocations: None, users, groups: vec![(name(), group())], ..ImportAccounts::default() }
                .into(),
            "018219019e82818261618383070880f401818261618209820080",
        ),
        (edit(UserEdit::SignOut), "018218f5826161820380"),
        (edit(UserEdit::Trust { subject: subject() }), "018218f58261618204818261706173"),
        (edit(UserEdit::Distrust { subject: subject() }), "018218f58261618205818261706173"),
    ] {
        assert_eq!(short_hex(&codec::encode(&command)), expected);
        assert_eq!(command.since(), ClusterLevel::SIGN_ON);
    }
}

#[test]
fn rows_keep_their_bytes() {
    let user = UserRow {
        source: Some(AccountSource::Provider { name: "p".to_owned() }),
        not_before: Some(time(2)),
        subjects: Some(vec![subject()]),
        departed: Some(time(3)),
        ..UserRow::new(principal(), time(1))
    };
    let login =
        LoginRow { user: "a".to_owned(), subject: subject(), epoch: time(1), started: time(2), expires: time(3) };
    let conflicts = vec![AccountConflict { name: "a".to_owned(), is_group: true, reason: "r".to_owned() }];
    for (bytes, expected) in [
        (codec::encode(&user), "018783070880f40182018161700281826170617303"),
        (codec::encode(&group()), "018209820080"),
        (codec::encode(&login), "018561618261706173010203"),
        (
            codec::encode(&AccountCounters { users: 1, groups: 2, next_id: 3, ..AccountCounters::default() }),
            "0183010203",
        ),
        (
            codec::encode(&AccountCounters {
                users: 1,
                groups: 2,
                next_id: 3,
                block: Some(4),
                ..AccountCounters::default()
            }),
            "018401020304",
        ),
        (codec::encode(&Reply::Conflicts { conflicts }), "018219019a8181836161f56172"),
        (key::subject(&subject()), "34700073"),
        (codec::encode(&RevocationRow { not_before: time(2), is_distrusted: true, changed: time(3) }), "018302f503"),
        (key::revocation(&subject()), "3572700073"),
        (key::uid(7), "357500000007"),
        (key::gid(9), "356700000009"),
        (key::ACCOUNT_COUNTERS.to_vec(), "356e"),
        (key::login(&KEY), &format!("366b{KEY_HEX}")),
        (key::login_expiry(time(3), &KEY), &format!("36650000000000000003{KEY_HEX}")),
        (key::login_count("a"), "366e61"),
        (key::group("g"), "3767"),
    ] {
        assert_eq!(hex(&bytes), expected);
    }
}

#[test]
fn statements_keep_their_bytes() {
    let settings = GroupSettings { claim: "c".to_owned(), admin_group: Some("g".to_owned()) };
    let statement = Some(GroupStatement::new(time(5), Some(settings.clone())));
    let incomplete = SignIn { enrollment: None, groups: None, login: None, statement: statement.clone(), ..sign_in() };
    let withdrawal = WithdrawGroups {
        users: vec!["a".to_owned()],
        sources: GroupSources { settings: vec![(AccountSource::Directory, settings)], lifetime_nanos: Some(6) },
    };
    for (command, expected) in [
        (Command::from(incomplete), "018219019a87826170617302f6f603f682058261636167"),
        (RefuseSubject { subject: subject(), issued: time(5) }.into(), "018219020882826170617305"),
        (withdrawal.into(), "018219020982816161828182820080826163616706"),
    ] {
        assert_eq!(hex(&codec::encode(&command)), expected);
        assert_eq!(command.since(), LIFECYCLE_SINCE);
    }
    let user = UserRow { statement, ..UserRow::new(principal(), time(1)) };
    assert_eq!(hex(&codec::encode(&user)), "018883070880f401f6f6f6f682058261636167");
}

#[test]
fn lifecycle_commands_keep_their_bytes() {
    let name = || "a".to_owned();
    let edit = |order| Command::from(User { name: name(), order });
    let group = |order| Command::from(Group { name: name(), order });
    let details = DirectoryDetails {
        admin_group: None,
        user_entries: vec![(name(), entry())],
        group_entries: vec![(name(), name())],
        renamed_users: vec![(name(), name())],
    };
    let revocations = Some(vec![Revocation::User { uid: 7, origin: time(1) }]);
    for (command, expected) in [
        (MarkIds { limit: 5 }.into(), "018219020a8105"),
        (NumberEntries { entries: vec![(name(), 3)] }.into(), "018219020b818182616103"),
        (group(GroupEdit::Add { gid: Some(9), first_id: 3, claim: Some(name()) }), "018219020c82616182008309036161"),
        (group(GroupEdit::Rename { to: name() }), "018219020c8261618201816161"),
        (group(GroupEdit::RemoveMembers { users: vec![name()] }), "018219020c826161820281816161"),
        (group(GroupEdit::Remove), "018219020c826161820380"),
        (edit(UserEdit::Rename { to: name() }), "018218f58261618206816161"),
        (edit(UserEdit::Release), "018218f5826161820780"),
        (edit(UserEdit::Adopt { entry: entry() }), "018218f5826161820881826165f5"),
        (
            SyncDirectory { details: Some(details), ..SyncDirectory::default() }.into(),
            "018219019d858080808084f681826161826165f5818261616161818261616161",
        ),
        (
            ImportAccounts { users: Vec::new(), groups: Vec::new(), revocations, ..ImportAccounts::default() }.into(),
            "018219019e838080818201820701",
        ),
    ] {
        assert_eq!(hex(&codec::encode(&command)), expected);
        assert_eq!(command.since(), LIFECYCLE_SINCE);
    }
}

fn entry() -> DirectoryEntry {
    DirectoryEntry { id: "e".to_owned(), is_pinned: true }
}

#[test]
fn lifecycle_rows_keep_their_bytes() {
    let times =
        UserTimes { origin: time(1), profile: time(2), disabled: time(3), groups: time(4), signed_out: Some(time(5)) };
    let former_names = Some(vec!["f".to_owned()]);
    let user = UserRow { entry: Some(entry()), former_names, times: Some(times), ..UserRow::new(principal(), time(1)) };
    let group = GroupRow {
        claim: Some("c".to_owned()),
        pinned_entry: Some("e".to_owned()),
        named: Some(time(2)),
        ..GroupRow::new(9, None)
    };
    let counters = AccountCounters { skipped: Some(4), marked_until: Some(vec![5]), ..AccountCounters::default() };
    let row = RevocationRow { not_before: time(2), is_distrusted: true, changed: time(3) };
    for (bytes, expected) in [
        (codec::encode(&user), "018b83070880f401f6f6f6f6f6826165f5816166850102030405"),
        (user.history(), "0185850102030405f6826165f5816166f4"),
        (codec::encode(&group), "018509f66163616502"),
        (group.history(), "01830261636165"),
        (codec::encode(&counters), "0186000000f6044105"),
        (Revocation::Subject { subject: subject(), row }.to_bytes(), "0182008282617061738302f503"),
        (Revocation::Group { gid: 9, selector: "c".to_owned(), removed: time(2) }.to_bytes(), "0182028309616302"),
        (key::removed_user(7, time(1)), "3573000000070000000000000001"),
        (key::removed_group(9, "c"), "35740000000963"),
        (key::former_name("a"), "356661"),
        (key::vacated_name("a"), "357661"),
        (key::group_claim("c"), "356363"),
        (key::pinned_entry("e"), "356565"),
        (key::pinned_id(2), "357000000002"),
        (key::id_marks(2), "356d00000002"),
    ] {
        assert_eq!(hex(&bytes), expected);
    }
}

#[test]
fn rights_keep_their_bytes() {
    use crate::model::key::PolicyHolder;
    use crate::model::s3_rights::{NamedPolicyRow, S3Rights};
    let rights = S3Rights { policies: vec!["p".to_owned()], s3_only: true, changed: time(2) };
    let user = UserRow { rights: Some(rights.clone()), ..UserRow::new(principal(), time(1)) };
    let plain_key = crate::model::AccessKeyRow::new(principal(), vec![5], time(1));
    let access_key = crate::model::AccessKeyRow { policy: Some("d".to_owned()), suspended: Some(true), ..plain_key };
    for (bytes, expected) in [
        (codec::encode(&rights), "0183816170f502"),
        (codec::encode(&user), "018c83070880f401f6f6f6f6f6f6f6f683816170f502"),
        (codec::encode(&access_key), "018883070880410501f6f6f66164f5"),
        (codec::encode(&NamedPolicyRow { document: "d".to_owned(), changed: time(2) }), "0182616402"),
        (codec::encode(&crate::model::ObjectOrigin { modified: time(2), is_null: true }), "018202f5"),
        (key::named_policy("p"), "356f70"),
        (key::group_rights(9), "356200000009"),
        (key::attachment("p", PolicyHolder::Group(9)), "356170006700000009"),
    ] {
        assert_eq!(hex(&bytes), expected);
    }
}
