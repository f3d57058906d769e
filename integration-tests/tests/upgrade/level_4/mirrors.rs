//! Mirrors of encrypted, versioned buckets in both directions, and the stripe that the second cluster has adopted.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use integration_tests::{Release, until};

use crate::archive::archived_content;
use crate::inventory::ClusterObserver;
use crate::level_3::mirrors::{continue_mirror, start_standby};
use crate::manifest::released;
use crate::object_gateway::S3Client;

pub(super) async fn resume(first: &ClusterObserver<'_>, s3: &S3Client, program: &Path) -> Result<()> {
    let standby = start_standby(first.cluster, program, &["dn7", "dn8", "dn9"]).await?;
    let second = ClusterObserver::new(&standby, first.program);
    until("the adopted stripe is counted", async || {
        Ok(second.json(&["admin", "status"])?["erasure_coding"]["stripes"][0].is_object())
    })
    .await?;
    second.ensure_content("/adopted/*", &archived_content("adopted", 20_000).repeat(4))?;

    continue_mirror(first, "/s3/outgoing", &second, "/mirror/outgoing", &["--classes", "--map-key=main=far"])?;
    continue_mirror(&second, "/s3/incoming", first, "/mirror/incoming", &["--classes", "--map-key=far=main"])?;
    // The newest version of this key was deleted at the source after the last round.
    let current = s3.get("/incoming/deep/key", &[]).await?;
    ensure!(current.body == archived_content("one", 20_000), "the deletion of a version was not mirrored");

    let mut paths = released(Release::V0_4)?.into_keys().map(|(_, name)| name);
    let deleted =
        paths.find(|path| path.starts_with("/mirror/incoming/.snapshot/auto-1d") && path.ends_with("/deleted"));
    first.ensure_content(&deleted.context("the manifest has no history")?, &archived_content("deleted", 100))?;
    standby.finish(&[]).await
}
