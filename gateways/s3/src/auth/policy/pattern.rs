//! Wildcard patterns: `*` matches any sequence of characters, `?` one character, and a variable a value of the request.

use std::borrow::Cow;
use std::str::Chars;

use super::facts::{ConditionKey, ConditionKeyType};

/// The maximum length of a pattern in bytes. The longest resource name has about 1100.
const MAX_PATTERN_LEN: usize = 2048;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct WildcardPattern(Vec<PatternToken>);

#[derive(Debug, Clone, PartialEq, Eq)]
enum PatternToken {
    Literal(char),
    One,
    Any,
    Variable(ConditionKey),
}

/// The special syntax that is enabled in a pattern.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct PatternSyntax {
    pub(super) wildcards: bool,
    /// Whether variables such as `${aws:username}` are expanded.
    pub(super) variables: bool,
}

impl PatternSyntax {
    fn token(self, character: char) -> PatternToken {
        match character {
            '*' if self.wildcards => PatternToken::Any,
            '?' if self.wildcards => PatternToken::One,
            character => PatternToken::Literal(character),
        }
    }
}

impl WildcardPattern {
    /// Parses a pattern. Returns `None` if it is too long or has an unknown variable.
    pub(super) fn parse(text: &str, syntax: PatternSyntax) -> Option<Self> {
        if text.len() > MAX_PATTERN_LEN {
            return None;
        }
        let mut tokens = Vec::new();
        let mut remaining = text;
        while let Some((prefix, variable)) = remaining.split_once("${").filter(|_| syntax.variables) {
            let (name, rest) = variable.split_once('}')?;
            tokens.extend(prefix.chars().map(|character| syntax.token(character)));
            tokens.push(match name {
                "*" | "?" | "$" => PatternToken::Literal(name.chars().next()?),
                name => PatternToken::Variable(
                    ConditionKey::parse(name)
                        .filter(|key| matches!(key.kind(), ConditionKeyType::Text | ConditionKeyType::Arn))?,
                ),
            });
            remaining = rest;
        }
        tokens.extend(remaining.chars().map(|character| syntax.token(character)));
        Some(Self(tokens))
    }

    /// Parses a pattern with wildcards after converting it to lowercase.
    pub(crate) fn caseless(text: &str) -> Option<Self> {
        Self::parse(&text.to_ascii_lowercase(), PatternSyntax { wildcards: true, variables: false })
    }

