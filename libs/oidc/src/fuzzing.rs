//! Fuzzing targets for the parsers of this crate. Each returns whether the input is accepted.

use std::sync::LazyLock;
use std::time::{Duration, UNIX_EPOCH};

use jsonwebtoken::Algorithm;
use regex_lite::Regex;
use serde_json::json;

use crate::claims::{Claims, TokenGroups};
use crate::discovery::Discovery;
use crate::key_set::KeySet;
use crate::settings::ProviderSettings;
use crate::token::UnverifiedToken;

const ISSUER: &str = "https://issuer.example";

/// The public key with which the seeds of [`token`] are signed.
static KEYS: LazyLock<KeySet> = LazyLock::new(|| {
    let x = "soiqShA1F4t5pZohUMOyZSiZwtRtz6UxzP_M7069fUM";
    let y = "6qm7hPiM8dJ18jCEEeNaM5Oam2nGZq0QZcseoLdcHsI";
    let keys = json!({ "keys": [{ "kty": "EC", "crv": "P-256", "kid": "k", "x": x, "y": y }] });
    KeySet::parse(keys.to_string().as_bytes()).expect("the key set is valid")
});

static PROVIDER: LazyLock<(ProviderSettings, Option<Regex>)> = LazyLock::new(|| {
    let settings = json!({
        "name": "corp",
        "issuer": ISSUER,
        "client_id": "ashlar",
        "user_pattern": "([^@]*)(@example\\.com)?",
        "groups_claim": "realm.groups",
        "admin_group": "admins",
        "required_claims": { "email_verified": "true" },
    });
    let settings: ProviderSettings = serde_json::from_value(settings).expect("the settings are valid");
    let pattern = settings.compile_user_pattern().expect("the pattern is valid");
    (settings, pattern)
});

/// Parses a token and verifies its signature. No mutation of the signed text may be accepted.
pub fn token(input: &[u8]) -> bool {
    let Some(token) = str::from_utf8(input).ok().and_then(|text| UnverifiedToken::parse(text).ok()) else {
        return false;
    };
    let is_valid = matches!(token.verify(&KEYS), Ok(Some(_)));
    assert!(!is_valid || token.issuer == ISSUER, "a token with another issuer has a valid signature");
    is_valid
}

/// Checks claims as if their signature were valid.
pub fn claims(input: &[u8]) -> bool {
    let Ok(claims) = serde_json::from_slice::<Claims>(input) else { return false };
    let (settings, pattern) = &*PROVIDER;
    let now = UNIX_EPOCH + Duration::from_secs(1_800_000_000);
    let is_from_future = claims.issued_ahead(now).is_some();
    let Ok(token) = claims.check(settings, pattern.as_ref(), None, now) else { return false };
    assert!(!is_from_future && token.authenticated_at <= now + Duration::from_secs(60));
    assert!(!token.subject.is_empty() && !token.subject.contains(char::is_control));
    assert!(token.user_name.is_none_or(|name| !name.is_empty() && !name.contains('@')));
    if let TokenGroups::Listed { names, is_admin } = token.groups {
        assert_eq!(is_admin, names.iter().any(|name| name == "admins"));
    }
    true
}

/// Parses a key set.
pub fn key_set(input: &[u8]) -> bool {
    let Ok(keys) = KeySet::parse(input) else { return false };
    assert_eq!(keys.candidates(None, Algorithm::HS256).count(), 0, "a public key is used as a shared secret");
    !keys.is_empty()
}

/// Parses a discovery document.
pub fn discovery(input: &[u8]) -> bool {
    let Ok(found) = Discovery::parse(input, ISSUER) else { return false };
    let urls = [Some(found.keys), found.authorization, found.device_authorization, found.token, found.revocation];
    assert!(urls.iter().flatten().all(|url| url.scheme() == "https"));
    true
}
