//! `/`: the cluster on one screen.

use std::sync::Arc;
use std::time::Duration;

use askama::Template;
use axum::extract::State;
use axum::response::Response;
use client::Admin;
use client::health::{DetailedOverview, HealthFinding, Occupancy, Severity};
use types::{count, thousands};

use super::Site;
use super::charts::{LoadChart, load_charts};
use super::coding::{CodingCard, MediaCard};
use super::failure::PageError;
use super::findings::{FindingCard, visible_overview};
use super::page::{PageFrame, age, format_time, ok, percent, size, tone};
use super::session::WebSession;

#[derive(Template)]
#[template(path = "overview.html")]
struct OverviewPage {
    frame: PageFrame,
    word: &'static str,
    tone: &'static str,
    summary: String,
    findings: Vec<FindingCard>,
    writable: Option<String>,
    writable_coded: Option<String>,
    cluster: Option<String>,
    leader: Option<String>,
    term: u64,
    commit: String,
    nodes: Option<DatanodesCard>,
    files: String,
    content: String,
    sessions: String,
    margin: Option<String>,
    members: Vec<NamenodeRow>,
    /// `None` if no namenode reports its history.
    charts: Option<[LoadChart; 3]>,
    space: Option<SpaceCard>,
    blocks: Option<RedundancyCard>,
    coding: Option<CodingCard>,
    media: Option<MediaCard>,
}

struct NamenodeRow {
    name: String,
    address: String,
    state: &'static str,
    tone: &'static str,
    detail: String,
}

struct DatanodesCard {
    alive: String,
    suspect: String,
    dead: String,
    any_dead: bool,
}

struct SpaceCard {
    used: String,
    free: String,
    capacity: String,
    used_percent: u64,
    /// The percentage that is not free, including files outside Ashlar.
    taken_percent: u64,
    others: Option<String>,
    /// The space that removed files still occupy, by category.
    removed: Vec<String>,
    /// The space that only snapshots hold, which `admin reclaim` does not free.
    snapshots: Option<String>,
}

struct RedundancyCard {
    /// The label, value and CSS class of each counter. A zero has no class.
    numbers: [(&'static str, String, &'static str); 4],
    scanned: String,
    age: String,
}

/// Describes the space that removed files still occupy, and when it is freed.
fn describe_removed_space(occupancy: &Occupancy) -> Vec<String> {
    let trash = (occupancy.trash > 0).then(|| format!("{} in the trash", size(occupancy.trash)));
    let deleted = occupancy.deleted_until.map(|until| {
        let bytes = if occupancy.deleted == 0 { "replicas".to_owned() } else { size(occupancy.deleted) };
        format!("{bytes} deleted, free by {}", format_time(until))
    });
    let in_stripes = (occupancy.in_stripes > 0).then(|| format!("{} deleted in stripes", size(occupancy.in_stripes)));
    let overwritten = (occupancy.overwritten > 0).then(|| format!("{} overwritten", size(occupancy.overwritten)));
    trash.into_iter().chain(deleted).chain(in_stripes).chain(overwritten).collect()
}

/// Counts the findings in one sentence.
fn summarize(findings: &[HealthFinding]) -> String {
    let notices = findings.iter().filter(|finding| finding.severity == Severity::Notice).count() as u64;
    let problems = match findings.len() as u64 - notices {
        0 => "No problems".to_owned(),
        problems => count(problems, "problem", "problems"),
    };
    match notices {
        0 => format!("{problems} found."),
        _ => format!("{problems} found, and {}.", count(notices, "notice", "notices")),
    }
}

pub(super) async fn page(State(site): State<Arc<Site>>, session: WebSession) -> Response {
    let Some(assessment) = site.cluster.assess().await else { return PageError::stopping().page(&session) };
    let DetailedOverview {
        overview, occupancy, writable, writable_coded, margin, erasure_coding, media, findings, ..
    } = visible_overview(&assessment, &session);
    // A namenode that hangs must not delay the page a second time.
    let history = Admin::unconnected(&assessment.responding(&site.config)).load_history().await;
    let members = overview.members.iter().map(|member| NamenodeRow {
        name: member.node.map_or_else(|| "?".to_owned(), |node| format!("nn{node}")),
        address: member.address.clone(),
        state: member.state,
        tone: match member.state {
            "leader" => "lead",
            "follower" => "good",
            _ => "bad",
        },
        detail: match (&member.error, member.lag) {
            (Some(error), _) => error.clone(),
            (None, Some(0)) => "up to date".to_owned(),
            (None, Some(lag)) => format!("{} behind", count(lag, "entry", "entries")),
            (None, None) => String::new(),
        },
    });
    let space = overview.space.as_ref().map(|space| {
        let used_percent = percent(space.used, space.capacity);
        let taken_percent = percent(space.capacity.saturating_sub(space.free), space.capacity);
        SpaceCard {
            used: size(space.used),
            free: size(space.free),
            capacity: size(space.capacity),
            used_percent,
            taken_percent: taken_percent.max(used_percent),
            others: occupancy.as_ref().map(|occupancy| size(occupancy.others)),
            removed: occupancy.as_ref().map(describe_removed_space).unwrap_or_default(),
            snapshots: occupancy.as_ref().map(|occupancy| occupancy.snapshots).filter(|bytes| *bytes > 0).map(size),
        }
    });
    let blocks = overview.redundancy.as_ref().map(|blocks| RedundancyCard {
        numbers: [
            ("under-replicated", blocks.under_replicated, "warn-text"),
            ("damaged replicas", blocks.corrupt_replicas, "warn-text"),
            ("missing", blocks.missing, "bad-text"),
            ("copies in progress", blocks.pending_copies, ""),
        ]
        .map(|(name, number, tone)| (name, thousands(number), if number == 0 { "" } else { tone })),
        scanned: thousands(blocks.scanned_blocks),
        age: age(Duration::from_millis(blocks.scan_age_ms)),
    });
    let nodes = overview.datanodes.as_ref().map(|nodes| DatanodesCard {
        alive: thousands(nodes.alive),
        suspect: thousands(nodes.suspect),
        dead: thousands(nodes.dead),
        any_dead: nodes.dead > 0,
    });
    let content = format!(
        "{}, {} in {}",
        count(overview.directories, "directory", "directories"),
        size(overview.bytes),
        count(overview.blocks, "block", "blocks")
    );
    ok(&OverviewPage {
        frame: PageFrame::new("Overview", "overview", &session),
        word: overview.health.word(),
        tone: tone(overview.health),
        margin: margin.map(|margin| margin.to_string()),
        members: members.collect(),
        leader: overview.leader.map(|leader| format!("nn{leader}")),
        term: overview.term,
        commit: count(overview.commit, "entry", "entries"),
        files: thousands(overview.files),
        sessions: thousands(overview.sessions),
        cluster: overview.cluster,
        summary: summarize(&findings),
        findings: HealthFinding::abridge(&findings).iter().map(FindingCard::from).collect(),
        writable: writable.map(size),
        writable_coded: writable_coded.map(size),
        nodes,
        content,
        charts: history.ok().as_deref().map(load_charts),
        space,
        blocks,
        coding: erasure_coding.as_ref().and_then(CodingCard::new),
        media: MediaCard::new(&media, erasure_coding.as_ref()),
    })
}
