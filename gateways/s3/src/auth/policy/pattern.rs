//! Texts to compare with: `*` stands for any characters or none, `?` for one, and a variable for a value of the request.

use std::borrow::Cow;

use super::facts::{Key, Kind};

/// The longest name of a resource has some 1100 bytes.
const MAX_PATTERN: usize = 2048;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Pattern(Vec<Token>);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Token {
    Letter(char),
    One,
    Any,
    Variable(Key),
}

/// What has a meaning in a text besides its letters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Syntax {
    pub(super) wildcards: bool,
    /// `${aws:username}`
    pub(super) variables: bool,
}

impl Syntax {
    fn token(self, letter: char) -> Token {
        match letter {
            '*' if self.wildcards => Token::Any,
            '?' if self.wildcards => Token::One,
            letter => Token::Letter(letter),
        }
    }
}

impl Pattern {
    /// None if it is too long to be meant, or has a variable that is not known.
    pub(super) fn read(text: &str, syntax: Syntax) -> Option<Self> {
        if text.len() > MAX_PATTERN {
            return None;
        }
        let mut tokens = Vec::new();
        let mut left = text;
        while let Some((before, variable)) = left.split_once("${").filter(|_| syntax.variables) {
            let (name, rest) = variable.split_once('}')?;
            tokens.extend(before.chars().map(|letter| syntax.token(letter)));
            tokens.push(match name {
                "*" | "?" | "$" => Token::Letter(name.chars().next()?),
                name => Token::Variable(Key::parse(name).filter(|key| matches!(key.kind(), Kind::Text | Kind::Arn))?),
            });
            left = rest;
        }
        tokens.extend(left.chars().map(|letter| syntax.token(letter)));
        Some(Self(tokens))
    }

    /// With wildcards, and of any case.
    pub(super) fn caseless(text: &str) -> Option<Self> {
        Self::read(&text.to_ascii_lowercase(), Syntax { wildcards: true, variables: false })
    }

    /// The pattern with the values of its variables; none if one has no value. What a value holds has no meaning of its own.
    pub(super) fn resolve(&self, value: impl Fn(&Key) -> Option<String>) -> Option<Cow<'_, Self>> {
        if !self.0.iter().any(|token| matches!(token, Token::Variable(_))) {
            return Some(Cow::Borrowed(self));
        }
        let mut tokens = Vec::with_capacity(self.0.len());
        for token in &self.0 {
            match token {
                Token::Variable(key) => tokens.extend(value(key)?.chars().map(Token::Letter)),
                Token::Letter(_) | Token::One | Token::Any => tokens.push(token.clone()),
            }
        }
        Some(Cow::Owned(Self(tokens)))
    }

    /// Whether the whole of `text` fits. The last `*` takes one character more whenever what follows it does not fit, which
    /// finds a fit if there is one: what an earlier `*` takes does not matter any more then.
    pub(crate) fn matches(&self, text: &str) -> bool {
        let text: Vec<char> = text.chars().collect();
        let mut at = 0;
        let mut read = 0;
        let mut star: Option<(usize, usize)> = None;
        while read < text.len() {
            match self.0.get(at) {
                Some(Token::Any) => {
                    star = Some((at, read));
                    at += 1;
                }
                Some(token) if *token == Token::One || *token == Token::Letter(text[read]) => {
                    at += 1;
                    read += 1;
                }
                Some(_) | None => {
                    let Some((star_at, taken)) = star else { return false };
                    star = Some((star_at, taken + 1));
                    at = star_at + 1;
                    read = taken + 1;
                }
            }
        }
        self.0[at..].iter().all(|token| *token == Token::Any)
    }

    /// Whether the text fits one of several; none if that depends on a variable without a value.
    pub(super) fn any_matches(patterns: &[Self], text: &str, value: &dyn Fn(&Key) -> Option<String>) -> Option<bool> {
        let mut known = true;
        for pattern in patterns {
            match pattern.resolve(value) {
                Some(pattern) if pattern.matches(text) => return Some(true),
                Some(_) => {}
                None => known = false,
            }
        }
        known.then_some(false)
    }

    /// What is in front of the first wildcard or variable, and whether there is one.
    pub(super) fn head(&self) -> (String, bool) {
        let letter = |token: &Token| match token {
            Token::Letter(letter) => Some(*letter),
            Token::One | Token::Any | Token::Variable(_) => None,
        };
        let head: String = self.0.iter().map_while(letter).collect();
        let is_whole = head.chars().count() == self.0.len();
        (head, !is_whole)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const WILD: Syntax = Syntax { wildcards: true, variables: false };

    /// Slow and obvious.
    fn fits(pattern: &[char], text: &[char]) -> bool {
        match pattern.split_first() {
            None => text.is_empty(),
            Some(('*', rest)) => (0..=text.len()).any(|taken| fits(rest, &text[taken..])),
            Some((letter, rest)) => {
                text.split_first().is_some_and(|(first, left)| (*letter == '?' || letter == first) && fits(rest, left))
            }
        }
    }

    proptest! {
        #[test]
        fn a_pattern_fits_what_its_definition_says(pattern in "[ab*?é]{0,8}", text in "[abé]{0,10}") {
            let fast = Pattern::read(&pattern, WILD).expect("short").matches(&text);
            let (pattern, text): (Vec<char>, Vec<char>) = (pattern.chars().collect(), text.chars().collect());
            prop_assert_eq!(fast, fits(&pattern, &text));
        }
    }

    #[test]
    fn patterns_have_a_limit_and_a_head() {
        let pattern = |text: &str| Pattern::read(text, WILD);
        assert_eq!(pattern(&"*".repeat(MAX_PATTERN + 1)), None);
        assert_eq!(pattern("b/a*c").expect("short").head(), ("b/a".to_owned(), true));
        assert_eq!(pattern("b").expect("short").head(), ("b".to_owned(), false));
    }

    #[test]
    fn a_variable_is_its_value_and_no_pattern() {
        let read = |text: &str| Pattern::read(text, Syntax { wildcards: true, variables: true });
        let pattern = read("home/${aws:username}/*${$}${*}").expect("known");
        assert_eq!(pattern.head(), ("home/".to_owned(), true));
        let matches = |name: Option<&str>, text: &str| {
            pattern.resolve(|_| name.map(str::to_owned)).map(|resolved| resolved.matches(text))
        };
        assert_eq!(matches(Some("ann"), "home/ann/a/b$*"), Some(true));
        assert_eq!([matches(Some("ann"), "home/ann/a/b$x"), matches(Some("*"), "home/ann/$*")], [Some(false); 2]);
        assert_eq!(matches(None, "home/ann/$*"), None);
        for unknown in ["${aws:PrincipalOrgID}", "${aws:SourceIp}", "${aws:username", "${}"] {
            assert_eq!(read(unknown), None, "{unknown}");
        }
        assert!(Pattern::read("${x}", WILD).expect("plain").matches("${x}"), "without variables it is a text");
    }
}
