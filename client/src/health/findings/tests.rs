use proptest::prelude::*;
use types::{ByteSize, InodeId};

use super::*;
use crate::health::sample::healthy;
use crate::health::{Absence, AddressOrigin, Answer, Facts};
use crate::{
    BackgroundTask, BrokenLink, Liveness, NamenodeDetails, RemovedSpace, ScrubPass, Service, StuckFile, Tally,
    TaskPause, Writable, WriteRefusal,
};

/// The diagnostics of each namenode, keyed by address.
type DiagnosticsByAddress = BTreeMap<String, Examined>;

const HOUR: i64 = 3_600_000_000_000;

fn healthy_diagnostics(facts: &Facts) -> DiagnosticsByAddress {
    let observations = facts.datanodes.iter().flatten().map(|datanode| DatanodeSigns {
        node: datanode.node,
        skew: Some(1_000_000),
        version: "ashlar-1".to_owned(),
        pause: Duration::from_millis(1100),
        returns: 0,
    });
    let diagnostics = Examined {
        skew: -2_000_000,
        took: Duration::from_millis(3),
        version: "ashlar-1".to_owned(),
        datanodes: observations.collect(),
        stuck: Vec::new(),
    };
    facts.namenodes.iter().map(|namenode| (namenode.address.clone(), diagnostics.clone())).collect()
}

/// Returns the findings after `change` is applied to a healthy cluster.
fn findings_after(change: impl Fn(&mut Facts, &mut DiagnosticsByAddress)) -> Vec<HealthFinding> {
    let mut facts = healthy();
    let mut diagnostics = healthy_diagnostics(&facts);
    change(&mut facts, &mut diagnostics);
    Assessment { examined: diagnostics, ..facts.into() }.findings()
}

fn change_all(diagnostics: &mut DiagnosticsByAddress, change: impl Fn(&mut Examined)) {
    diagnostics.values_mut().for_each(change);
}

fn datanode(facts: &mut Facts, index: usize) -> &mut DatanodeReport {
    &mut facts.datanodes.as_mut().expect("the sample has datanodes")[index]
}

fn under_replicate(facts: &mut Facts) {
    let leader = facts.namenodes[1].status.as_mut().expect("the leader has a status");
    leader.redundancy.as_mut().expect("the leader reports redundancy").under_replicated = 4;
}

#[test]
fn healthy_cluster_has_no_findings() {
    assert_eq!(findings_after(|_, _| {}), []);
}

#[test]
fn symptom_is_attached_to_its_cause() {
    let findings = findings_after(|facts, _| {
        datanode(facts, 0).storages[0].failed = true;
        under_replicate(facts);
    });
    let [HealthFinding { cause: Cause::DeadDisk, what, explains, .. }] = &findings[..] else { panic!("{findings:?}") };
    assert!(what.contains("of datanode 1 (dn1) is out of service"), "{what}");
    assert_eq!(explains[..], ["4 blocks with too few replicas"]);
    let symptom_findings = findings_after(|facts, _| under_replicate(facts));
    assert!(
        matches!(&symptom_findings[..], [HealthFinding { cause: Cause::TooFewReplicas, .. }]),
        "{symptom_findings:?}"
    );
}

#[test]
fn blocked_datanode_is_reported_with_its_peers() {
    let cluster = Assessment::from(healthy());
    let to = cluster
        .facts
        .datanodes
        .iter()
        .flatten()
        .next()
        .expect("the sample has datanodes")
        .transfer
        .parse()
        .expect("an address");
    let link = |from| BrokenLink::new(from, to, "no answer within 1.5s".to_owned());
    let links = vec![link(Some(NodeId::new(2))), link(None)];
    let findings = Assessment { links, ..cluster }.findings();
    let [HealthFinding { cause: Cause::BlockedConnection, what, .. }] = &findings[..] else { panic!("{findings:?}") };
    assert!(what.starts_with("datanode 1 (dn1) is alive, but "), "{what}");
    assert!(what.ends_with(" does not answer datanode 2 (dn2), this machine: no answer within 1.5s"), "{what}");
}

