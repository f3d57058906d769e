//! The rules that select the event notifications of a bucket.

mod delivery;

use minicbor::{Decode, Encode};

pub use self::delivery::{DeliveryHold, DeliveryPosition, DeliveryState, MAX_OWNERS, TargetPolicy};

/// The beginning of the names that restores and mirrors use temporarily. Nothing at or below such a name has notifications.
pub const STAGING_PREFIX: &str = ".ashlar-staging";

/// The maximum number of rules of a bucket.
pub const MAX_RULES: usize = 100;
/// The maximum length of the name of a target.
pub const MAX_TARGET_NAME: usize = 63;
/// The maximum size of the encoded rules of a bucket.
const MAX_ENCODED: usize = 64 << 10;
/// The maximum length of an id or an ARN.
const MAX_LABEL: usize = 255;
const MAX_FILTER: usize = 1024;
/// Uploads from forms are reported as puts, so this name is valid only beside one that selects those.
const POST: &str = "s3:ObjectCreated:Post";

/// The type of a notification.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ObjectEventType {
    Put,
    Copy,
    CompleteMultipartUpload,
    Delete,
    DeleteMarker,
    Expiration,
    ExpirationMarker,
}

impl ObjectEventType {
    pub const ALL: &[Self] = &[
        Self::Put,
        Self::Copy,
        Self::CompleteMultipartUpload,
        Self::Delete,
        Self::DeleteMarker,
        Self::Expiration,
        Self::ExpirationMarker,
    ];

    /// Returns the `eventName` of a record.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Put => "ObjectCreated:Put",
            Self::Copy => "ObjectCreated:Copy",
            Self::CompleteMultipartUpload => "ObjectCreated:CompleteMultipartUpload",
            Self::Delete => "ObjectRemoved:Delete",
            Self::DeleteMarker => "ObjectRemoved:DeleteMarkerCreated",
            Self::Expiration => "LifecycleExpiration:Delete",
            Self::ExpirationMarker => "LifecycleExpiration:DeleteMarkerCreated",
        }
    }

    pub const fn is_creation(self) -> bool {
        matches!(self, Self::Put | Self::Copy | Self::CompleteMultipartUpload)
    }

    fn matches(self, pattern: &str) -> bool {
        let Some(pattern) = pattern.strip_prefix("s3:") else { return false };
        pattern == self.name() || pattern.strip_suffix(":*") == self.name().split(':').next()
    }
}

/// A rule that sends some events of a bucket to a target.
#[derive(Debug, Clone, PartialEq, Eq, Default, Encode, Decode)]
#[non_exhaustive]
pub struct NotificationRule {
    #[n(0)]
    pub id: String,
    /// The ARN of a queue or a topic. Its last field is the name of the target.
    #[n(1)]
    pub arn: String,
    /// Names such as `s3:ObjectCreated:*`.
    #[n(2)]
    pub events: Vec<String>,
    #[n(3)]
    pub prefix: String,
    #[n(4)]
    pub suffix: String,
}

/// The reason why the notification rules of a bucket are invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NotificationRuleError {
    #[error("the rules are malformed")]
    Malformed,
    #[error("a bucket has at most {MAX_RULES} rules, with {MAX_ENCODED} bytes in all")]
    TooMany,
    #[error("each rule needs a unique id of 1 to {MAX_LABEL} bytes")]
    Id,
    #[error("the ARN of rule {0:?} does not have the form arn:aws:sqs:::TARGET")]
    Arn(String),
    #[error("a filter of rule {0:?} exceeds {MAX_FILTER} bytes")]
    Filter(String),
    #[error("rule {0:?} has no event")]
    NoEvent(String),
    #[error(
        "the event {0:?} is not supported; use those of s3:ObjectCreated, s3:ObjectRemoved and s3:LifecycleExpiration"
    )]
    Event(String),
    #[error("uploads from forms are reported as s3:ObjectCreated:Put; add that event to rule {0:?}")]
    PostWithoutPut(String),
    #[error("the rules {0:?} and {1:?} overlap, and would send one event twice to the same target")]
    Overlap(String, String),
}

impl NotificationRule {
    /// Creates a rule without filters.
    pub fn new(id: &str, target: &str, events: &[&str]) -> Self {
        let events = events.iter().map(|&event| event.to_owned()).collect();
        Self { id: id.to_owned(), arn: target_arn(target), events, ..Self::default() }
    }

    /// Returns the name of the target.
    pub fn target(&self) -> &str {
        self.arn.rsplit(':').next().unwrap_or_default()
    }

    /// Returns whether the ARN is that of a topic, not of a queue.
    pub fn is_topic(&self) -> bool {
        self.arn.split(':').nth(2) == Some("sns")
    }

    pub fn matches(&self, event: ObjectEventType, key: &[u8]) -> bool {
        key.starts_with(self.prefix.as_bytes()) && key.ends_with(self.suffix.as_bytes()) && self.selects(event)
    }

    /// Returns the prefix that a consumer must list after a change of all keys that begin with `tree`, unless the rule matches
    /// none of them.
    pub fn matches_tree<'a>(&'a self, event: ObjectEventType, tree: &'a [u8]) -> Option<&'a [u8]> {
        let prefix = self.prefix.as_bytes();
        let (shorter, longer) = if tree.len() < prefix.len() { (tree, prefix) } else { (prefix, tree) };
        (longer.starts_with(shorter) && self.selects(event)).then_some(longer)
    }

