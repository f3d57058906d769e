//! The fuzzing targets of the parsers. Each returns whether its input was accepted.

use bytes::BytesMut;
use prost::Message as _;

use crate::identity::delegation_token::TokenIdentifier;
use crate::identity::{digest, digest_channel};
use crate::operations::paths;
use crate::principals::PrincipalMap;
use crate::protocol::checksum::ChecksumFormat;
use crate::protocol::exception::Result;
use crate::protocol::frames;
use crate::protocol::layer::SecurityLayer;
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

/// A protected connection. The input is also sent through a channel, which must return it unchanged.
pub fn protection(input: &[u8]) -> bool {
    const KEY: digest_channel::SessionKey = [0; 16];
    let decode = |mut layer: SecurityLayer, wire: &[u8]| {
        let mut plain = BytesMut::new();
        layer.decode(&mut BytesMut::from(wire), &mut plain).map(|()| plain)
    };
    for is_private in [false, true] {
        let server = || digest_channel::new(&KEY, is_private).unwrap;
        for layer in [SecurityLayer::WrappedRpc(server()), SecurityLayer::WrappedData(server())] {
            assert!(decode(layer, input).unwrap_or_default().is_empty(), "a message without the key was accepted");
        }
        let wire = SecurityLayer::WrappedData(digest_channel::client_wrap(&KEY, is_private)).encode(input);
        assert_eq!(decode(SecurityLayer::WrappedData(server()), &wire.expect("wrapped")).as_deref(), Ok(input));
    }
    matches!(frames::wrapped_call(&mut BytesMut::from(input)), Ok(Some(_)))
}

/// A stored name, a checksum format, or a principal on the first line and rules of `auth_to_local` behind it.
pub fn names(input: &[u8]) -> bool {
    assert_eq!(paths::unescape(&paths::escape(input)), input);
    let text = String::from_utf8_lossy(input);
    let (principal, rules) = text.split_once('\n').unwrap_or((&text, "DEFAULT"));
    let map = PrincipalMap::new(&[rules.to_owned()], Some("REALM"), &[]);
    let user = map.ok().and_then(|map| map.user_of(principal).ok());
    assert!(user.iter().all(|user| !user.contains(['/', '@'])));
    user.is_some() || ChecksumFormat::parse(input).is_some()
}
