use types::ByteSize;
use types::storage_class::{Medium, StorageClass};

use crate::health::sample::{backlog, coded, healthy};
use crate::health::{Assessment, Cause, Health, HealthFinding, Severity};
use crate::{BacklogReason, Liveness, StripeSummary, VolumeDetails};

fn summary(cluster: &mut Assessment) -> &mut StripeSummary {
    cluster.stripes.as_mut().expect("the sample has stripes")
}

fn causes(cluster: &Assessment) -> Vec<Cause> {
    cluster.findings().iter().map(|finding| finding.cause).collect()
}

fn only_finding(cluster: &Assessment) -> HealthFinding {
    let [finding] = cluster.findings().try_into().expect("exactly one finding");
    finding
}

fn class(stages: &[&str]) -> StorageClass {
    let stages = stages.iter().map(|stage| stage.parse().expect("a stage")).collect();
    StorageClass { name: "WARM".to_owned(), stages, ignores_racks: false }
}

/// Returns a cluster whose first `hosts` datanodes have SSDs, and whose class requests them.
fn with_ssds(hosts: usize) -> Assessment {
    let mut cluster = coded(&[]);
    let volumes = cluster.datanodes().take(hosts).map(|datanode| VolumeDetails {
        node: datanode.node,
        storage: Some(datanode.storages[0].storage),
        path: "/ssd".into(),
        failure: None,
        disk: None,
        obstacle: None,
        stalled: false,
        drain: None,
        medium: Medium::Ssd,
    });
    cluster.volumes = volumes.collect();
    cluster.classes = vec![class(&["ssd"])];
    summary(&mut cluster).misplaced_bytes = 5 << 20;
    cluster
}

#[test]
fn any_lost_margin_degrades_the_cluster() {
    assert_eq!(coded(&[(3, 40)]).findings(), []);
    for (margin, reason) in [
        (2, "2 stripes degraded: all data survives the loss of 2 more hosts"),
        (1, "2 stripes degraded: all data survives the loss of 1 more host"),
        (0, "2 stripes without margin: the loss of another host can lose data"),
        (-1, "2 stripes with too few columns to decode: some of their files cannot be read"),
    ] {
        assert_eq!(coded(&[(margin, 2), (3, 40)]).health(), (Health::Degraded, vec![reason.to_owned()]));
    }
}

#[test]
fn lost_datanode_explains_degraded_stripes() {
    let mut cluster = coded(&[(2, 7)]);
    cluster.facts.replication = Some(2);
    cluster.facts.datanodes.as_mut().expect("the sample has datanodes")[0].liveness = Liveness::Dead;
    let finding = only_finding(&cluster);
    assert_eq!(finding.cause, Cause::LostDatanode);
    assert!(finding.explains[0].starts_with("7 stripes degraded"), "{finding:?}");
}

#[test]
fn stuck_stripe_severity_depends_on_margin() {
    for (margin, severity) in [(3, Severity::Notice), (2, Severity::Degraded)] {
        let mut cluster = coded(&[(margin, 7)]);
        summary(&mut cluster).stuck = 7;
        let finding = only_finding(&cluster);
        assert_eq!((finding.cause, finding.severity), (Cause::StuckStripes, severity));
    }
}

#[test]
fn wrong_parity_supersedes_paused_task() {
    let mut cluster = coded(&[(3, 7)]);
    cluster.tasks = vec![super::tests::paused("coding")];
    assert_eq!(causes(&cluster), [Cause::PausedTask]);
    summary(&mut cluster).mismatches = 1;
    assert_eq!(causes(&cluster), [Cause::WrongParity]);
    cluster.tasks[0].pause = None;
    assert_eq!(causes(&cluster), []);
}

#[test]
fn queued_and_leftover_blocks_are_ignored() {
    let mut cluster = coded(&[(3, 7)]);
    let live = summary(&mut cluster).live_bytes;
    summary(&mut cluster).waiting =
        vec![backlog(BacklogReason::Queued, live), backlog(BacklogReason::TooFewBlocks, live / 11)];
    assert_eq!(causes(&cluster), []);
    summary(&mut cluster).waiting[1].bytes = live / 9;
    assert_eq!((causes(&cluster), cluster.health().0), (vec![Cause::WaitingBlocks], Health::Healthy));
}

#[test]
fn rack_remedy_preserves_class_stages() {
    let mut cluster = coded(&[]);
    cluster.classes = vec![class(&["ssd", "1d=hdd:6+3"])];
    summary(&mut cluster).waiting = vec![backlog(BacklogReason::TooFewRacks, 1 << 30)];
    let finding = only_finding(&cluster);
    assert_eq!(finding.what, "8 blocks (1.00GiB) of class WARM not coded: too few racks");
    assert_eq!(finding.commands, ["ashlar admin class set WARM ssd 1d=hdd:6+3 --ignore-racks"]);
}

#[test]
fn medium_is_reported_if_missing_scarce_or_full() {
    let problem = |cluster: &Assessment| {
        let finding = cluster.findings().into_iter().find(|finding| finding.cause == Cause::UnavailableMedium)?;
        Some(finding.what.strip_prefix("medium ssd is requested by class WARM, but ")?.to_owned())
    };
    assert_eq!(problem(&with_ssds(0)).as_deref(), Some("no volume in service has it"));
    let scarce = "only 2 hosts in service have it, and files need 3 replicas";
    assert_eq!(problem(&with_ssds(2)).as_deref(), Some(scarce));
    let mut cluster = with_ssds(3);
    assert_eq!(causes(&cluster), [], "the replicas are being moved");
    cluster.facts.datanodes.as_mut().expect("the sample has datanodes")[0].storages[0].free = ByteSize::ZERO;
    assert_eq!(problem(&cluster).as_deref(), Some("it is full on 1 of 3 hosts"));
}

#[test]
fn missing_medium_explains_waiting_blocks() {
    let mut cluster = with_ssds(0);
    summary(&mut cluster).waiting = vec![backlog(BacklogReason::TooFewHosts, 1 << 30)];
    assert_eq!(causes(&cluster), [Cause::UnavailableMedium]);
}

#[test]
fn json_has_stripes_and_media() {
    let json =
        |cluster: Assessment| serde_json::to_value(cluster.detailed_overview()).expect("the overview serializes");
    assert!(json(healthy().into())["erasure_coding"].is_null());
    let stripes = serde_json::json!([{"data": 6, "parity": 3, "margin": 2, "count": 7}]);
    assert_eq!(json(coded(&[(2, 7)]))["erasure_coding"]["stripes"], stripes);
    let media = serde_json::json!([
        {"medium": "ssd", "hosts": 1, "capacity": 100_u64 << 30, "used": 1_u64 << 30, "free": 50_u64 << 30},
        {"medium": "hdd", "hosts": 2, "capacity": 200_u64 << 30, "used": 2_u64 << 30, "free": 100_u64 << 30},
    ]);
    assert_eq!(json(with_ssds(1))["media"], media);
}
