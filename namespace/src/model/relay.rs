//! The identity of a gateway's client, which lets that client continue at another gateway.

use std::time::Duration;

use minicbor::{Decode, Encode};
use types::{ByteSize, ClusterLevel, InodeId, Timestamp};

/// The result of a call is kept until the end of the next period of this length.
const CALL_PERIOD: Duration = Duration::from_secs(600);

/// The client on whose behalf a gateway sends a command.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct Relay {
    /// The name of the writer that holds the lease instead of the gateway's session.
    #[n(0)]
    pub writer: Option<String>,
    /// Identifies the command across gateways, so that it is applied once.
    #[n(1)]
    pub call: Option<CallId>,
    /// A file and the number of a [`LeaseGrant`]. The command is refused if the file is not under that grant.
    #[n(2)]
    pub grant: Option<(InodeId, u64)>,
    /// Set if the client expects the rules of HDFS.
    #[n(3)]
    pub conventions: Option<HdfsConventions>,
}

impl Relay {
    pub const SINCE: ClusterLevel = ClusterLevel::new(3);

    /// Returns the lowest cluster level at which it may be written to the log.
    pub const fn since(&self) -> ClusterLevel {
        match (self.grant, self.conventions) {
            (_, Some(_)) => HdfsConventions::SINCE,
            (Some(_), None) => LeaseGrant::SINCE,
            (None, None) => Self::SINCE,
        }
    }
}

/// The rules in which HDFS differs from POSIX. Under them, write permission suffices to set the times of an inode.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct HdfsConventions {
    /// Whether a new inode gets the group of its directory, missing parents get the modes that HDFS gives them, and write
    /// permission on an inode is needed to overwrite it but not to move it.
    #[n(0)]
    pub permissions: bool,
}

impl HdfsConventions {
    pub const SINCE: ClusterLevel = ClusterLevel::new(4);
}

/// One grant of a lease to a named writer. All streams of a client share its name, so only the grant distinguishes them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct LeaseGrant {
    /// Unique among the grants of one file.
    #[n(0)]
    pub number: u64,
    /// The length of the file at the time of the grant.
    #[n(1)]
    pub start: ByteSize,
}

impl LeaseGrant {
    /// The number that stands for any grant under which nothing has been written. No grant has it.
    pub const UNWRITTEN: u64 = 0;
    pub const SINCE: ClusterLevel = ClusterLevel::new(4);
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
