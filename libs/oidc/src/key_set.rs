//! Parses the public keys of a provider (RFC 7517).

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::jwk::{AlgorithmParameters, EllipticCurve, Jwk, KeyAlgorithm, KeyOperations, PublicKeyUse};
use jsonwebtoken::{Algorithm, DecodingKey};
use serde::Deserialize;
use serde_json::Value;

/// The maximum number of usable keys. A token without a key id may be checked against all of them.
pub(crate) const MAX_KEYS: usize = 100;

/// The keys of a provider that can verify tokens.
#[derive(Debug, Default)]
pub(crate) struct KeySet {
    keys: Vec<PublicKey>,
}

#[derive(Debug)]
struct PublicKey {
    id: Option<String>,
    algorithms: Vec<Algorithm>,
    key: DecodingKey,
}

#[derive(Deserialize)]
struct Document {
    keys: Vec<Value>,
}

impl KeySet {
    /// Parses a key set. Keys of other types and for other uses are skipped, because providers list them too.
    pub(crate) fn parse(bytes: &[u8]) -> Result<Self, String> {
        let text = types::text::decode(bytes).unwrap_or_default();
        // The error of the parser could quote a file that was configured by mistake.
        let document: Document =
            serde_json::from_str(&text).map_err(|_| "not a key set: expected JSON with a list \"keys\"")?;
        let keys: Vec<_> = document.keys.into_iter().filter_map(PublicKey::parse).collect();
        if keys.len() > MAX_KEYS {
            return Err(format!("the key set has {} keys; the limit is {MAX_KEYS}", keys.len()));
        }
        Ok(Self { keys })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    pub(crate) fn contains(&self, id: &str) -> bool {
        self.keys.iter().any(|key| key.id.as_deref() == Some(id))
    }

    /// Returns the keys that may have signed a token with this key id and algorithm.
    pub(crate) fn candidates(&self, id: Option<&str>, algorithm: Algorithm) -> impl Iterator<Item = &DecodingKey> {
        let keys = self.keys.iter().filter(move |key| id.is_none() || key.id.as_deref() == id);
        keys.filter(move |key| key.algorithms.contains(&algorithm)).map(|key| &key.key)
    }
}

impl PublicKey {
    fn parse(value: Value) -> Option<Self> {
        let Jwk { common, algorithm: parameters } = serde_json::from_value(value).ok()?;
        if common.public_key_use.is_some_and(|usage| usage != PublicKeyUse::Signature)
            || common.key_operations.is_some_and(|operations| !operations.contains(&KeyOperations::Verify))
        {
            return None;
        }
        let (key, mut algorithms) = match parameters {
            AlgorithmParameters::RSA(rsa) => {
                let modulus = decode_integer(&rsa.n).filter(|modulus| (256..=1024).contains(&modulus.len()))?;
                let key = DecodingKey::from_rsa_raw_components(&modulus, &decode_integer(&rsa.e)?);
                (key, vec![Algorithm::RS256, Algorithm::PS256])
            }
            AlgorithmParameters::EllipticCurve(point) if point.curve == EllipticCurve::P256 => {
                (DecodingKey::from_ec_components(&point.x, &point.y).ok()?, vec![Algorithm::ES256])
            }
            _ => return None,
        };
        if let Some(declared) = common.key_algorithm {
            algorithms.retain(|algorithm| KeyAlgorithm::from(*algorithm) == declared);
        }
        (!algorithms.is_empty()).then_some(Self { id: common.key_id, algorithms, key })
    }
}

/// Decodes a big-endian integer. Some providers add padding or a leading zero, which `ring` rejects.
fn decode_integer(text: &str) -> Option<Vec<u8>> {
    let bytes = URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()?;
    Some(bytes.into_iter().skip_while(|byte| *byte == 0).collect())
}
