//! The conditions of a statement. All conditions must hold, and each holds if any of its values matches.

use std::net::IpAddr;

use ipnet::IpNet;
use serde::Deserialize;

use super::PolicyRequester;
use super::facts::{ConditionKey, ConditionKeyType, ConditionValue, RequestFacts};
use super::pattern::{PatternSyntax, WildcardPattern};
use crate::auth::policy::facts::number;
use crate::auth::policy::malformed::PolicyError;
use crate::protocol::sse::managed::normalize_key_pattern;
use crate::protocol::sse::request::{KEY_ID_HEADER, SSE_HEADER};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ComparisonOperator {
    Equal,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

impl ComparisonOperator {
    fn holds(self, value: f64, operand: f64) -> bool {
        match self {
            Self::Equal => value == operand,
            Self::Less => value < operand,
            Self::LessOrEqual => value <= operand,
            Self::Greater => value > operand,
            Self::GreaterOrEqual => value >= operand,
        }
    }
}

/// The comparison of a condition, with the values of which one must match.
#[derive(Debug, Clone, PartialEq)]
enum ValueMatcher {
    /// Exact strings, without wildcards.
    Text(Vec<WildcardPattern>),
    CaselessText(Vec<String>),
    Like(Vec<WildcardPattern>),
    Arn(Vec<WildcardPattern>),
    Number(ComparisonOperator, Vec<f64>),
    /// Times in seconds since the Unix epoch.
    Date(ComparisonOperator, Vec<f64>),
    Flag(Vec<bool>),
    Network(Vec<IpNet>),
    Missing(bool),
}

/// The set operator of a condition, for keys with multiple values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Quantifier {
    /// The key has at most one value.
    Single,
    Any,
    /// Every value must match. Also holds if the key has no value.
    All,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct PolicyCondition {
    key: ConditionKey,
    matcher: ValueMatcher,
    /// Whether the operator is negated: the value must not match, and may be missing.
    negated: bool,
    /// Whether the condition holds if the key has no value.
    if_exists: bool,
    quantifier: Quantifier,
}

impl PolicyCondition {
    pub(super) fn parse(
        operator: &str,
        key: &str,
        values: &[Scalar],
        with_variables: bool,
    ) -> Result<Self, PolicyError> {
        let name = key;
        let key = ConditionKey::parse(name).ok_or_else(|| PolicyError::ConditionKey(name.to_ascii_lowercase()))?;
        if values.is_empty() {
            return Err(PolicyError::NoValue(name.to_owned()));
        }
        let unsupported = || PolicyError::Condition(operator.to_owned(), name.to_owned());
        let (quantifier, base_operator) = match operator.split_once(':') {
            None => (Quantifier::Single, operator),
            Some(("ForAnyValue", base_operator)) => (Quantifier::Any, base_operator),
            Some(("ForAllValues", base_operator)) => (Quantifier::All, base_operator),
            Some(_) => return Err(unsupported()),
        };
        let (base_operator, if_exists) = match base_operator.strip_suffix("IfExists") {
            Some(base_operator) => (base_operator, true),
            None => (base_operator, false),
        };
        let names_keys = key == ConditionKey::Header(KEY_ID_HEADER) && base_operator != "Null";
        let normalize = |text: String| if names_keys { normalize_key_pattern(&text) } else { text };
        let texts: Vec<String> = values.iter().map(Scalar::text).map(normalize).collect();
        let (matcher, negated) = parse_matcher(base_operator, &texts, with_variables).ok_or_else(unsupported)?;
        let is_compatible = match (&matcher, key.kind()) {
            (ValueMatcher::Missing(_), _) => !if_exists && quantifier == Quantifier::Single,
            // A key with multiple values requires a set operator.
            (_, ConditionKeyType::Texts) if quantifier == Quantifier::Single => false,
            (
                ValueMatcher::Text(_) | ValueMatcher::CaselessText(_) | ValueMatcher::Like(_),
                ConditionKeyType::Text | ConditionKeyType::Texts | ConditionKeyType::Arn,
            ) => true,
            (ValueMatcher::Arn(_), ConditionKeyType::Arn) => true,
            (ValueMatcher::Number(..), ConditionKeyType::Number) => true,
            (ValueMatcher::Date(..), ConditionKeyType::Date) => true,
            (ValueMatcher::Flag(_), ConditionKeyType::Flag) => true,
            (ValueMatcher::Network(_), ConditionKeyType::Address) => true,
            (_, _) => false,
        };
        if is_compatible { Ok(Self { key, matcher, negated, if_exists, quantifier }) } else { Err(unsupported()) }
    }

    /// Returns whether the condition holds for a request. `if_unresolved` is the result of a negated comparison with a
    /// variable that has no value.
    pub(super) fn holds(&self, requester: PolicyRequester, facts: &RequestFacts, if_unresolved: bool) -> bool {
        let values = facts.values(&self.key, requester);
        if let ValueMatcher::Missing(missing) = self.matcher {
            return values.is_empty() == missing;
        }
        let matches = |value: &ConditionValue| self.matcher.matches(value, &|key| facts.text(key, requester));
        // Any name of a key stands for all of them, so that an alias evades no `Deny`.
        let matches_alias = self.key == ConditionKey::Header(KEY_ID_HEADER)
            && facts.key_arns.iter().any(|arn| matches(&ConditionValue::Text(arn.clone())) == Some(true));
        let satisfies = |value: &ConditionValue| match matches_alias.then_some(true).or_else(|| matches(value)) {
            Some(is_match) => is_match != self.negated,
            None => self.negated && if_unresolved,
        };
        match self.quantifier {
            Quantifier::All => values.iter().all(satisfies),
            Quantifier::Any => values.iter().any(satisfies) || (values.is_empty() && self.if_exists),
            Quantifier::Single => match values.first() {
                None => self.negated || self.if_exists,
                Some(value) => satisfies(value),
            },
        }
    }

    /// Returns whether the condition depends on the existing tags of the object.
    pub(super) fn needs_tags(&self) -> bool {
        matches!(self.key, ConditionKey::ExistingTag(_))
    }

    pub(super) fn needs_encryption(&self) -> bool {
        matches!(self.key, ConditionKey::Header(SSE_HEADER | KEY_ID_HEADER))
    }

    /// Returns whether the condition restricts access to specific networks or users.
    pub(super) fn is_narrow(&self) -> bool {
        /// The shortest prefix that is not public, as in S3.
        const NARROW_V4: u8 = 8;
        const NARROW_V6: u8 = 32;
        let is_narrow = |network: &IpNet| match network {
            IpNet::V4(network) => network.prefix_len() >= NARROW_V4,
            IpNet::V6(network) => network.prefix_len() >= NARROW_V6,
        };
        let is_fixed = !self.negated && !self.if_exists && self.quantifier != Quantifier::All;
        match &self.matcher {
            ValueMatcher::Network(networks) => is_fixed && networks.iter().all(is_narrow),
            // A value with a variable can match any user.
            ValueMatcher::Text(texts) => {
                let are_literal = texts.iter().all(|text| !text.literal_prefix().1);
                is_fixed
                    && are_literal
                    && matches!(self.key, ConditionKey::PrincipalArn | ConditionKey::UserId | ConditionKey::UserName)
            }
            _ => false,
        }
    }
}

impl ValueMatcher {
    /// Returns whether `value` matches, or `None` if that depends on a variable without a value.
    fn matches(&self, value: &ConditionValue, variable: &dyn Fn(&ConditionKey) -> Option<String>) -> Option<bool> {
        Some(match (self, value) {
            (Self::Text(patterns) | Self::Like(patterns) | Self::Arn(patterns), ConditionValue::Text(value)) => {
                return WildcardPattern::any_matches(patterns, value, variable);
            }
            (Self::CaselessText(texts), ConditionValue::Text(value)) => {
                texts.iter().any(|text| text.to_lowercase() == value.to_lowercase())
            }
            (Self::Number(comparison, operand) | Self::Date(comparison, operand), ConditionValue::Number(value)) => {
                operand.iter().any(|operand| comparison.holds(*value, *operand))
            }
            (Self::Flag(flags), ConditionValue::Flag(value)) => flags.contains(value),
            (Self::Network(networks), ConditionValue::Address(address)) => {
                let address = address.to_canonical();
                networks.iter().any(|network| network.contains(&address))
            }
            // The value has the wrong type for this comparison.
            (_, _) => false,
        })
    }
}

/// Returns the matcher for an operator and whether it is negated, or `None` if the operator is unknown or a value has
/// the wrong type.
fn parse_matcher(operator: &str, texts: &[String], variables: bool) -> Option<(ValueMatcher, bool)> {
    let parse_patterns = |wildcards| {
        let pattern = |text: &String| WildcardPattern::parse(text, PatternSyntax { wildcards, variables });
        texts.iter().map(pattern).collect::<Option<Vec<_>>>()
    };
    let patterns = || parse_patterns(true);
    let caseless = || Some(texts.to_vec()).filter(|texts| !variables || texts.iter().all(|text| !text.contains("${")));
    let number = |comparison| {
        let numbers = texts.iter().map(|text| number(text)).collect::<Option<Vec<f64>>>();
        numbers.map(|numbers| ValueMatcher::Number(comparison, numbers))
    };
    let date = |comparison| {
        let dates = texts.iter().map(|text| parse_date(text)).collect::<Option<Vec<f64>>>();
        dates.map(|dates| ValueMatcher::Date(comparison, dates))
    };
    let flags = || texts.iter().map(|text| parse_bool(text)).collect::<Option<Vec<bool>>>();
    let networks =
        || texts.iter().map(|text| parse_network(text)).collect::<Option<Vec<_>>>().map(ValueMatcher::Network);
    let (matcher, negated) = match operator {
        "StringEquals" => (parse_patterns(false).map(ValueMatcher::Text), false),
        "StringNotEquals" => (parse_patterns(false).map(ValueMatcher::Text), true),
        "StringEqualsIgnoreCase" => (caseless().map(ValueMatcher::CaselessText), false),
        "StringNotEqualsIgnoreCase" => (caseless().map(ValueMatcher::CaselessText), true),
        "StringLike" => (patterns().map(ValueMatcher::Like), false),
        "StringNotLike" => (patterns().map(ValueMatcher::Like), true),
        // As in S3, both operators accept wildcards.
        "ArnEquals" | "ArnLike" => (patterns().map(ValueMatcher::Arn), false),
        "ArnNotEquals" | "ArnNotLike" => (patterns().map(ValueMatcher::Arn), true),
        "NumericEquals" => (number(ComparisonOperator::Equal), false),
        "NumericNotEquals" => (number(ComparisonOperator::Equal), true),
        "NumericLessThan" => (number(ComparisonOperator::Less), false),
        "NumericLessThanEquals" => (number(ComparisonOperator::LessOrEqual), false),
        "NumericGreaterThan" => (number(ComparisonOperator::Greater), false),
        "NumericGreaterThanEquals" => (number(ComparisonOperator::GreaterOrEqual), false),
        "DateEquals" => (date(ComparisonOperator::Equal), false),
        "DateNotEquals" => (date(ComparisonOperator::Equal), true),
        "DateLessThan" => (date(ComparisonOperator::Less), false),
        "DateLessThanEquals" => (date(ComparisonOperator::LessOrEqual), false),
        "DateGreaterThan" => (date(ComparisonOperator::Greater), false),
        "DateGreaterThanEquals" => (date(ComparisonOperator::GreaterOrEqual), false),
        "Bool" => (flags().map(ValueMatcher::Flag), false),
        "IpAddress" => (networks(), false),
        "NotIpAddress" => (networks(), true),
        "Null" => match flags()?.as_slice() {
            [missing] => (Some(ValueMatcher::Missing(*missing)), false),
            _ => (None, false),
        },
        _ => (None, false),
    };
    matcher.map(|matcher| (matcher, negated))
}

/// Parses an ISO 8601 date or a Unix time into seconds since the Unix epoch.
fn parse_date(text: &str) -> Option<f64> {
    if let Some(seconds) = number(text) {
        return Some(seconds);
    }
    let date_time = if text.contains('T') { text.to_owned() } else { format!("{text}T00:00:00Z") };
    let timestamp = s3s::dto::Timestamp::parse(s3s::dto::TimestampFormat::DateTime, &date_time).ok()?;
    Some(time::OffsetDateTime::from(timestamp).unix_timestamp() as f64)
}

fn parse_bool(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" => Some(true),
        "false" => Some(false),
        _ => None,
    }
}

fn parse_network(text: &str) -> Option<IpNet> {
    text.parse().ok().or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from))
}

/// A condition value in JSON. Booleans and numbers are equivalent to their string forms.
#[derive(Debug, Clone, Deserialize)]
#[serde(untagged)]
pub(crate) enum Scalar {
    Text(String),
    Flag(bool),
    Number(serde_json::Number),
}

impl Scalar {
    pub(super) fn text(&self) -> String {
        match self {
            Self::Text(text) => text.clone(),
            Self::Flag(flag) => flag.to_string(),
            Self::Number(number) => number.to_string(),
        }
    }
}
