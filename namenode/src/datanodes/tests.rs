use namespace::row::BlockLocation;
use types::{ByteSize, Timestamp};

use super::locations::{ELSEWHERE, ON_HOST};
use super::*;

const CLUSTER: ClusterId = ClusterId::from_bytes([7; 16]);

fn datanodes(settings: &NamenodeSettings) -> DatanodeRegistry {
    DatanodeRegistry::open(CLUSTER, settings, Arc::default(), Arc::default()).expect("the rack map is valid or absent")
}

fn storage(node: u64) -> StorageId {
    StorageId::from_bytes([u8::try_from(node).expect("the node id fits in u8"); 16])
}

fn row(node: u64) -> NodeRow {
    NodeRow {
        id: NodeId::new(node),
        host: format!("host{node}"),
        transfer: format!("127.0.0.1:{node}"),
        rack: "rack".to_owned(),
        storages: vec![storage(node)],
        service: None,
    }
}

fn socket() -> v1::LocalSocket {
    v1::LocalSocket { boot: vec![3; 16], path: b"/run/dn".to_vec() }
}

fn heartbeat(node: u64, free: u64) -> Heartbeat {
    let report = StorageReport {
        storage: storage(node),
        capacity: 1000,
        used: 0,
        free,
        replicas: 0,
        failed: false,
        oldest_unverified_ms: 0,
        scrub: None,
    };
    Heartbeat {
        node: NodeId::new(node),
        transfer: row(node).transfer,
        key: None,
        storages: vec![report],
        writers: 0,
        local: Some(socket()),
        volumes: Vec::new(),
        instance: 1,
        reads: v1::Served::default(),
        writes: v1::Served::default(),
        stopping: false,
    }
}

fn request(replicas: u8, exclude: &[u64]) -> PlacementRequest<'_> {
    PlacementRequest {
        replicas,
        min_replicas: 2,
        block_size: ByteSize::new(100),
        exclude,
        only_node: None,
        writer_host: None,
        spread: None,
        medium: None,
        seed: 1,
    }
}

#[test]
fn avoided_datanode_is_used_only_for_a_replica_or_a_rack() {
    let datanodes = datanodes(&NamenodeSettings::default());
    datanodes.load(vec![row(1), row(2), row(3), NodeRow { rack: "other".to_owned(), ..row(4) }]);
    assert!((1..=4).all(|node| datanodes.handle_heartbeat(heartbeat(node, 500))));
    for seed in 0..20 {
        let nodes = |avoid: &[u64]| {
            let targets =
                datanodes.targets_avoiding(&PlacementRequest { seed, ..request(3, &[]) }, avoid).expect("placed");
            targets.iter().map(|target| target.node.get()).collect::<BTreeSet<_>>()
        };
        assert_eq!(nodes(&[1]), [2, 3, 4].into());
        assert_eq!(nodes(&[1, 2]).len(), 3);
        assert!(nodes(&[4]).contains(&4), "it is alone in its rack");
    }
}

#[test]
fn targets_are_alive_have_space_and_are_not_excluded() {
    let datanodes = datanodes(&NamenodeSettings::default());
    assert!(!datanodes.handle_heartbeat(heartbeat(1, 500)), "an unknown node must register");
    datanodes.load((1..=4).map(row).collect());
    for (node, free) in [(1, 500), (2, 500), (3, 50)] {
        assert!(datanodes.handle_heartbeat(heartbeat(node, free)));
    }
    let target_count = |request| datanodes.targets(&request).map(|targets| targets.len());
    assert_eq!(target_count(request(3, &[])), Ok(2), "one is full and one has sent no heartbeat");
    let error = NotEnoughDatanodes { available: 1, min_replicas: 2, requested: 3, block_size: ByteSize::new(100) };
    assert_eq!(target_count(request(3, &[2])), Err(error));
}

#[test]
fn leaving_and_maintenance_nodes_are_not_targets() {
    let datanodes = datanodes(&NamenodeSettings::default());
    let row_with_service = |node, service| NodeRow { service: Some(service), ..row(node) };
    let past = Timestamp::from_nanos(1);
    let future = Timestamp::from_nanos(u64::MAX);
    datanodes.load(vec![
        row(1),
        row_with_service(2, ServiceState::Decommissioning),
        row_with_service(3, ServiceState::Decommissioned),
        row_with_service(4, ServiceState::Maintenance { until: future }),
        row_with_service(5, ServiceState::Maintenance { until: past }),
    ]);
    for node in 1..=5 {
        assert!(datanodes.handle_heartbeat(heartbeat(node, 500)));
    }
    let targets = datanodes.targets(&request(5, &[])).expect("two datanodes are in service");
    assert_eq!(targets.iter().map(|target| target.node.get()).collect::<BTreeSet<_>>(), BTreeSet::from([1, 5]));
    let expired_maintenance = (NodeId::new(5), ServiceState::Maintenance { until: past });
    assert_eq!(datanodes.services(), (BTreeSet::from([NodeId::new(2)]), vec![expired_maintenance]));
}

