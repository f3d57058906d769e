//! Parses human-readable durations such as `30s`, `10m` and `1h 30min`. The module also works with `#[serde(with)]`.

use std::time::Duration;

use serde::de::Error;
use serde::{Deserializer, Serializer};

/// The error for text that is not a duration.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ParseDurationError {
    /// The unit is `M`, which humantime reads as months although users rarely mean that.
    #[error("{text:?} could be minutes or months; write {number}m or {number}months")]
    Ambiguous { text: String, number: String },
    #[error("{text:?} is not a duration: {reason}; use a value such as 30s, 10m, 1h30m or 7d")]
    Malformed { text: String, reason: String },
}

/// Parses a duration. Units are case-insensitive, except that `M` is rejected as ambiguous.
pub fn parse(text: &str) -> Result<Duration, ParseDurationError> {
    let trimmed = text.trim();
    let mut number = String::new();
    let mut rest = trimmed;
    while let Some(start) = rest.find(|letter: char| letter.is_alphabetic()) {
        let end = rest[start..].find(|letter: char| !letter.is_alphabetic()).map_or(rest.len(), |end| start + end);
        if &rest[start..end] == "M" {
            number.push_str(rest[..start].trim());
            return Err(ParseDurationError::Ambiguous { text: text.to_owned(), number });
        }
        rest = &rest[end..];
    }
    humantime::parse_duration(&trimmed.to_lowercase())
        .map_err(|error| ParseDurationError::Malformed { text: text.to_owned(), reason: error.to_string() })
}

pub fn serialize<S: Serializer>(duration: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(&humantime::format_duration(*duration))
}

pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
    struct Visitor;

    impl serde::de::Visitor<'_> for Visitor {
        type Value = Duration;

        fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            f.write_str("a duration in quotes, such as \"30s\"")
        }

        fn visit_str<E: Error>(self, text: &str) -> Result<Duration, E> {
            parse(text).map_err(E::custom)
        }

        fn visit_i64<E: Error>(self, number: i64) -> Result<Duration, E> {
            Err(E::custom(format_args!("{number} has no unit; write \"{number}s\" for seconds")))
        }

        fn visit_u64<E: Error>(self, number: u64) -> Result<Duration, E> {
            Err(E::custom(format_args!("{number} has no unit; write \"{number}s\" for seconds")))
        }
    }

    deserializer.deserialize_str(Visitor)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_spellings_of_durations_parse() {
        let minutes = |count: u64| Ok(Duration::from_secs(count * 60));
        for text in ["10m", "10min", "10MIN", "10 Minutes", "600s", "600S", " 10m ", "9m 60s"] {
            assert_eq!(parse(text), minutes(10), "{text}");
        }
        assert_eq!(parse("1h30m"), minutes(90));
        assert_eq!(parse("1D"), minutes(24 * 60));
        assert_eq!(parse("500MS"), Ok(Duration::from_millis(500)));
        assert_eq!(parse("1month"), Ok(Duration::from_secs(2_630_016)));
    }

    #[test]
    fn capital_m_is_rejected_as_ambiguous() {
        for (text, advice) in [("10M", "10m or 10months"), ("1h 10 M", "10m or 10months"), ("M", "m or months")] {
            let error = parse(text).expect_err("ambiguous").to_string();
            assert!(error.contains(advice), "{error}");
        }
        for input in ["", "10", "10x", "-1s", "m"] {
            assert!(matches!(parse(input), Err(ParseDurationError::Malformed { .. })), "{input}");
        }
    }
}
