//! The key stream against bytes from OpenSSL, whose commands are in `docs/formats/encryption.md`.

use encryption::{DataKey, KeyPurpose, KeySecret, Salt};
use proptest::prelude::{any, prop, proptest};

fn key(purpose: KeyPurpose) -> DataKey {
    KeySecret::from_bytes(std::array::from_fn(|index| index as u8)).derive(purpose, Salt::from_bytes([7; 16]))
}

fn encrypt(purpose: KeyPurpose, offset: u64, text: &str) -> String {
    let mut encryptor = key(purpose).into_encryptor();
    let mut bytes = text.as_bytes().to_vec();
    encryptor.skip(offset);
    encryptor.encrypt(&mut bytes);
    hex::encode(bytes)
}

#[test]
fn ciphertext_matches_openssl() {
    assert_eq!(
        hex::encode(key(KeyPurpose::Block).as_bytes()),
        "a5df42df248bd670855ad79a87eb6e81f36aeca76966ecf87acfeb76ceab2a2c"
    );
    assert_eq!(
        encrypt(KeyPurpose::Block, 0, "Ashlar stores this line encrypted."),
        "9d8390171889d50cd9340f6fb73e802d7f112842495bc4844c6d4c99500109dc42ea"
    );
    assert_eq!(encrypt(KeyPurpose::Inline, 1 << 32, "properties"), "5b744d96afc889854678");
}

#[test]
fn debug_output_has_no_key() {
    let key = key(KeyPurpose::Block);
    let text = format!("{:?} {key:?} {:?}", KeySecret::from_bytes([1; 32]), key.clone().into_encryptor());
    assert_eq!(text, "KeySecret(..) DataKey(..) Encryptor { position: 0, .. }");
}

proptest! {
    #[test]
    fn pieces_decrypt_at_their_offsets(pieces in prop::collection::vec((0..40_u64, any::<Vec<u8>>()), 1..8)) {
        let mut encryptor = key(KeyPurpose::Block).into_encryptor();
        let mut offset = 0;
        for (gap, plaintext) in pieces {
            let mut bytes = plaintext.clone();
            encryptor.skip(gap);
            encryptor.encrypt(&mut bytes);
            key(KeyPurpose::Block).decrypt(offset + gap, &mut bytes);
            assert_eq!(bytes, plaintext);
            offset += gap + bytes.len() as u64;
        }
    }
}
