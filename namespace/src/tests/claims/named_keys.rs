//! The management of encryption keys.

use ::encryption::KeyId;
use types::{ClusterLevel, Code};

use super::code;
use crate::NamedKeyError;
use crate::command::{Command, CreateNamedKey, RewrapKeys, RotateNamedKey, SetKeyChoosers, SetKeyState, SetLevel};
use crate::named_key::NamedKeyState::{self, Destroyed, Disabled, Enabled};
use crate::named_key::{KeyChoosers, MAX_CHOOSERS, MAX_KEYS, MAX_NAME, MAX_VERSIONS, NamedKeyTable, WrappedSecret};
use crate::tests::TestNamespace;

const KEY: KeyId = KeyId::new(1);

fn wrapped(master_key: &str) -> WrappedSecret {
    WrappedSecret { master_key: master_key.to_owned(), ciphertext: vec![9] }
}

pub(crate) fn create_key(id: u32, name: &str) -> CreateNamedKey {
    CreateNamedKey {
        key: KeyId::new(id),
        name: name.to_owned(),
        choosers: KeyChoosers::default(),
        wrapped: wrapped("m"),
        token: 5,
    }
}

fn rotate(version: u32) -> RotateNamedKey {
    RotateNamedKey { key: KEY, version, wrapped: wrapped("m"), token: 6 }
}

fn rewrap() -> RewrapKeys {
    RewrapKeys { versions: vec![((KEY, 1), wrapped("n"))] }
}

fn set_state(state: NamedKeyState) -> SetKeyState {
    SetKeyState { key: KEY, state, revision: None }
}

fn allow(users: usize) -> SetKeyChoosers {
    SetKeyChoosers { key: KEY, choosers: KeyChoosers { everyone: true, uids: vec![7; users], gids: vec![8] } }
}

/// Returns one command of each kind, in the order of their numbers.
pub(in crate::tests) fn key_commands() -> [Command; 5] {
    [create_key(1, "k").into(), rotate(2).into(), rewrap().into(), set_state(Disabled).into(), allow(1).into()]
}

fn without_keys() -> TestNamespace {
    let mut cluster = TestNamespace::formatted();
    cluster.run(SetLevel { level: ClusterLevel::HIGHEST }).expect("raised");
    cluster
}

fn with_key() -> TestNamespace {
    let mut cluster = without_keys();
    cluster.run(create_key(1, "k")).expect("created");
    cluster
}

fn table(cluster: &TestNamespace) -> NamedKeyTable {
    NamedKeyTable::load(&cluster.state).expect("loaded")
}

#[test]
fn only_superuser_manages_keys() {
    for command in key_commands() {
        assert_eq!(code(with_key().run_as_uid(7, command)), Code::NotPermitted);
    }
}

#[test]
fn table_follows_the_writes() {
    let mut cluster = without_keys();
    let mut copy = NamedKeyTable::default();
    for command in key_commands().into_iter().chain([set_state(Destroyed).into()]) {
        let request = cluster.request(None, command);
        let before = copy.clone();
        for write in cluster.apply(&request).writes.iter().filter(|write| NamedKeyTable::covers(write)) {
            copy.update(write).expect("decoded");
        }
        assert_ne!(copy, before);
        assert_eq!(copy, table(&cluster));
    }
}

#[test]
fn outdated_command_replaces_no_secret() {
    let unknown = SetKeyState { key: KeyId::new(2), ..set_state(Disabled) };
    let creates = [1, 3].map(|id| Command::from(create_key(id, "other")));
    for command in creates.into_iter().chain([0, 1, 3].map(|version| rotate(version).into())).chain([unknown.into()]) {
        assert_eq!(with_key().run(command), Err(NamedKeyError::Outdated.into()));
    }
}

#[test]
fn destruction_needs_disabled_key_and_is_final() {
    let mut cluster = with_key();
    let name = || "k".to_owned();
    cluster.run(rotate(2)).expect("rotated");
    assert_eq!(cluster.run(set_state(Destroyed)), Err(NamedKeyError::NotDisabled { name: name() }.into()));
    cluster.run(set_state(Disabled)).expect("disabled");
    cluster.run(set_state(Destroyed)).expect("destroyed");
    for command in [Command::from(set_state(Enabled)), rotate(3).into(), allow(1).into()] {
        assert_eq!(cluster.run(command), Err(NamedKeyError::Destroyed { name: name() }.into()));
    }
    cluster.run(rewrap()).expect("skipped");
    assert!(table(&cluster).versions.is_empty());
}

#[test]
fn only_a_destroyed_key_gives_up_its_name() {
    let mut cluster = without_keys();
    let name = "n".repeat(MAX_NAME);
    for id in 1..=3 {
        cluster.run(create_key(id, &name)).expect("created");
        for state in [Disabled, Destroyed] {
            assert_eq!(
                cluster.run(create_key(id + 1, &name)),
                Err(NamedKeyError::Exists { name: name.clone() }.into())
            );
            cluster.run(SetKeyState { key: KeyId::new(id), ..set_state(state) }).expect("changed");
        }
    }
    let stem = &name[..MAX_NAME - 2];
    assert_eq!(table(&cluster).names_in(Destroyed), [format!("{stem}~1"), format!("{stem}~2"), name]);
    crate::invariants::check(&cluster.state);
}

#[test]
fn names_and_choosers_are_validated() {
    let mut cluster = with_key();
    for name in ["", "-a", "a b", "a/b", "ä", "a\0", &"a".repeat(MAX_NAME + 1)] {
        assert_eq!(code(cluster.run(create_key(2, name))), Code::InvalidArgument, "{name}");
    }
    cluster.run(create_key(2, &"a".repeat(MAX_NAME))).expect("created");
    cluster.run(allow(MAX_CHOOSERS - 1)).expect("allowed");
    assert_eq!(code(cluster.run(allow(MAX_CHOOSERS))), Code::InvalidArgument);
}

#[test]
fn keys_and_versions_are_limited() {
    let mut cluster = with_key();
    let mut run = |command: Command| cluster.run(command);
    assert_eq!((2..=MAX_KEYS + 1).find(|id| run(create_key(*id, &id.to_string()).into()).is_err()), Some(MAX_KEYS + 1));
    assert_eq!((2..=MAX_VERSIONS + 1).find(|version| run(rotate(*version).into()).is_err()), Some(MAX_VERSIONS + 1));
}
