use tls::{KeyPair, NodeAddress, PublicKey};

pub(crate) fn key_pair(input: &[u8]) -> bool {
    let Some(pair) = str::from_utf8(input).ok().and_then(|text| text.parse::<KeyPair>().ok()) else { return false };
    assert_eq!(pair.to_base64().parse::<KeyPair>().as_ref(), Ok(&pair));
    assert_eq!(pair.to_pem().parse::<KeyPair>().as_ref(), Ok(&pair));
    true
}

pub(crate) fn public_key(input: &[u8]) -> bool {
    let Some(key) = str::from_utf8(input).ok().and_then(|text| text.parse::<PublicKey>().ok()) else { return false };
    assert_eq!(key.to_string().parse(), Ok(key));
    true
}

pub(crate) fn node_address(input: &[u8]) -> bool {
    let Some(address) = str::from_utf8(input).ok().and_then(|text| text.parse::<NodeAddress>().ok()) else {
        return false;
    };
    assert_eq!(address.to_string().parse(), Ok(address));
    true
}
