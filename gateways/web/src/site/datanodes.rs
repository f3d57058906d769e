//! `/datanodes`: the datanodes and their volumes.

use std::collections::BTreeMap;
use std::sync::Arc;

use askama::Template;
use axum::extract::{Query, State};
use axum::response::Response;
use client::{DatanodeReport, Liveness, Service, StorageReport, VolumeDetails};
use serde::Deserialize;
use types::storage_class::Medium;
use types::{count, thousands};

use super::Site;
use super::failure::PageError;
use super::page::{PageFrame, age, format_time, ok, percent, size};
use super::session::WebSession;

/// The number of datanodes on one page.
const PAGE_SIZE: usize = 24;

#[derive(Template)]
#[template(path = "datanodes.html")]
struct DatanodesPage {
    frame: PageFrame,
    datanodes: Vec<DatanodeCard>,
    alert: Option<String>,
    pages: Option<Pagination>,
}

struct Pagination {
    range: String,
    troubled_racks: Vec<String>,
    previous: Option<usize>,
    next: Option<usize>,
}

struct DatanodeCard {
    number: u64,
    host: String,
    rack: String,
    address: String,
    state: &'static str,
    tone: &'static str,
    /// The administrative state; `None` if the datanode is in service.
    service: Option<String>,
    last_heartbeat: String,
    writers: String,
    volumes: Vec<VolumeView>,
    /// The path and error of each volume that could not be opened.
    unavailable: Vec<(String, String)>,
}

struct VolumeView {
    storage: String,
    /// The directory of the volume, or a prefix of its id if that is unknown.
    name: String,
    /// The medium; `None` if all volumes of the cluster have the default one.
    medium: Option<Medium>,
    failed: bool,
    failure: Option<String>,
    used: String,
    free: String,
    capacity: String,
    used_percent: u64,
    taken_percent: u64,
    replicas: String,
    unverified: String,
    scrub: Option<String>,
}

impl DatanodeCard {
    fn new(report: &DatanodeReport, details: &[VolumeDetails]) -> Self {
        let shows_media = details.iter().any(|details| details.medium != Medium::default());
        let details: Vec<_> = details.iter().filter(|details| details.node == report.node).collect();
        let unavailable_volumes = details.iter().filter(|details| details.storage.is_none());
        let (state, tone) = match report.liveness {
            Liveness::Alive => ("alive", "good"),
            Liveness::Suspect => ("silent", "warn"),
            Liveness::Dead => ("dead", "bad"),
        };
        let service = match report.service {
            Service::InService => None,
            Service::Decommissioning => {
                let progress = report.tally.map(|tally| format!(": {} blocks left", thousands(tally.left())));
                Some(format!("leaving{}", progress.unwrap_or_default()))
            }
            Service::Decommissioned => Some("decommissioned".to_owned()),
            Service::Maintenance { until } => Some(format!("maintenance until {}", format_time(until))),
        };
        Self {
            number: report.node.get(),
            host: report.host.clone(),
            rack: report.rack.clone(),
            address: report.transfer.clone(),
            state,
            tone,
            service,
            last_heartbeat: match report.last_heartbeat.as_secs() {
                0 => "now".to_owned(),
                _ => format!("{} ago", age(report.last_heartbeat)),
            },
            writers: count(report.writers.into(), "writer", "writers"),
            volumes: report
                .storages
                .iter()
                .map(|storage| {
                    let volume = details.iter().copied().find(|volume| volume.storage == Some(storage.storage));
                    VolumeView::new(storage, volume, shows_media)
                })
                .collect(),
            unavailable: unavailable_volumes
                .map(|volume| (volume.path.display().to_string(), volume.failure.clone().unwrap_or_default()))
                .collect(),
        }
    }
}

impl VolumeView {
    fn new(report: &StorageReport, details: Option<&VolumeDetails>, shows_medium: bool) -> Self {
        let [capacity, used, free] = [report.capacity, report.used, report.free].map(|size| size.get());
        let used_percent = percent(used, capacity);
        Self {
            name: details.map_or_else(
                || report.storage.to_string().chars().take(8).collect(),
                |details| details.path.display().to_string(),
            ),
            medium: details.map(|details| details.medium).filter(|_| shows_medium),
            failure: details.and_then(|details| details.failure.clone()),
            storage: report.storage.to_string(),
            failed: report.failed,
            used: size(used),
            free: size(free),
            capacity: size(capacity),
            used_percent,
            taken_percent: percent(capacity.saturating_sub(free), capacity).max(used_percent),
            replicas: thousands(report.replicas),
            unverified: match report.oldest_unverified.is_zero() {
                true => "nothing to check".to_owned(),
                false => age(report.oldest_unverified),
            },
            scrub: report.scrub.filter(|pass| !pass.ended).map(|pass| {
                let percent = percent(pass.checked.get(), pass.bytes.get());
                format!("{percent}% checked, {} damaged", thousands(pass.bad))
            }),
        }
    }
}

#[derive(Deserialize)]
pub(super) struct PageQuery {
    /// The number of datanodes on earlier pages.
    #[serde(default)]
    skip: usize,
}

fn needs_attention(report: &DatanodeReport) -> bool {
    report.service != Service::Decommissioned
        && (report.liveness != Liveness::Alive
            || report.service != Service::InService
            || report.storages.iter().any(|volume| volume.failed))
}

/// Returns a line for each rack with datanodes that need attention.
fn troubled_racks(reports: &[&DatanodeReport]) -> Vec<String> {
    let mut racks: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
    for report in reports {
        let (affected, total) = racks.entry(&report.rack).or_default();
        *affected += usize::from(needs_attention(report));
        *total += 1;
    }
    let affected_racks = racks.into_iter().filter(|(_, (affected, _))| *affected > 0);
    affected_racks.map(|(rack, (affected, total))| format!("{affected} of {total} in rack {rack}")).collect()
}

pub(super) async fn page(
    State(site): State<Arc<Site>>,
    session: WebSession,
    Query(PageQuery { skip }): Query<PageQuery>,
) -> Response {
    let Some(assessment) = site.cluster.assess().await else { return PageError::stopping().page(&session) };
    let mut reports: Vec<_> = assessment.facts.datanodes.iter().flatten().collect();
    let total = reports.len();
    let skip = if total > PAGE_SIZE { skip.min(total - 1) } else { 0 };
    let end = total.min(skip + PAGE_SIZE);
    let pages = (total > PAGE_SIZE).then(|| {
        reports.sort_by_key(|report| !needs_attention(report));
        Pagination {
            range: format!("{} to {end} of {total}", skip + 1),
            troubled_racks: troubled_racks(&reports),
            previous: (skip > 0).then(|| skip.saturating_sub(PAGE_SIZE)),
            next: (end < total).then_some(end),
        }
    });
    ok(&DatanodesPage {
        frame: PageFrame::new("Datanodes", "datanodes", &session),
        datanodes: reports[skip..end].iter().map(|report| DatanodeCard::new(report, &assessment.volumes)).collect(),
        alert: assessment.facts.datanodes.as_ref().err().cloned(),
        pages,
    })
}
