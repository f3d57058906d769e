//! The CORS rules of a bucket: validation, stored form and matching. This module has no IO.

use http::header::{
    ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS,
    ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, VARY,
};
use http::{HeaderMap, HeaderName, HeaderValue};
use minicbor::{Decode, Encode};
use s3s::dto::{CORSConfiguration, CORSRule};
use s3s::{S3Error, S3ErrorCode, S3Result};

const VERSION: u8 = 1;
/// The maximum number of rules. This and the following limits match S3.
const MAX_RULES: usize = 100;
const MAX_ID_LEN: usize = 255;
const MAX_ENCODED_SIZE: usize = 64 << 10;
const METHODS: [&str; 5] = ["GET", "PUT", "POST", "DELETE", "HEAD"];
/// The `Vary` header of a CORS response.
const VARY_VALUE: &str = "Origin, Access-Control-Request-Headers, Access-Control-Request-Method";

/// The CORS rules of a bucket. The first matching rule applies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CorsRules(Vec<CorsRule>);

#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
struct CorsRule {
    #[n(0)]
    id: Option<String>,
    /// The allowed origins, each with at most one `*`.
    #[n(1)]
    origins: Vec<String>,
    #[n(2)]
    methods: Vec<String>,
    /// The allowed request headers, each with at most one `*`. Case is ignored.
    #[n(3)]
    headers: Vec<String>,
    #[n(4)]
    expose: Vec<String>,
    /// The time in seconds for which a browser may cache the preflight response.
    #[n(5)]
    max_age: Option<u32>,
}

impl CorsRules {
    pub(crate) fn from_dto(configuration: CORSConfiguration) -> S3Result<Self> {
        let rules = configuration.cors_rules;
        if rules.is_empty() || rules.len() > MAX_RULES {
            return Err(S3Error::new(S3ErrorCode::MalformedXML));
        }
        rules.into_iter().map(CorsRule::from_dto).collect::<S3Result<_>>().map(Self)
    }

    /// Returns rules that allow every request from every origin, without credentials.
    pub(crate) fn open() -> Self {
        let any = || vec!["*".to_owned()];
        let methods = METHODS.map(str::to_owned).into();
        Self(vec![CorsRule { id: None, origins: any(), methods, headers: any(), expose: any(), max_age: None }])
    }

    pub(crate) fn to_dto(&self) -> Vec<CORSRule> {
        self.0.iter().map(CorsRule::to_dto).collect()
    }

    pub(crate) fn encode(&self) -> S3Result<Vec<u8>> {
        let mut bytes = vec![VERSION];
        minicbor::encode(&self.0, &mut bytes).expect("writing to memory does not fail");
        if bytes.len() > MAX_ENCODED_SIZE {
            return Err(invalid("the rules are longer than 64 KiB".to_owned()));
        }
        Ok(bytes)
    }

    /// Decodes stored rules. Returns `None` if they are corrupt or have a newer version.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        match bytes.split_first() {
            Some((&VERSION, body)) => minicbor::decode(body).ok().map(Self),
            Some(_) | None => None,
        }
    }

    /// Returns the CORS headers of a response, or `None` if no rule matches. `headers` are those listed in a preflight
    /// request, and empty for other requests.
    pub(crate) fn response_headers(&self, origin: &str, method: &str, headers: &[String]) -> Option<HeaderMap> {
        self.0.iter().find_map(|rule| rule.response_headers(origin, method, headers))
    }
}

impl CorsRule {
    fn from_dto(rule: CORSRule) -> S3Result<Self> {
        let CORSRule { allowed_headers, allowed_methods, allowed_origins, expose_headers, id, max_age_seconds } = rule;
        let headers = allowed_headers.unwrap_or_default();
        let expose = expose_headers.unwrap_or_default();
        if allowed_methods.is_empty()
            || allowed_origins.is_empty()
            || id.as_ref().is_some_and(|id| id.len() > MAX_ID_LEN)
        {
            return Err(S3Error::new(S3ErrorCode::MalformedXML));
        }
        if let Some(method) = allowed_methods.iter().find(|method| !METHODS.contains(&method.as_str())) {
            let message = format!("Found unsupported HTTP method in CORS config. Unsupported method is {method}");
            return Err(invalid(message));
        }
        for (element, patterns) in [("AllowedOrigin", &allowed_origins), ("AllowedHeader", &headers)] {
            if let Some(pattern) = patterns.iter().find(|pattern| pattern.matches('*').count() > 1) {
                return Err(invalid(format!("{element} \"{pattern}\" can not have more than one wildcard.")));
            }
        }
        if let Some(header) = expose.iter().find(|header| header.parse::<HeaderName>().is_err() || header.contains('*'))
        {
            return Err(invalid(format!("ExposeHeader \"{header}\" is not a header name; wildcards are not allowed.")));
        }
        let max_age = max_age_seconds.map(u32::try_from).transpose();
        let max_age = max_age.map_err(|_| S3Error::new(S3ErrorCode::MalformedXML))?;
        Ok(Self { id, origins: allowed_origins, methods: allowed_methods, headers, expose, max_age })
    }

