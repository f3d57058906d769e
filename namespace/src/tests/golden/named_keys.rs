//! The bytes of the commands and rows of encryption keys.

use ::encryption::KeyId;
use types::{InodeId, Timestamp};

use super::hex;
use crate::command::{Command, CreateNamedKey, RetireKeyVersions, SetKeyAlias, SetKeyState};
use crate::model::{codec, key};
use crate::named_key::{KeyVersionRow, LIFECYCLE_SINCE, NamedKeyRow, NamedKeyState, SINCE};
use crate::tests::claims::named_keys::{create_key, key_commands};

#[test]
fn commands_keep_their_bytes() {
    let expected = [
        "01821901a48501616b83f4808082616d410905",
        "01821901a584010282616d410906",
        "01821901a681818282010182616e4109",
        "01821901a7820101",
        "01821901a8820183f581078108",
    ];
    assert_eq!(key_commands().map(|command| hex(&codec::encode(&command))), expected);
    assert_eq!(key_commands().map(|command| command.since()), [SINCE; 5]);
}

#[test]
fn state_change_with_revision_keeps_its_bytes() {
    let command = Command::from(SetKeyState { key: KeyId::new(1), state: NamedKeyState::Destroyed, revision: Some(7) });
    assert_eq!(hex(&codec::encode(&command)), "01821901a783010207");
    assert_eq!(command.since(), SINCE);
}

#[test]
fn retirement_keeps_its_bytes() {
    let command = Command::from(RetireKeyVersions { key: KeyId::new(1), below: 2, deletes: true, revision: Some(7) });
    assert_eq!(hex(&codec::encode(&command)), "0182190226840102f507");
    assert_eq!(command.since(), LIFECYCLE_SINCE);
}

#[test]
fn alias_keeps_its_bytes() {
    let command = Command::from(SetKeyAlias { key: KeyId::new(1), alias: "a".to_owned(), removes: true });
    assert_eq!(hex(&codec::encode(&command)), "018219022783016161f5");
    assert_eq!(command.since(), LIFECYCLE_SINCE);
}

#[test]
fn rows_keep_their_bytes() {
    let CreateNamedKey { key: id, name, choosers, wrapped, token } = create_key(1, "k");
    let created = Timestamp::from_nanos(3);
    let row = NamedKeyRow {
        id,
        name,
        state: NamedKeyState::Enabled,
        active_version: Some(2),
        choosers,
        created,
        revision: None,
        min_version: None,
        first_version: None,
        aliases: None,
    };
    let retired = NamedKeyRow { min_version: Some(2), first_version: Some(2), ..row.clone() };
    let aliased = NamedKeyRow { aliases: Some(vec!["a".to_owned()]), ..row.clone() };
    for (key, value, expected) in [
        (key::named_key(id), codec::encode(&aliased), "246b00000001 018a01616b000283f4808003f6f6f6816161"),
        (key::named_key(id), codec::encode(&row), "246b00000001 018601616b000283f4808003"),
        (key::named_key(id), codec::encode(&row.into_next_revision()), "246b00000001 018701616b000283f480800301"),
        (key::named_key(id), codec::encode(&retired), "246b00000001 018901616b000283f4808003f60202"),
        (key::named_key_id("k"), codec::encode(&KeyId::new(1)), "246e6b 0101"),
        (
            key::key_version(id, 2),
            codec::encode(&KeyVersionRow { wrapped, token }),
            "24760000000100000002 018282616d410905",
        ),
    ] {
        assert_eq!(format!("{} {}", hex(&key), hex(&value)), expected);
        assert_eq!(crate::rewrite_row(&key, &value), Ok(value));
    }
    let mark = key::encrypted_directory(InodeId::new(7));
    assert_eq!(hex(&mark), "24640000000000000007");
    assert!(crate::rewrite_row(&mark, &codec::EMPTY).is_ok());
    for rubbish in ["$", "$d1", "$v1", "$x"] {
        assert!(crate::rewrite_row(rubbish.as_bytes(), &codec::EMPTY).is_err(), "{rubbish}");
    }
}
