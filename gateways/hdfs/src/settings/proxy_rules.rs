//! The rules of `proxy_users`, each of which is a table or a list of users.

use std::collections::BTreeMap;
use std::fmt;

use http_listener::Networks;
use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{self, MapAccess, SeqAccess, Visitor};
use serde::ser::SerializeMap as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The users for whom a proxy user may act. Only its own name in `users` matches a superuser.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ProxyRule {
    /// Names, or `*` for all.
    pub users: Vec<String>,
    /// Groups whose members are also allowed, or `*` for all.
    pub groups: Vec<String>,
    /// The networks from which the proxy user must connect. `None` allows all.
    pub from: Option<Networks>,
}

/// Writes a rule that has only users as their list.
pub(super) fn serialize<S: Serializer>(rules: &BTreeMap<String, ProxyRule>, serializer: S) -> Result<S::Ok, S::Error> {
    let mut map = serializer.serialize_map(Some(rules.len()))?;
    for (name, rule) in rules {
        if rule.groups.is_empty() && rule.from.is_none() {
            map.serialize_entry(name, &rule.users)?;
        } else {
            map.serialize_entry(name, rule)?;
        }
    }
    map.end()
}

/// Reads rules that are tables, or lists of users.
pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<BTreeMap<String, ProxyRule>, D::Error> {
    let rules = BTreeMap::<String, ProxyRuleOrUsers>::deserialize(deserializer)?;
    Ok(rules.into_iter().map(|(name, rule)| (name, rule.0)).collect())
}

struct ProxyRuleOrUsers(ProxyRule);

impl<'de> Deserialize<'de> for ProxyRuleOrUsers {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ProxyRuleVisitor).map(Self)
    }
}

struct ProxyRuleVisitor;

impl<'de> Visitor<'de> for ProxyRuleVisitor {
    type Value = ProxyRule;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of users, or a table with users, groups and from")
    }

    /// Reads a list from an environment variable or from `--set`.
    fn visit_str<E: de::Error>(self, text: &str) -> Result<ProxyRule, E> {
        let users = text.split(',').map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned).collect();
        Ok(ProxyRule { users, ..ProxyRule::default() })
    }

    fn visit_seq<A: SeqAccess<'de>>(self, users: A) -> Result<ProxyRule, A::Error> {
        Ok(ProxyRule { users: Vec::deserialize(SeqAccessDeserializer::new(users))?, ..ProxyRule::default() })
    }

    fn visit_map<A: MapAccess<'de>>(self, table: A) -> Result<ProxyRule, A::Error> {
        ProxyRule::deserialize(MapAccessDeserializer::new(table))
    }
}
