//! The conditions of a statement: all must hold, and for each any of its values.

use std::net::IpAddr;

use ipnet::IpNet;
use serde::Deserialize;

use super::Requester;
use super::facts::{Facts, Key, Kind, Value};
use super::pattern::{Pattern, Syntax};
use crate::auth::policy::facts::number;
use crate::auth::policy::malformed::Malformed;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Compare {
    Equal,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

impl Compare {
    fn holds(self, value: f64, wanted: f64) -> bool {
        match self {
            Self::Equal => value == wanted,
            Self::Less => value < wanted,
            Self::LessOrEqual => value <= wanted,
            Self::Greater => value > wanted,
            Self::GreaterOrEqual => value >= wanted,
        }
    }
}

/// What the value must be: one of these.
#[derive(Debug, Clone, PartialEq)]
enum Wanted {
    /// Without wildcards.
    Text(Vec<Pattern>),
    CaselessText(Vec<String>),
    Like(Vec<Pattern>),
    Arn(Vec<Pattern>),
    Number(Compare, Vec<f64>),
    /// In seconds since 1970.
    Date(Compare, Vec<f64>),
    Flag(Vec<bool>),
    Network(Vec<IpNet>),
    Missing(bool),
}

/// Which of several values must fit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Quantifier {
    /// There is one value at most.
    Single,
    Any,
    /// Holds where there is none.
    All,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Condition {
    key: Key,
    wanted: Wanted,
    /// The value must be none of them, or may be missing.
    negated: bool,
    /// It holds where there is no value.
    if_exists: bool,
    quantifier: Quantifier,
}

impl Condition {
    pub(super) fn parse(operator: &str, key: &str, values: &[Scalar], with_variables: bool) -> Result<Self, Malformed> {
        let name = key;
        let key = Key::parse(name).ok_or_else(|| Malformed::ConditionKey(name.to_ascii_lowercase()))?;
        if values.is_empty() {
            return Err(Malformed::NoValue(name.to_owned()));
        }
        let refused = || Malformed::Condition(operator.to_owned(), name.to_owned());
        let (quantifier, plain) = match operator.split_once(':') {
            None => (Quantifier::Single, operator),
            Some(("ForAnyValue", plain)) => (Quantifier::Any, plain),
            Some(("ForAllValues", plain)) => (Quantifier::All, plain),
            Some(_) => return Err(refused()),
        };
        let (plain, if_exists) = match plain.strip_suffix("IfExists") {
            Some(plain) => (plain, true),
            None => (plain, false),
        };
        let (wanted, negated) = wanted(plain, values, with_variables).ok_or_else(refused)?;
        let fits = match (&wanted, key.kind()) {
            (Wanted::Missing(_), _) => !if_exists && quantifier == Quantifier::Single,
            // Of several values, it must be said how many count.
            (_, Kind::Texts) if quantifier == Quantifier::Single => false,
            (Wanted::Text(_) | Wanted::CaselessText(_) | Wanted::Like(_), Kind::Text | Kind::Texts | Kind::Arn) => true,
            (Wanted::Arn(_), Kind::Arn) => true,
            (Wanted::Number(..), Kind::Number) => true,
            (Wanted::Date(..), Kind::Date) => true,
            (Wanted::Flag(_), Kind::Flag) => true,
            (Wanted::Network(_), Kind::Address) => true,
            (_, _) => false,
        };
        if fits { Ok(Self { key, wanted, negated, if_exists, quantifier }) } else { Err(refused()) }
    }

    /// `unresolved` is what a negated comparison with a variable that has no value comes to.
    pub(super) fn holds(&self, requester: Requester, facts: &Facts, unresolved: bool) -> bool {
        let values = facts.values(&self.key, requester);
        if let Wanted::Missing(missing) = self.wanted {
            return values.is_empty() == missing;
        }
        let fits = |value: &Value| match self.wanted.has(value, &|key: &Key| facts.text(key, requester)) {
            Some(has) => has != self.negated,
            None => self.negated && unresolved,
        };
        match self.quantifier {
            Quantifier::All => values.iter().all(fits),
            Quantifier::Any => values.iter().any(fits) || (values.is_empty() && self.if_exists),
            Quantifier::Single => match values.first() {
                None => self.negated || self.if_exists,
                Some(value) => fits(value),
            },
        }
    }

    /// Whether it looks at the tags that an object has.
    pub(super) fn needs_tags(&self) -> bool {
        matches!(self.key, Key::ExistingTag(_))
    }

    /// Whether only few callers can fulfil it: from known addresses, or of known names.
    pub(super) fn is_narrow(&self) -> bool {
        /// Broader ranges are as good as everywhere, as S3 has it.
        const NARROW_V4: u8 = 8;
        const NARROW_V6: u8 = 32;
        let is_narrow = |network: &IpNet| match network {
            IpNet::V4(network) => network.prefix_len() >= NARROW_V4,
            IpNet::V6(network) => network.prefix_len() >= NARROW_V6,
        };
        let is_fixed = !self.negated && !self.if_exists && self.quantifier != Quantifier::All;
        match &self.wanted {
            Wanted::Network(networks) => is_fixed && networks.iter().all(is_narrow),
            // One with a variable fits everybody.
            Wanted::Text(texts) => {
                let are_plain = texts.iter().all(|text| !text.head().1);
                is_fixed && are_plain && matches!(self.key, Key::PrincipalArn | Key::UserId | Key::UserName)
            }
            _ => false,
        }
    }
}

impl Wanted {
    /// None if that depends on a variable without a value.
    fn has(&self, value: &Value, variable: &dyn Fn(&Key) -> Option<String>) -> Option<bool> {
        Some(match (self, value) {
            (Self::Text(patterns) | Self::Like(patterns) | Self::Arn(patterns), Value::Text(value)) => {
                return Pattern::any_matches(patterns, value, variable);
            }
            (Self::CaselessText(texts), Value::Text(value)) => {
                texts.iter().any(|text| text.to_lowercase() == value.to_lowercase())
            }
            (Self::Number(compare, wanted) | Self::Date(compare, wanted), Value::Number(value)) => {
                wanted.iter().any(|wanted| compare.holds(*value, *wanted))
            }
            (Self::Flag(flags), Value::Flag(value)) => flags.contains(value),
            (Self::Network(networks), Value::Address(address)) => {
                let address = address.to_canonical();
                networks.iter().any(|network| network.contains(&address))
            }
            // A number that is none, say.
            (_, _) => false,
        })
    }
}

/// What an operator with these values wants, and whether it wants the opposite. None if there is no such operator, or a
/// value is not of its kind.
fn wanted(operator: &str, values: &[Scalar], variables: bool) -> Option<(Wanted, bool)> {
    let texts = || values.iter().map(Scalar::text).collect::<Vec<_>>();
    let read = |wildcards| {
        let pattern = |text: &String| Pattern::read(text, Syntax { wildcards, variables });
        texts().iter().map(pattern).collect::<Option<Vec<_>>>()
    };
    let patterns = || read(true);
    let caseless = || Some(texts()).filter(|texts| !variables || texts.iter().all(|text| !text.contains("${")));
    let number = |compare| {
        let numbers = texts().iter().map(|text| number(text)).collect::<Option<Vec<f64>>>();
        numbers.map(|numbers| Wanted::Number(compare, numbers))
    };
    let date = |compare| {
        let dates = texts().iter().map(|text| date(text)).collect::<Option<Vec<f64>>>();
        dates.map(|dates| Wanted::Date(compare, dates))
    };
    let flags = || texts().iter().map(|text| flag(text)).collect::<Option<Vec<bool>>>();
    let networks = || texts().iter().map(|text| network(text)).collect::<Option<Vec<_>>>().map(Wanted::Network);
    let (wanted, negated) = match operator {
        "StringEquals" => (read(false).map(Wanted::Text), false),
        "StringNotEquals" => (read(false).map(Wanted::Text), true),
        "StringEqualsIgnoreCase" => (caseless().map(Wanted::CaselessText), false),
        "StringNotEqualsIgnoreCase" => (caseless().map(Wanted::CaselessText), true),
        "StringLike" => (patterns().map(Wanted::Like), false),
        "StringNotLike" => (patterns().map(Wanted::Like), true),
        // Both take wildcards, as Amazon has it.
        "ArnEquals" | "ArnLike" => (patterns().map(Wanted::Arn), false),
        "ArnNotEquals" | "ArnNotLike" => (patterns().map(Wanted::Arn), true),
        "NumericEquals" => (number(Compare::Equal), false),
        "NumericNotEquals" => (number(Compare::Equal), true),
        "NumericLessThan" => (number(Compare::Less), false),
        "NumericLessThanEquals" => (number(Compare::LessOrEqual), false),
        "NumericGreaterThan" => (number(Compare::Greater), false),
        "NumericGreaterThanEquals" => (number(Compare::GreaterOrEqual), false),
        "DateEquals" => (date(Compare::Equal), false),
        "DateNotEquals" => (date(Compare::Equal), true),
        "DateLessThan" => (date(Compare::Less), false),
        "DateLessThanEquals" => (date(Compare::LessOrEqual), false),
        "DateGreaterThan" => (date(Compare::Greater), false),
        "DateGreaterThanEquals" => (date(Compare::GreaterOrEqual), false),
        "Bool" => (flags().map(Wanted::Flag), false),
        "IpAddress" => (networks(), false),
        "NotIpAddress" => (networks(), true),
        "Null" => match flags()?.as_slice() {
            [missing] => (Some(Wanted::Missing(*missing)), false),
            _ => (None, false),
        },
        _ => (None, false),
    };
    wanted.map(|wanted| (wanted, negated))
}

/// A date of ISO 8601, or the seconds since 1970.
fn date(text: &str) -> Option<f64> {
    if let Some(seconds) = number(text) {
        return Some(seconds);
    }
    let whole = if text.contains('T') { text.to_owned() } else { format!("{text}T00:00:00Z") };
    let at = s3s::dto::Timestamp::parse(s3s::dto::TimestampFormat::DateTime, &whole).ok()?;
    Some(time::OffsetDateTime::from(at).unix_timestamp() as f64)
}

fn flag(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" => Some(true),
        "false" => Some(false),
        _ => None,
    }
}

fn network(text: &str) -> Option<IpNet> {
    text.parse().ok().or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from))
}

/// A value of a condition: JSON's own kinds stand for their texts.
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
