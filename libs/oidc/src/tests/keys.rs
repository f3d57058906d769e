//! Tests of how keys are loaded: rotation, outages, files and TLS.

use std::fs;
use std::time::{Duration, SystemTime};

use futures::future::join_all;
use http_client::MAX_DOCUMENT;
use rustls::ServerConfig;
use rustls::pki_types::PrivatePkcs8KeyDer;
use serde_json::{Value, json};

use super::issuer::{DISCOVERY, Issuer, reply};
use super::signer::{Signer, encode};
use super::{assert_contains, merged, provider_settings};
use crate::key_set::{KeySet, MAX_KEYS};
use crate::{Providers, VerifyError};

async fn verify(providers: &Providers, issuer: &Issuer, signer: &Signer) -> Result<(), VerifyError> {
    providers.verify(&signer.sign(&issuer.claims(&json!({}))), None, SystemTime::now()).await.map(drop)
}

async fn refresh_error(providers: &Providers) -> String {
    providers.refresh_keys().await;
    providers.health().remove(0).error.expect("the refresh fails")
}

fn parse(keys: &[Value]) -> Result<KeySet, String> {
    KeySet::parse(json!({ "keys": keys }).to_string().as_bytes())
}

#[tokio::test]
async fn unknown_keys_cause_one_request_a_minute() {
    let issuer = Issuer::start(None).await;
    let [first, second, third] = ["k1", "k2", "k3"].map(|id| Signer::new(id, "ES256"));
    let providers = issuer.providers(&json!({}));
    issuer.publish(&[first.jwk()]);
    providers.refresh_keys().await;
    assert_eq!(verify(&providers, &issuer, &first).await, Ok(()));
    assert_eq!(issuer.requests("/keys").len(), 1, "a known key causes no request");

    issuer.publish(&[first.jwk(), second.jwk()]);
    let results = join_all((0..10).map(|_| verify(&providers, &issuer, &second))).await;
    assert_eq!(results, vec![Ok(()); 10]);
    issuer.publish(&[third.jwk()]);
    assert!(matches!(verify(&providers, &issuer, &third).await, Err(VerifyError::Invalid(_))));
    assert_eq!(issuer.requests("/keys").len(), 2);

    providers.providers[0].keys.age(Duration::from_secs(60)).await;
    assert_eq!(verify(&providers, &issuer, &third).await, Ok(()));
    assert!(matches!(verify(&providers, &issuer, &first).await, Err(VerifyError::Invalid(_))), "the key is withdrawn");
}

#[tokio::test]
async fn last_keys_serve_during_an_outage() {
    let issuer = Issuer::start(None).await;
    let signer = Signer::new("k1", "ES256");
    let providers = issuer.providers(&json!({}));
    issuer.publish(&[signer.jwk()]);
    providers.refresh_keys().await;
    let mut redirect = reply(302, &json!({}));
    redirect.headers_mut().insert("location", "/elsewhere".parse().expect("the header is valid"));
    for (response, cause) in [
        (reply(503, &json!({})), "HTTP status 503"),
        (reply(404, &json!({ "keys": [] })), "HTTP status 404"),
        (redirect, "redirects are not followed"),
        (reply(200, &json!("<html>")), "not a key set"),
        (reply(200, &json!({ "keys": [], "padding": "x".repeat(MAX_DOCUMENT) })), "exceeds"),
    ] {
        issuer.script("/keys", [response]);
        assert_contains(&refresh_error(&providers).await, cause);
        assert!(providers.health()[0].has_keys);
        assert_eq!(verify(&providers, &issuer, &signer).await, Ok(()));
    }
    let unknown = verify(&providers, &issuer, &Signer::new("k2", "ES256")).await;
    assert!(matches!(unknown, Err(VerifyError::Unavailable(_))), "{unknown:?}");
    assert!(issuer.requests("/elsewhere").is_empty());
    issuer.publish(&[]);
    assert_contains(&refresh_error(&providers).await, "no key for");
    assert!(verify(&providers, &issuer, &signer).await.is_err(), "an empty set withdraws all keys");
}

#[tokio::test]
async fn provider_that_starts_late_is_used_within_seconds() {
    let issuer = Issuer::start(None).await;
    let signer = Signer::new("k1", "ES256");
    let providers = issuer.providers(&json!({}));
    assert!(matches!(verify(&providers, &issuer, &signer).await, Err(VerifyError::Unavailable(_))));
    assert!(!providers.health()[0].has_keys);
    issuer.publish(&[signer.jwk()]);
    providers.providers[0].keys.age(Duration::from_secs(2)).await;
    assert_eq!(verify(&providers, &issuer, &signer).await, Ok(()));
    assert_eq!(providers.health()[0].error, None);
}

#[tokio::test]
async fn silent_provider_times_out() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let url = format!("http://{}", listener.local_addr().expect("the listener has an address"));
    let providers = Providers::new(&[provider_settings(&url, &json!({}))]).expect("the settings are valid");
    assert_contains(&refresh_error(&providers).await, "no answer within 5 s");
}

#[tokio::test]
async fn discovery_must_name_the_issuer_and_secure_endpoints() {
    let issuer = Issuer::start(None).await;
    let providers = issuer.providers(&json!({}));
    issuer.announce(&json!({ "issuer": "https://other.example\n" }));
    assert_contains(&refresh_error(&providers).await, r"the provider's issuer is https://other.example\n");
    issuer.announce(&json!({ "token_endpoint": "http://provider.invalid/token" }));
    assert_contains(&refresh_error(&providers).await, "token_endpoint must begin with https://");
    issuer.announce(&json!({ "jwks_uri": null }));
    assert_contains(&refresh_error(&providers).await, "missing field `jwks_uri`");
}