    /// Replaces each variable with its value, taken literally. Returns `None` if a variable has no value.
    pub(super) fn resolve(&self, resolve_variable: impl Fn(&ConditionKey) -> Option<String>) -> Option<Cow<'_, Self>> {
        if !self.0.iter().any(|token| matches!(token, PatternToken::Variable(_))) {
            return Some(Cow::Borrowed(self));
        }
        let mut tokens = Vec::with_capacity(self.0.len());
        for token in &self.0 {
            match token {
                PatternToken::Variable(key) => tokens.extend(resolve_variable(key)?.chars().map(PatternToken::Literal)),
                PatternToken::Literal(_) | PatternToken::One | PatternToken::Any => tokens.push(token.clone()),
            }
        }
        Some(Cow::Owned(Self(tokens)))
    }

    /// Returns whether all of `text` matches.
    ///
    /// On a mismatch, the most recent `*` consumes one more character. Backtracking to an earlier `*` is never
    /// necessary, because the later one can consume the same characters.
    pub(crate) fn matches(&self, text: &str) -> bool {
        let mut token_index = 0;
        let mut rest = text;
        // The token after the most recent `*`, and the text that this has not consumed.
        let mut star: Option<(usize, Chars<'_>)> = None;
        while let Some(character) = rest.chars().next() {
            match self.0.get(token_index) {
                Some(PatternToken::Any) => {
                    token_index += 1;
                    star = Some((token_index, rest.chars()));
                }
                Some(token) if *token == PatternToken::One || *token == PatternToken::Literal(character) => {
                    token_index += 1;
                    rest = &rest[character.len_utf8()..];
                }
                Some(_) | None => {
                    let Some((after_star, unconsumed)) = &mut star else { return false };
                    unconsumed.next();
                    (token_index, rest) = (*after_star, unconsumed.as_str());
                }
            }
        }
        self.0[token_index..].iter().all(|token| *token == PatternToken::Any)
    }

    /// Returns whether any pattern matches `text`, or `None` if that depends on a variable without a value.
    pub(super) fn any_matches(
        patterns: &[Self],
        text: &str,
        resolve_variable: &dyn Fn(&ConditionKey) -> Option<String>,
    ) -> Option<bool> {
        let mut all_resolved = true;
        for pattern in patterns {
            match pattern.resolve(resolve_variable) {
                Some(pattern) if pattern.matches(text) => return Some(true),
                Some(_) => {}
                None => all_resolved = false,
            }
        }
        all_resolved.then_some(false)
    }

    /// Returns the literal prefix of the pattern, and whether a wildcard or a variable follows it.
    pub(super) fn literal_prefix(&self) -> (String, bool) {
        let character = |token: &PatternToken| match token {
            PatternToken::Literal(character) => Some(*character),
            PatternToken::One | PatternToken::Any | PatternToken::Variable(_) => None,
        };
        let prefix: String = self.0.iter().map_while(character).collect();
        let is_literal = prefix.chars().count() == self.0.len();
        (prefix, !is_literal)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const WILDCARDS: PatternSyntax = PatternSyntax { wildcards: true, variables: false };

    /// Matches by exhaustive recursion, as a reference for the tests.
    fn reference_matches(pattern: &[char], text: &[char]) -> bool {
        match pattern.split_first() {
            None => text.is_empty(),
            Some(('*', rest)) => (0..=text.len()).any(|consumed| reference_matches(rest, &text[consumed..])),
            Some((character, rest)) => text.split_first().is_some_and(|(first, remaining)| {
                (*character == '?' || character == first) && reference_matches(rest, remaining)
            }),
        }
    }

    proptest! {
        #[test]
        fn matching_agrees_with_reference(pattern in "[ab*?é]{0,8}", text in "[abé]{0,10}") {
            let actual = WildcardPattern::parse(&pattern, WILDCARDS).expect("valid pattern").matches(&text);
            let pattern: Vec<char> = pattern.chars().collect();
            let text: Vec<char> = text.chars().collect();
            prop_assert_eq!(actual, reference_matches(&pattern, &text));
        }
    }

    #[test]
    fn pattern_has_length_limit_and_literal_prefix() {
        let pattern = |text: &str| WildcardPattern::parse(text, WILDCARDS);
        assert_eq!(pattern(&"*".repeat(MAX_PATTERN_LEN + 1)), None);
        assert_eq!(pattern("b/a*c").expect("valid pattern").literal_prefix(), ("b/a".to_owned(), true));
        assert_eq!(pattern("b").expect("valid pattern").literal_prefix(), ("b".to_owned(), false));
    }

    #[test]
    fn variable_values_match_literally() {
        let parse = |text: &str| WildcardPattern::parse(text, PatternSyntax { wildcards: true, variables: true });
        let pattern = parse("home/${aws:username}/*${$}${*}").expect("valid pattern");
        assert_eq!(pattern.literal_prefix(), ("home/".to_owned(), true));
        let matches = |name: Option<&str>, text: &str| {
            pattern.resolve(|_| name.map(str::to_owned)).map(|resolved| resolved.matches(text))
        };
        assert_eq!(matches(Some("ann"), "home/ann/a/b$*"), Some(true));
        assert_eq!([matches(Some("ann"), "home/ann/a/b$x"), matches(Some("*"), "home/ann/$*")], [Some(false); 2]);
        assert_eq!(matches(None, "home/ann/$*"), None);
        for unknown in ["${aws:PrincipalOrgID}", "${aws:SourceIp}", "${aws:username", "${}"] {
            assert_eq!(parse(unknown), None, "{unknown}");
        }
        assert!(
            WildcardPattern::parse("${x}", WILDCARDS).expect("valid pattern").matches("${x}"),
            "must match literally if variables are disabled"
        );
    }
}
