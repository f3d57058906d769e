use types::storage_class::Medium;
use types::{ByteSize, NodeId, Timestamp};

use super::sample::{healthy, member};
use super::*;
use crate::admin::status::{Liveness, Service};
use crate::admin::volumes::VolumeDetails;

fn health_of(facts: &Facts) -> (Health, Vec<String>) {
    facts.health()
}

fn with_reason(health: Health, reason: &str) -> (Health, Vec<String>) {
    (health, vec![reason.to_owned()])
}

#[test]
fn healthy_cluster_has_no_reasons() {
    assert_eq!(health_of(&healthy()), (Health::Healthy, Vec::new()));
    assert_eq!(healthy().leader().map(|leader| leader.node), Some(NodeId::new(2)));
}

#[test]
fn leader_needs_an_agreeing_majority() {
    let mut facts = healthy();
    facts.namenodes[0].status = Err("it is silent".into());
    assert_eq!(
        health_of(&facts),
        with_reason(Health::Degraded, "namenode 127.0.0.1:8020 does not answer: it is silent")
    );
    facts.namenodes[2].status = Ok(member(3, 5, None));
    let (health, reasons) = health_of(&facts);
    assert_eq!((health, reasons[0].as_str()), (Health::Unavailable, "no leader: 2 of 3 namenodes answer"));
}

#[test]
fn unconfirmed_leader_is_reported() {
    let mut facts = healthy();
    for position in [0, 2] {
        facts.namenodes[position].status = Err("its name does not resolve".into());
    }
    let (health, reasons) = health_of(&facts);
    let claim = "namenode 2 reports that it leads, but no majority confirms it: 1 of 3 namenodes answer";
    assert_eq!((health, reasons[0].as_str()), (Health::Unavailable, claim));
    let overview = Overview::of(&facts);
    assert_eq!((overview.leader, overview.members[1].state), (None, "leader"));
}

#[test]
fn total_outage_has_one_reason_with_all_members() {
    let mut facts = healthy();
    facts.namenodes.iter_mut().for_each(|namenode| namenode.status = Err("refused".into()));
    facts.datanodes = Err("unavailable".into());
    let (health, reasons) = health_of(&facts);
    assert_eq!((health, reasons.len()), (Health::Unavailable, 1));
    assert!(reasons[0].starts_with("no namenode answers: 127.0.0.1:8020: refused, 127.0.0.1:8021"), "{reasons:?}");
}

#[test]
fn deposed_leader_is_ignored() {
    let mut facts = healthy();
    facts.namenodes[0].status = Ok(member(1, 3, Some(1)));
    assert_eq!(facts.leader().map(|leader| leader.node), Some(NodeId::new(2)));
}

#[test]
fn missing_redundancy_is_reported() {
    let mut facts = healthy();
    let leader = facts.namenodes[1].status.as_mut().expect("the namenode has a status");
    let redundancy = leader.redundancy.as_mut().expect("the leader reports redundancy");
    redundancy.missing = 1;
    redundancy.under_replicated = 1200;
    redundancy.corrupt_replicas = 2;
    let reasons = [
        "1 block without any good replica: their files cannot be read",
        "2 damaged replicas, kept until good ones replace them",
        "1,200 blocks with too few replicas",
    ];
    assert_eq!(health_of(&facts), (Health::Degraded, reasons.map(str::to_owned).to_vec()));
}

#[test]
fn dead_and_full_datanodes_are_reported() {
    let mut facts = healthy();
    let datanodes = facts.datanodes.as_mut().expect("the sample has datanodes");
    datanodes[0].liveness = Liveness::Dead;
    datanodes[1].storages[0].free = ByteSize::gib(4);
    datanodes[2].storages[0].failed = true;
    let reasons = [
        format!("volume {} of datanode 3 (dn3) is out of service: its log has the reason", "03".repeat(16)),
        "datanode 1 (dn1) is dead: no heartbeat for 0s".to_owned(),
        format!(
            "volume {} of datanode 2 (dn2) has 4.00GiB of 100GiB left: 1.00GiB are replicas, 95.0GiB other files and the reserve",
            "02".repeat(16)
        ),
        "2 datanodes are alive, but files need 3 replicas".to_owned(),
    ];
    assert_eq!(health_of(&facts), (Health::Degraded, reasons.to_vec()));

    facts.datanodes = Ok(Vec::new());
    assert_eq!(health_of(&facts), with_reason(Health::Unavailable, "no datanode is alive and in service"));
}