#[test]
fn new_address_or_volume_requires_registration() {
    let datanodes = datanodes(&NamenodeSettings::default());
    datanodes.load(vec![row(1)]);
    assert!(datanodes.handle_heartbeat(heartbeat(1, 500)));
    assert!(!datanodes.handle_heartbeat(Heartbeat { transfer: "127.0.0.1:9".to_owned(), ..heartbeat(1, 500) }));
    assert!(!datanodes.handle_heartbeat(Heartbeat { storages: heartbeat(2, 500).storages, ..heartbeat(1, 500) }));
    assert!(
        datanodes.handle_heartbeat(Heartbeat { transfer: String::new(), ..heartbeat(1, 500) }),
        "no address is reported"
    );
}

#[test]
fn clone_is_refused_while_original_is_running() {
    let settings =
        NamenodeSettings::default().but(|settings| settings.datanodes.suspect_after = Duration::from_secs(3600));
    let mut datanodes = datanodes(&settings);
    datanodes.load(vec![row(1), row(2)]);
    assert!(datanodes.handle_heartbeat(heartbeat(1, 500)));
    let with_new_address = |row: NodeRow| NodeRow { transfer: "127.0.0.1:9".to_owned(), ..row };
    let original = Some((NodeId::new(1), "127.0.0.1:1".to_owned()));
    assert_eq!(datanodes.detect_duplicate(&with_new_address(row(1))), original, "the same node");
    assert_eq!(
        datanodes.detect_duplicate(&with_new_address(NodeRow { id: NodeId::new(0), ..row(1) })),
        original,
        "the same disk"
    );
    assert_eq!(datanodes.detect_duplicate(&row(1)), None, "a restart is not a duplicate");
    assert_eq!(datanodes.detect_duplicate(&with_new_address(row(2))), None, "no heartbeat yet");
    datanodes.suspect_after = Duration::ZERO;
    assert_eq!(datanodes.detect_duplicate(&with_new_address(row(1))), None, "the original has timed out");
}

#[test]
fn reader_gets_local_replica_first_and_suspect_last() {
    let settings =
        NamenodeSettings::default().but(|settings| settings.datanodes.suspect_after = Duration::from_secs(30));
    let mut datanodes = datanodes(&settings);
    datanodes.load((1..=3).map(row).collect());
    // Node 3 has sent no heartbeat, and the namenode started a minute ago.
    datanodes.started = Instant::now().checked_sub(Duration::from_secs(60)).expect("uptime exceeds one minute");
    datanodes.handle_heartbeat(heartbeat(1, 1));
    datanodes.handle_heartbeat(heartbeat(2, 1));
    let locations: Vec<BlockLocation> =
        (1..=3).map(|n| BlockLocation { node: NodeId::new(n), storage: storage(n) }).collect();
    let reader = |host: &str, boot: &[u8]| v1::Reader { host: host.to_owned(), boot: boot.to_vec() };
    let order = datanodes.for_reader(&locations, &reader("host2", &[]));
    assert_eq!((order[0].node, order[0].silent), (2, false));
    assert_eq!((order[2].node, order[2].silent), (3, true), "node 3 has sent no heartbeat");
    assert!(order.iter().all(|wire| wire.local.is_none()), "a matching host name must not imply locality");
    assert_eq!(datanodes.for_reader(&locations, &reader("", &[])).len(), 3);
    let order = datanodes.for_reader(&locations, &reader("another name", &socket().boot));
    let sockets: Vec<_> = order.iter().map(|wire| (wire.local.clone(), wire.distance)).collect();
    assert_eq!(
        sockets,
        [(Some(socket()), ON_HOST), (Some(socket()), ON_HOST), (None, ELSEWHERE)],
        "a matching boot id is local"
    );
}

