//! Reading a policy, and deciding by it.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{DeserializeOwned, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::condition::Condition;
use super::facts::Key;
use super::pattern::{Pattern, Syntax};
use super::{Decision, Facts, Requester, action};
use crate::auth::policy::condition::Scalar;
use crate::auth::policy::malformed::{MAX_POLICY, Malformed};

/// A policy that is understood.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Policy(Vec<Statement>);

#[derive(Debug, Clone, PartialEq)]
struct Statement {
    effect: Effect,
    principals: Principals,
    actions: Names,
    resources: Names,
    conditions: Vec<Condition>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
enum Effect {
    Allow,
    Deny,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Principals {
    Everybody,
    Users(Vec<u32>),
    /// Nobody who has not signed is among them.
    AllBut(Vec<u32>),
}

/// Those that fit one of the patterns, or none.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Names {
    patterns: Vec<Pattern>,
    complement: bool,
}

impl Names {
    /// `unresolved` is whether a name is in the complement of what a variable without a value stands for.
    fn has(&self, name: &str, value: &dyn Fn(&Key) -> Option<String>, unresolved: bool) -> bool {
        match Pattern::any_matches(&self.patterns, name, value) {
            Some(matches) => matches != self.complement,
            None => self.complement && unresolved,
        }
    }
}

impl Principals {
    fn has(&self, requester: Requester) -> bool {
        match (self, requester) {
            (Self::Everybody, _) => true,
            (Self::Users(users), Requester::User(uid)) => users.contains(&uid),
            (Self::Users(_), Requester::Anonymous) => false,
            (Self::AllBut(users), Requester::User(uid)) => !users.contains(&uid),
            (Self::AllBut(_), Requester::Anonymous) => true,
        }
    }
}

impl Statement {
    fn is_about(&self, requester: Requester, action: &str, resource: &str, facts: &Facts) -> bool {
        let value = |key: &Key| facts.text(key, requester);
        // What is not known denies, and does not allow.
        let unresolved = self.effect == Effect::Deny;
        self.principals.has(requester)
            && self.actions.has(action, &value, unresolved)
            && self.resources.has(resource, &value, unresolved)
            && self.conditions.iter().all(|condition| condition.holds(requester, facts, unresolved))
    }
}

impl Policy {
    /// Reads the policy of a bucket. `user` finds the number of a user by its name.
    pub(crate) fn parse(text: &str, bucket: &str, user: impl Fn(&str) -> Option<u32>) -> Result<Self, Malformed> {
        if text.len() > MAX_POLICY {
            return Err(Malformed::TooLong);
        }
        let unread = |error: serde_json::Error| match text.starts_with('\u{feff}') {
            true => Malformed::Json("it begins with a byte-order mark; save it as UTF-8 without one".to_owned()),
            false => Malformed::Json(error.to_string()),
        };
        let Unique(value) = serde_json::from_str(text).map_err(unread)?;
        let document: Document = serde_json::from_value(value).map_err(unread)?;
        let with_variables = match document.version.as_deref() {
            None | Some("2008-10-17") => false,
            Some("2012-10-17") => true,
            Some(other) => return Err(Malformed::Version(other.to_owned())),
        };
        if document.statements.0.is_empty() {
            return Err(Malformed::NoStatement);
        }
        let reading = Reading { bucket, user: &user, with_variables };
        let statements = document.statements.0.into_iter().map(|statement| reading.statement(statement));
        statements.collect::<Result<_, _>>().map(Self)
    }

    /// What the policy says of a request that takes all of `actions` on a resource, `bucket` or `bucket/key`
    /// (invariant 1). Without versions an object is its own version `null`: who is denied the object is denied that, too.
    pub(crate) fn decide(&self, requester: Requester, actions: &[String], resource: &str, facts: &Facts) -> Decision {
        let said = |effect: Effect, action: &str| {
            let action = action.to_ascii_lowercase();
            let mut statements = self.0.iter().filter(|statement| statement.effect == effect);
            statements.any(|statement| statement.is_about(requester, &action, resource, facts))
        };
        let is_denied = |action: &String| {
            let plain = action.replacen("ObjectVersion", "Object", 1).to_ascii_lowercase();
            let mut denials = self.0.iter().filter(|one| one.effect == Effect::Deny && !one.actions.complement);
            said(Effect::Deny, action) || denials.any(|one| one.is_about(requester, &plain, resource, facts))
        };
        if actions.iter().any(is_denied) {
            Decision::Denied
        } else if actions.iter().all(|action| said(Effect::Allow, action)) {
            Decision::Allowed
        } else {
            Decision::Unsaid
        }
    }

