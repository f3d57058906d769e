//! Tests of storage classes through the RPC services.

use proto::v1;
use proto::v1::op::Kind;
use proto::v1::reply::Result as ReplyResult;
use types::Code;
use types::storage_class::StorageClass;

use super::client::{FakeDatanodeClient, StreamTestClient, code, destination, mkdir, ownership, place, put, stat};
use super::cluster::{NamenodeCluster, eventually};

pub(super) fn class(name: &str, stages: &[&str]) -> v1::StorageClass {
    let stages = stages.iter().map(|stage| stage.parse().expect("a stage")).collect();
    StorageClass { name: name.to_owned(), stages, ignores_racks: false }.into()
}

pub(super) async fn define(cluster: &NamenodeCluster, class: Option<v1::StorageClass>) -> Result<(), tonic::Status> {
    let mut admin = cluster.admin(cluster.leader().await).await;
    admin.define_class(v1::DefineClassRequest { class, by: "a test".to_owned() }).await.map(drop)
}

async fn set_default(cluster: &NamenodeCluster, name: &str) -> Result<(), tonic::Status> {
    let mut admin = cluster.admin(cluster.leader().await).await;
    admin.set_default_class(v1::SetDefaultClassRequest { name: name.to_owned(), by: String::new() }).await.map(drop)
}

async fn list(cluster: &NamenodeCluster, member: u64, with_usage: bool) -> v1::ClassesReply {
    let request = v1::ClassesRequest { with_usage, after: None };
    cluster.admin(member).await.classes(request).await.expect("a reply").into_inner()
}

fn layout(class: &str) -> Option<v1::Layout> {
    Some(v1::Layout { replication: 1, block_size: 0, storage_class: class.to_owned(), ..Default::default() })
}

fn create(path: &str, class: &str) -> Kind {
    let destination = destination(path);
    let ownership = ownership();
    let layout = layout(class);
    Kind::Create(v1::Create { destination, ownership, layout, with_block: true, ..Default::default() })
}

fn set_class(path: &str, class: &str) -> Kind {
    Kind::SetFileClass(v1::SetFileClass { place: place(path), storage_class: class.to_owned(), offset: 0 })
}

async fn class_of(client: &mut StreamTestClient, path: &str) -> String {
    let ReplyResult::Attributes(attributes) = client.read(stat(path)).await else { panic!("{path} is missing") };
    attributes.storage_class
}

/// A client that numbers its updates.
pub(super) struct ClassTestWriter {
    client: StreamTestClient,
    sequence: u64,
}

impl ClassTestWriter {
    pub(super) async fn new(cluster: &NamenodeCluster) -> Self {
        let mut client = StreamTestClient::connect(cluster, 0).await;
        client.open_session().await;
        Self { client, sequence: 0 }
    }

    async fn update(&mut self, kind: Kind) -> ReplyResult {
        self.sequence += 1;
        let reply = self.client.update(self.sequence, kind).await;
        assert_eq!(code(&reply), None, "{reply:?}");
        reply
    }

    /// Writes a file of one block of 100 bytes with one replica. Returns the host of the replica.
    pub(super) async fn write(&mut self, path: &str, class: &str) -> String {
        let ReplyResult::Created(created) = self.update(create(path, class)).await else {
            panic!("expected a created file")
        };
        let inode = created.attributes.expect("attributes").inode;
        let new = created.block.expect("a block");
        let replicas = vec![new.targets[0].storage.clone()];
        let last = Some(v1::BlockDone { block: new.block, generation: new.generation, length: 100, replicas });
        self.update(Kind::Complete(v1::Complete { inode, last, ..Default::default() })).await;
        new.targets[0].host.clone()
    }
}

