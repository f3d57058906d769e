//! Maps Kerberos principals to user names, by the rules of `hadoop.security.auth_to_local`.

use regex_lite::Regex;

use crate::protocol::exception::{ExceptionClass, Result};

/// The longest principal, in bytes. It bounds the work of the patterns.
const MAX_PRINCIPAL: usize = 1024;

#[derive(Debug)]
pub(crate) struct PrincipalMap {
    rules: Vec<MappingRule>,
    /// The realm of the gateway, if it has one.
    own_realm: Option<String>,
    other_realms: Vec<String>,
}

/// A rule: `DEFAULT`, or `RULE:[COMPONENTS:FORMAT](PATTERN)s/FROM/TO/g/L`, where all parts behind the format are optional.
#[derive(Debug)]
struct MappingRule {
    /// `None` for `DEFAULT`.
    translation: Option<Translation>,
    is_lowercase: bool,
}

#[derive(Debug)]
struct Translation {
    components: usize,
    /// A text in which `$0` is the realm, and `$1` and `$2` are the components.
    format: String,
    pattern: Option<Regex>,
    substitution: Option<Substitution>,
}

#[derive(Debug)]
struct Substitution {
    from: Regex,
    to: String,
    is_global: bool,
}

impl PrincipalMap {
    pub(crate) fn new(
        auth_to_local: &[String],
        own_realm: Option<&str>,
        other_realms: &[String],
    ) -> Result<Self, String> {
        let mut rules = Vec::new();
        for text in auth_to_local {
            let mut rest = text.trim_start();
            while !rest.is_empty() {
                let invalid =
                    |reason| format!("auth_to_local: {reason} in {:?}", rest.lines().next().unwrap_or_default());
                let (rule, tail) = MappingRule::parse(rest).map_err(invalid)?;
                rules.push(rule);
                rest = tail.trim_start();
            }
        }
        if !rules.is_empty() && !other_realms.is_empty() {
            return Err(
                "auth_to_local replaces kerberos.realms; write a rule for each realm, and remove the list".to_owned()
            );
        }
        Ok(Self { rules, own_realm: own_realm.map(str::to_owned), other_realms: other_realms.to_vec() })
    }

    /// Returns the user of a principal that Kerberos has authenticated.
    pub(crate) fn user_of(&self, principal: &str) -> Result<String> {
        let is_trusted = |realm: &str| self.own_realm.iter().chain(&self.other_realms).any(|known| known == realm);
        match principal.split_once('@') {
            Some((name, realm)) if !name.contains('\\') && (is_trusted(realm) || !self.rules.is_empty()) => {
                self.short_name(principal)
            }
            _ => {
                Err(ExceptionClass::AccessControl.with(format!("the realm of {principal:?} is not in kerberos.realms")))
            }
        }
    }

    /// Returns the user of a name that may be a principal. A plain name is unchanged.
    pub(crate) fn short_name(&self, name: &str) -> Result<String> {
        if self.rules.is_empty() || !name.contains(['/', '@']) {
            return Ok(name.split(['/', '@']).next().unwrap_or(name).to_owned());
        }
        let refuse = |reason| ExceptionClass::AccessControl.with(format!("the principal {name:?} {reason}"));
        let (components, realm) = name.split_once('@').unwrap_or((name, ""));
        let components: Vec<_> = components.split('/').collect();
        if name.len() > MAX_PRINCIPAL || components.len() > 2 || components.contains(&"") || realm.contains(['/', '@'])
        {
            return Err(refuse("is malformed"));
        }
        let is_own_realm = self.own_realm.as_deref() == Some(realm);
        match self.rules.iter().find_map(|rule| rule.apply(realm, &components, is_own_realm)) {
            None => Err(refuse("matches no rule of auth_to_local")),
            Some(user) if user.is_empty() || user.contains(['/', '@']) => {
                Err(refuse("is not mapped to a plain name by its rule in auth_to_local"))
            }
            Some(user) => Ok(user),
        }
    }
}

impl MappingRule {
    /// Parses the first rule of a text, and returns the rest.
    fn parse(text: &str) -> Result<(Self, &str), String> {
        let (translation, rest) = match (text.strip_prefix("DEFAULT"), text.strip_prefix("RULE:[")) {
            (Some(rest), _) => (None, rest),
            (_, Some(rest)) => Translation::parse(rest).map(|(translation, rest)| (Some(translation), rest))?,
            _ => return Err("expected DEFAULT or RULE:[".to_owned()),
        };
        let rest = rest.strip_prefix('/').unwrap_or(rest);
        let after_flag = rest.strip_prefix('L');
        Ok((Self { translation, is_lowercase: after_flag.is_some() }, after_flag.unwrap_or(rest)))
    }

    fn apply(&self, realm: &str, components: &[&str], is_own_realm: bool) -> Option<String> {
        let user = match &self.translation {
            Some(translation) => translation.apply(realm, components)?,
            None => is_own_realm.then(|| components[0].to_owned())?,
        };
        Some(if self.is_lowercase { user.to_lowercase() } else { user })
    }
}

