//! Checks that the indexes and counters of single sign-on agree with the users, groups and logins.

use std::collections::{BTreeMap, BTreeSet};

use types::ClusterLevel;

use super::decoded_rows::{DecodedRows, decode};
use crate::model::codec::{self, EMPTY};
use crate::model::identity::PublicKey;
use crate::model::key::PolicyHolder;
use crate::model::s3_rights::S3Rights;
use crate::model::sign_on::{GroupRow, LoginRow};
use crate::model::{MemoryView, key};
use crate::queries;
use crate::rules::{account_counters, id_marks};

pub(super) fn check(state: &MemoryView, rows: &DecodedRows) {
    let mut stored: BTreeMap<Vec<u8>, Vec<u8>> =
        state.rows().range(vec![b'4']..vec![b'8']).map(|(key, value)| (key.clone(), value.clone())).collect();
    if queries::level(state).expect("in-memory reads cannot fail") < ClusterLevel::SIGN_ON {
        return assert!(stored.is_empty(), "rows of sign-on below its level");
    }
    let mut expected = BTreeMap::new();
    let mut insert = |key: Vec<u8>, value| assert!(expected.insert(key, value).is_none(), "an id or subject is shared");
    for (name, row) in &rows.users {
        insert(key::uid(row.principal.uid), codec::encode(name));
        row.subjects().iter().for_each(|subject| insert(key::subject(subject), codec::encode(name)));
        for policy in row.rights.iter().flat_map(|rights| &rights.policies) {
            insert(key::attachment(policy, PolicyHolder::User(row.principal.uid)), EMPTY.to_vec());
        }
        for former in row.former_names() {
            assert!(!rows.users.contains_key(former), "a reserved name is in use");
            insert(key::former_name(former), codec::encode(name));
        }
    }
    let mut group_count = 0;
    for (key, value) in stored.extract_if(.., |key, _| key[0] == b'7') {
        let name = key::text_of(&key).expect("the key is well-formed");
        let group: GroupRow = decode(&key, &value);
        insert(key::gid(group.gid), codec::encode(&name));
        group.claim.iter().for_each(|claim| insert(key::group_claim(claim), codec::encode(&name)));
        group_count += 1;
    }
    for (key, value) in stored.extract_if(.., |key, _| key.starts_with(b"5b")) {
        let gid = u32::from_be_bytes(key[2..].try_into().expect("the key is well-formed"));
        for policy in decode::<S3Rights>(&key, &value).policies {
            insert(key::attachment(&policy, PolicyHolder::Group(gid)), EMPTY.to_vec());
        }
    }
    let policy_count = stored.extract_if(.., |key, _| key.starts_with(b"5o")).count();
    let mut login_counts: BTreeMap<String, u32> = BTreeMap::new();
    for (key, value) in stored.extract_if(.., |key, _| key.starts_with(b"6k")) {
        let public_key = PublicKey::from_bytes(key[2..].try_into().expect("the key is well-formed"));
        assert!(!rows.key_holders.contains_key(&public_key), "a permanent key has a login");
        let login: LoginRow = decode(&key, &value);
        insert(key::login_expiry(login.expires, &public_key), EMPTY.to_vec());
        *login_counts.entry(login.user).or_default() += 1;
    }
    login_counts.iter().for_each(|(user, count)| insert(key::login_count(user), codec::encode(count)));
    let counters = account_counters::counters(state).expect("in-memory reads cannot fail");
    assert_eq!((counters.users as usize, counters.groups), (rows.users.len(), group_count));
    assert_eq!(counters.policies.unwrap_or(0) as usize, policy_count);
    stored.remove(key::ACCOUNT_COUNTERS);
    // These rows outlive the accounts.
    stored.retain(|key, _| !(key[0] == b'5' && b"emprstv".contains(&key[1])));
    assert_eq!(stored, expected, "the indexes of sign-on differ");
    if id_marks::is_complete(state).expect("in-memory reads cannot fail") {
        check_marks(state);
    }
}

fn check_marks(state: &MemoryView) {
    let mut ids = BTreeSet::new();
    for (key, value) in state.rows() {
        id_marks::visit_ids(key, value, &mut |id| _ = ids.insert(id)).expect("the row is well-formed");
    }
    for id in ids.into_iter().filter(|id| id_marks::is_allocatable(*id)) {
        assert_ne!(id_marks::next_unmarked(state, id), Ok(id), "an id in use is not marked");
    }
}
