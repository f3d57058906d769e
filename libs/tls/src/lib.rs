//! Key pairs of nodes and users, and the encrypted connections between them: TLS 1.3 with raw public keys (RFC 7250).
//!
//! There are no certificates. A client names the server by its public key; a server asks its caller whether the public key
//! of a client may connect. Addresses and host names prove nothing.
//!
//! - [`KeyPair`], [`PublicKey`]: identities; [`key_file`]: how secret halves are kept.
//! - [`NodeAddress`]: where a node is; [`tcp`], [`resolver`]: connections to it.
//! - [`Connector`]: the client's side; [`RpcConnector`]: the same for tonic.
//! - [`PeerWatch`], [`reachability`]: notices that the machine of a peer is gone.
//! - [`Acceptor`]: the server's side; [`incoming`]: the same for a server that takes a stream of connections.
//!
//! Invariants, cited by tests:
//! 1. A client sends nothing but its handshake to a server that cannot prove to have the expected key.
//! 2. A server reads nothing but the handshake of a client whose key it refuses, and says why it refuses.
//! 3. Each connection proves its keys anew: no session is resumed, so a revoked key opens none.
//! 4. Peers that connect and say nothing keep nobody else out.
//! 5. A secret key is in no error, log or debug output, and in no file that others can read.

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

pub use accepted::Accepted;
pub use acceptor::{AcceptError, Acceptor, Refusal};
pub use address::{NodeAddress, ParseAddressError};
pub use connector::{ConnectError, Connector};
pub use data::{DataStream, SEND_BUFFER, is_damage};
pub use incoming::incoming;
pub use key_file::KeyFileError;
pub use key_pair::{KeyPair, ParseKeyPairError};
pub use listener::Listener;
pub use public_key::{ParsePublicKeyError, PublicKey};
pub use reachability::PeerWatch;
pub use rpc::{Credentials, RpcConnector};
pub use tokio_rustls::TlsStream;

use std::time::Duration;

/// The longest time from a connection to the end of its handshake.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
