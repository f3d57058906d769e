//! The health of a cluster.
//!
//! [`Assessment::ask`] collects the facts, and one pure function derives the [findings](Assessment::findings) and the [health](Assessment::health)
//! from them. The command line, the web page and the metrics all show its result.

mod assessment;
mod finding;
mod findings;
mod look;
mod occupancy;
mod overview;
mod probe;
/// For the tests of whatever shows a cluster.
#[doc(hidden)]
pub mod sample;
mod stop_check;

use std::fmt;
use std::time::{Duration, UNIX_EPOCH};

use serde::Serialize;
use types::Timestamp;

use crate::admin::status::{DatanodeReport, MemberStatus, SafeMode};

pub(crate) use crate::admin::report::Absence;
pub use crate::admin::report::Duplicate;
pub use assessment::{AddressOrigin, Assessment};
pub use finding::{Cause, HealthFinding, Severity};
pub use look::leader_first;
pub use occupancy::{DetailedOverview, Occupancy};
pub use overview::{Blocks, Datanodes, MemberLine, Overview, Space};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Health {
    /// It has its full function and redundancy.
    Healthy,
    /// It serves, with less redundancy or room than it should have, or does less than it should because an operator said so.
    Degraded,
    /// It cannot take writes, or nobody can tell.
    Unavailable,
}

impl Health {
    /// As it is told everywhere.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Degraded => "degraded",
            Self::Unavailable => "unavailable",
        }
    }
}

/// What one namenode says, or why it says nothing.
#[derive(Debug, Clone)]
pub struct Answer {
    pub address: String,
    /// Or the reason, which does not name the address again.
    pub status: Result<MemberStatus, String>,
}

/// All that is known.
#[derive(Debug, Clone)]
pub struct Facts {
    pub namenodes: Vec<Answer>,
    pub datanodes: Result<Vec<DatanodeReport>, String>,
    /// Copies of a block that the cluster keeps by default, if a leader told.
    pub replication: Option<u8>,
}

impl Facts {
    /// The member that leads, as a majority of the members agrees.
    pub fn leader(&self) -> Option<&MemberStatus> {
        let answers = || self.namenodes.iter().filter_map(|answer| answer.status.as_ref().ok());
        let leader = answers().filter(|member| member.leader == Some(member.node)).max_by_key(|member| member.term)?;
        let agree = answers().filter(|member| member.term == leader.term && member.leader == leader.leader).count();
        let voters = leader.members.iter().filter(|member| member.voter).count().max(1);
        (agree > voters / 2).then_some(leader)
    }

    /// Where it listens, as it was asked.
    pub fn leader_address(&self) -> Option<String> {
        let leader = self.leader()?.node;
        let leads = |answer: &&Answer| answer.status.as_ref().is_ok_and(|status| status.node == leader);
        self.namenodes.iter().find(leads).map(|answer| answer.address.clone())
    }

    /// The member that speaks for the state: the leader, or without one whoever has seen most of it.
    pub fn state(&self) -> Option<&MemberStatus> {
        let answers = || self.namenodes.iter().filter_map(|answer| answer.status.as_ref().ok());
        self.leader().or_else(|| answers().max_by_key(|member| member.applied))
    }

    /// The word, and every reason for it, the worst first. An [`Assessment`] knows more reasons.
    pub fn health(&self) -> (Health, Vec<String>) {
        Assessment::from(self.clone()).health()
    }
}

impl fmt::Display for SafeMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("safe mode is on")?;
        if let Some(since) = self.since {
            write!(f, " since {}", moment(since))?;
        }
        match &self.by {
            Some(by) => write!(f, ", by {by}"),
            None => Ok(()),
        }
    }
}

/// `2026-05-14 09:30:21 UTC`
fn moment(time: Timestamp) -> String {
    let text = humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_nanos(time.nanos())).to_string();
    text.replace('T', " ").replace('Z', " UTC")
}

#[cfg(test)]
mod tests;
