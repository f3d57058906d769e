//! The setting that selects an HTTP proxy. No output of it contains the proxy's credentials.

use std::fmt;
use std::str::FromStr;

use hyper_util::client::proxy::matcher::Matcher;
use serde::{Deserialize, Serialize, Serializer};
use url::Url;

/// The value that selects the variables of the environment.
const FROM_ENVIRONMENT: &str = "env";
/// The text that replaces the credentials in all output.
const HIDDEN: &str = "(hidden)";
/// The variables that name a proxy for HTTPS, in curl's order.
const PROXY_VARIABLES: [&str; 4] = ["https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY"];
const EXEMPTION_VARIABLES: [&str; 2] = ["no_proxy", "NO_PROXY"];

/// The HTTP proxy for requests with TLS: a URL, or `env` for the usual variables.
///
/// `Display`, `Debug` and `Serialize` hide the credentials, because namenodes show their settings to all users.
#[derive(Clone, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct Proxy(ProxySource);

#[derive(Clone, PartialEq, Eq)]
enum ProxySource {
    Environment,
    Url(Box<Url>),
}

/// A proxy setting that cannot be used. The message repeats no part of the value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidProxy {
    #[error("expected \"env\" or http://[USER:PASSWORD@]HOST:PORT, with special characters percent-encoded")]
    Setting,
    #[error(
        "the variable {0} must have the form http://[USER:PASSWORD@]HOST:PORT, with special characters percent-encoded"
    )]
    Variable(&'static str),
    #[error("it was copied without its credentials; replace {HIDDEN} with USER:PASSWORD")]
    HiddenCredentials,
}

impl Proxy {
    /// Returns the value with its credentials, for a configuration file.
    pub fn expose(&self) -> &str {
        match &self.0 {
            ProxySource::Environment => FROM_ENVIRONMENT,
            ProxySource::Url(url) => url.as_str().trim_end_matches('/'),
        }
    }

    /// Returns whether the value contains a user or a password.
    pub fn has_credentials(&self) -> bool {
        matches!(&self.0, ProxySource::Url(url) if !url.username().is_empty() || url.password().is_some())
    }

    /// Checks what parsing cannot: the variables of `env`, and that the credentials are not a placeholder.
    pub fn check(&self) -> Result<(), InvalidProxy> {
        self.matcher().map(drop)
    }

    /// Returns the rule that decides for each request. Plain HTTP stays on this machine, so it never takes a proxy.
    pub(crate) fn matcher(&self) -> Result<Matcher, InvalidProxy> {
        let rules = Matcher::builder();
        Ok(match &self.0 {
            ProxySource::Url(url) if url.username() == HIDDEN => return Err(InvalidProxy::HiddenCredentials),
            ProxySource::Url(url) => rules.https(url.as_str()),
            // `Matcher::from_env` would ignore a malformed variable, and connect directly.
            ProxySource::Environment => match first_variable(&PROXY_VARIABLES) {
                Some((name, text)) => {
                    let text = if text.contains("://") { text } else { format!("http://{text}") };
                    let url = parse(&text).ok_or(InvalidProxy::Variable(name))?;
                    let (_, exemptions) = first_variable(&EXEMPTION_VARIABLES).unwrap_or_default();
                    rules.https(url.as_str()).no(exemptions)
                }
                None => rules,
            },
        }
        .build_lossy())
    }
}

fn first_variable(names: &[&'static str]) -> Option<(&'static str, String)> {
    let value = |name| std::env::var_os(name).filter(|value| !value.is_empty());
    names.iter().find_map(|name| Some((*name, value(name)?.to_string_lossy().into_owned())))
}

fn parse(text: &str) -> Option<Url> {
    let url = Url::parse(text).ok().filter(|_| text.len() <= crate::MAX_URL)?;
    // With a `/`, `?` or `#` in the password, the user would be taken for the host, and be printed.
    let is_bare = url.path() == "/" && url.query().is_none() && url.fragment().is_none();
    (url.scheme() == "http" && is_bare && url.as_str().parse::<http::Uri>().is_ok()).then_some(url)
}

impl FromStr for Proxy {
    type Err = InvalidProxy;

    fn from_str(text: &str) -> Result<Self, InvalidProxy> {
        match text {
            FROM_ENVIRONMENT => Ok(Self(ProxySource::Environment)),
            _ => parse(text).map(|url| Self(ProxySource::Url(Box::new(url)))).ok_or(InvalidProxy::Setting),
        }
    }
}

impl TryFrom<String> for Proxy {
    type Error = InvalidProxy;

    fn try_from(text: String) -> Result<Self, InvalidProxy> {
        text.parse()
    }
}

impl fmt::Display for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.expose().rsplit_once('@') {
            Some((_, address)) => write!(f, "http://{HIDDEN}@{address}"),
            None => f.write_str(self.expose()),
        }
    }
}

impl fmt::Debug for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Proxy({self})")
    }
}

impl Serialize for Proxy {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}
