//! The fuzzing targets of the parsers. Each returns whether its input was accepted.

use bytes::BytesMut;
use prost::Message as _;

use crate::identity::delegation_token::TokenIdentifier;
use crate::identity::digest;
use crate::protocol::exception::Result;
use crate::protocol::frames;
use crate::protocol::messages::{CreateRequest, MethodHeader};

/// An RPC connection.
pub fn rpc(input: &[u8]) -> bool {
    let input = &mut BytesMut::from(input);
    let mut parse = || -> Result<bool> {
        let has_preamble = frames::rpc_preamble(input)?.is_some();
        let mut calls = 0;
        while has_preamble && let Some((_, mut rest)) = frames::rpc_call(input)? {
            MethodHeader::decode_length_delimited(&mut rest)?;
            CreateRequest::decode_length_delimited(&mut rest)?;
            calls += 1;
        }
        Ok(calls > 0)
    };
    parse().unwrap_or(false)
}

/// A data connection: a request, and then packets.
pub fn data(input: &[u8]) -> bool {
    let input = &mut BytesMut::from(input);
    let has_request = matches!(frames::data_request(input), Ok(Some(_)));
    while has_request && let Ok(Some(packet)) = frames::packet(input) {
        assert_eq!(i32::try_from(packet.data.len()), Ok(packet.header.length));
    }
    has_request && input.is_empty()
}

/// The identifier of a delegation token, or a response of DIGEST-MD5.
pub fn credentials(input: &[u8]) -> bool {
    let identifier = TokenIdentifier::decode(input);
    if let Some(identifier) = &identifier {
        assert_eq!(TokenIdentifier::decode(&identifier.encode()).as_ref(), Some(identifier));
    }
    identifier.is_some() || digest::fields(input).is_some()
}
