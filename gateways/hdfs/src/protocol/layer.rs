//! The security layers that SASL can put between a connection and its frames, without IO.

use aes::Aes128;
use aes::cipher::{KeyIvInit as _, StreamCipher as _};
use bytes::{Buf, BufMut as _, BytesMut};

use super::exception::Result;
use super::frames;
use super::messages::{SaslMessage, SaslState};

/// The longest message in one token of a data connection. It fits the default buffer of DIGEST-MD5.
const MAX_WRAPPED_DATA: usize = 65_000;

/// One direction of a SASL mechanism. It wraps messages into tokens, or verifies and unwraps tokens, in their order on the wire.
pub(crate) trait Transform: Send + Sync {
    fn apply(&mut self, input: &[u8]) -> Result<Vec<u8>>;

    /// Returns whether the key has protected so many bytes that it should be replaced.
    fn needs_new_key(&self) -> bool {
        false
    }
}

/// Both directions of an established SASL mechanism.
pub(crate) struct SaslChannel {
    pub(crate) wrap: Box<dyn Transform>,
    pub(crate) unwrap: Box<dyn Transform>,
}

/// The protection of one direction of a connection.
pub(crate) enum SecurityLayer {
    /// Tokens in calls or replies of Hadoop RPC. They carry a byte stream, so frames may span or share them.
    WrappedRpc(Box<dyn Transform>),
    /// Tokens that are preceded by their lengths.
    WrappedData(Box<dyn Transform>),
    /// AES in counter mode, without frames or a MAC.
    Encrypted(Box<ctr::Ctr128BE<Aes128>>),
}

impl SecurityLayer {
    pub(crate) fn encrypted(key: [u8; 16], iv: [u8; 16]) -> Self {
        Self::Encrypted(Box::new(ctr::Ctr128BE::new(&key.into(), &iv.into())))
    }

    /// Moves all complete tokens from `received` to `plain`. An error must end the connection.
    pub(crate) fn decode(&mut self, received: &mut BytesMut, plain: &mut BytesMut) -> Result<()> {
        let (transform, parse): (_, fn(&mut BytesMut) -> _) = match self {
            Self::WrappedRpc(transform) => (transform, frames::wrapped_call),
            Self::WrappedData(transform) => (transform, frames::wrapped_data),
            Self::Encrypted(cipher) => {
                cipher.apply_keystream(received);
                plain.unsplit(received.split());
                return Ok(());
            }
        };
        while let Some(token) = parse(received)? {
            plain.extend_from_slice(&transform.apply(&token)?);
        }
        Ok(())
    }

    /// Returns the bytes to send for `plain`.
    pub(crate) fn encode(&mut self, mut plain: impl Buf) -> Result<Vec<u8>> {
        let mut encoded = Vec::with_capacity(plain.remaining());
        match self {
            Self::WrappedRpc(transform) => {
                let token = transform.apply(&plain.copy_to_bytes(plain.remaining()))?;
                let message = SaslMessage { state: SaslState::Wrap.into(), token: Some(token), methods: Vec::new() };
                return Ok(frames::sasl_reply(&message));
            }
            Self::WrappedData(transform) => {
                while plain.has_remaining() {
                    let token = transform.apply(&plain.copy_to_bytes(plain.remaining().min(MAX_WRAPPED_DATA)))?;
                    encoded.put_u32(token.len() as u32);
                    encoded.extend(token);
                }
            }
            Self::Encrypted(cipher) => {
                encoded.put(plain);
                cipher.apply_keystream(&mut encoded);
            }
        }
        Ok(encoded)
    }

    pub(crate) fn needs_new_key(&self) -> bool {
        match self {
            Self::WrappedRpc(transform) | Self::WrappedData(transform) => transform.needs_new_key(),
            Self::Encrypted(_) => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;
    use crate::protocol::exception::ExceptionClass;
    use crate::protocol::messages::CallHeader;

    struct Inversion;

    impl Transform for Inversion {
        fn apply(&mut self, input: &[u8]) -> Result<Vec<u8>> {
            Ok(input.iter().map(|byte| !byte).collect())
        }
    }

    fn decode_in_pieces(layer: &mut SecurityLayer, wire: &[u8]) -> Result<BytesMut> {
        let mut received = BytesMut::new();
        let mut plain = BytesMut::new();
        for piece in wire.chunks(7) {
            received.extend_from_slice(piece);
            layer.decode(&mut received, &mut plain)?;
        }
        Ok(plain)
    }

    fn call(call: i32, state: SaslState, token: &[u8]) -> Vec<u8> {
        let header = CallHeader { call, client: Vec::new() }.encode_length_delimited_to_vec();
        let message = SaslMessage { state: state.into(), token: Some(token.to_vec()), methods: Vec::new() };
        let body = [header, message.encode_length_delimited_to_vec()].concat();
        [(body.len() as u32).to_be_bytes().to_vec(), body].concat()
    }

    #[test]
    fn data_is_decoded_from_any_pieces() {
        let content: Vec<u8> = (0..MAX_WRAPPED_DATA + 1).map(|index| index as u8).collect();
        let layers: [fn() -> SecurityLayer; 2] =
            [|| SecurityLayer::WrappedData(Box::new(Inversion)), || SecurityLayer::encrypted([1; 16], [0xff; 16])];
        for layer in layers {
            let wire = layer().encode(&content[..]).expect("encoded");
            assert_eq!(decode_in_pieces(&mut layer(), &wire).expect("decoded"), content);
        }
    }

    /// The values come from NIST SP 800-38A, F.5.1.
    #[test]
    fn cipher_is_aes_with_a_big_endian_counter() {
        let bytes = |text| hex::decode(text).expect("hexadecimal");
        let array = |text| bytes(text).try_into().expect("16 bytes");
        let mut layer = SecurityLayer::encrypted(
            array("2b7e151628aed2a6abf7158809cf4f3c"),
            array("f0f1f2f3f4f5f6f7f8f9fafbfcfdfeff"),
        );
        let encoded = layer.encode(&bytes("6bc1bee22e409f96e93d7e117393172aae2d8a57")[..]);
        assert_eq!(encoded, Ok(bytes("874d6191b620e3261bef6864990db6ce9806f66b")));
    }

    #[test]
    fn rpc_accepts_only_wrapped_calls() {
        let decode = |wire: Vec<u8>| {
            let plain = decode_in_pieces(&mut SecurityLayer::WrappedRpc(Box::new(Inversion)), &wire);
            plain.map(Vec::from).map_err(|error| error.class)
        };
        let wrapped = |token| call(frames::SASL_CALL, SaslState::Wrap, token);
        assert_eq!(decode([wrapped(&[0xfe]), wrapped(&[0xfd])].concat()), Ok(vec![1, 2]));
        assert_eq!(decode(call(0, SaslState::Wrap, b"x")), Err(ExceptionClass::Sasl));
        assert_eq!(decode(call(frames::SASL_CALL, SaslState::Negotiate, b"x")), Err(ExceptionClass::Sasl));
        assert_eq!(decode(vec![0x7f, 0, 0, 0]), Err(ExceptionClass::Protocol));
    }
}