    fn selects(&self, event: ObjectEventType) -> bool {
        self.events.iter().any(|pattern| event.matches(pattern))
    }

    fn overlaps(&self, other: &Self) -> bool {
        self.target() == other.target()
            && (self.prefix.starts_with(&other.prefix) || other.prefix.starts_with(&self.prefix))
            && (self.suffix.ends_with(&other.suffix) || other.suffix.ends_with(&self.suffix))
            && ObjectEventType::ALL.iter().any(|event| self.selects(*event) && other.selects(*event))
    }

    fn validate(&self) -> Result<(), NotificationRuleError> {
        if !(1..=MAX_LABEL).contains(&self.id.len()) {
            return Err(NotificationRuleError::Id);
        }
        let fields: Vec<_> = self.arn.split(':').collect();
        let is_arn = matches!(fields[..], ["arn", _, "sqs" | "sns", _, _, name] if is_target_name(name));
        if !is_arn || self.arn.len() > MAX_LABEL {
            return Err(NotificationRuleError::Arn(self.id.clone()));
        }
        if self.prefix.len().max(self.suffix.len()) > MAX_FILTER {
            return Err(NotificationRuleError::Filter(self.id.clone()));
        }
        if self.events.is_empty() {
            return Err(NotificationRuleError::NoEvent(self.id.clone()));
        }
        if self.events.iter().any(|pattern| pattern == POST) && !self.selects(ObjectEventType::Put) {
            return Err(NotificationRuleError::PostWithoutPut(self.id.clone()));
        }
        let is_known =
            |pattern: &str| pattern == POST || ObjectEventType::ALL.iter().any(|event| event.matches(pattern));
        match self.events.iter().find(|pattern| !is_known(pattern)) {
            Some(pattern) => Err(NotificationRuleError::Event(pattern.chars().take(MAX_LABEL).collect())),
            None => Ok(()),
        }
    }
}

/// Returns the ARN by which a rule names a target.
pub fn target_arn(name: &str) -> String {
    format!("arn:aws:sqs:::{name}")
}

/// Returns whether a text can be the name of a target.
pub fn is_target_name(name: &str) -> bool {
    name.len() <= MAX_TARGET_NAME
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}

/// Checks the rules of a bucket.
pub fn validate(rules: &[NotificationRule]) -> Result<(), NotificationRuleError> {
    if rules.len() > MAX_RULES || encode(rules).len() > MAX_ENCODED {
        return Err(NotificationRuleError::TooMany);
    }
    for (index, rule) in rules.iter().enumerate() {
        rule.validate()?;
        let earlier = &rules[..index];
        if earlier.iter().any(|other| other.id == rule.id) {
            return Err(NotificationRuleError::Id);
        }
        if let Some(other) = earlier.iter().find(|other| other.overlaps(rule)) {
            return Err(NotificationRuleError::Overlap(other.id.clone(), rule.id.clone()));
        }
    }
    Ok(())
}

/// Encodes rules for a message.
pub fn encode(rules: &[NotificationRule]) -> Vec<u8> {
    minicbor::to_vec(rules).expect("writing to memory does not fail")
}

/// Decodes the result of [`encode`].
pub fn decode(bytes: &[u8]) -> Result<Vec<NotificationRule>, NotificationRuleError> {
    if bytes.len() > MAX_ENCODED {
        return Err(NotificationRuleError::TooMany);
    }
    minicbor::decode(bytes).map_err(|_| NotificationRuleError::Malformed)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule(id: &str, prefix: &str, suffix: &str) -> NotificationRule {
        let unfiltered = NotificationRule::new(id, "hook", &["s3:ObjectCreated:*"]);
        NotificationRule { prefix: prefix.to_owned(), suffix: suffix.to_owned(), ..unfiltered }
    }

    #[test]
    fn rules_overlap_exactly_if_a_key_matches_both() {
        let filters = ["", "a", "b", "ab"];
        let pairs = || filters.into_iter().flat_map(|prefix| filters.map(|suffix| (prefix, suffix)));
        for (first, second) in pairs().flat_map(|first| pairs().map(move |second| (first, second))) {
            let rules = [rule("1", first.0, first.1), rule("2", second.0, second.1)];
            let mut keys = pairs().map(|(prefix, suffix)| format!("{prefix}{suffix}"));
            let is_shared =
                keys.any(|key| rules.iter().all(|rule| rule.matches(ObjectEventType::Copy, key.as_bytes())));
            assert_eq!(validate(&rules).is_err(), is_shared, "{rules:?}");
        }
    }

    #[test]
    fn truncated_and_oversized_rules_are_refused() {
        let rules = vec![rule("1", "a", "b")];
        let bytes = encode(&rules);
        assert_eq!(decode(&bytes), Ok(rules));
        assert!((0..bytes.len()).all(|length| decode(&bytes[..length]) == Err(NotificationRuleError::Malformed)));
        assert_eq!(decode(&vec![0x9f; MAX_ENCODED + 1]), Err(NotificationRuleError::TooMany));
    }
}