#[test]
fn each_fault_maps_to_its_cause() {
    let causes = |change: &dyn Fn(&mut Facts, &mut DiagnosticsByAddress)| -> Vec<Cause> {
        findings_after(change).into_iter().map(|finding| finding.cause).collect()
    };
    assert_eq!(
        causes(&|facts, diagnostics| {
            facts.namenodes[2].status = Err("refused".to_owned());
            diagnostics.remove(&facts.namenodes[2].address);
        }),
        [Cause::LostNamenode]
    );
    assert_eq!(
        causes(&|facts, _| {
            let leader = facts.namenodes[1].status.as_mut().expect("the leader has a status");
            leader.safe_mode = Some(crate::SafeMode { since: None, by: None });
            under_replicate(facts);
        }),
        [Cause::SafeMode]
    );
    assert_eq!(
        causes(&|facts, _| {
            for index in [0, 2] {
                facts.namenodes[index].status = Err("refused".to_owned());
            }
        }),
        [Cause::NoMajority, Cause::LostNamenode, Cause::LostNamenode]
    );
    assert_eq!(
        causes(&|facts, _| {
            for namenode in &mut facts.namenodes {
                namenode.status = Err("refused".to_owned());
            }
        }),
        [Cause::NoAnswer],
        "one finding covers all namenodes"
    );
    assert_eq!(
        causes(&|facts, _| facts.namenodes[0].status.as_mut().expect("the namenode has a status").stalled = true),
        [Cause::StalledNamenode]
    );
    assert_eq!(
        causes(&|_, diagnostics| change_all(diagnostics, |view| view.datanodes[2].returns = 3)),
        [Cause::FlappingDatanode]
    );
    assert_eq!(causes(&|facts, _| datanode(facts, 2).liveness = Liveness::Dead), [Cause::LostDatanode]);
    let make_flapping = |facts: &mut Facts, diagnostics: &mut BTreeMap<_, _>| {
        datanode(facts, 2).liveness = Liveness::Suspect;
        change_all(diagnostics, |view| view.datanodes[2].returns = 9);
    };
    assert_eq!(causes(&make_flapping), [Cause::LostDatanode, Cause::FlappingDatanode]);
    assert_eq!(
        causes(&|_, diagnostics| change_all(diagnostics, |view| view.datanodes[1].pause = Duration::from_secs(4))),
        [Cause::SlowDatanode]
    );
    assert_eq!(causes(&|facts, _| datanode(facts, 0).storages[0].free = ByteSize::gib(4)), [Cause::FullVolume]);
    let scrub_pass = ScrubPass { pass: 1, checked: ByteSize::ZERO, bytes: ByteSize::ZERO, bad: 2, ended: true };
    assert_eq!(causes(&|facts, _| datanode(facts, 0).storages[0].scrub = Some(scrub_pass)), [Cause::DamagedReplicas]);
    assert_eq!(causes(&|facts, _| datanode(facts, 1).rack = "/default".to_owned()), [Cause::WrongRackMap]);
    assert_eq!(
        causes(&|facts, _| {
            datanode(facts, 1).host = "dn1".to_owned();
            datanode(facts, 1).rack = "r2".to_owned();
        }),
        [Cause::WrongRackMap]
    );
}

#[test]
fn skewed_clock_is_found_even_on_leader() {
    let datanode = findings_after(|_, diagnostics| change_all(diagnostics, |view| view.datanodes[0].skew = Some(HOUR)));
    assert!(
        matches!(&datanode[..], [HealthFinding { cause: Cause::ClockSkew, what, .. }]
        if what == "the clock of datanode 1 (dn1) is 1h ahead of the others"),
        "{datanode:?}"
    );
    // If the leader's clock is wrong, it measures a skew for every datanode.
    let leader = findings_after(|_, diagnostics| {
        let view = diagnostics.get_mut("127.0.0.1:8021").expect("the namenode exists");
        view.skew += HOUR;
        view.datanodes.iter_mut().for_each(|observation| observation.skew = Some(-HOUR));
    });
    assert!(
        matches!(&leader[..], [HealthFinding { cause: Cause::ClockSkew, what, .. }]
        if what.starts_with("the clock of namenode 127.0.0.1:8021 is 1h ahead")),
        "{leader:?}"
    );
}

