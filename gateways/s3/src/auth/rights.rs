//! The policies that come with the signer of a request.

use client::EffectiveRights;

use crate::auth::policy::Policy;

/// The parsed policies of a key and its user.
#[derive(Debug, Default)]
pub(super) struct SignerRights {
    /// The policies of the user and of its groups. They can allow and deny.
    pub(super) account: Option<Policy>,
    /// The policy of the key. Like that of a session, it only restricts.
    pub(super) key: Option<Policy>,
    /// Whether file permissions grant the user nothing.
    pub(super) s3_only: bool,
}

impl SignerRights {
    pub(super) fn parse(rights: &EffectiveRights, key_policy: Option<&str>) -> Self {
        let policies = rights.policies.iter().map(|policy| parse_or_deny(&policy.name, &policy.document));
        let key = key_policy.map(|document| parse_or_deny("of an access key", document));
        Self { account: Policy::union(policies), key, s3_only: rights.s3_only }
    }
}

fn parse_or_deny(name: &str, document: &str) -> Policy {
    Policy::parse_attached(document).unwrap_or_else(|error| {
        tracing::error!(policy = name, %error, "a policy is missing or unreadable, and denies everything");
        Policy::deny_all()
    })
}

#[cfg(test)]
mod tests {
    use client::NamedPolicy;

    use super::*;
    use crate::auth::policy::{PolicyDecision, PolicyRequester, RequestFacts};

    fn decision(documents: &[&str]) -> Option<PolicyDecision> {
        let mut rights = EffectiveRights::default();
        rights.policies = documents.iter().map(|text| NamedPolicy::new("p".to_owned(), (*text).to_owned())).collect();
        let actions = ["s3:PutObject", "s3:PutObjectTagging"].map(str::to_owned);
        let policy = SignerRights::parse(&rights, None).account?;
        Some(policy.decide(PolicyRequester::User(7), &actions, "b/k", &RequestFacts::default()))
    }

    #[test]
    fn policies_add_up_and_an_unreadable_one_denies() {
        let allow =
            |action| format!(r#"{{"Statement": {{"Effect": "Allow", "Action": "{action}", "Resource": "*"}}}}"#);
        let (put, tag) = (allow("s3:PutObject"), allow("s3:PutObjectTagging"));
        assert_eq!(decision(&[]), None);
        assert_eq!(decision(&[&put]), Some(PolicyDecision::NoMatch));
        assert_eq!(decision(&[&put, &tag]), Some(PolicyDecision::Allowed));
        for unreadable in ["", "{}", "rubbish"] {
            assert_eq!(decision(&[&put, &tag, unreadable]), Some(PolicyDecision::Denied), "{unreadable:?}");
        }
    }
}
