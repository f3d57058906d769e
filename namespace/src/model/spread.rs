//! The spread of replicas over racks.

use minicbor::{Decode, Encode};

/// A rule for spreading the replicas of a block over racks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Encode, Decode)]
#[cbor(index_only)]
pub enum SpreadRule {
    /// Use two racks, as HDFS does: the third replica shares the rack of the second.
    #[default]
    #[n(0)]
    TwoRacks,
    /// Use as many racks as possible.
    #[n(1)]
    Spread,
}

impl SpreadRule {
    /// Returns the number of racks that `replicas` replicas should span, if the cluster has that many.
    pub fn racks(self, replicas: usize) -> usize {
        match self {
            Self::TwoRacks => replicas.min(2),
            Self::Spread => replicas,
        }
    }

    /// Returns the name of the rule in configuration files.
    pub const fn name(self) -> &'static str {
        match self {
            Self::TwoRacks => "two-racks",
            Self::Spread => "spread",
        }
    }
}