#[test]
fn minority_version_is_reported() {
    let old_version_findings = findings_after(|_, diagnostics| {
        change_all(diagnostics, |view| view.datanodes[1].version = "ashlar-0".to_owned())
    });
    assert_eq!(old_version_findings[0].cause, Cause::VersionSkew);
    assert_eq!(old_version_findings[0].what, "datanode 2 (dn2) runs ashlar-0, the others ashlar-1");
    let no_version_findings =
        findings_after(|_, diagnostics| change_all(diagnostics, |view| view.datanodes[1].version = String::new()));
    assert!(no_version_findings[0].what.contains("an unknown version"), "{no_version_findings:?}");
}

#[test]
fn stuck_files_are_reported() {
    let file = |recovering| StuckFile {
        inode: InodeId::new(7),
        path: b"/a/b".to_vec(),
        writer: "host:1".to_owned(),
        since: Duration::from_secs(40),
        recovering,
        nodes: vec![NodeId::new(1), NodeId::new(2)],
    };
    let lease_findings =
        findings_after(|_, diagnostics| change_all(diagnostics, |view| view.stuck = vec![file(false)]));
    assert_eq!(lease_findings[0].what, "/a/b is held by a writer that has been silent for 40s: host:1");
    assert_eq!(lease_findings[0].commands, ["ashlar fs recover -f /a/b"]);
    let recovery_findings =
        findings_after(|_, diagnostics| change_all(diagnostics, |view| view.stuck = vec![file(true)]));
    assert!(recovery_findings[0].what.contains("is on datanodes 1, 2 only"), "{recovery_findings:?}");
}

#[test]
fn differing_settings_and_full_namenode_are_reported() {
    let mut cluster = Assessment::from(healthy());
    let mut details = NamenodeDetails::default();
    details.settings.insert("dead_after".to_owned(), "\"30s\"".to_owned());
    details.capacity = ByteSize::gib(100);
    details.free = ByteSize::gib(50);
    cluster.namenodes = ["nn1", "nn2", "nn3"].map(|address| (address.to_owned(), details.clone())).into();
    assert_eq!(cluster.findings(), []);
    let outlier = cluster.namenodes.get_mut("nn3").expect("the namenode exists");
    outlier.settings.insert("dead_after".to_owned(), "\"10s\"".to_owned());
    outlier.free = ByteSize::gib(4);
    outlier.rack_map_problem = Some("rack_map /etc/racks:1: no rack".to_owned());
    let findings = cluster.findings();
    let causes: Vec<(Cause, &str)> = findings.iter().map(|finding| (finding.cause, finding.what.as_str())).collect();
    let expected = [
        (Cause::FullNamenode, "the disk of namenode nn3 has 4.00GiB of 100GiB left"),
        (Cause::DifferentSettings, "namenodes differ in dead_after: \"10s\" on nn3; \"30s\" on nn1, nn2"),
        (Cause::WrongRackMap, "namenode nn3 uses its last valid rack map: rack_map /etc/racks:1: no rack"),
    ];
    assert_eq!(causes, expected);
}

#[test]
fn wrong_address_finding_lists_correct_addresses() {
    let mut cluster = Assessment::from(healthy());
    cluster.origin = AddressOrigin::CommandLine;
    cluster.strangers = vec![Answer { address: "127.0.0.1:9".to_owned(), status: Err("refused".to_owned()) }];
    let findings = cluster.findings();
    let [HealthFinding { cause: Cause::WrongAddress, what, way_out, .. }] = &findings[..] else {
        panic!("{findings:?}")
    };
    assert!(what.contains("names 127.0.0.1:9 (refused), where no namenode"), "{what}");
    assert_eq!(way_out, "replace it with: --cluster 127.0.0.1:8020,127.0.0.1:8021,127.0.0.1:8022");
}

#[test]
fn blocked_decommission_is_reported_with_reason() {
    let decommission = |tally: Tally| {
        findings_after(|facts, _| {
            datanode(facts, 1).service = Service::Decommissioning;
            datanode(facts, 1).tally = Some(tally);
        })
    };
    assert!(matches!(
        &decommission(Tally { waiting: 9, ..Tally::default() })[..],
        [HealthFinding { cause: Cause::TooFewDatanodes, .. }]
    ));
    let findings = decommission(Tally { no_target: 2, ..Tally::default() });
    assert_eq!(findings[0].what, "datanode 2 (dn2) cannot leave: 2 blocks that no other datanode in service can take");
    assert_eq!(findings[0].commands, ["ashlar admin job ls", "ashlar admin recommission 2"]);
}

