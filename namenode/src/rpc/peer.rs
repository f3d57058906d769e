//! The other end of a connection, and what is known about its identity.

use std::net::SocketAddr;
use std::sync::Arc;

use tls::PublicKey;
use tonic::Request;

use crate::audit::AuditSource;
use crate::rpc::access::requester::Requester;
use crate::rpc::reserve::ReserveMark;

/// The other end of a connection.
#[derive(Debug, Clone)]
pub(super) struct RpcPeer {
    pub(super) address: SocketAddr,
    pub(super) identity: PeerIdentity,
    pub(super) reserve: Option<ReserveMark>,
}

/// The authenticated identity of the other end of a connection.
#[derive(Debug, Clone)]
pub(super) enum PeerIdentity {
    /// A local peer that the configuration trusts without a check.
    Unchecked,
    /// A local process of this uid.
    Process(u32),
    /// A peer that authenticated with this key.
    Key(PublicKey),
    /// A peer that has this key, which need not be valid, and may only sign in.
    LoginKey(PublicKey),
    /// A peer that could not be identified, with the reason.
    Unknown(Arc<str>),
}

impl RpcPeer {
    /// Returns the origin of a request for the audit log.
    pub(super) fn source_of<T>(request: &Request<T>) -> AuditSource {
        let peer = request.extensions().get::<Self>();
        let address = peer.map_or_else(String::new, |peer| peer.address.to_string()).into();
        AuditSource { address, key: Requester::from_request(request).key_id() }
    }

    /// Returns the key with which the sender of a request authenticated.
    pub(super) fn key_of<T>(request: &Request<T>) -> Option<PublicKey> {
        match request.extensions().get::<Self>()?.identity {
            PeerIdentity::Key(key) => Some(key),
            PeerIdentity::Unchecked
            | PeerIdentity::Process(_)
            | PeerIdentity::LoginKey(_)
            | PeerIdentity::Unknown(_) => None,
        }
    }
}