/// Returns a cluster in which only `host1` of four datanodes has an SSD, with the class `FAST`.
async fn with_one_ssd() -> NamenodeCluster {
    let cluster = NamenodeCluster::start(1).await;
    for host in 1..=4 {
        let medium = if host == 1 { v1::Medium::Ssd } else { v1::Medium::Hdd };
        let volumes = vec![v1::VolumeDetails { storage: vec![host; 16], medium: medium.into(), ..Default::default() }];
        let node = FakeDatanodeClient::register(&cluster, host).await;
        node.heartbeat_with(&cluster, 1, v1::HeartbeatRequest { volumes, ..Default::default() }).await;
    }
    define(&cluster, Some(class("fast", &["ssd", "1d=hdd"]))).await.expect("defined");
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn classes_are_replicated_and_survive_restart() {
    let mut cluster = NamenodeCluster::start(3).await;
    let mut writer = ClassTestWriter::new(&cluster).await;
    define(&cluster, Some(class("Warm", &["hdd"]))).await.expect("defined");
    set_default(&cluster, "warm").await.expect("default class set");
    writer.update(put("/f", b"x")).await;
    assert_eq!(class_of(&mut writer.client, "/f").await, "");
    writer.update(set_class("/f", "warm")).await;
    let follower = cluster.leader().await % 3 + 1;
    for _ in 0..2 {
        let running = &cluster;
        eventually("the follower has the classes", || async move {
            list(running, follower, false).await.default_class == "WARM"
        })
        .await;
        assert_eq!(list(&cluster, follower, false).await.classes[2].class, Some(class("WARM", &["hdd"])));
        assert_eq!(class_of(&mut StreamTestClient::for_reads(&cluster, follower).await, "/f").await, "WARM");
        cluster.stop(follower).await;
        cluster.start_member(follower).await;
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_classes_and_unknown_names_are_refused() {
    let cluster = NamenodeCluster::start(1).await;
    let mut writer = ClassTestWriter::new(&cluster).await;
    for invalid in [None, Some(class("a b", &["ssd"])), Some(class("A", &[])), Some(class("A", &["1d=ssd", "hdd"]))] {
        assert_eq!(define(&cluster, invalid).await.expect_err("refused").code(), tonic::Code::InvalidArgument);
    }
    let refused = set_default(&cluster, "GLACIER").await.expect_err("an unknown class must be refused");
    assert!(refused.message().ends_with("use one of STANDARD, STANDARD_IA"), "{refused}");
    for name in ["GLACIER", " ", &"\u{20ac}".repeat(100_000)] {
        for kind in [create("/f", name), set_class("/f", name)] {
            let ReplyResult::Error(error) = writer.client.update(1, kind).await else { panic!("expected an error") };
            assert_eq!(
                (error.typed_code(), error.known_classes.join(" ").as_str()),
                (Code::InvalidArgument, "STANDARD STANDARD_IA")
            );
            assert!(error.message.len() < 200, "{}", error.message);
        }
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_blocks_prefer_the_medium_of_their_class() {
    let cluster = with_one_ssd().await;
    let mut writer = ClassTestWriter::new(&cluster).await;
    writer.update(mkdir("/d", false)).await;
    let setting = Some(v1::set_directory_policy::Setting::StorageClass("Fast".to_owned()));
    writer.update(Kind::SetDirectoryPolicy(v1::SetDirectoryPolicy { place: place("/d"), setting, key_mode: 0 })).await;
    let found = writer.client.read(Kind::FindDirectoryPolicy(v1::FindDirectoryPolicy { place: place("/d") })).await;
    let ReplyResult::InForce(found) = found else { panic!("{found:?}") };
    assert_eq!((found.storage_class.as_str(), found.storage_class_from.as_slice()), ("FAST", b"/d".as_slice()));
    for number in 0..10 {
        assert_eq!(writer.write(&format!("/named{number}"), "fast").await, "host1");
        assert_eq!(writer.write(&format!("/d/inherited{number}"), "").await, "host1");
    }
    writer.write("/d/other", "standard").await;
    assert_eq!(class_of(&mut writer.client, "/d/inherited0").await, "FAST");
    assert_eq!(class_of(&mut writer.client, "/d/other").await, "STANDARD");

    for (class, default) in [("FAST", ""), ("", "FAST")] {
        set_default(&cluster, default).await.expect("default class set");
        let allocate =
            v1::AllocateBlocks { count: 10, replication: 3, storage_class: class.to_owned(), ..Default::default() };
        let ReplyResult::Blocks(new) = writer.update(Kind::AllocateBlocks(allocate)).await else {
            panic!("expected blocks")
        };
        let placed: Vec<_> = new.blocks.iter().map(|new| (new.targets[0].host.as_str(), new.targets.len())).collect();
        assert_eq!(placed, [("host1", 3); 10]);
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn usage_and_progress_report_the_waiting_bytes() {
    let cluster = with_one_ssd().await;
    let mut writer = ClassTestWriter::new(&cluster).await;
    define(&cluster, Some(class("COLD", &["archive"]))).await.expect("defined");
    define(&cluster, Some(class("CODED", &["any:auto"]))).await.expect("defined");
    for (class, waiting_bytes) in [("FAST", 0), ("STANDARD_IA", 0), ("COLD", 100), ("CODED", 100)] {
        let path = format!("/{class}");
        writer.write(&path, class).await;
        let query = Kind::FindClassProgress(v1::FindClassProgress { place: place(&path), offset: 0 });
        let expected = v1::ClassProgress { bytes: 100, coded_bytes: 0, waiting_bytes, next: None };
        assert_eq!(writer.client.read(query).await, ReplyResult::ClassProgress(expected), "{class}");
    }
    let reply = list(&cluster, 1, true).await;
    let [standard, infrequent, fast, cold, coded] = &reply.classes[..] else { panic!("{reply:?}") };
    let empty = v1::StageUsage::default();
    let one = v1::StageUsage { blocks: 1, bytes: 100, ..Default::default() };
    assert_eq!((&standard.stages[..], &fast.stages[..]), (&[empty][..], &[one, empty][..]));
    assert_eq!((infrequent.young, &infrequent.stages[..]), (Some(one), &[empty][..]));
    assert_eq!(cold.stages, [v1::StageUsage { waiting_bytes: 100, misplaced_bytes: 100, ..one }]);
    assert_eq!(coded.stages, [v1::StageUsage { waiting_bytes: 100, uncoded_bytes: 100, ..one }]);
    cluster.stop_all().await;
}