pub(super) fn paused(name: &str) -> BackgroundTask {
    let pause = Some(TaskPause { by: "ann".to_owned(), since: types::Timestamp::EPOCH });
    BackgroundTask {
        name: name.to_owned(),
        unit: String::new(),
        done: 0,
        failed: 0,
        left: 0,
        blocked: Vec::new(),
        pause,
    }
}

fn refused_writes(is_full: bool) -> Writable {
    let refusal = Some(WriteRefusal { is_full, reason: "no host".to_owned() });
    Writable {
        replication: 3,
        capacity: ByteSize::ZERO,
        free: ByteSize::ZERO,
        coded_free: None,
        refusal,
        is_safe_mode: false,
    }
}

#[test]
fn only_a_paused_repair_explains_too_few_replicas() {
    let causes = |task: &str| {
        let mut cluster = Assessment { tasks: vec![paused(task)], ..healthy().into() };
        under_replicate(&mut cluster.facts);
        cluster.findings().iter().map(|finding| (finding.cause, finding.severity)).collect::<Vec<_>>()
    };
    assert_eq!(causes("repair"), [(Cause::PausedTask, Severity::Degraded)]);
    assert_eq!(
        causes("compaction"),
        [(Cause::TooFewReplicas, Severity::Degraded), (Cause::PausedTask, Severity::Notice)]
    );
}

#[test]
fn blocking_maintenance_is_reported_with_remedy() {
    let mut cluster = Assessment { writable: Some(refused_writes(false)), ..healthy().into() };
    for index in [0, 1] {
        datanode(&mut cluster.facts, index).service = Service::Maintenance { until: types::Timestamp::EPOCH };
    }
    let [finding] = &cluster.findings()[..] else { panic!("{:?}", cluster.findings()) };
    assert_eq!((finding.cause, finding.severity), (Cause::TooFewDatanodes, Severity::Unavailable));
    assert_eq!(finding.explains, ["writes are refused: no host"]);
    assert_eq!(finding.commands, ["ashlar admin recommission 1", "ashlar admin recommission 2"]);
}

#[test]
fn refused_datanode_is_not_reported_as_lost() {
    let mut cluster = Assessment::from(healthy());
    datanode(&mut cluster.facts, 0).liveness = Liveness::Dead;
    cluster.absences.insert(NodeId::new(1), Absence::Refused("upgrade it".to_owned()));
    let findings = cluster.findings();
    assert_eq!((findings.len(), findings[0].what.as_str()), (1, "datanode 1 (dn1) is refused: upgrade it"));
}

#[test]
fn reclaim_is_suggested_only_if_it_frees_space() {
    let commands = |used: u64, trash: u64, deleted: u64| {
        let removed =
            RemovedSpace { trash: ByteSize::gib(trash), deleted: ByteSize::gib(deleted), ..RemovedSpace::default() };
        let mut cluster = Assessment { removed: Some(removed), ..healthy().into() };
        let volume = &mut datanode(&mut cluster.facts, 0).storages[0];
        volume.used = ByteSize::gib(used);
        volume.free = ByteSize::ZERO;
        cluster.findings().into_iter().flat_map(|finding| finding.commands).collect::<Vec<_>>()
    };
    assert_eq!(
        [commands(1, 50, 0), commands(90, 1, 0)],
        [[""; 0]; 2],
        "reclaim must not be suggested if it frees too little"
    );
    assert_eq!(commands(90, 50, 1), ["ashlar admin reclaim"]);
    assert_eq!(commands(90, 50, 20), ["ashlar admin reclaim --keep-trash"]);
}

