//! The health of a cluster.
//!
//! [`Assessment::ask`] collects the facts, and one pure function derives the [findings](Assessment::findings) and the
//! [health](Assessment::health) from them. The command line, the web page and the metrics all show its result.

mod assessment;
mod finding;
mod findings;
mod media;
mod members;
mod occupancy;
mod overview;
mod probe;
/// Sample data for the tests of interfaces that display a cluster.
#[doc(hidden)]
pub mod sample;
mod services;
mod stop_check;

use std::fmt;
use std::time::{Duration, UNIX_EPOCH};

use serde::Serialize;
use types::Timestamp;

use crate::admin::status::{DatanodeReport, MemberStatus, SafeMode};

pub(crate) use crate::admin::report::Absence;
pub use crate::admin::report::Duplicate;
pub use assessment::{AddressOrigin, Assessment};
pub use finding::{Cause, CommandKind, HealthFinding, Severity};
pub use media::MediumSpace;
pub use members::leader_first;
pub use occupancy::{DetailedOverview, Occupancy};
pub use overview::{Blocks, Datanodes, MemberLine, Overview, Space};
pub use services::{GatewayStatus, MirrorStatus};

/// The overall health of a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Health {
    /// The cluster is fully functional and has its full redundancy.
    Healthy,
    /// The cluster serves requests, but lacks redundancy or space, or an operator has restricted it.
    Degraded,
    /// The cluster cannot accept writes, or its state cannot be determined.
    Unavailable,
}

impl Health {
    /// Returns the lowercase word that all interfaces use for this health.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Degraded => "degraded",
            Self::Unavailable => "unavailable",
        }
    }
}

/// The result of a status request to one namenode.
#[derive(Debug, Clone)]
pub struct Answer {
    /// The address that was queried.
    pub address: String,
    /// The status, or the reason for the failure, which does not repeat the address.
    pub status: Result<MemberStatus, String>,
}

/// The basic facts collected about a cluster.
#[derive(Debug, Clone)]
pub struct Facts {
    /// The result of the status request to each namenode.
    pub namenodes: Vec<Answer>,
    /// The reports on all datanodes, or the reason why they are unavailable.
    pub datanodes: Result<Vec<DatanodeReport>, String>,
    /// The cluster's default replication, if a leader reported it.
    pub replication: Option<u8>,
}

impl Facts {
    /// Returns the status of the leader, if a majority of the members agrees on one.
    pub fn leader(&self) -> Option<&MemberStatus> {
        let statuses = || self.namenodes.iter().filter_map(|namenode| namenode.status.as_ref().ok());
        let leader = statuses().filter(|member| member.leader == Some(member.node)).max_by_key(|member| member.term)?;
        let agreeing = statuses().filter(|member| member.term == leader.term && member.leader == leader.leader).count();
        let voters = leader.members.iter().filter(|member| member.voter).count().max(1);
        (agreeing > voters / 2).then_some(leader)
    }

    /// Returns the leader or, failing that, a member that claims leadership in the highest reported term.
    ///
    /// A leader that loses its majority steps down within an election timeout. So if only such a member answers, the others are probably
    /// unreachable from this machine alone.
    pub fn claimed_leader(&self) -> Option<&MemberStatus> {
        let statuses = || self.namenodes.iter().filter_map(|namenode| namenode.status.as_ref().ok());
        let newest_term = statuses().map(|member| member.term).max()?;
        let is_claiming = |member: &&MemberStatus| member.leader == Some(member.node) && member.term == newest_term;
        self.leader().or_else(|| statuses().find(is_claiming))
    }

    /// Returns the address at which the leader was queried.
    pub fn leader_address(&self) -> Option<String> {
        let leader = self.leader()?.node;
        let is_leader = |namenode: &&Answer| namenode.status.as_ref().is_ok_and(|status| status.node == leader);
        self.namenodes.iter().find(is_leader).map(|namenode| namenode.address.clone())
    }

    /// Returns the most authoritative status, which comes from the leader, or else from the member with the highest
    /// applied index.
    pub fn state(&self) -> Option<&MemberStatus> {
        let statuses = || self.namenodes.iter().filter_map(|namenode| namenode.status.as_ref().ok());
        self.leader().or_else(|| statuses().max_by_key(|member| member.applied))
    }

    /// Returns the health and all reasons for it, most severe first. An [`Assessment`] detects more problems.
    pub fn health(&self) -> (Health, Vec<String>) {
        Assessment::from(self.clone()).health()
    }
}

impl fmt::Display for SafeMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("safe mode is on")?;
        if let Some(since) = self.since {
            write!(f, " since {}", format_time(since))?;
        }
        match &self.by {
            Some(by) => write!(f, ", by {by}"),
            None => Ok(()),
        }
    }
}

/// Formats a time like `2026-05-14 09:30:21 UTC`.
fn format_time(time: Timestamp) -> String {
    let text = humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_nanos(time.nanos())).to_string();
    text.replace('T', " ").replace('Z', " UTC")
}

#[cfg(test)]
mod tests;
