//! The integrity and privacy of DIGEST-MD5 (RFC 2831, sections 2.3 and 2.4).
//!
//! A token is the message, ten bytes of its MAC, the message type and a sequence number. Privacy pads the message, and encrypts
//! through the MAC with two-key 3DES in CBC mode, chained across tokens.

use cbc::cipher::{BlockModeDecrypt as _, BlockModeEncrypt as _, KeyIvInit};
use des::TdesEde2;
use hmac::{Hmac, KeyInit, Mac as _};
use md5::{Digest as _, Md5};
use subtle::ConstantTimeEq as _;

use crate::protocol::exception::{ExceptionClass, Result};
use crate::protocol::layer::{SaslChannel, Transform};

const BLOCK: usize = 8;
const MAC_LENGTH: usize = 10;
const TRAILER_LENGTH: usize = 6;
/// The bytes after which a key of 3DES should be replaced, because its blocks of 64 bits begin to collide.
const CIPHER_LIMIT: u64 = 256 << 20;
const TO_SERVER: &str = "client-to-server";
const TO_CLIENT: &str = "server-to-client";

/// H(A1) of the RFC.
pub(crate) type SessionKey = [u8; 16];

/// Returns the server's end of a channel.
pub(crate) fn new(key: &SessionKey, is_private: bool) -> SaslChannel {
    SaslChannel {
        wrap: Box::new(Direction::<Encryptor>::new(key, TO_CLIENT, is_private)),
        unwrap: Box::new(Direction::<Decryptor>::new(key, TO_SERVER, is_private)),
    }
}

/// Returns the sending half of a client, for the fuzzer.
pub(crate) fn client_wrap(key: &SessionKey, is_private: bool) -> Box<dyn Transform> {
    Box::new(Direction::<Encryptor>::new(key, TO_SERVER, is_private))
}

type Encryptor = cbc::Encryptor<TdesEde2>;
type Decryptor = cbc::Decryptor<TdesEde2>;

/// The keys and the position of one direction.
struct Direction<C> {
    mac: Hmac<Md5>,
    cipher: Option<C>,
    sequence: u32,
    encrypted_bytes: u64,
}

impl<C: KeyIvInit> Direction<C> {
    fn new(key: &SessionKey, direction: &str, is_private: bool) -> Self {
        let derive = |label: String| Md5::new_with_prefix(key).chain_update(label).finalize();
        let signing = derive(format!("Digest session key to {direction} signing key magic constant"));
        let sealing = derive(format!("Digest H(A1) to {direction} sealing key magic constant"));
        let des_keys = [des_key(&sealing[..7]), des_key(&sealing[7..14])].concat();
        Self {
            mac: <Hmac<Md5> as KeyInit>::new_from_slice(&signing).expect("HMAC takes keys of any length"),
            cipher: is_private
                .then(|| C::new_from_slices(&des_keys, &sealing[BLOCK..]).expect("the lengths are those of 3DES")),
            sequence: 0,
            encrypted_bytes: 0,
        }
    }

    /// Returns the MAC and the trailer of the next message.
    fn sign_next(&mut self, message: &[u8]) -> Result<([u8; MAC_LENGTH], [u8; TRAILER_LENGTH])> {
        let number @ [a, b, c, d] = self.sequence.to_be_bytes();
        let exhausted = || ExceptionClass::Sasl.with("the connection has used all its sequence numbers");
        self.sequence = self.sequence.checked_add(1).ok_or_else(exhausted)?;
        let mac = self.mac.clone().chain_update(number).chain_update(message).finalize().into_bytes();
        Ok((*mac.first_chunk().expect("MD5 has 16 bytes"), [0, 1, a, b, c, d]))
    }
}

/// Spreads 56 bits over eight bytes. DES ignores the lowest bit of each.
fn des_key(bits: &[u8]) -> [u8; BLOCK] {
    let bits = bits.iter().fold(0_u64, |all, byte| all << 8 | u64::from(*byte));
    std::array::from_fn(|index| ((bits >> (49 - 7 * index)) << 1) as u8)
}

impl Transform for Direction<Encryptor> {
    fn apply(&mut self, message: &[u8]) -> Result<Vec<u8>> {
        let (mac, trailer) = self.sign_next(message)?;
        let padding = if self.cipher.is_some() { BLOCK - (message.len() + MAC_LENGTH) % BLOCK } else { 0 };
        let mut token = [message, &[padding as u8; BLOCK][..padding], &mac, &trailer].concat();
        if let Some(cipher) = &mut self.cipher {
            let sealed = token.len() - TRAILER_LENGTH;
            token[..sealed].as_chunks_mut::<BLOCK>().0.iter_mut().for_each(|block| cipher.encrypt_block(block.into()));
            self.encrypted_bytes += sealed as u64;
        }
        Ok(token)
    }

