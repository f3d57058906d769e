//! Key pairs of nodes and users, and the encrypted connections between them: TLS 1.3 with raw public keys (RFC 7250).
//!
//! There are no certificates. A client identifies the server by its public key, and a server checks a client's public
//! key with a callback. Addresses and host names are not trusted.
//!
//! - [`KeyPair`], [`PublicKey`]: identities; [`key_file`]: the storage of secret keys.
//! - [`NodeAddress`]: the address of a node; [`tcp`], [`resolver`]: connections to it.
//! - [`Connector`]: the client's side; [`RpcConnector`]: the same for tonic.
//! - [`PeerWatch`], [`reachability`]: detection of unreachable hosts.
//! - [`Acceptor`]: the server's side; [`incoming`]: the same for a server that takes a stream of connections.
//!
//! Invariants, cited by tests:
//! 1. A client sends only its handshake to a server that cannot prove possession of the expected key.
//! 2. A server reads only the handshake of a client whose key it rejects, and reports the reason to it.
//! 3. Every connection does a full handshake. Sessions are never resumed, so a revoked key cannot connect.
//! 4. Peers that connect and stay idle cannot lock others out.
//! 5. Secret keys never appear in errors, logs, debug output, or files that other users can read.
//! 6. A key that the server rejects can only open a login connection, which [`AcceptedStream::is_login`] identifies.

mod accepted;
mod acceptor;
mod address;
mod connector;
mod data;
mod handshakes;
mod incoming;
pub mod key_file;
mod key_pair;
mod listener;
mod provider;
mod public_key;
pub mod reachability;
pub mod resolver;
mod rpc;
pub mod tcp;

pub use accepted::AcceptedStream;
pub use acceptor::{AcceptError, Acceptor, KeyRefusal};
pub use address::{NodeAddress, ParseAddressError};
pub use connector::{ConnectError, Connector};
pub use data::{DataStream, SEND_BUFFER, configure_data_socket, is_damage};
pub use incoming::incoming;
pub use key_file::KeyFileError;
pub use key_pair::{KeyPair, ParseKeyPairError};
pub use listener::Listener;
pub use public_key::{ParsePublicKeyError, PublicKey};
pub use reachability::PeerWatch;
pub use rpc::{Credentials, RpcConnector};
pub use tokio_rustls::TlsStream;

use std::time::Duration;

/// The ALPN name of a login connection, on which a client signs in with a key that the server may not know.
const LOGIN_PROTOCOL: &[u8] = b"ashlar-login";

/// The longest time from a connection to the end of its handshake.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
