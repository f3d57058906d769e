//! The lifecycle rules of a bucket, which remove old objects, versions and uploads, or change their storage class.

mod transition;

use std::collections::BTreeSet;

use minicbor::{Decode, Encode};

use crate::Timestamp;
use crate::versioning::DAY;

pub use transition::{MAX_TRANSITIONS, Transition, TransitionTime, VersionAge, due_class};

/// The maximum number of rules per bucket, as in Amazon S3.
pub const MAX_RULES: usize = 1000;
/// The maximum value of [`NoncurrentExpiration::newer_versions`], as in Amazon S3.
pub const MAX_NEWER_VERSIONS: u32 = 100;
/// The maximum size of a bucket's encoded rules, in bytes.
pub const MAX_ENCODED: usize = 256 << 10;
const MAX_ID: usize = 255;
const MAX_PREFIX: usize = 1024;
const DAY_NANOS: u64 = DAY.as_nanos() as u64;

/// One lifecycle rule. Start from [`LifecycleRule::default`] and set its fields.
#[derive(Debug, Clone, PartialEq, Eq, Default, Encode, Decode)]
#[non_exhaustive]
pub struct LifecycleRule {
    /// The name of the rule, unique in its bucket.
    #[n(0)]
    pub id: String,
    #[n(1)]
    pub is_enabled: bool,
    /// The rule applies to keys with this prefix.
    #[n(2)]
    pub prefix: String,
    /// The rule applies to objects that have all of these tags.
    #[n(3)]
    pub tags: Vec<(String, String)>,
    /// The rule applies to objects of more bytes than this.
    #[n(4)]
    pub larger_than: Option<u64>,
    /// The rule applies to objects of fewer bytes than this.
    #[n(5)]
    pub smaller_than: Option<u64>,
    #[n(6)]
    pub expiration: Option<Expiration>,
    #[n(7)]
    pub noncurrent: Option<NoncurrentExpiration>,
    /// Multipart uploads are aborted this many days after they began.
    #[n(8)]
    pub abort_uploads_after: Option<u32>,
    /// Whether the S3 document had its prefix outside a `Filter` element. It has no effect on the rule.
    #[n(9)]
    pub has_bare_prefix: bool,
    /// The changes of the storage class, for current and noncurrent versions.
    #[cbor(n(10), skip_if = "Vec::is_empty")]
    pub transitions: Vec<Transition>,
}

/// The expiration of current versions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum Expiration {
    /// Objects expire this many days after their last modification.
    #[n(0)]
    Days(#[n(0)] u32),
    /// All objects expire from this midnight (UTC) on.
    #[n(1)]
    Date(#[n(0)] Timestamp),
    /// If true, delete markers are removed when their key has no other version.
    #[n(2)]
    DeleteMarkers(#[n(0)] bool),
}

/// The expiration of noncurrent versions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct NoncurrentExpiration {
    /// Versions expire this many days after they became noncurrent.
    #[n(0)]
    pub days: u32,
    /// This many of the newest noncurrent versions are kept regardless of their age.
    #[n(1)]
    pub newer_versions: Option<u32>,
}

/// The properties of an object that rules select by.
#[derive(Debug, Clone, Copy)]
pub struct ObjectFacts<'a> {
    pub key: &'a [u8],
    pub length: u64,
    pub tags: &'a [(String, String)],
}

/// The reason why lifecycle rules are invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LifecycleError {
    #[error("a bucket can have at most {MAX_RULES} lifecycle rules, of {MAX_ENCODED} bytes together")]
    TooMany,
    #[error("the lifecycle rules cannot be decoded")]
    Malformed,
    #[error("the lifecycle rule {id:?} is invalid: {reason}")]
    Invalid { id: String, reason: &'static str },
}

impl LifecycleRule {
    /// Returns whether the rule is enabled and its prefix matches a key.
    pub fn covers(&self, key: &[u8]) -> bool {
        self.is_enabled && key.starts_with(self.prefix.as_bytes())
    }

    /// Returns whether the rule is enabled and its whole filter matches an object.
    pub fn selects(&self, object: &ObjectFacts<'_>) -> bool {
        self.covers(object.key)
            && self.larger_than.is_none_or(|bound| object.length > bound)
            && self.smaller_than.is_none_or(|bound| object.length < bound)
            && self.tags.iter().all(|tag| object.tags.contains(tag))
    }

    /// Returns whether the rule selects by more than the key.
    pub fn filters_objects(&self) -> bool {
        !self.tags.is_empty() || self.larger_than.is_some() || self.smaller_than.is_some()
    }

    /// Returns whether the rule has at least one action.
    pub fn has_action(&self) -> bool {
        self.expiration.is_some()
            || self.noncurrent.is_some()
            || self.abort_uploads_after.is_some()
            || !self.transitions.is_empty()
    }

