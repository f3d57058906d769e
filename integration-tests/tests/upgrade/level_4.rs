//! The state that cluster level 4 adds to the archive of 0.4.0. Each submodule reads one subject and continues to use it.

mod encryption;
pub(crate) mod feeds;
mod killed_clients;
mod mirrors;
pub(crate) mod notifications;
mod objects;
pub(crate) mod sign_on;

use std::path::Path;

use anyhow::{Context, Result, ensure};
use integration_tests::http::get;
use integration_tests::{Release, TestCluster, binary};

use crate::archive::Archive;
use crate::inventory::ClusterObserver;
use crate::level_3::stripes::decode_in_each_outage;
use crate::manifest::{Manifest, ensure_unchanged};
use crate::object_gateway::S3Client;
use crate::{csi, level_3};

/// The kinds of entries of [`content`].
pub(crate) const CONTENT: [&str; 8] = [
    "encryption key",
    "key of",
    "encryption problem",
    "bucket setting",
    "without customer key",
    "group",
    "temporary credentials",
    "target",
];
/// The further kinds of [`inventory`]. A restore ends these, or its safe mode refuses them.
const ACTIVITY: [&str; 5] = ["feed", "feed reader", "subscription", "sign-in", "locking session"];

/// Returns the state that a restore keeps.
pub(crate) async fn content(observer: &ClusterObserver<'_>, s3: &S3Client) -> Result<Manifest> {
    let mut manifest = encryption::inventory(observer)?;
    manifest.extend(objects::inventory(s3).await?);
    manifest.extend(sign_on::groups(observer)?);
    manifest.extend(sign_on::expired_credentials(observer, s3).await?);
    manifest.extend(notifications::targets(observer)?);
    Ok(manifest)
}

pub(crate) async fn inventory(archive: &Archive, observer: &ClusterObserver<'_>) -> Result<Manifest> {
    let mut manifest = content(observer, &archive.s3_client()?).await?;
    manifest.extend(feeds::inventory(observer)?);
    manifest.extend(notifications::subscriptions(observer)?);
    manifest.extend(sign_on::sign_ins(observer, archive.peers()?)?);
    manifest.extend(killed_clients::locking_sessions(observer)?);
    Ok(manifest)
}

/// Verifies all replicas and parity, the descriptions of stripes, and that the replica index is complete.
pub(crate) async fn verify_storage(observer: &ClusterObserver<'_>) -> Result<()> {
    // The list of files cannot be used, because it also has those whose key is disabled.
    let report = observer.list(&["admin", "fsck", "--verify"])?;
    let summary = &report.last().context("the report is empty")?["summary"];
    for count in ["missing", "broken", "degraded", "under_replicated", "corrupt_replicas", "unverified_replicas"] {
        ensure!(summary[count] == 0, "{count}: {summary}");
    }
    let report = String::from_utf8(observer.run(&["admin", "scrub", "--stripes"])?)?;
    ensure!(report.contains("3 stripes with correct parity, 0 with wrong parity"), "{report}");
    let leader = observer.cluster.web_address(&observer.cluster.leader().await?)?;
    let metrics = get(leader, "/metrics", &[]).await?.text();
    for expected in ["ashlar_namenode_replica_index_complete 1", "ashlar_namenode_stripes_undescribed 0"] {
        ensure!(metrics.lines().any(|line| line == expected), "the metrics lack {expected}");
    }
    // A replica that a reader has rejected may be repaired by now, but its incident remains.
    let causes = level_3::stored_causes(observer)?;
    ensure!(causes == ["lost-notifications"], "{causes:?}");
    Ok(())
}

/// Continues all work that the release has left unfinished. Clients run `program`, and the second cluster `standby`.
pub(crate) async fn resume(archive: &Archive, cluster: &mut TestCluster, program: &Path, standby: &Path) -> Result<()> {
    let observer = ClusterObserver::new(cluster, program);
    let s3 = archive.s3_client()?;
    // The gateway's pause after its failed deliveries passes during the other steps.
    archive.peers()?.accept_notifications();
    feeds::resume_reader(&observer).context("feeds")?;
    sign_on::renew_login(&observer)?;
    objects::complete_uploads(&observer, &s3).await.context("uploads")?;
    objects::use_bucket_settings(&s3).await?;
    killed_clients::resume_writers(archive, &observer).await.context("leases")?;
    killed_clients::end_lock_delegation(&observer).await.context("locks")?;
    csi::use_encrypted_volume(&observer).await?;
    encryption::change_keys(&observer, &s3).await.context("keys")?;
    ensure_unchanged(Release::V0_4, &["snapshot path"], level_3::snapshots(&observer)?)?;
    mirrors::resume(&observer, &s3, standby).await.context("mirrors")?;
    notifications::resume(archive, &observer).await.context("notifications")?;
    encryption::remove_previous_master_key(cluster, program).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_of_0_4_is_usable_after_finalize() -> Result<()> {
    let archive = Archive::new(Release::V0_4, 131);
    let mut cluster = archive.open_finalized().await?;
    let actual = inventory(&archive, &ClusterObserver::new(&cluster, binary())).await?;
    ensure_unchanged(Release::V0_4, &[&CONTENT[..], &ACTIVITY].concat(), actual)?;
    resume(&archive, &mut cluster, binary(), binary()).await?;
    decode_in_each_outage(Release::V0_4, &mut cluster, "/coded").await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn finalized_cluster_keeps_keys_feeds_and_logins_beside_release() -> Result<()> {
    let old = Release::under_test()?.at_least(Release::V0_4).binary()?;
    let archive = Archive::new(Release::V0_4, 132);
    let mut cluster = archive.open_finalized().await?;
    cluster.stop("s3").await?;
    cluster.spawn_with("s3", &old, &[])?;
    let observer = ClusterObserver::new(&cluster, &old);
    let mut actual = inventory(&archive, &observer).await?;
    actual.extend(level_3::inventory(&observer, &archive.s3_client()?).await?);
    ensure_unchanged(Release::V0_4, &[&CONTENT[..], &ACTIVITY, &level_3::CONTENT].concat(), actual)?;
    resume(&archive, &mut cluster, &old, &old).await?;
    sign_on::exchange_credentials(&archive, &cluster, &old).await?;
    cluster.finish(&[]).await
}