    fn to_dto(&self) -> CORSRule {
        let non_empty = |list: &Vec<String>| (!list.is_empty()).then(|| list.clone());
        CORSRule {
            allowed_headers: non_empty(&self.headers),
            allowed_methods: self.methods.clone(),
            allowed_origins: self.origins.clone(),
            expose_headers: non_empty(&self.expose),
            id: self.id.clone(),
            max_age_seconds: self.max_age.and_then(|age| i32::try_from(age).ok()),
        }
    }

    fn response_headers(&self, origin: &str, method: &str, headers: &[String]) -> Option<HeaderMap> {
        let origin_pattern = self.origins.iter().find(|origin_pattern| matches_wildcard(origin_pattern, origin))?;
        let allows_header = |header: &String| {
            self.headers
                .iter()
                .any(|pattern| matches_wildcard(&pattern.to_ascii_lowercase(), &header.to_ascii_lowercase()))
        };
        if !self.methods.iter().any(|name| name == method) || !headers.iter().all(allows_header) {
            return None;
        }
        let allows_any_origin = origin_pattern == "*";
        let mut response = HeaderMap::new();
        let mut set = |name: HeaderName, value: &str| {
            // Omit invalid header values, such as an origin with a line break.
            if let Ok(value) = HeaderValue::from_bytes(value.as_bytes()) {
                response.insert(name, value);
            }
        };
        set(ACCESS_CONTROL_ALLOW_ORIGIN, if allows_any_origin { "*" } else { origin });
        set(ACCESS_CONTROL_ALLOW_METHODS, &self.methods.join(", "));
        if !headers.is_empty() {
            set(ACCESS_CONTROL_ALLOW_HEADERS, &headers.join(", ").to_ascii_lowercase());
        }
        if !self.expose.is_empty() {
            set(ACCESS_CONTROL_EXPOSE_HEADERS, &self.expose.join(", "));
        }
        if let Some(age) = self.max_age {
            set(ACCESS_CONTROL_MAX_AGE, &age.to_string());
        }
        if !allows_any_origin {
            set(ACCESS_CONTROL_ALLOW_CREDENTIALS, "true");
        }
        set(VARY, VARY_VALUE);
        Some(response)
    }
}

/// Returns whether `text` matches `pattern`, which has at most one `*`.
fn matches_wildcard(pattern: &str, text: &str) -> bool {
    match pattern.split_once('*') {
        None => pattern == text,
        Some((head, tail)) => text.len() >= head.len() + tail.len() && text.starts_with(head) && text.ends_with(tail),
    }
}