#[test]
fn isolated_namenode_does_not_count_toward_majority() {
    let mut cluster = Assessment::from(healthy());
    let stop = |cluster: &Assessment, node| cluster.lost_majority(&[NodeId::new(node)]);
    assert_eq!(stop(&cluster, 1), None);
    let details = NamenodeDetails { silent_members: vec![NodeId::new(3)], ..NamenodeDetails::default() };
    cluster.namenodes.insert("127.0.0.1:8021".to_owned(), details);
    assert_eq!((cluster.health().0, cluster.findings()[0].cause), (Health::Degraded, Cause::IsolatedNamenode));
    assert_eq!(stop(&cluster, 1).as_deref(), Some("1 of 3 namenodes would be left, which is not a majority"));
    assert_eq!(stop(&cluster, 3), None);
}

/// Injects a fault, and returns whether it reduces availability or redundancy.
fn inject_fault(cluster: &mut Assessment, fault: u8, index: usize) -> bool {
    match fault {
        0 => cluster.facts.namenodes[index].status = Err("refused".to_owned()),
        1 => datanode(&mut cluster.facts, index).liveness = Liveness::Dead,
        2 => datanode(&mut cluster.facts, index).storages[0].failed = true,
        3 => datanode(&mut cluster.facts, index).storages[0].free = ByteSize::ZERO,
        4 => datanode(&mut cluster.facts, index).service = Service::Maintenance { until: types::Timestamp::EPOCH },
        5 => cluster.writable = Some(refused_writes(index == 0)),
        6 if cluster.facts.namenodes[1].status.is_ok() => under_replicate(&mut cluster.facts),
        _ => {
            cluster.tasks.push(paused(["repair", "trash", "compaction"][index]));
            return false;
        }
    }
    true
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(4000))]

    #[test]
    fn health_matches_worst_finding(faults in prop::collection::vec((0_u8..8, 0_usize..3), 0..6)) {
        let mut cluster = Assessment::from(healthy());
        let harmful_count = faults.into_iter().filter(|(fault, index)| inject_fault(&mut cluster, *fault, *index)).count();
        let (health, reasons) = cluster.health();
        let findings = cluster.findings();
        prop_assert_eq!(health == Health::Healthy, harmful_count == 0);
        prop_assert_eq!(health, findings.iter().map(|finding| finding.severity.into()).max().unwrap_or(Health::Healthy));
        for reason in reasons {
            prop_assert!(findings.iter().any(|finding| finding.what == reason || finding.explains.contains(&reason)), "{reason}");
        }
    }
}

#[test]
fn failed_probe_blames_network_unless_disk_is_full() {
    let remedy = |code: types::Code| {
        let mut cluster = Assessment::from(healthy());
        cluster.failed_writes.insert(NodeId::new(3), types::Rejection::new(code, "it failed"));
        cluster.findings().into_iter().find(|finding| finding.cause == Cause::FailedWrite).expect("a finding").way_out
    };
    assert!(remedy(types::Code::TimedOut).contains("MTU"));
    assert!(remedy(types::Code::NoSpace).starts_with("free space"));
}

/// Returns a healthy cluster with further datanodes, which are dead.
fn with_dead_datanodes(count: u64, per_rack: u64) -> Assessment {
    let mut facts = healthy();
    let template = datanode(&mut facts, 0).clone();
    facts.datanodes.as_mut().expect("the sample has datanodes").extend((0..count).map(|index| DatanodeReport {
        node: NodeId::new(100 + index),
        rack: format!("/lost{}", index / per_rack),
        transfer: format!("127.0.1.{index}:1"),
        liveness: Liveness::Dead,
        ..template.clone()
    }));
    under_replicate(&mut facts);
    facts.into()
}

#[test]
fn many_lost_datanodes_are_grouped_by_rack_and_abridged() {
    let descriptions = |count, per_rack| {
        let findings = with_dead_datanodes(count, per_rack).findings().into_iter();
        findings.filter(|finding| finding.cause == Cause::LostDatanode).map(|finding| finding.what).collect::<Vec<_>>()
    };
    assert_eq!(descriptions(6, 20).len(), 6);
    assert_eq!(
        descriptions(7, 20),
        ["7 of the 7 datanodes in rack /lost0 are dead: datanode 100 (dn1), datanode 101 (dn1) and 5 more"]
    );
    assert_eq!(descriptions(50, 1).len(), 50);
    let (_, reasons) = with_dead_datanodes(50, 1).health();
    assert_eq!(reasons[2..], ["48 more findings of the kind \"lost datanode\"", "4 blocks with too few replicas"]);
}