#[tokio::test]
async fn date_header_reveals_a_wrong_clock() {
    let issuer = Issuer::start(None).await;
    let providers = issuer.providers(&json!({}));
    let date = httpdate::fmt_http_date(SystemTime::now() - Duration::from_secs(3600));
    let mut response = reply(200, &json!({ "keys": [] }));
    response.headers_mut().insert("date", date.parse().expect("the header is valid"));
    issuer.script("/keys", [response.clone()]);
    providers.refresh_keys().await;
    let offset = providers.health()[0].clock_offset_seconds.expect("the offset is known");
    assert!((-3660..=-3600).contains(&offset), "{offset}");
    response.headers_mut().insert("age", 3600.into());
    issuer.script("/keys", [response]);
    providers.refresh_keys().await;
    assert_eq!(providers.health()[0].clock_offset_seconds, None, "the response comes from a cache");
}

#[tokio::test]
async fn key_file_replaces_discovery_and_is_reread() {
    let issuer = Issuer::start(None).await;
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path().join("jwks.json");
    let providers = issuer.providers(&json!({ "jwks_file": path }));
    assert_contains(&refresh_error(&providers).await, "jwks.json: No such file");
    for signer in [Signer::new("k1", "RS256"), Signer::new("k2", "ES256")] {
        fs::write(&path, format!("\u{feff}{}\r\n", json!({ "keys": [signer.jwk()] }))).expect("the file is written");
        providers.refresh_keys().await;
        assert_eq!(verify(&providers, &issuer, &signer).await, Ok(()));
    }
    fs::write(&path, vec![b' '; MAX_DOCUMENT + 1]).expect("the file is written");
    assert_contains(&refresh_error(&providers).await, "the file exceeds");
    assert!(issuer.requests(DISCOVERY).is_empty());
}

#[tokio::test]
async fn certificate_must_come_from_the_configured_authority() {
    let identity = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("a new certificate");
    let key = PrivatePkcs8KeyDer::from(identity.signing_key.serialize_der());
    let config = ServerConfig::builder_with_provider(tls_trust::crypto_provider())
        .with_safe_default_protocol_versions()
        .expect("the versions are supported")
        .with_no_client_auth()
        .with_single_cert(vec![identity.cert.der().clone()], key.into());
    let issuer = Issuer::start(Some(config.expect("the certificate is valid"))).await;
    let signer = Signer::new("k1", "ES256");
    issuer.publish(&[signer.jwk()]);
    assert_contains(&refresh_error(&issuer.providers(&json!({}))).await, "set ca_file");

    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path().join("ca.pem");
    let pem = format!("\u{feff}{}{}", identity.cert.pem(), identity.signing_key.serialize_pem());
    fs::write(&path, pem.replace('\n', "\r\n")).expect("the file is written");
    let providers = issuer.providers(&json!({ "ca_file": path }));
    assert_eq!(verify(&providers, &issuer, &signer).await, Ok(()));
    assert_eq!(providers.endpoints()[0].ca_pem, Some(identity.cert.pem()), "clients must not get the private key");

    let plain = Issuer::start(None).await;
    issuer.announce(&json!({ "jwks_uri": format!("{}/keys", plain.url) }));
    assert_contains(&refresh_error(&providers).await, "jwks_uri must begin with https://");
    fs::write(&path, "rubbish").expect("the file is written");
    let error = Providers::new(&[provider_settings(&issuer.url, &json!({ "ca_file": path }))]);
    assert_contains(&error.expect_err("the file is not PEM"), "ca.pem: expected certificates in PEM");
}

#[test]
fn unusable_keys_are_skipped() {
    let rsa = Signer::new("k1", "RS256").jwk();
    for key in [
        merged(rsa.clone(), &json!({ "use": "enc" })),
        merged(rsa.clone(), &json!({ "key_ops": ["encrypt"] })),
        merged(rsa.clone(), &json!({ "alg": "RSA-OAEP" })),
        merged(rsa.clone(), &json!({ "n": encode([0xff; 128]) })),
        merged(rsa.clone(), &json!({ "e": "*" })),
        merged(Signer::new("k1", "ES256").jwk(), &json!({ "crv": "P-384" })),
        json!({ "kid": "k1", "kty": "oct", "k": "c2VjcmV0" }),
        json!(7),
    ] {
        let keys = parse(&[key.clone(), merged(rsa.clone(), &json!({ "kid": "k2" }))]).expect("the set is valid");
        assert!(!keys.contains("k1") && keys.contains("k2"), "{key}");
    }
    assert!(parse(&vec![rsa.clone(); MAX_KEYS]).is_ok());
    assert_contains(&parse(&vec![rsa; MAX_KEYS + 1]).expect_err("the set is too large"), "the limit is 100");
}

#[tokio::test]
async fn key_id_and_algorithm_of_a_key_are_optional() {
    let issuer = Issuer::start(None).await;
    let signer = Signer::new("k1", "PS256");
    let anonymous = json!({ "kid": null, "alg": null, "use": null });
    issuer.publish(&[Signer::new("k0", "ES256").jwk(), merged(signer.jwk(), &anonymous)]);
    let token = signer.sign_with_header(&json!({ "kid": null }), &issuer.claims(&json!({})));
    assert!(issuer.providers(&json!({})).verify(&token, None, SystemTime::now()).await.is_ok());
}
