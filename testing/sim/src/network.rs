//! The simulated network between members and clients, with loss, duplication, delays and one-way partitions.

use std::collections::BTreeSet;
use std::time::Duration;

use consensus::RaftRefusal;
use namespace::command::{CommandOrigin, Reply, Request};
use raft::eraftpb::Message;

use crate::plan::SimPlan;
use crate::seeded_rng::SeededRng;

/// Identifies an operation of a client across its retries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SimCall {
    /// The client, or `None` for the leader's own proposals.
    pub(crate) client: Option<u64>,
    pub(crate) token: u64,
    pub(crate) origin: Option<CommandOrigin>,
}

#[derive(Debug, Clone)]
#[expect(clippy::large_enum_variant, reason = "few are under way at once in a simulated network")]
pub(crate) enum SimReply {
    Done {
        outcome: Result<Reply, namespace::Error>,
    },
    Read,
    /// A refusal, with the leader that the member knows, or 0.
    Refused {
        refusal: RaftRefusal,
        leader: u64,
    },
}

#[derive(Debug, Clone)]
pub(crate) enum NetworkMessage {
    Raft {
        messages: Vec<Message>,
        persisted: u64,
        truncatable: u64,
    },
    /// A request for a file of the snapshot at this index and term.
    Pull {
        position: (u64, u64),
        file: usize,
    },
    /// A snapshot file. `bytes` is `None` if the snapshot no longer exists.
    File {
        position: (u64, u64),
        file: usize,
        bytes: Option<Vec<u8>>,
    },
    Operation {
        call: SimCall,
        request: Box<Request>,
    },
    Read {
        call: SimCall,
    },
    Reply {
        token: u64,
        reply: Box<SimReply>,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SimAddress {
    Member(u64),
    Client(u64),
}

#[derive(Debug, Default)]
pub(crate) struct SimNetwork {
    /// The blocked directions, as pairs of sender and receiver.
    blocked: BTreeSet<(SimAddress, SimAddress)>,
}

impl SimNetwork {
    pub(crate) fn block(&mut self, from: u64, to: u64) {
        self.blocked.insert((SimAddress::Member(from), SimAddress::Member(to)));
    }

    pub(crate) fn is_open(&self, from: u64, to: u64) -> bool {
        !self.blocked.contains(&(SimAddress::Member(from), SimAddress::Member(to)))
    }

    pub(crate) fn heal(&mut self) {
        self.blocked.clear();
    }

    /// Returns the delays after which a message arrives: none if it is lost, and two if it is duplicated.
    pub(crate) fn arrivals(
        &self,
        plan: &SimPlan,
        rng: &mut SeededRng,
        from: SimAddress,
        to: SimAddress,
    ) -> Vec<Duration> {
        if self.blocked.contains(&(from, to)) || rng.happens(plan.loss) {
            return Vec::new();
        }
        let mut arrivals = vec![Self::delay(plan, rng)];
        if rng.happens(plan.duplication) {
            arrivals.push(Self::delay(plan, rng));
        }
        arrivals
    }

    fn delay(plan: &SimPlan, rng: &mut SeededRng) -> Duration {
        if rng.happens(plan.long_delay) { rng.micros(5_000, 2_000_000) } else { rng.micros(100, 4_000) }
    }
}
