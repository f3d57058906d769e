//! Parsing and evaluation of policy documents.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::condition::PolicyCondition;
use super::facts::ConditionKey;
use super::json::{OneOrMany, UniqueKeysJson};
use super::pattern::{PatternSyntax, WildcardPattern};
use super::{GROUP_PREFIX, PolicyDecision, PolicyRequester, RequestFacts, action};
use crate::auth::policy::condition::Scalar;
use crate::auth::policy::malformed::{MAX_POLICY_SIZE, MAX_SESSION_POLICY_SIZE, PolicyError};

/// A parsed and validated policy.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Policy(Vec<Statement>);

#[derive(Debug, Clone, PartialEq)]
struct Statement {
    effect: Effect,
    principals: Principals,
    actions: NamePatterns,
    resources: NamePatterns,
    conditions: Vec<PolicyCondition>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
enum Effect {
    Allow,
    Deny,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Principals {
    Everyone,
    Listed(Vec<ListedPrincipal>),
    /// Every requester except these, including anonymous requesters.
    AllExcept(Vec<ListedPrincipal>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ListedPrincipal {
    User(u32),
    Group(u32),
}

/// The names that match any of the patterns or, with `complement`, none of them.
#[derive(Debug, Clone, PartialEq, Eq)]
struct NamePatterns {
    patterns: Vec<WildcardPattern>,
    complement: bool,
}

impl NamePatterns {
    /// Returns whether the set contains `name`. `if_unresolved` is the result for a complement that depends on a variable
    /// without a value.
    fn contains(
        &self,
        name: &str,
        resolve_variable: &dyn Fn(&ConditionKey) -> Option<String>,
        if_unresolved: bool,
    ) -> bool {
        match WildcardPattern::any_matches(&self.patterns, name, resolve_variable) {
            Some(matches) => matches != self.complement,
            None => self.complement && if_unresolved,
        }
    }
}

impl Principals {
    fn contains(&self, requester: PolicyRequester, facts: &RequestFacts) -> bool {
        let matches = |principal: &ListedPrincipal| match *principal {
            ListedPrincipal::User(uid) => requester == PolicyRequester::User(uid),
            ListedPrincipal::Group(gid) => facts.groups.contains(&gid),
        };
        match self {
            Self::Everyone => true,
            Self::Listed(principals) => principals.iter().any(matches),
            Self::AllExcept(principals) => !principals.iter().any(matches),
        }
    }
}

impl Statement {
    fn applies_to(&self, requester: PolicyRequester, action: &str, resource: &str, facts: &RequestFacts) -> bool {
        let resolve_variable = |key: &ConditionKey| facts.text(key, requester);
        // Fail closed: a negation with an unresolved variable matches in a denial, but not in a grant.
        let if_unresolved = self.effect == Effect::Deny;
        self.principals.contains(requester, facts)
            && self.actions.contains(action, &resolve_variable, if_unresolved)
            && self.resources.contains(resource, &resolve_variable, if_unresolved)
            && self.conditions.iter().all(|condition| condition.holds(requester, facts, if_unresolved))
    }
}

impl Policy {
    /// Parses the policy of a bucket. `user` resolves a user name to its uid, and `group/NAME` to a gid.
    pub(crate) fn parse(text: &str, bucket: &str, user: impl Fn(&str) -> Option<u32>) -> Result<Self, PolicyError> {
        if text.len() > MAX_POLICY_SIZE {
            return Err(PolicyError::TooLong);
        }
        Self::parse_document(text, Some(bucket), &user)
    }

    /// Parses a session policy. It has no principals, and may name any bucket and the actions of other services.
    pub(crate) fn parse_session(text: &str) -> Result<Self, PolicyError> {
        if text.len() > MAX_SESSION_POLICY_SIZE {
            return Err(PolicyError::SessionTooLong);
        }
        let policy = Self::parse_document(text, None, &|_| None)?;
        policy.check_denials()?;
        Ok(policy)
    }

    /// Parses the policy of a key, a user or a group. It is a session policy that may be as long as that of a bucket.
    pub(crate) fn parse_attached(text: &str) -> Result<Self, PolicyError> {
        if text.len() > MAX_POLICY_SIZE {
            return Err(PolicyError::TooLong);
        }
        Self::parse_document(text, None, &|_| None)
    }

    /// Returns the policy that stands in for an unreadable one, which could deny anything.
    pub(crate) fn deny_all() -> Self {
        let all = || NamePatterns { patterns: Vec::new(), complement: true };
        let (effect, principals) = (Effect::Deny, Principals::Everyone);
        Self(vec![Statement { effect, principals, actions: all(), resources: all(), conditions: Vec::new() }])
    }

    /// Returns the policy that has the statements of all these, or `None` if there are none.
    pub(crate) fn union(policies: impl Iterator<Item = Self>) -> Option<Self> {
        policies.reduce(|mut all, Self(statements)| {
            all.0.extend(statements);
            all
        })
    }

    fn parse_document(
        text: &str,
        bucket: Option<&str>,
        user: &dyn Fn(&str) -> Option<u32>,
    ) -> Result<Self, PolicyError> {
        let json_error = |error: serde_json::Error| match text.starts_with('\u{feff}') {
            true => PolicyError::Json("it begins with a byte-order mark; save it as UTF-8 without one".to_owned()),
            false => PolicyError::Json(error.to_string()),
        };
        let UniqueKeysJson(value) = serde_json::from_str(text).map_err(json_error)?;
        let document: Document = serde_json::from_value(value).map_err(json_error)?;
        let with_variables = match document.version.as_deref() {
            None | Some("2008-10-17") => false,
            Some("2012-10-17") => true,
            Some(other) => return Err(PolicyError::Version(other.to_owned())),
        };
        if document.statements.0.is_empty() {
            return Err(PolicyError::NoStatement);
        }
        let parser = StatementParser { bucket, user, with_variables };
        let statements = document.statements.0.into_iter().filter(|statement| !parser.is_for_other_services(statement));
        statements.map(|statement| parser.parse_statement(statement)).collect::<Result<_, _>>().map(Self)
    }

    /// Evaluates the policy for a request that requires all of `actions` on `resource`, which is `bucket` or
    /// `bucket/key` (invariant 1).
    ///
    /// An unversioned object can also be addressed as version `null`, so denying an action on objects also denies it on
    /// versions.
    pub(crate) fn decide(
        &self,
        requester: PolicyRequester,
        actions: &[String],
        resource: &str,
        facts: &RequestFacts,
    ) -> PolicyDecision {
        let has_match = |effect: Effect, action: &str| {
            let action = action.to_ascii_lowercase();
            let mut statements = self.0.iter().filter(|statement| statement.effect == effect);
            statements.any(|statement| statement.applies_to(requester, &action, resource, facts))
        };
        let is_denied = |action: &String| {
            let unversioned_action = action.replacen("ObjectVersion", "Object", 1).to_ascii_lowercase();
            let mut denials =
                self.0.iter().filter(|denial| denial.effect == Effect::Deny && !denial.actions.complement);
            has_match(Effect::Deny, action)
                || denials.any(|denial| denial.applies_to(requester, &unversioned_action, resource, facts))
        };
        if actions.iter().any(is_denied) {
            PolicyDecision::Denied
        } else if actions.iter().all(|action| has_match(Effect::Allow, action)) {
            PolicyDecision::Allowed
        } else {
            PolicyDecision::NoMatch
        }
    }

    /// Rejects a `Deny` statement with an object action but only bucket resources, or the reverse. Applies only to new
    /// policies.
    pub(crate) fn check_denials(&self) -> Result<(), PolicyError> {
        let has_no_negation = |statement: &&Statement| !statement.actions.complement && !statement.resources.complement;
        for statement in self.0.iter().filter(|statement| statement.effect == Effect::Deny).filter(has_no_negation) {
            let resources: Vec<(String, bool)> =
                statement.resources.patterns.iter().map(WildcardPattern::literal_prefix).collect();
            let has_resource = |name: &str| match action::is_object_action(name) {
                true => resources.iter().any(|(prefix, has_wildcard)| *has_wildcard || prefix.contains('/')),
                false => resources.iter().any(|(prefix, _)| !prefix.contains('/')),
            };
            let mut actions = statement.actions.patterns.iter().map(WildcardPattern::literal_prefix);
            if let Some((name, _)) =
                actions.find(|(name, has_wildcard)| !has_wildcard && !has_resource(name.trim_start_matches("s3:")))
            {
                return Err(PolicyError::DeniesNothing(name));
            }
        }
        Ok(())
    }

    /// Returns whether any condition depends on the existing tags of an object.
    pub(crate) fn needs_tags(&self) -> bool {
        self.0.iter().flat_map(|statement| &statement.conditions).any(PolicyCondition::needs_tags)
    }

    /// Returns whether a condition tests the headers of SSE-S3 or SSE-KMS.
    pub(crate) fn needs_encryption(&self) -> bool {
        self.0.iter().flat_map(|statement| &statement.conditions).any(PolicyCondition::needs_encryption)
    }

    /// Returns whether a statement grants access to everyone, without a restriction to specific networks or users.
    pub(crate) fn is_public(&self) -> bool {
        self.0.iter().any(|statement| {
            statement.effect == Effect::Allow
                && statement.principals == Principals::Everyone
                && !statement.conditions.iter().any(PolicyCondition::is_narrow)
        })
    }
}

/// Validates raw statements.
struct StatementParser<'a> {
    /// The bucket of the policy, or `None` for that of a session, a key, a user or a group.
    bucket: Option<&'a str>,
    user: &'a dyn Fn(&str) -> Option<u32>,
    /// Whether `${` begins a variable.
    with_variables: bool,
}

impl StatementParser<'_> {
    fn is_session(&self) -> bool {
        self.bucket.is_none()
    }

    /// Returns whether a session policy may name this service, whose actions and resources then match no request.
    fn is_other_service(&self, service: &str) -> bool {
        let is_name = !service.is_empty() && service.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        self.is_session() && is_name && !service.eq_ignore_ascii_case("s3")
    }

    /// Returns whether a statement has only actions of other services. Catalogs add such statements for encryption keys.
    fn is_for_other_services(&self, raw: &RawStatement) -> bool {
        let is_other = |text: &String| text.split_once(':').is_some_and(|(service, _)| self.is_other_service(service));
        let actions = raw.action.as_ref().filter(|_| raw.not_action.is_none());
        actions.is_some_and(|OneOrMany(texts)| !texts.is_empty() && texts.iter().all(is_other))
    }

    fn parse_statement(&self, raw: RawStatement) -> Result<Statement, PolicyError> {
        let principals = match (raw.principal, raw.not_principal, raw.effect) {
            (None, None, _) if self.is_session() => Principals::Everyone,
            (_, _, _) if self.is_session() => return Err(PolicyError::SessionPrincipal),
            (Some(raw), None, _) => self.parse_principals(&raw)?,
            (None, Some(_), Effect::Allow) => return Err(PolicyError::AllowsNotPrincipal),
            (None, Some(raw), Effect::Deny) => match self.parse_principals(&raw)? {
                Principals::Listed(listed) => Principals::AllExcept(listed),
                Principals::Everyone | Principals::AllExcept(_) => return Err(PolicyError::Principal("*".to_owned())),
            },
            (Some(_), Some(_), _) | (None, None, _) => return Err(PolicyError::OneOf("Principal", "NotPrincipal")),
        };
        let is_grant = raw.effect == Effect::Allow && raw.not_action.is_none();
        let actions =
            parse_names(raw.action, raw.not_action, ("Action", "NotAction"), |text| self.parse_action(text, is_grant))?;
        let resources =
            parse_names(raw.resource, raw.not_resource, ("Resource", "NotResource"), |text| self.parse_resource(text))?;
        let mut conditions = Vec::new();
        for (operator, keys) in raw.condition {
            for (key, OneOrMany(values)) in keys {
                conditions.push(PolicyCondition::parse(&operator, &key, &values, self.with_variables)?);
            }
        }
        Ok(Statement { effect: raw.effect, principals, actions, resources, conditions })
    }

    fn parse_principals(&self, raw: &RawPrincipal) -> Result<Principals, PolicyError> {
        let kinds = match raw {
            RawPrincipal::Text(text) if text == "*" => return Ok(Principals::Everyone),
            RawPrincipal::Text(text) => return Err(PolicyError::Principal(text.clone())),
            RawPrincipal::Kinds(kinds) => kinds,
        };
        let mut users = Vec::new();
        for (kind, OneOrMany(names)) in kinds {
            for name in names {
                match kind.as_str() {
                    "AWS" if name == "*" => return Ok(Principals::Everyone),
                    "AWS" => users.push(self.parse_principal(name)?),
                    "CanonicalUser" => {
                        users.push(ListedPrincipal::User(
                            name.parse().map_err(|_| PolicyError::Principal(name.clone()))?,
                        ));
                    }
                    _ => return Err(PolicyError::Principal(kind.clone())),
                }
            }
        }
        if users.is_empty() {
            return Err(PolicyError::OneOf("Principal", "NotPrincipal"));
        }
        Ok(Principals::Listed(users))
    }

    /// Resolves a uid, an account or the ARN of a user or group. Each user is an account whose number is the uid.
    fn parse_principal(&self, text: &str) -> Result<ListedPrincipal, PolicyError> {
        let unknown_principal = || PolicyError::Principal(text.to_owned());
        let Some(arn) = text.strip_prefix("arn:") else {
            return text.parse().map(ListedPrincipal::User).map_err(|_| unknown_principal());
        };
        let parts: Vec<&str> = arn.splitn(5, ':').collect();
        let [partition, "iam", "", account, resource] = parts[..] else { return Err(unknown_principal()) };
        if !is_partition(partition) {
            return Err(unknown_principal());
        }
        if resource == "root" {
            return account.parse().map(ListedPrincipal::User).map_err(|_| unknown_principal());
        }
        // The name of a group may contain slashes, so it has no path.
        if let Some(name) = resource.strip_prefix(GROUP_PREFIX).filter(|_| account.is_empty()) {
            return name
                .parse()
                .ok()
                .or_else(|| (self.user)(resource))
                .map(ListedPrincipal::Group)
                .ok_or_else(unknown_principal);
        }
        let name =
            resource.strip_prefix("user/").and_then(|path| path.rsplit('/').next()).ok_or_else(unknown_principal)?;
        let uid = name.parse().ok().or_else(|| (self.user)(name)).ok_or_else(unknown_principal)?;
        if account.is_empty() || account.parse() == Ok(uid) {
            Ok(ListedPrincipal::User(uid))
        } else {
            Err(unknown_principal())
        }
    }

    /// Parses an action, or returns `None` if it belongs to another service.
    ///
    /// A session policy may grant unknown actions, as policies written for Amazon do. Elsewhere a misspelled action would
    /// widen access.
    fn parse_action(&self, text: &str, is_grant: bool) -> Result<Option<WildcardPattern>, PolicyError> {
        let unknown_action = || PolicyError::Action(text.to_owned());
        let pattern = WildcardPattern::caseless(text).ok_or_else(unknown_action)?;
        if text == "*" {
            return Ok(Some(pattern));
        }
        let (service, name) = text.split_once(':').ok_or_else(unknown_action)?;
        if self.is_other_service(service) {
            return Ok(None);
        }
        let is_valid = service.eq_ignore_ascii_case("s3")
            && if name.contains(['*', '?']) {
                name.chars().all(|character| character.is_ascii_alphanumeric() || matches!(character, '*' | '?'))
            } else {
                action::is_known(name)
                    || self.is_session() && (is_grant || name.eq_ignore_ascii_case(action::LIST_ALL_BUCKETS))
            };
        if is_valid { Ok(Some(pattern)) } else { Err(unknown_action()) }
    }

    /// Parses a resource ARN into a pattern that matches `bucket` or `bucket/key`. Fails if it belongs to another
    /// bucket, and returns `None` if it belongs to another service.
    fn parse_resource(&self, text: &str) -> Result<Option<WildcardPattern>, PolicyError> {
        let invalid_resource = || match self.bucket {
            Some(_) => PolicyError::Resource(text.to_owned()),
            None => PolicyError::SessionResource(text.to_owned()),
        };
        let path = if text == "*" {
            text
        } else {
            let parts: Vec<&str> = text.splitn(6, ':').collect();
            if matches!(parts[..], ["arn", _, service, ..] if self.is_other_service(service)) {
                return Ok(None);
            }
            let ["arn", partition, "s3", region, account, path] = parts[..] else { return Err(invalid_resource()) };
            let is_any = |text: &str| matches!(text, "" | "*");
            if !is_partition(partition) || !is_any(region) || !is_any(account) {
                return Err(invalid_resource());
            }
            path
        };
        let syntax = PatternSyntax { wildcards: true, variables: self.with_variables };
        let pattern = WildcardPattern::parse(path, syntax).ok_or_else(|| PolicyError::Variable(text.to_owned()))?;
        let Some(this_bucket) = self.bucket else { return Ok(Some(pattern)) };
        let (prefix, has_wildcard) = pattern.literal_prefix();
        let is_this_bucket = match prefix.split_once('/') {
            Some((bucket, _)) => bucket == this_bucket,
            None if has_wildcard => this_bucket.starts_with(&prefix),
            None => prefix == this_bucket,
        };
        if is_this_bucket { Ok(Some(pattern)) } else { Err(invalid_resource()) }
    }
}

fn is_partition(text: &str) -> bool {
    matches!(text, "aws" | "aws-cn" | "aws-us-gov")
}

fn parse_names(
    included: Option<OneOrMany<String>>,
    excluded: Option<OneOrMany<String>>,
    fields: (&'static str, &'static str),
    parse: impl Fn(&str) -> Result<Option<WildcardPattern>, PolicyError>,
) -> Result<NamePatterns, PolicyError> {
    let (OneOrMany(texts), complement) = match (included, excluded) {
        (Some(texts), None) => (texts, false),
        (None, Some(texts)) => (texts, true),
        (Some(_), Some(_)) | (None, None) => return Err(PolicyError::OneOf(fields.0, fields.1)),
    };
    if texts.is_empty() {
        return Err(PolicyError::OneOf(fields.0, fields.1));
    }
    let patterns = texts.iter().filter_map(|text| parse(text).transpose()).collect::<Result<_, _>>()?;
    Ok(NamePatterns { patterns, complement })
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