#[test]
fn reader_gets_distance_of_each_replica() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let map = directory.path().join("map");
    std::fs::write(&map, "gateway /b\n").expect("written");
    let dir = directory.path().to_owned();
    let datanodes = datanodes(&NamenodeSettings::default().but(|settings| {
        settings.datanodes.rack_map = Some(map);
        settings.member.dir = dir;
    }));
    let in_rack = |node, rack: &str| NodeRow { rack: rack.to_owned(), ..row(node) };
    datanodes.load(vec![in_rack(1, "/a"), in_rack(2, "/b"), in_rack(3, "/a")]);
    for node in 1..=3 {
        assert!(datanodes.handle_heartbeat(heartbeat(node, 1)));
    }
    let locations: Vec<BlockLocation> =
        (1..=3).map(|n| BlockLocation { node: NodeId::new(n), storage: storage(n) }).collect();
    let distances = |host: &str| {
        let reader = v1::Reader { host: host.to_owned(), boot: vec![1; 16] };
        let distances = datanodes.for_reader(&locations, &reader).into_iter().map(|wire| (wire.node, wire.distance));
        distances.collect::<Vec<_>>()
    };
    assert_eq!(distances("host3"), [(3, 0), (1, 2), (2, 4)]);
    assert_eq!(distances("gateway"), [(2, 2), (1, 4), (3, 4)], "the client's rack comes from the map");
    assert_eq!(distances("stranger"), [(1, 4), (2, 4), (3, 4)]);
}

#[test]
fn rack_change_requires_registration() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let map = directory.path().join("map");
    std::fs::write(&map, "host1 /a\n127.0.0.1 /b\n").expect("written");
    let dir = directory.path().to_owned();
    let datanodes = datanodes(&NamenodeSettings::default().but(|settings| {
        settings.datanodes.rack_map = Some(map);
        settings.member.dir = dir;
    }));
    datanodes.load(vec![row(1), NodeRow { rack: "/b".to_owned(), ..row(2) }]);
    assert!(!datanodes.handle_heartbeat(heartbeat(1, 500)), "the registered rack is outdated");
    assert!(datanodes.handle_heartbeat(heartbeat(2, 500)), "the rack is matched by address");
    datanodes.load(vec![NodeRow { rack: "/a".to_owned(), ..row(1) }]);
    assert!(datanodes.handle_heartbeat(heartbeat(1, 500)));
}

/// The datanode reports as three successive processes.
#[test]
fn flapping_node_is_target_of_last_resort() {
    let datanodes = datanodes(
        &NamenodeSettings::default().but(|settings| settings.datanodes.hold_down = Duration::from_secs(3600)),
    );
    datanodes.load((1..=4).map(row).collect());
    let handle_heartbeat = |node, instance| datanodes.handle_heartbeat(Heartbeat { instance, ..heartbeat(node, 500) });
    assert!((1..=4).all(|node| handle_heartbeat(node, 1)));
    let target_nodes = |request| {
        let targets = datanodes.targets(&request).expect("enough datanodes");
        targets.into_iter().map(|target| target.node.get()).collect::<BTreeSet<_>>()
    };
    assert!(!handle_heartbeat(1, 2) && handle_heartbeat(1, 2), "a new process must register once");
    assert_eq!(target_nodes(request(4, &[])), BTreeSet::from([1, 2, 3, 4]), "a single restart is not flapping");
    assert!(!handle_heartbeat(1, 3));
    assert_eq!(target_nodes(request(4, &[])), BTreeSet::from([2, 3, 4]));
    assert_eq!(
        target_nodes(request(4, &[2, 3])),
        BTreeSet::from([1, 4]),
        "the flapping node is needed to reach the minimum"
    );
    assert_eq!(datanodes.repair_facts().members[&storage(1)].liveness, Liveness::Held);
    let report = datanodes.report(|_| None);
    assert_eq!((report[0].returns, report[1].returns), (2, 0));
    assert!(report[0].held_ms > 3_500_000 && report[1].held_ms == 0);
}

#[test]
fn isolated_namenode_does_not_hold_down_datanodes() {
    let settings = NamenodeSettings::default().but(|settings| {
        settings.datanodes.suspect_after = Duration::ZERO;
        settings.datanodes.hold_down = Duration::from_secs(3600);
    });
    let datanodes = datanodes(&settings);
    datanodes.load((1..=2).map(row).collect());
    // With a zero timeout, every heartbeat follows a period in which none arrived.
    for _ in 0..5 {
        assert!((1..=2).all(|node| datanodes.handle_heartbeat(heartbeat(node, 500))));
        std::thread::yield_now();
    }
    assert!(datanodes.report(|_| None).iter().all(|report| report.held_ms == 0));
}

