//! Tests of adding, removing and replacing members.

use proto::v1;
use proto::v1::reply::Result as ReplyResult;
use tonic::Code;

use super::client::{self, StreamTestClient, code, mkdir, put, stat};
use super::cluster::{NamenodeCluster, eventually};

/// Waits until every running member reports these voters.
async fn wait_for_voters(cluster: &NamenodeCluster, nodes: &[u64]) {
    eventually("all members report the expected voters", || async {
        let mut all_agree = true;
        for node in cluster.running() {
            let Ok(status) = cluster.try_status(node).await else { return false };
            let voters: Vec<u64> =
                status.members.iter().filter(|member| member.voter).map(|member| member.node).collect();
            all_agree &= voters == nodes;
        }
        all_agree
    })
    .await;
}

async fn add(cluster: &mut NamenodeCluster, leader: u64) -> u64 {
    let node = cluster.join().await;
    cluster.add(leader, &cluster.address(node).to_string()).await.expect("a new member");
    node
}

/// Grows from one member to three, then removes the founder, whose data must survive on the others.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_are_added_and_the_first_leader_is_removed() {
    let mut cluster = NamenodeCluster::start(1).await;
    let mut client = StreamTestClient::connect(&cluster, 0).await;
    client.open_session().await;
    assert_eq!(code(&client.update(1, mkdir("/kept", false)).await), None);
    for voters in [[1, 2].as_slice(), &[1, 2, 3]] {
        let node = add(&mut cluster, 1).await;
        assert_eq!(Some(&node), voters.last());
        wait_for_voters(&cluster, voters).await;
    }
    assert_eq!(code(&client.update(2, put("/kept/file", b"content")).await), None);

    eventually("the leader is ready", || async { cluster.transfer(1, 1).await.is_ok() }).await;
    let refusal = cluster.remove(1, 1).await.expect_err("the leader must not be removable");
    assert!(refusal.message().contains("node 1 is the leader"), "{refusal}");
    eventually("node 2 becomes leader", || async { cluster.transfer(1, 2).await.is_ok_and(|reply| reply.leader == 2) })
        .await;
    eventually("node 1 is removed", || async { cluster.remove(2, 1).await.is_ok() }).await;
    let reason = cluster.wait_for_failure(1).await;
    assert!(reason.contains("node 1 was removed") && reason.contains("ashlar init --join"), "{reason}");
    wait_for_voters(&cluster, &[2, 3]).await;
    // The removed member cannot restart, and its id is never reused.
    let refusal = cluster.try_start_member(1).await.expect_err("a removed member must not start").to_string();
    assert!(refusal.contains("node 1 was removed"), "{refusal}");
    assert_eq!(cluster.status(2).await.removed, [1]);
    cluster.remove(cluster.leader().await, 1).await.expect("removal is idempotent");

    let mut client = StreamTestClient::connect(&cluster, 0).await;
    let ReplyResult::Opened(file) = client.read(client::open("/kept/file")).await else {
        panic!("expected an opened file")
    };
    assert_eq!(file.inline.as_deref(), Some(b"content".as_slice()));
    // Both remaining members are needed for a majority, and restart from their own disks.
    cluster.stop(2).await;
    cluster.stop(3).await;
    cluster.start_member(2).await;
    cluster.start_member(3).await;
    wait_for_voters(&cluster, &[2, 3]).await;
    let mut client = StreamTestClient::connect(&cluster, 0).await;
    assert!(matches!(client.read(stat("/kept/file")).await, ReplyResult::Attributes(_)));
    cluster.stop_all().await;
}

/// A dead member can be removed, and learns of its removal when it returns.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn removed_dead_member_cannot_rejoin() {
    let mut cluster = NamenodeCluster::start(3).await;
    let leader = cluster.leader().await;
    let live_member = leader % 3 + 1;
    let dead_member = (leader + 1) % 3 + 1;
    cluster.stop(dead_member).await;
    let error = cluster.remove(leader, 9).await.expect_err("an unknown member must be refused");
    assert_eq!((error.code(), error.message()), (Code::NotFound, "node 9 is not a member"));
    cluster.remove(leader, dead_member).await.expect("dead member removed");
    wait_for_voters(&cluster, &{
        let mut remaining = [leader, live_member];
        remaining.sort_unstable();
        remaining
    })
    .await;
    cluster.start_member(dead_member).await;
    let reason = cluster.wait_for_failure(dead_member).await;
    assert!(reason.contains("was removed"), "{reason}");
    cluster.stop_all().await;
}

/// A wiped member must not participate, even after it is reformatted with its old id.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wiped_member_is_refused_and_replaced() {
    let mut cluster = NamenodeCluster::start(3).await;
    let mut client = StreamTestClient::connect(&cluster, 0).await;
    client.open_session().await;
    assert_eq!(code(&client.update(1, put("/file", b"content")).await), None);
    let leader = cluster.leader().await;
    let wiped_member = leader % 3 + 1;
    cluster.stop(wiped_member).await;
    cluster.wipe(wiped_member, &["log"]);
    let refusal =
        cluster.try_start_member(wiped_member).await.expect_err("a member without its log must not start").to_string();
    assert!(refusal.contains("log/watermark is missing"), "{refusal}");

    cluster.wipe(wiped_member, &["log", "state", "identity.toml"]);
    cluster.reformat(wiped_member).await;
    cluster.start_member(wiped_member).await;
    let reason = cluster.wait_for_failure(wiped_member).await;
    // Either check may fire first: the changed disk id, or the loss of acknowledged entries.
    let is_disk_mismatch = reason.contains("has another directory");
    assert!(is_disk_mismatch || reason.contains("acknowledged entries are lost"), "{reason}");

    let new_member = add(&mut cluster, leader).await;
    eventually("the wiped member is removed", || async { cluster.remove(leader, wiped_member).await.is_ok() }).await;
    let mut voters: Vec<u64> = (1..=3).filter(|node| *node != wiped_member).chain([new_member]).collect();
    voters.sort_unstable();
    wait_for_voters(&cluster, &voters).await;
    // The new member is now needed for a majority.
    let old_member = (1..=3).find(|node| ![leader, wiped_member].contains(node)).expect("a third member");
    cluster.stop(old_member).await;
    let mut client = StreamTestClient::connect(&cluster, 0).await;
    client.open_session().await;
    assert_eq!(code(&client.update(1, put("/more", b"content")).await), None);
    cluster.stop_all().await;
}

/// Invalid membership requests have no effect.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_or_foreign_address_is_not_added() {
    let cluster = NamenodeCluster::start(1).await;
    let foreign = NamenodeCluster::foreign().await;
    eventually("the leader is ready", || async { cluster.transfer(1, 1).await.is_ok() }).await;
    for (address, code) in [
        ("rubbish", Code::InvalidArgument),
        ("10.0.0.1:1", Code::InvalidArgument),
        ("127.0.0.1:1", Code::Unavailable),
        (foreign.address(1).to_string().as_str(), Code::InvalidArgument),
    ] {
        let refusal = cluster.add(1, address).await.expect_err("an invalid address must be refused");
        assert_eq!(refusal.code(), code, "{address}: {refusal}");
    }
    let members: Vec<v1::Member> = cluster.status(1).await.members;
    assert_eq!(members.len(), 1);
    foreign.stop_all().await;
    cluster.stop_all().await;
}
