//! Tests without a key service. `testing/encryption` has those with Vault.

use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use encryption::{KeyId, KeySecret};
use http::StatusCode;
use types::ClusterId;

use crate::error::WrapFailure;
use crate::{EncryptionSettings, KeyBinding, MasterKeyError, MasterKeys, key_file, vault};

const KEY: &str = "e0e1e2e3e4e5e6e7e8e9eaebecedeeeff0f1f2f3f4f5f6f7f8f9fafbfcfdfeff";
const NAME: &str = "file:9aedb184b8d1dc5f";
const SECRET: [u8; 32] = [5; 32];
const BINDING: KeyBinding = KeyBinding { cluster: ClusterId::from_bytes([7; 16]), key: KeyId::new(1), version: 2 };
const OTHER_BINDINGS: [KeyBinding; 3] = [
    KeyBinding { cluster: ClusterId::from_bytes([8; 16]), ..BINDING },
    KeyBinding { key: KeyId::new(2), ..BINDING },
    KeyBinding { version: 1, ..BINDING },
];

fn open(dir: &Path, key: &str) -> MasterKeys {
    let path = dir.join("master.key");
    tls::key_file::replace_text(&path, key).expect("written");
    MasterKeys::open(&EncryptionSettings { master_key_file: Some(path), ..Default::default() }).expect("opened")
}

fn unwrap(keys: &MasterKeys, binding: &KeyBinding, wrapped: &[u8]) -> Result<[u8; 32], MasterKeyError> {
    keys.unwrap_locally(NAME, binding, wrapped).expect("a file").map(|secret| *secret.as_bytes())
}

#[test]
fn key_file_is_read_as_people_save_it() {
    let raw = hex::decode(KEY).expect("hexadecimal");
    let utf16 = format!("\u{feff}{KEY}\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let texts = [
        format!("\u{feff}{}\r\n", KEY.to_uppercase()),
        format!("{}\n{}\n", &KEY[..60], &KEY[60..]),
        format!(" {}\n\n", STANDARD.encode(&raw)),
        URL_SAFE_NO_PAD.encode(&raw),
    ];
    for content in texts.map(String::into_bytes).into_iter().chain([raw.clone(), utf16]) {
        assert_eq!(key_file::parse(&content).expect("a key").as_bytes().as_slice(), raw);
    }
    for content in ["", "\n", "password", &KEY[..32], &KEY[..43], &KEY[..62], &KEY.repeat(2)] {
        assert!(key_file::parse(content.as_bytes()).is_none(), "{content}");
    }
}

/// Checks invariant 1, with bytes from libsodium.
#[test]
fn wrapped_secret_keeps_its_format_and_binding() {
    let dir = tempfile::tempdir().expect("a directory");
    let keys = open(dir.path(), KEY);
    let sealed = "9326ab8c05c294b1783f703e77fdb48a08a26124b2112db75240f1b3b3d8b34f182a07504ba49d2785689acebd840a86";
    let wrapped = [vec![3; 24], hex::decode(sealed).expect("hexadecimal")].concat();
    assert_eq!(unwrap(&keys, &BINDING, &wrapped), Ok(SECRET));
    let plaintext = STANDARD.encode([SECRET.as_slice(), &BINDING.encode()].concat());
    assert_eq!(vault::extract_secret(&plaintext, &BINDING).expect("bound").as_bytes(), &SECRET);
    for binding in &OTHER_BINDINGS {
        assert!(matches!(unwrap(&keys, binding, &wrapped), Err(MasterKeyError::Refused { .. })));
        assert!(vault::extract_secret(&plaintext, binding).is_err());
    }
    assert!((0..wrapped.len()).all(|length| unwrap(&keys, &BINDING, &wrapped[..length]).is_err()));
}

#[tokio::test]
async fn replaced_key_file_is_reported_and_wraps_nothing() {
    let dir = tempfile::tempdir().expect("a directory");
    let keys = open(dir.path(), KEY);
    let secrets = vec![(BINDING, KeySecret::from_bytes(SECRET)); 2];
    let wrapped = keys.wrap(&secrets).await.expect("wrapped");
    assert_ne!(wrapped[0], wrapped[1]);
    assert!(keys.changed_files().await.is_empty());
    let other = open(dir.path(), &"ab".repeat(32));
    assert!(matches!(unwrap(&other, &BINDING, &wrapped[0]), Err(MasterKeyError::Missing { .. })));
    assert_eq!(unwrap(&keys, &BINDING, &wrapped[0]), Ok(SECRET));
    assert_eq!(keys.changed_files().await.len(), 1);
    assert!(keys.wrap(&secrets).await.is_err());
}

/// Checks invariants 2 and 3.
#[test]
fn only_answers_of_the_transit_engine_are_refusals() {
    let failure = |status, body: &str| {
        let outputs = vault::parse_response(StatusCode::from_u16(status).expect("a status"), body.as_bytes(), 1, "s.1");
        outputs.and_then(|mut outputs| outputs.remove(0)).expect_err(body)
    };
    let batch = |items: &str| format!(r#"{{"data": {{"batch_results": [{items}]}}}}"#);
    let denied = r#"{"errors": ["bad\n\ts.1\u001b"]}"#;
    assert_eq!(failure(403, denied), WrapFailure::Refused("HTTP status 403 Forbidden: bad TOKEN".to_owned()));
    assert!(matches!(failure(400, &batch(r#"{"plaintext": "", "error": "too old"}"#)), WrapFailure::Refused(_)));
    let long = batch(&format!(r#"{{"ciphertext": "{}"}}"#, "a".repeat(1025)));
    for (status, body) in
        [(403, "<html>"), (404, "{}"), (412, denied), (200, &batch("")), (200, &batch("{}")), (200, &long)]
    {
        assert!(matches!(failure(status, body), WrapFailure::Outage(_)), "{status} {body}");
    }
}

#[test]
fn invalid_settings_are_refused() {
    let check = |text: &str| toml::from_str::<EncryptionSettings>(text).expect(text).check();
    let vault = "[vault]\naddress = 'https://vault.invalid'\nkey = 'k'\ntoken_file = 't'\n";
    let previous = |count| format!("{vault}{}", "[[previous]]\nmaster_key_file = 'f'\n".repeat(count));
    assert_eq!(check(&previous(8)), Ok(()));
    for (text, expected) in [
        (String::new(), "exactly one"),
        (format!("master_key_file = 'f'\n{vault}"), "exactly one"),
        (format!("{vault}[[previous]]"), "exactly one"),
        (previous(9), "previous"),
        (format!("refresh_interval = '0s'\n{vault}"), "refresh_interval"),
        (vault.replace("https", "http"), "address"),
        (vault.replace("//", "//user:password@"), "address"),
        (vault.replace("'k'", "'a/b'"), "key"),
        (format!("{vault}mount = '../sys'"), "mount"),
        (format!("{vault}namespace = 'a b'"), "namespace"),
        (vault.replace("'https://vault.invalid'", "[]"), "address"),
        (vault.replace("token_file = 't'", "auth = 'approle'"), "auth_role"),
        (format!("{vault}auth = 'approle'"), "either"),
        (format!("{vault}timeout = '31s'"), "timeout"),
    ] {
        assert!(check(&text).is_err_and(|error| error.contains(expected)), "{text}");
    }
}