#[test]
fn graceful_stop_is_immediate_and_not_flapping() {
    let datanodes = datanodes(
        &NamenodeSettings::default().but(|settings| settings.datanodes.hold_down = Duration::from_secs(3600)),
    );
    datanodes.load((1..=2).map(row).collect());
    let first_report = || datanodes.report(|_| None).remove(0);
    assert_eq!(first_report().liveness(), v1::Liveness::Suspect, "no heartbeat has arrived");
    datanodes.handle_heartbeat(heartbeat(2, 500));
    for instance in 1..5 {
        let handle_heartbeat =
            |stopping| datanodes.handle_heartbeat(Heartbeat { instance, stopping, ..heartbeat(1, 500) });
        handle_heartbeat(false);
        assert_eq!((first_report().liveness(), first_report().held_ms), (v1::Liveness::Alive, 0));
        assert_eq!(datanodes.write_refusal(&request(2, &[])), None);
        handle_heartbeat(true);
        handle_heartbeat(false);
        assert_eq!((first_report().liveness(), first_report().stopped), (v1::Liveness::Suspect, true));
        assert_eq!(datanodes.write_refusal(&request(2, &[])).map(|refusal| refusal.full), Some(false));
    }
}

#[test]
fn only_volumes_in_service_count_as_writable() {
    let datanodes = datanodes(&NamenodeSettings::default());
    datanodes.load(vec![row(1), row(2), NodeRow { service: Some(ServiceState::Decommissioned), ..row(3) }]);
    for (node, free) in [(1, 500), (2, 300), (3, 900)] {
        datanodes.handle_heartbeat(heartbeat(node, free));
    }
    assert_eq!(datanodes.writable(&request(2, &[])), [1000, 200].map(ByteSize::new));
    datanodes.handle_heartbeat(heartbeat(2, 99));
    assert_eq!(datanodes.writable(&request(2, &[]))[1], ByteSize::ZERO);
    assert_eq!(datanodes.write_refusal(&request(2, &[])).map(|refusal| refusal.full), Some(true));
}

#[test]
fn restarting_datanode_counts_as_free_space() {
    let datanodes = datanodes(&NamenodeSettings::default());
    datanodes.load((1..=2).map(row).collect());
    datanodes.handle_heartbeat(heartbeat(1, 50));
    let is_full = || {
        datanodes.write_refusal(&PlacementRequest { min_replicas: 1, ..request(1, &[]) }).map(|refusal| refusal.full)
    };
    datanodes.handle_heartbeat(Heartbeat { stopping: true, ..heartbeat(2, 500) });
    assert_eq!(is_full(), Some(false));
    datanodes.handle_heartbeat(Heartbeat { stopping: true, ..heartbeat(2, 50) });
    assert_eq!(is_full(), Some(true));
}

#[test]
fn running_datanodes_form_a_ring_of_neighbors() {
    let datanodes = datanodes(&NamenodeSettings::default());
    datanodes.load((1..=4).map(row).collect());
    let neighbor = |node| datanodes.neighbor(NodeId::new(node));
    assert!(datanodes.handle_heartbeat(heartbeat(1, 500)));
    assert_eq!(neighbor(1), None);
    assert!(datanodes.handle_heartbeat(heartbeat(3, 500)) && datanodes.handle_heartbeat(heartbeat(4, 0)));
    assert_eq!([1, 3, 4].map(neighbor), [3, 4, 1].map(|node| Some(row(node).transfer)));
}

#[test]
fn pipeline_has_at_most_16_targets() {
    let datanodes = datanodes(&NamenodeSettings::default());
    datanodes.load((1..=40).map(row).collect());
    assert!((1..=40).all(|node| datanodes.handle_heartbeat(heartbeat(node, 500))));
    let lengths = [16, 17, 32].map(|replicas| datanodes.targets(&request(replicas, &[])).map(|targets| targets.len()));
    assert_eq!(lengths, [Ok(16), Ok(16), Ok(16)]);
}

#[test]
fn large_topology_refreshes_on_stop_and_before_balance() {
    let datanodes = datanodes(&NamenodeSettings::default());
    datanodes.load((1..=100).map(row).collect());
    assert!((1..=100).all(|node| datanodes.handle_heartbeat(heartbeat(node, 500))));
    assert_eq!(datanodes.topology().outages.nodes, [].into());
    assert!(datanodes.handle_heartbeat(Heartbeat { stopping: true, ..heartbeat(7, 500) }));
    assert_eq!(datanodes.topology().outages.nodes, [NodeId::new(7)].into());
    datanodes.load((1..=101).map(row).collect());
    assert_eq!(datanodes.balance_facts(&BTreeMap::new()).members.len(), 101);
}

#[test]
fn nearly_full_cluster_ranks_only_volumes_with_space() {
    let datanodes = datanodes(&NamenodeSettings::default());
    datanodes.load((1..=200).map(row).collect());
    assert!((1..=200).all(|node| datanodes.handle_heartbeat(heartbeat(node, if node % 100 == 0 { 100 } else { 99 }))));
    assert_eq!(datanodes.topology().with_space(namespace::repair::Purpose::Protection, ByteSize::new(100)).count(), 2);
    assert_eq!(datanodes.targets(&request(3, &[])).map(|targets| targets.len()), Ok(2));
}