    /// Refuses a statement that denies an action on objects for the bucket alone, or the reverse. Stored policies are not checked.
    pub(super) fn check_denials(&self) -> Result<(), Malformed> {
        let is_plain = |statement: &&Statement| !statement.actions.complement && !statement.resources.complement;
        for statement in self.0.iter().filter(|statement| statement.effect == Effect::Deny).filter(is_plain) {
            let resources: Vec<(String, bool)> = statement.resources.patterns.iter().map(Pattern::head).collect();
            let fits = |name: &str| match action::is_on_objects(name) {
                true => resources.iter().any(|(head, has_wildcard)| *has_wildcard || head.contains('/')),
                false => resources.iter().any(|(head, _)| !head.contains('/')),
            };
            let mut actions = statement.actions.patterns.iter().map(Pattern::head);
            if let Some((name, _)) =
                actions.find(|(name, has_wildcard)| !has_wildcard && !fits(name.trim_start_matches("s3:")))
            {
                return Err(Malformed::DeniesNothing(name));
            }
        }
        Ok(())
    }

    /// Whether the tags of an object decide.
    pub(crate) fn needs_tags(&self) -> bool {
        self.0.iter().flat_map(|statement| &statement.conditions).any(Condition::needs_tags)
    }

    /// Whether it gives a right to anybody at all, or from nearly anywhere.
    pub(crate) fn is_public(&self) -> bool {
        self.0.iter().any(|statement| {
            statement.effect == Effect::Allow
                && statement.principals == Principals::Everybody
                && !statement.conditions.iter().any(Condition::is_narrow)
        })
    }
}

struct Reading<'a> {
    bucket: &'a str,
    user: &'a dyn Fn(&str) -> Option<u32>,
    /// `${` begins a variable.
    with_variables: bool,
}

impl Reading<'_> {
    fn statement(&self, raw: RawStatement) -> Result<Statement, Malformed> {
        let principals = match (raw.principal, raw.not_principal, raw.effect) {
            (Some(raw), None, _) => self.principals(&raw)?,
            (None, Some(_), Effect::Allow) => return Err(Malformed::AllowsNotPrincipal),
            (None, Some(raw), Effect::Deny) => match self.principals(&raw)? {
                Principals::Users(users) => Principals::AllBut(users),
                Principals::Everybody | Principals::AllBut(_) => return Err(Malformed::Principal("*".to_owned())),
            },
            (Some(_), Some(_), _) | (None, None, _) => return Err(Malformed::OneOf("Principal", "NotPrincipal")),
        };
        let actions = names(raw.action, raw.not_action, ("Action", "NotAction"), |text| self.action(text))?;
        let resources = names(raw.resource, raw.not_resource, ("Resource", "NotResource"), |text| self.resource(text))?;
        let mut conditions = Vec::new();
        for (operator, keys) in raw.condition {
            for (key, OneOrMany(values)) in keys {
                conditions.push(Condition::parse(&operator, &key, &values, self.with_variables)?);
            }
        }
        Ok(Statement { effect: raw.effect, principals, actions, resources, conditions })
    }

    fn principals(&self, raw: &RawPrincipal) -> Result<Principals, Malformed> {
        let kinds = match raw {
            RawPrincipal::Text(text) if text == "*" => return Ok(Principals::Everybody),
            RawPrincipal::Text(text) => return Err(Malformed::Principal(text.clone())),
            RawPrincipal::Kinds(kinds) => kinds,
        };
        let mut users = Vec::new();
        for (kind, OneOrMany(named)) in kinds {
            for name in named {
                match kind.as_str() {
                    "AWS" if name == "*" => return Ok(Principals::Everybody),
                    "AWS" => users.push(self.principal(name)?),
                    "CanonicalUser" => users.push(name.parse().map_err(|_| Malformed::Principal(name.clone()))?),
                    _ => return Err(Malformed::Principal(kind.clone())),
                }
            }
        }
        if users.is_empty() {
            return Err(Malformed::OneOf("Principal", "NotPrincipal"));
        }
        Ok(Principals::Users(users))
    }

    /// A user by number, by its account (a number too: each user is one of its own), or by name.
    fn principal(&self, text: &str) -> Result<u32, Malformed> {
        let unknown = || Malformed::Principal(text.to_owned());
        let Some(arn) = text.strip_prefix("arn:") else { return text.parse().map_err(|_| unknown()) };
        let parts: Vec<&str> = arn.splitn(5, ':').collect();
        let [partition, "iam", "", account, named] = parts[..] else { return Err(unknown()) };
        if !is_partition(partition) {
            return Err(unknown());
        }
        if named == "root" {
            return account.parse().map_err(|_| unknown());
        }
        let name = named.strip_prefix("user/").and_then(|path| path.rsplit('/').next()).ok_or_else(unknown)?;
        let uid = name.parse().ok().or_else(|| (self.user)(name)).ok_or_else(unknown)?;
        if account.is_empty() || account.parse() == Ok(uid) { Ok(uid) } else { Err(unknown()) }
    }

    fn action(&self, text: &str) -> Result<Pattern, Malformed> {
        let unknown = || Malformed::Action(text.to_owned());
        let pattern = Pattern::caseless(text).ok_or_else(unknown)?;
        if text == "*" {
            return Ok(pattern);
        }
        let (service, name) = text.split_once(':').ok_or_else(unknown)?;
        let is_legal = service.eq_ignore_ascii_case("s3")
            && if name.contains(['*', '?']) {
                name.chars().all(|letter| letter.is_ascii_alphanumeric() || matches!(letter, '*' | '?'))
            } else {
                action::is_known(name)
            };
        if is_legal { Ok(pattern) } else { Err(unknown()) }
    }

    /// A pattern for `bucket` and `bucket/key`.
    fn resource(&self, text: &str) -> Result<Pattern, Malformed> {
        let foreign = || Malformed::Resource(text.to_owned());
        let named = if text == "*" {
            text
        } else {
            let parts: Vec<&str> = text.splitn(6, ':').collect();
            let ["arn", partition, "s3", region, account, named] = parts[..] else { return Err(foreign()) };
            let is_any = |text: &str| matches!(text, "" | "*");
            if !is_partition(partition) || !is_any(region) || !is_any(account) {
                return Err(foreign());
            }
            named
        };
        let syntax = Syntax { wildcards: true, variables: self.with_variables };
        let pattern = Pattern::read(named, syntax).ok_or_else(|| Malformed::Variable(text.to_owned()))?;
        let (head, has_wildcard) = pattern.head();
        let is_ours = match head.split_once('/') {
            Some((bucket, _)) => bucket == self.bucket,
            None if has_wildcard => self.bucket.starts_with(&head),
            None => head == self.bucket,
        };
        if is_ours { Ok(pattern) } else { Err(foreign()) }
    }
}

