//! The identity of a gateway's client, which lets that client continue at another gateway.

use std::time::Duration;

use minicbor::{Decode, Encode};
use types::{ClusterLevel, Timestamp};

/// The result of a call is kept until the end of the next period of this length.
const CALL_PERIOD: Duration = Duration::from_secs(600);

/// The client on whose behalf a gateway sends a command.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Relay {
    /// The name of the writer that holds the lease instead of the gateway's session.
    #[n(0)]
    pub writer: Option<String>,
    /// Identifies the command across gateways, so that it is applied once.
    #[n(1)]
    pub call: Option<CallId>,
}

impl Relay {
    pub const SINCE: ClusterLevel = ClusterLevel::new(3);
}

/// A call of a gateway's client. It is unique for one user.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct CallId {
    #[n(0)]
    #[cbor(with = "minicbor::bytes")]
    pub client: [u8; 16],
    #[n(1)]
    pub number: u32,
}

/// Returns the number of the period that contains a time.
pub(crate) fn call_period(time: Timestamp) -> u32 {
    u32::try_from(time.since(Timestamp::EPOCH).as_secs() / CALL_PERIOD.as_secs()).unwrap_or(u32::MAX)
}