    fn needs_new_key(&self) -> bool {
        self.encrypted_bytes >= CIPHER_LIMIT
    }
}

impl Transform for Direction<Decryptor> {
    /// All failures have the same error, and wrong padding does not skip the MAC.
    fn apply(&mut self, token: &[u8]) -> Result<Vec<u8>> {
        let invalid = || ExceptionClass::Sasl.with("a protected message was altered, repeated or lost");
        let (sealed, trailer) = token.split_last_chunk::<TRAILER_LENGTH>().ok_or_else(invalid)?;
        let mut message = sealed.to_vec();
        if let Some(cipher) = &mut self.cipher {
            let (blocks, []) = message.as_chunks_mut::<BLOCK>() else { return Err(invalid()) };
            blocks.iter_mut().for_each(|block| cipher.decrypt_block(block.into()));
            self.encrypted_bytes += sealed.len() as u64;
        }
        let mac = message.split_off(message.len().checked_sub(MAC_LENGTH).ok_or_else(invalid)?);
        let is_padded = self.cipher.is_none() || remove_padding(&mut message);
        let (expected_mac, expected_trailer) = self.sign_next(&message)?;
        let is_signed = bool::from(expected_mac.ct_eq(&mac));
        if is_padded & is_signed & (*trailer == expected_trailer) { Ok(message) } else { Err(invalid()) }
    }

    fn needs_new_key(&self) -> bool {
        self.encrypted_bytes >= CIPHER_LIMIT
    }
}

/// Removes one to eight bytes that each hold their count, and returns whether they were there.
fn remove_padding(message: &mut Vec<u8>) -> bool {
    let count = message.last().copied().unwrap_or(0);
    let padding = message.split_off(message.len().saturating_sub(usize::from(count).min(BLOCK)));
    count > 0 && padding.len() == usize::from(count) && padding.iter().all(|byte| *byte == count)
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: SessionKey = [7; 16];

    fn client_tokens(is_private: bool, messages: &[&[u8]]) -> Vec<Vec<u8>> {
        let mut client = client_wrap(&KEY, is_private);
        messages.iter().map(|message| client.apply(message).expect("wrapped")).collect()
    }

    #[test]
    fn messages_of_every_length_arrive_in_order() {
        let messages: Vec<&[u8]> = (0..=17).map(|length| &b"a message of eighteen"[..length]).collect();
        for is_private in [false, true] {
            let mut server = new(&KEY, is_private).unwrap;
            for (token, message) in client_tokens(is_private, &messages).iter().zip(&messages) {
                assert_eq!(server.apply(token).as_deref(), Ok(*message));
                assert!(message.len() < BLOCK || token.starts_with(message) != is_private);
            }
        }
    }

    #[test]
    fn altered_repeated_skipped_and_reflected_tokens_are_refused() {
        for is_private in [false, true] {
            let tokens = client_tokens(is_private, &[b"first", b"second"]);
            let server = || new(&KEY, is_private);
            for index in 0..tokens[0].len() {
                let mut altered = tokens[0].clone();
                altered[index] ^= 1;
                assert!(server().unwrap.apply(&altered).is_err(), "byte {index}");
                assert!(server().unwrap.apply(&tokens[0][..index]).is_err(), "{index} bytes");
            }
            assert!(server().unwrap.apply(&tokens[1]).is_err());
            let mut channel = server();
            assert!(channel.unwrap.apply(&tokens[0]).is_ok() && channel.unwrap.apply(&tokens[0]).is_err());
            assert!(server().unwrap.apply(&channel.wrap.apply(b"first").expect("wrapped")).is_err());
        }
    }

    #[test]
    fn key_and_sequence_numbers_run_out() {
        let fresh = Direction::<Encryptor>::new(&KEY, TO_CLIENT, true);
        let mut direction = Direction { encrypted_bytes: CIPHER_LIMIT - 1, sequence: u32::MAX - 1, ..fresh };
        assert!(!direction.needs_new_key());
        assert!(direction.apply(b"last").is_ok() && direction.needs_new_key());
        assert!(direction.apply(b"one more").is_err());
    }
}