fn invalid(message: String) -> S3Error {
    S3Error::with_message(S3ErrorCode::InvalidRequest, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(texts: &[&str]) -> Vec<String> {
        texts.iter().map(|text| (*text).to_owned()).collect()
    }

    fn rule(origins: &[&str], methods: &[&str], headers: &[&str]) -> CORSRule {
        CORSRule {
            allowed_headers: (!headers.is_empty()).then(|| list(headers)),
            allowed_methods: list(methods),
            allowed_origins: list(origins),
            expose_headers: None,
            id: None,
            max_age_seconds: None,
        }
    }

    fn rules(rules: Vec<CORSRule>) -> S3Result<CorsRules> {
        CorsRules::from_dto(CORSConfiguration { cors_rules: rules })
    }

    fn header_value(response: &HeaderMap, name: &str) -> Option<String> {
        response.get(name).map(|value| value.to_str().expect("valid").to_owned())
    }

    #[test]
    fn first_matching_rule_applies() {
        let put_rule = CORSRule {
            expose_headers: Some(list(&["ETag", "x-amz-request-id"])),
            max_age_seconds: Some(600),
            ..rule(&["https://*.example.com"], &["PUT", "GET"], &["x-amz-*", "Content-Type"])
        };
        let rules = rules(vec![put_rule, rule(&["*"], &["GET"], &[])]).expect("valid");
        for (origin, method, headers, expected_origin) in [
            ("https://a.example.com", "PUT", &[][..], Some("https://a.example.com")),
            ("https://a.example.com", "PUT", &["X-Amz-Date", "content-type"], Some("https://a.example.com")),
            ("https://a.example.com", "PUT", &["x-amz-date", "x-other"], None),
            ("https://.example.com", "PUT", &[], Some("https://.example.com")),
            ("https://example.com", "PUT", &[], None),
            ("HTTPS://A.example.com", "PUT", &[], None),
            ("https://a.example.com", "DELETE", &[], None),
            ("https://other.org", "GET", &[], Some("*")),
            ("https://other.org", "GET", &["x-amz-date"], None),
            ("https://other.org", "get", &[], None),
        ] {
            let response = rules.response_headers(origin, method, &list(headers));
            let actual_origin =
                response.as_ref().and_then(|response| header_value(response, "access-control-allow-origin"));
            assert_eq!(actual_origin.as_deref(), expected_origin, "{origin} {method} {headers:?}");
        }
        let response =
            rules.response_headers("https://a.example.com", "PUT", &list(&["X-Amz-Date"])).expect("a rule matches");
        for (name, value) in [
            ("access-control-allow-methods", Some("PUT, GET")),
            ("access-control-allow-headers", Some("x-amz-date")),
            ("access-control-expose-headers", Some("ETag, x-amz-request-id")),
            ("access-control-max-age", Some("600")),
            ("access-control-allow-credentials", Some("true")),
            ("vary", Some(VARY_VALUE)),
        ] {
            assert_eq!(header_value(&response, name).as_deref(), value, "{name}");
        }
        let wildcard_response = rules.response_headers("https://other.org", "GET", &[]).expect("a rule matches");
        assert_eq!(
            header_value(&wildcard_response, "access-control-allow-credentials"),
            None,
            "no credentials for a wildcard origin"
        );
    }

    #[test]
    fn wildcard_prefix_and_suffix_cannot_overlap() {
        assert!(matches_wildcard("http://a*a", "http://aa") && !matches_wildcard("http://a*a", "http://a"));
        assert!(matches_wildcard("*", "") && matches_wildcard("x*", "x") && !matches_wildcard("x", "xy"));
    }

    #[test]
    fn invalid_rules_are_rejected_and_encoding_is_stable() {
        let invalid_rules = [
            vec![],
            vec![rule(&[], &["GET"], &[])],
            vec![rule(&["*"], &[], &[])],
            vec![rule(&["*"], &["PATCH"], &[])],
            vec![rule(&["https://*.*"], &["GET"], &[])],
            vec![rule(&["*"], &["GET"], &["x-*-*"])],
            vec![CORSRule { expose_headers: Some(list(&["x-*"])), ..rule(&["*"], &["GET"], &[]) }],
            vec![CORSRule { expose_headers: Some(list(&["a\nb"])), ..rule(&["*"], &["GET"], &[]) }],
            vec![CORSRule { max_age_seconds: Some(-1), ..rule(&["*"], &["GET"], &[]) }],
            vec![CORSRule { id: Some("i".repeat(256)), ..rule(&["*"], &["GET"], &[]) }],
            vec![rule(&["*"], &["GET"], &[]); 101],
        ];
        for invalid_rules in invalid_rules {
            assert!(rules(invalid_rules.clone()).is_err(), "{invalid_rules:?}");
        }
        let oversized_rules =
            rules(vec![rule(&[&"o".repeat(70_000)], &["GET"], &[])]).expect("only the encoded size is too large");
        assert!(oversized_rules.encode().is_err());
        let valid_rules =
            rules(vec![CORSRule { id: Some("i".to_owned()), ..rule(&["*"], &["GET"], &["h"]) }]).expect("valid");
        let bytes = valid_rules.encode().expect("within the size limit");
        assert_eq!(hex::encode(&bytes), "018185616981612a816347455481616880");
        assert_eq!(CorsRules::decode(&bytes), Some(valid_rules));
        assert_eq!(
            [CorsRules::decode(b""), CorsRules::decode(b"\x02\x80"), CorsRules::decode(b"\x01rubbish")],
            [None, None, None]
        );
    }
}
