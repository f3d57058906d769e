//! Further names of a key.

use super::*;
use crate::command::SetKeyAlias;
use crate::model::named_key::NamedKeyRow;
use crate::{NamedKeyError, invariants};

fn alias(leader: &mut EncryptingLeader, key: KeyId, alias: &str, removes: bool) -> Result<Reply, Error> {
    leader.cluster.run(SetKeyAlias { key, alias: alias.to_owned(), removes })
}

fn key_named(leader: &EncryptingLeader, name: &str) -> Option<KeyId> {
    NamedKeyRow::find(&leader.cluster.state, name).expect("readable").map(|row| row.id)
}

#[test]
fn alias_selects_its_key_with_the_same_rights() {
    let mut leader = EncryptingLeader::new();
    (0..2).for_each(|_| drop(alias(&mut leader, RED, "crimson", false).expect("a retry succeeds")));
    leader.options.name = Some("crimson".to_owned());
    assert_eq!(reason(leader.run(put("/plain/f", b"x"))), Some(Reason::KeyDenied));
    leader.run(put("/red/f", b"x")).expect("the directory has this key");
    (0..2).for_each(|_| drop(alias(&mut leader, RED, "crimson", true).expect("a retry succeeds")));
    assert_eq!(reason(leader.run(put("/red/f", b"x"))), Some(Reason::UnknownKey));
    invariants::check(&leader.cluster.state);
}

#[test]
fn name_identifies_one_key() {
    let mut leader = EncryptingLeader::new();
    alias(&mut leader, RED, "warm", false).expect("added");
    for (key, name, removes) in [(BLUE, "warm", false), (BLUE, "red", false), (RED, "red", false), (BLUE, "warm", true)]
    {
        alias(&mut leader, key, name, removes).expect_err(name);
    }
    alias(&mut leader, RED, "a b", false).expect_err("the name is invalid");
    alias(&mut leader, RED, "hot", false).expect("added");
    let too_many = NamedKeyError::TooManyAliases { name: "red".to_owned(), limit: 2 };
    assert_eq!(alias(&mut leader, RED, "third", false), Err(too_many.into()));

    leader.set_state(RED, NamedKeyState::Disabled);
    leader.set_state(RED, NamedKeyState::Destroyed);
    for name in ["warm", "red"] {
        alias(&mut leader, BLUE, name, false).expect("a destroyed key gives up its names");
    }
    assert_eq!(["warm", "red", "hot"].map(|name| key_named(&leader, name)), [BLUE, BLUE, RED].map(Some));
    invariants::check(&leader.cluster.state);
}
