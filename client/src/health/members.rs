//! Collects the status of the members of a cluster.

use std::collections::BTreeMap;

use super::{Answer, Assessment, Facts};
use crate::admin::Admin;
use crate::admin::status::DetailedStatus;
use crate::model::config::Config;

impl Facts {
    /// Collects the facts about all namenodes and datanodes.
    pub async fn ask(config: &Config) -> Self {
        Assessment::ask(config).await.facts
    }

    /// Collects only the status of the namenodes, without the reports on the datanodes.
    pub async fn ask_namenodes(config: &Config) -> Self {
        Assessment::ask_namenodes(config).await.facts
    }
}

impl Assessment {
    /// Collects the parts of an assessment that the status replies of the namenodes contain.
    pub(super) async fn ask_namenodes(config: &Config) -> Self {
        let replies = Admin::unconnected(config).status_of_all_members().await;
        let mut summaries = BTreeMap::new();
        let mut conditions = BTreeMap::new();
        let namenodes = replies.into_iter().map(|(address, status)| {
            let status = status.map_err(|error| error.without_subject());
            let status = status.map(|DetailedStatus { member, stripes, protection, condition }| {
                conditions.insert(member.node, condition);
                summaries.insert(member.node, (stripes, protection));
                member
            });
            Answer { address, status }
        });
        let mut facts =
            Facts { namenodes: namenodes.collect(), datanodes: Err("not asked".to_owned()), replication: None };
        // An unresponsive address may not belong to a member at all; the leader's member list decides.
        let Some(leader) = facts.leader() else { return Self { conditions, ..facts.into() } };
        let (stripes, protection) = summaries.remove(&leader.node).unwrap_or_default();
        let members: Vec<String> = leader.members.iter().map(|member| member.address.clone()).collect();
        let is_member = |namenode: &Answer| namenode.status.is_ok() || members.contains(&namenode.address);
        let (namenodes, non_members) = std::mem::take(&mut facts.namenodes).into_iter().partition(is_member);
        facts.namenodes = namenodes;
        Self { strangers: non_members, stripes, protection, conditions, ..facts.into() }
    }
}

/// Returns a copy of `config` with the leader's address first.
///
/// Requests that the leader answers best then reach it first.
pub fn leader_first(config: &Config, leader: Option<String>) -> Config {
    let mut config = config.clone();
    if let Some(leader) = leader {
        config.namenodes.retain(|address| *address != leader);
        config.namenodes.insert(0, leader);
    }
    config
}
