//! The other end of a connection, and what is known about its identity.

use std::net::SocketAddr;
use std::sync::Arc;

use tls::PublicKey;
use tonic::Request;

use crate::audit::AuditSource;
use crate::rpc::access::requester::Requester;

/// The other end of a connection.
#[derive(Debug, Clone)]
pub(super) struct Peer {
    pub(super) address: SocketAddr,
    pub(super) identity: PeerIdentity,
}

/// The authenticated identity of the other end of a connection.
#[derive(Debug, Clone)]
pub(super) enum PeerIdentity {
    /// Nothing, and nothing needs to be proven.
    Unchecked,
    /// The process that made it belongs to this uid.
    Process(u32),
    /// It has the secret half of this key.
    Key(PublicKey),
    /// Nothing, for this reason.
    Unknown(Arc<str>),
}

impl Peer {
    /// Returns where a request comes from, as the audit log has it.
    pub(super) fn source_of<T>(request: &Request<T>) -> AuditSource {
        let peer = request.extensions().get::<Self>();
        let address = peer.map_or_else(String::new, |peer| peer.address.to_string()).into();
        AuditSource { address, key: Requester::of(request).key_id() }
    }

    /// Returns the key that the sender of a request has proven to have.
    pub(super) fn key_of<T>(request: &Request<T>) -> Option<PublicKey> {
        match request.extensions().get::<Self>()?.identity {
            PeerIdentity::Key(key) => Some(key),
            PeerIdentity::Unchecked | PeerIdentity::Process(_) | PeerIdentity::Unknown(_) => None,
        }
    }
}