    fn problem(&self) -> Option<&'static str> {
        let days = match self.expiration {
            Some(Expiration::Days(days)) => Some(days),
            Some(Expiration::Date(_) | Expiration::DeleteMarkers(_)) | None => None,
        };
        let newer_versions = self.noncurrent.and_then(|noncurrent| noncurrent.newer_versions);
        let tag_keys: BTreeSet<&String> = self.tags.iter().map(|(key, _)| key).collect();
        let problems = [
            (self.id.is_empty() || self.id.chars().count() > MAX_ID, "its id must have 1 to 255 characters"),
            (self.prefix.len() > MAX_PREFIX, "its prefix is longer than a key can be"),
            (!self.has_action(), "it needs at least one action"),
            (
                [days, self.noncurrent.map(|noncurrent| noncurrent.days), self.abort_uploads_after].contains(&Some(0)),
                "a number of days must be positive",
            ),
            (
                matches!(self.expiration, Some(Expiration::Date(date)) if !date.nanos().is_multiple_of(DAY_NANOS)),
                "its date must be midnight UTC",
            ),
            (
                newer_versions.is_some_and(|count| !(1..=MAX_NEWER_VERSIONS).contains(&count)),
                "it can keep 1 to 100 newer noncurrent versions",
            ),
            (tag_keys.len() < self.tags.len(), "its filter has the same tag key twice"),
            (
                self.larger_than.zip(self.smaller_than).is_some_and(|(min, max)| min >= max),
                "its minimum size must be less than its maximum size",
            ),
            (
                self.filters_objects()
                    && (self.abort_uploads_after.is_some()
                        || matches!(self.expiration, Some(Expiration::DeleteMarkers(_)))),
                "uploads and delete markers cannot be selected by tags or size",
            ),
        ];
        let problem = problems.into_iter().find(|(applies, _)| *applies).map(|(_, reason)| reason);
        problem.or_else(|| transition::problem(&self.transitions))
    }
}

/// Checks the rules of one bucket.
pub fn validate(rules: &[LifecycleRule]) -> Result<(), LifecycleError> {
    if rules.len() > MAX_RULES || encode(rules).len() > MAX_ENCODED {
        return Err(LifecycleError::TooMany);
    }
    let mut ids = BTreeSet::new();
    for rule in rules {
        if let Some(reason) = rule.problem().or((!ids.insert(&rule.id)).then_some("another rule has the same id")) {
            return Err(LifecycleError::Invalid { id: rule.id.chars().take(MAX_ID).collect(), reason });
        }
    }
    Ok(())
}

/// Encodes rules for a message.
pub fn encode(rules: &[LifecycleRule]) -> Vec<u8> {
    minicbor::to_vec(rules).expect("writing to memory does not fail")
}

/// Decodes the result of [`encode`].
pub fn decode(bytes: &[u8]) -> Result<Vec<LifecycleRule>, LifecycleError> {
    if bytes.len() > MAX_ENCODED {
        return Err(LifecycleError::TooMany);
    }
    minicbor::decode(bytes).map_err(|_| LifecycleError::Malformed)
}

/// Returns the first midnight (UTC) that is at least `days` after `since`.
pub fn due_after(since: Timestamp, days: u32) -> Timestamp {
    let since = u64::try_from(since.signed_nanos()).unwrap_or(0);
    let day = since.div_ceil(DAY_NANOS).saturating_add(days.into());
    Timestamp::from_nanos(day.saturating_mul(DAY_NANOS).min(i64::MAX as u64))
}

/// Returns when a current object expires, and the rule that expires it first.
pub fn expiration<'a>(
    rules: &'a [LifecycleRule],
    object: &ObjectFacts<'_>,
    modified: Timestamp,
) -> Option<(Timestamp, &'a LifecycleRule)> {
    let due = |rule: &'a LifecycleRule| match rule.expiration? {
        Expiration::Days(days) => Some((due_after(modified, days), rule)),
        Expiration::Date(date) => Some((date, rule)),
        Expiration::DeleteMarkers(_) => None,
    };
    rules.iter().filter(|rule| rule.selects(object)).filter_map(due).min_by_key(|(due, _)| *due)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn rule(id: &str, days: u32) -> LifecycleRule {
        let expiration = Some(Expiration::Days(days));
        LifecycleRule { id: id.to_owned(), is_enabled: true, expiration, ..LifecycleRule::default() }
    }

    fn day(number: u64) -> Timestamp {
        Timestamp::from_nanos(number * DAY_NANOS)
    }

    #[test]
    fn ages_round_up_to_midnight() {
        assert_eq!(due_after(Timestamp::from_nanos(14 * DAY_NANOS + 1), 3), day(18));
        assert_eq!(due_after(day(14), 3), day(17));
        assert!(due_after(day(14), u32::MAX) > day(100_000));
    }

    #[test]
    fn earliest_matching_rule_wins() {
        let tags = vec![("class".to_owned(), "log".to_owned())];
        let rules = [
            rule("late", 9),
            LifecycleRule { prefix: "logs/".to_owned(), tags: tags.clone(), larger_than: Some(5), ..rule("early", 2) },
            LifecycleRule { is_enabled: false, ..rule("off", 1) },
        ];
        let winner = |key: &str, length, tags| {
            expiration(&rules, &ObjectFacts { key: key.as_bytes(), length, tags }, day(0)).map(|(_, rule)| &*rule.id)
        };
        assert_eq!(winner("logs/a", 6, &tags), Some("early"));
        assert_eq!([winner("logs/a", 5, &tags), winner("log", 6, &tags), winner("logs/a", 6, &[])], [Some("late"); 3]);
    }

    #[test]
    fn invalid_rules_are_refused() {
        let valid = rule("a", 1);
        assert_eq!(validate(std::slice::from_ref(&valid)), Ok(()));
        assert!(validate(&[valid.clone(), valid.clone()]).is_err());
        for invalid in [
            rule("", 1),
            rule("a", 0),
            LifecycleRule { expiration: None, ..valid.clone() },
            LifecycleRule { expiration: Some(Expiration::Date(Timestamp::from_nanos(1))), ..valid.clone() },
            LifecycleRule { larger_than: Some(5), smaller_than: Some(5), ..valid.clone() },
            LifecycleRule { larger_than: Some(5), abort_uploads_after: Some(1), ..valid.clone() },
        ] {
            assert!(validate(std::slice::from_ref(&invalid)).is_err(), "{invalid:?}");
        }
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..60)) {
            if let Ok(rules) = decode(&bytes) {
                prop_assert_eq!(decode(&encode(&rules)), Ok(rules));
            }
        }
    }
}
