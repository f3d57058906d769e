//! The stored form of a policy: its original text, and the uids of its user names when it was set (invariant 3).

use std::cell::RefCell;
use std::collections::BTreeMap;

use minicbor::{Decode, Encode};

use super::{Policy, PolicyError};

const VERSION: u8 = 1;

#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct PolicyRecord {
    #[n(0)]
    pub(crate) text: String,
    #[n(1)]
    users: BTreeMap<String, u32>,
}

impl PolicyRecord {
    /// Validates a new policy, and records the uids to which `resolve_user` resolves its user names.
    pub(crate) fn create(
        text: String,
        bucket: &str,
        resolve_user: impl Fn(&str) -> Option<u32>,
    ) -> Result<(Self, Policy), PolicyError> {
        let users = RefCell::new(BTreeMap::new());
        let policy = Policy::parse(&text, bucket, |name| {
            let uid = resolve_user(name)?;
            users.borrow_mut().insert(name.to_owned(), uid);
            Some(uid)
        })?;
        policy.check_denials()?;
        Ok((Self { text, users: users.into_inner() }, policy))
    }

    pub(crate) fn policy(&self, bucket: &str) -> Result<Policy, PolicyError> {
        Policy::parse(&self.text, bucket, |name| self.users.get(name).copied())
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![VERSION];
        minicbor::encode(self, &mut bytes).expect("writing to memory does not fail");
        bytes
    }

    /// Decodes a stored record. Returns `None` if it is corrupt or has a newer version.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        match bytes.split_first() {
            Some((&VERSION, body)) => minicbor::decode(body).ok(),
            Some(_) | None => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::policy::{PolicyDecision, PolicyRequester, RequestFacts};

    #[test]
    fn new_deny_action_must_apply_to_a_resource() {
        for (action, resource, is_accepted) in [
            ("GetObject", "", false),
            ("GetObject", "/*", true),
            ("GetObject", "*", true),
            ("ListBucket", "/*", false),
            ("ListBucket", "", true),
            ("Get*", "", true),
        ] {
            let text = format!(
                r#"{{"Statement":{{"Effect":"Deny","Principal":"*","Action":"s3:{action}","Resource":"arn:aws:s3:::b{resource}"}}}}"#
            );
            assert_eq!(PolicyRecord::create(text.clone(), "b", |_| None).is_ok(), is_accepted, "{text}");
            assert!(
                PolicyRecord { text, users: BTreeMap::new() }.policy("b").is_ok(),
                "a stored policy must remain valid"
            );
        }
    }

    #[test]
    fn user_names_are_resolved_once() {
        let text = r#"{"Statement":{"Effect":"Deny","Principal":{"AWS":"arn:aws:iam:::user/ann"},"Action":"*","Resource":"*"}}"#;
        let (record, _) =
            PolicyRecord::create(text.to_owned(), "photos", |name| (name == "ann").then_some(7)).expect("valid");
        let bytes = record.encode();
        assert_eq!(hex::encode(&bytes[bytes.len() - 6..]), "a163616e6e07");
        let decoded = PolicyRecord::decode(&bytes).expect("the record round-trips");
        assert_eq!(decoded, record);
        let policy = decoded.policy("photos").expect("the record resolves the name");
        let actions = ["s3:GetObject".to_owned()];
        let decision = policy.decide(PolicyRequester::User(7), &actions, "photos/a", &RequestFacts::default());
        assert_eq!(decision, PolicyDecision::Denied);
        assert_eq!(
            [PolicyRecord::decode(b""), PolicyRecord::decode(b"\x02"), PolicyRecord::decode(b"\x01rubbish")],
            [None, None, None]
        );
    }
}