#[test]
fn lagging_member_is_reported() {
    let mut facts = healthy();
    facts.namenodes[1].status.as_mut().expect("the namenode has a status").commit = 20_000;
    facts.namenodes[1].status.as_mut().expect("the namenode has a status").applied = 20_000;
    facts.namenodes[2].status.as_mut().expect("the namenode has a status").applied = 19_999;
    assert_eq!(
        health_of(&facts),
        with_reason(Health::Degraded, "namenode 1 (127.0.0.1:8020) is 19,901 entries behind")
    );
}

#[test]
fn planned_absence_of_datanode_is_healthy() {
    let mut facts = healthy();
    facts.replication = Some(2);
    let datanodes = facts.datanodes.as_mut().expect("the sample has datanodes");
    datanodes[0].liveness = Liveness::Dead;
    datanodes[0].service = Service::Decommissioned;
    assert_eq!(health_of(&facts), (Health::Healthy, vec![]));
    let until = types::Timestamp::from_nanos(1);
    facts.datanodes.as_mut().expect("the sample has datanodes")[0].service = Service::Maintenance { until };
    assert_eq!(health_of(&facts), (Health::Healthy, vec![]));
    facts.replication = Some(3);
    let reason = "2 datanodes are alive, but files need 3 replicas; out of service: datanode 1 (dn1)".to_owned();
    assert_eq!(health_of(&facts), (Health::Degraded, vec![reason]));
}

#[test]
fn safe_mode_reason_has_operator_and_remedy() {
    let mut facts = healthy();
    let safe_mode = SafeMode { since: Some(Timestamp::from_nanos(1_000_000_000)), by: Some("ann".to_owned()) };
    facts.namenodes[0].status.as_mut().expect("the namenode has a status").safe_mode = Some(safe_mode.clone());
    assert_eq!(health_of(&facts), (Health::Healthy, vec![]), "a follower may lag behind");
    facts.namenodes[1].status.as_mut().expect("the namenode has a status").safe_mode = Some(safe_mode);
    let remedy = "nothing is changed or repaired; ashlar admin safemode leave ends it";
    let reason = format!("safe mode is on since 1970-01-01 00:00:01 UTC, by ann: {remedy}");
    assert_eq!(health_of(&facts), with_reason(Health::Degraded, &reason));
    let anonymous_safe_mode = SafeMode { since: None, by: None };
    facts.namenodes[1].status.as_mut().expect("the namenode has a status").safe_mode = Some(anonymous_safe_mode);
    assert_eq!(health_of(&facts), with_reason(Health::Degraded, &format!("safe mode is on: {remedy}")));
}

#[test]
fn drained_datanode_does_not_count() {
    let mut cluster = Assessment::from(healthy());
    let datanode = cluster.datanodes().next().expect("the sample has datanodes").clone();
    let drain = Some(crate::VolumeDrain { left: Some(0), stuck: 0, complete: true });
    let node = datanode.node;
    let storage = Some(datanode.storages[0].storage);
    let path = "/disk".into();
    cluster.volumes.push(VolumeDetails {
        node,
        storage,
        path,
        failure: None,
        disk: None,
        obstacle: None,
        stalled: false,
        drain,
        medium: Medium::Hdd,
    });
    let findings: Vec<_> = cluster.findings().iter().map(|finding| (finding.cause, finding.severity)).collect();
    assert_eq!(findings, [(Cause::DrainedVolume, Severity::Degraded)]);
}

#[test]
fn failed_volume_reports_path_and_reason() {
    let mut facts = healthy();
    let datanodes = facts.datanodes.as_mut().expect("the sample has datanodes");
    datanodes[2].storages[0].failed = true;
    let details = |storage, path: &str, failure: &str| VolumeDetails {
        node: NodeId::new(3),
        storage,
        path: path.into(),
        failure: Some(failure.to_owned()),
        disk: None,
        obstacle: None,
        stalled: false,
        drain: None,
        medium: Medium::Hdd,
    };
    let storage = datanodes[2].storages[0].storage;
    let mut cluster = Assessment::from(facts);
    cluster.volumes =
        vec![details(Some(storage), "/disk1", "it is mounted read-only"), details(None, "/disk2", "gone")];
    let reasons = [
        "volume /disk2 of datanode 3 (dn3) is out of service: gone",
        "volume /disk1 of datanode 3 (dn3) is out of service: it is mounted read-only",
    ];
    assert_eq!(cluster.health(), (Health::Degraded, reasons.map(str::to_owned).to_vec()));
    // The volumes of a decommissioned datanode are not reported.
    cluster.facts.datanodes.as_mut().expect("the sample has datanodes")[2].service = Service::Decommissioned;
    assert_eq!(cluster.health(), with_reason(Health::Degraded, "2 datanodes are alive, but files need 3 replicas"));
}