impl Translation {
    /// Parses a rule from behind its opening bracket.
    fn parse(text: &str) -> Result<(Self, &str), String> {
        let compile = |pattern: &str| Regex::new(pattern).map_err(|error| format!("unsupported pattern ({error})"));
        let (head, mut rest) = text.split_once(']').ok_or("missing ]")?;
        let (components, format) = head.split_once(':').ok_or("expected [COMPONENTS:FORMAT]")?;
        let components: usize = components.parse().map_err(|_| "the number of components is missing")?;
        expand(format, &["", "", ""][..components.min(2) + 1])
            .ok_or("the format names a component that does not exist")?;
        let mut translation = Self { components, format: format.to_owned(), pattern: None, substitution: None };
        if let Some(inside) = rest.strip_prefix('(') {
            let (pattern, tail) = inside.split_once(')').ok_or("missing )")?;
            translation.pattern = Some(compile(&format!("^(?:{pattern})$"))?);
            rest = tail;
        }
        if let Some(inside) = rest.strip_prefix("s/") {
            let (from, tail) = inside.split_once('/').ok_or("expected s/FROM/TO/")?;
            let (to, tail) = tail.split_once('/').ok_or("expected s/FROM/TO/")?;
            let after_flag = tail.strip_prefix('g');
            let from = compile(from)?;
            let to = replacement(to, from.captures_len()).ok_or("the replacement names a group that does not exist")?;
            translation.substitution = Some(Substitution { from, to, is_global: after_flag.is_some() });
            rest = after_flag.unwrap_or(tail);
        }
        Ok((translation, rest))
    }

    fn apply(&self, realm: &str, components: &[&str]) -> Option<String> {
        if components.len() != self.components {
            return None;
        }
        let text = expand(&self.format, &[&[realm], components].concat())?;
        if self.pattern.as_ref().is_some_and(|pattern| !pattern.is_match(&text)) {
            return None;
        }
        let Some(Substitution { from, to, is_global }) = &self.substitution else { return Some(text) };
        Some(from.replacen(&text, usize::from(!is_global), to).into_owned())
    }
}

/// Replaces each `$` and digit with that value, or returns `None` if there is none.
fn expand(format: &str, values: &[&str]) -> Option<String> {
    let mut parts = format.split('$');
    let mut text = parts.next()?.to_owned();
    for part in parts {
        let (digit, literal) = part.split_at_checked(1)?;
        text.extend([*values.get(digit.parse::<usize>().ok()?)?, literal]);
    }
    Some(text)
}

/// Converts a replacement of Java, in which `$1x` is a group and a letter, and a backslash escapes.
fn replacement(java: &str, groups: usize) -> Option<String> {
    let mut converted = String::new();
    let mut characters = java.chars();
    while let Some(character) = characters.next() {
        match character {
            '$' => {
                let group = characters.next()?.to_digit(10).filter(|group| (*group as usize) < groups)?;
                converted += &format!("${{{group}}}");
            }
            '\\' => converted += &characters.next()?.to_string().replace('$', "$$"),
            other => converted.push(other),
        }
    }
    Some(converted)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(rules: &[&str], realms: &[&str]) -> Result<PrincipalMap, String> {
        let owned = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect::<Vec<_>>();
        PrincipalMap::new(&owned(rules), Some("A.ORG"), &owned(realms))
    }

    #[test]
    fn principal_without_rules_must_be_in_a_trusted_realm() {
        let map = map(&[], &["B.ORG"]).expect("valid");
        for principal in ["ann@A.ORG", "ann/host@B.ORG"] {
            assert_eq!(map.user_of(principal).as_deref(), Ok("ann"));
        }
        for principal in ["", "ann", "ann@C.ORG", "ann@a.org", "ann@A.ORG@C.ORG", r"ann\@A.ORG", r"ann\/x@A.ORG"] {
            assert!(map.user_of(principal).is_err(), "{principal}");
        }
    }

    #[test]
    fn first_matching_rule_decides() {
        let rules = [
            "RULE:[2:$1@$0]([nd]n@A.ORG)s/.*/hdfs/\n  RULE:[1:$1@$0](.*@B.ORG)s/(.*)@.*/$1_b//L",
            r"RULE:[1:$1$0](.*DOTS)s/\.|DOTS//g",
            "RULE:[1:$1@$0](.*@RAW)",
            "DEFAULT",
        ];
        let map = map(&rules, &[]).expect("valid");
        for (principal, expected) in [
            ("dn/host@A.ORG", Some("hdfs")),
            ("xdn/host@A.ORG", Some("xdn")),
            ("dn@A.ORG", Some("dn")),
            ("Ann@B.ORG", Some("ann_b")),
            ("ann@B.ORG.EVIL", None),
            ("ann/host@B.ORG", None),
            ("a.b.c@DOTS", Some("abc")),
            (".@DOTS", None),
            ("ann@RAW", None),
            ("a/b/c@A.ORG", None),
            ("/b@A.ORG", None),
            (&format!("{}@A.ORG", "a".repeat(MAX_PRINCIPAL)), None),
        ] {
            assert_eq!(map.user_of(principal).ok().as_deref(), expected, "{principal}");
        }
        assert_eq!(map.short_name("Plain").as_deref(), Ok("Plain"));
    }

    #[test]
    fn malformed_rule_is_a_configuration_error() {
        for rule in [
            "default",
            "RULE:[1:$1",
            "RULE:[:$1]",
            "RULE:[1:$2]",
            "RULE:[1:$]",
            "RULE:[1:$1](a",
            "RULE:[1:$1]s/a/",
            "RULE:[1:$1]s/a/$1/",
            "RULE:[1:$1]s/(?=a)/b/",
        ] {
            assert!(map(&[rule], &[]).is_err_and(|message| message.starts_with("auth_to_local")), "{rule}");
        }
        assert!(map(&["DEFAULT"], &["B.ORG"]).is_err());
    }
}
