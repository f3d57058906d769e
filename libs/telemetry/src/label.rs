//! Label values with arbitrary text.

use std::fmt::{self, Write as _};

use prometheus_client::encoding::{EncodeLabelValue, LabelValueEncoder};

/// A label value that is escaped as OpenMetrics requires.
///
/// The library writes a `String` as it is, so one quote in it makes the whole page unreadable.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct LabelText(pub String);

impl EncodeLabelValue for LabelText {
    fn encode(&self, encoder: &mut LabelValueEncoder<'_>) -> fmt::Result {
        encoder.write_str(&self.0.replace('\\', r"\\").replace('"', r#"\""#).replace('\n', r"\n"))
    }
}

#[cfg(test)]
mod tests {
    use prometheus_client::metrics::family::Family;
    use prometheus_client::metrics::gauge::Gauge;
    use prometheus_client::registry::Registry;

    use super::*;

    #[test]
    fn quotes_backslashes_and_line_feeds_are_escaped() {
        let mut registry = Registry::default();
        let family = Family::<Vec<(&str, LabelText)>, Gauge>::default();
        family.get_or_create(&vec![("volume", LabelText("a\"b\\c\nd".to_owned()))]).set(1);
        registry.register("size", "", family);
        assert!(crate::text(&registry).contains(r#"size{volume="a\"b\\c\nd"} 1"#));
    }
}
