//! `/namenodes`: the Raft group.

use std::sync::Arc;

use askama::Template;
use axum::extract::State;
use axum::response::Response;
use client::health::Answer;
use types::thousands;

use super::Site;
use super::failure::PageError;
use super::page::{PageFrame, ok, size};
use super::session::WebSession;

#[derive(Template)]
#[template(path = "namenodes.html")]
struct NamenodesPage {
    frame: PageFrame,
    leader: Option<String>,
    term: u64,
    members: Vec<NamenodeCard>,
}

struct NamenodeCard {
    name: String,
    address: String,
    state: &'static str,
    tone: &'static str,
    votes: bool,
    stalled: bool,
    error: Option<String>,
    term: String,
    applied: String,
    commit: String,
    last: String,
    lag: String,
    syncs: String,
    entries_per_sync: String,
    written: String,
}

pub(super) async fn page(State(site): State<Arc<Site>>, session: WebSession) -> Response {
    let Some(assessment) = site.cluster.assess().await else { return PageError::stopping().page(&session) };
    let facts = &assessment.facts;
    let leader = facts.leader();
    let group = leader.or_else(|| facts.namenodes.iter().find_map(|namenode| namenode.status.as_ref().ok()));
    let member = |namenode: &Answer| {
        let address = namenode.address.clone();
        let configured_member = group.and_then(|group| group.members.iter().find(|member| member.address == address));
        match &namenode.status {
            Ok(status) => {
                let is_leader = facts.claimed_leader().is_some_and(|leader| leader.node == status.node);
                let group_member =
                    group.and_then(|group| group.members.iter().find(|member| member.node == status.node));
                NamenodeCard {
                    name: format!("nn{}", status.node.get()),
                    address,
                    state: if is_leader { "leader" } else { "follower" },
                    tone: if is_leader { "lead" } else { "good" },
                    votes: group_member.is_none_or(|member| member.voter),
                    stalled: status.stalled,
                    error: None,
                    term: status.term.to_string(),
                    applied: thousands(status.applied),
                    commit: thousands(status.commit),
                    last: thousands(status.last_index),
                    lag: thousands(leader.map_or(0, |leader| leader.commit.saturating_sub(status.applied))),
                    syncs: thousands(status.log.syncs),
                    entries_per_sync: match status.log.syncs {
                        0 => "0".to_owned(),
                        syncs => format!("{:.1}", status.log.commands as f64 / syncs as f64),
                    },
                    written: size(status.log.bytes),
                }
            }
            Err(error) => NamenodeCard {
                name: configured_member.map_or_else(|| "?".to_owned(), |member| format!("nn{}", member.node.get())),
                address,
                state: "unreachable",
                tone: "bad",
                votes: configured_member.is_none_or(|member| member.voter),
                stalled: false,
                error: Some(error.clone()),
                term: String::new(),
                applied: String::new(),
                commit: String::new(),
                last: String::new(),
                lag: String::new(),
                syncs: String::new(),
                entries_per_sync: String::new(),
                written: String::new(),
            },
        }
    };
    let mut members: Vec<NamenodeCard> = facts.namenodes.iter().map(member).collect();
    members.sort_by(|a, b| a.name.cmp(&b.name));
    ok(&NamenodesPage {
        frame: PageFrame::new("Namenodes", "namenodes", &session),
        leader: leader.map(|leader| format!("nn{}", leader.node.get())),
        term: facts
            .namenodes
            .iter()
            .filter_map(|namenode| namenode.status.as_ref().ok())
            .map(|status| status.term)
            .max()
            .unwrap_or(0),
        members,
    })
}