fn is_partition(text: &str) -> bool {
    matches!(text, "aws" | "aws-cn" | "aws-us-gov")
}

fn names(
    these: Option<OneOrMany<String>>,
    not_these: Option<OneOrMany<String>>,
    fields: (&'static str, &'static str),
    read: impl Fn(&str) -> Result<Pattern, Malformed>,
) -> Result<Names, Malformed> {
    let (OneOrMany(texts), complement) = match (these, not_these) {
        (Some(texts), None) => (texts, false),
        (None, Some(texts)) => (texts, true),
        (Some(_), Some(_)) | (None, None) => return Err(Malformed::OneOf(fields.0, fields.1)),
    };
    if texts.is_empty() {
        return Err(Malformed::OneOf(fields.0, fields.1));
    }
    let patterns = texts.iter().map(|text| read(text)).collect::<Result<_, _>>()?;
    Ok(Names { patterns, complement })
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Document {
    #[serde(rename = "Version")]
    version: Option<String>,
    #[serde(rename = "Id")]
    _id: Option<String>,
    #[serde(rename = "Statement")]
    statements: OneOrMany<RawStatement>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
struct RawStatement {
    #[serde(rename = "Sid")]
    _sid: Option<String>,
    effect: Effect,
    principal: Option<RawPrincipal>,
    not_principal: Option<RawPrincipal>,
    action: Option<OneOrMany<String>>,
    not_action: Option<OneOrMany<String>>,
    resource: Option<OneOrMany<String>>,
    not_resource: Option<OneOrMany<String>>,
    #[serde(default)]
    condition: BTreeMap<String, BTreeMap<String, OneOrMany<Scalar>>>,
}

#[derive(Debug, Deserialize)]
#[serde(untagged)]
enum RawPrincipal {
    Text(String),
    Kinds(BTreeMap<String, OneOrMany<String>>),
}

/// One value, or a list of them.
#[derive(Debug)]
struct OneOrMany<T>(Vec<T>);

impl<'de, T: DeserializeOwned> Deserialize<'de> for OneOrMany<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let read = match serde_json::Value::deserialize(deserializer)? {
            serde_json::Value::Array(values) => values.into_iter().map(serde_json::from_value).collect(),
            value => serde_json::from_value(value).map(|one| vec![one]),
        };
        read.map(Self).map_err(serde::de::Error::custom)
    }
}

/// A value in which no object has a key twice: of two, one would be passed over (invariant 2).
struct Unique(serde_json::Value);

impl<'de> Deserialize<'de> for Unique {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(UniqueVisitor).map(Self)
    }
}

struct UniqueVisitor;

impl<'de> Visitor<'de> for UniqueVisitor {
    type Value = serde_json::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string, a number, true, false, a list or an object")
    }

    fn visit_bool<E>(self, value: bool) -> Result<Self::Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E>(self, value: i64) -> Result<Self::Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E>(self, value: u64) -> Result<Self::Value, E> {
        Ok(value.into())
    }

    fn visit_f64<E>(self, value: f64) -> Result<Self::Value, E> {
        Ok(value.into())
    }

    fn visit_str<E>(self, value: &str) -> Result<Self::Value, E> {
        Ok(value.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Self::Value, A::Error> {
        let mut values = Vec::new();
        while let Some(Unique(value)) = seq.next_element()? {
            values.push(value);
        }
        Ok(values.into())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut values = serde_json::Map::new();
        while let Some((key, Unique(value))) = map.next_entry::<String, Unique>()? {
            if values.contains_key(&key) {
                return Err(serde::de::Error::custom(format!("duplicate key {key:?}")));
            }
            values.insert(key, value);
        }
        Ok(values.into())
    }
}
