//! Converts named policies and their attachments to and from their wire form.

use namespace::MAX_POLICY_DOCUMENT;
use namespace::s3_rights::{EffectiveRights, NamedPolicyRow, S3Rights};
use proto::{WireError, v1};
use types::Timestamp;
use types::names::MAX_ATTACHED_POLICIES;

use super::fields::{invalid_field, label};

pub(crate) fn document(text: String) -> Result<String, WireError> {
    if text.len() > MAX_POLICY_DOCUMENT { Err(invalid_field("policy", "is longer than 20 KiB")) } else { Ok(text) }
}

pub(crate) fn names(names: Vec<String>) -> Result<Vec<String>, WireError> {
    if names.len() > MAX_ATTACHED_POLICIES {
        return Err(invalid_field("policies", "has more than 64 names"));
    }
    names.into_iter().map(|name| label(name, "policies")).collect()
}

pub(super) fn policy(wire: v1::NamedPolicy) -> Result<(String, NamedPolicyRow), WireError> {
    let row = NamedPolicyRow { document: document(wire.document)?, changed: Timestamp::from_nanos(wire.changed) };
    Ok((label(wire.name, "NamedPolicy.name")?, row))
}

pub(super) fn rights(wire: v1::S3Rights) -> Result<S3Rights, WireError> {
    let changed = Timestamp::from_nanos(wire.changed);
    Ok(S3Rights { policies: names(wire.policies)?, s3_only: wire.s3_only, changed })
}

pub(crate) fn wire_policy((name, row): (String, NamedPolicyRow)) -> v1::NamedPolicy {
    v1::NamedPolicy { name, document: row.document, changed: row.changed.nanos() }
}

pub(crate) fn wire_rights(S3Rights { policies, s3_only, changed }: S3Rights) -> v1::S3Rights {
    v1::S3Rights { policies, s3_only, changed: changed.nanos() }
}

pub(crate) fn wire_effective(EffectiveRights { policies, s3_only }: EffectiveRights) -> v1::EffectiveRights {
    let policies = policies.into_iter().map(|(name, document)| v1::NamedPolicy { name, document, changed: 0 });
    v1::EffectiveRights { policies: policies.collect(), s3_only }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn documents_and_lists_are_bounded() {
        assert!(document("a".repeat(MAX_POLICY_DOCUMENT)).is_ok());
        assert!(document("a".repeat(MAX_POLICY_DOCUMENT + 1)).is_err());
        assert!(names(vec![String::new(); MAX_ATTACHED_POLICIES]).is_ok());
        assert!(names(vec![String::new(); MAX_ATTACHED_POLICIES + 1]).is_err());
        assert!(names(vec!["a".repeat(1 << 16)]).is_err());
    }
}
