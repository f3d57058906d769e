//! Rounds that cannot copy a noncurrent version are refused before they change the target.

use anyhow::{Context, Result, ensure};
use client::objects::{PutOptions, Versioning};
use client::{AttrChange, Client, Path, XattrMode};
use integration_tests::{ClusterOptions, TestCluster};

use crate::mirror_histories::versions;
use crate::snapshots::{check_refused, snapshot_names};

const OWNER: &str = "export ASHLAR_CLIENT__USER__UID=1000 ASHLAR_CLIENT__USER__GID=1000";

/// A cluster in which a user mirrors `/data` to `/copy`. The directory `bucket` in each of them is a bucket.
struct OwnedMirror {
    cluster: TestCluster,
    superuser: Client,
}

impl OwnedMirror {
    /// Runs the first round, and then enables versioning in the source.
    async fn start() -> Result<Self> {
        let options = ClusterOptions {
            namenodes: 1,
            datanodes: 1,
            superuser: true,
            master_key: true,
            ..ClusterOptions::default()
        };
        let cluster = TestCluster::start(options.with("ASHLAR_NAMENODE__REPLICATION", "1")).await?;
        let superuser = cluster.client().await?;
        cluster.shell(
            "ashlar fs mkdir -p /data/bucket /copy && ashlar fs chown -R 1000:1000 /data /copy \
             && ashlar fs snapshot allow /data && ashlar fs snapshot allow /copy",
        )?;
        let mirror = Self { cluster, superuser };
        mirror.round()?;
        let objects = mirror.superuser.objects();
        objects.create_bucket("data", &Path::parse(b"/data/bucket")?, 0o755).await?;
        objects.set_versioning("data", Versioning::Enabled).await?;
        Ok(mirror)
    }

    async fn create_target_bucket(&self) -> Result<()> {
        self.superuser.objects().create_bucket("copy", &Path::parse(b"/copy/bucket")?, 0o755).await?;
        Ok(())
    }

    fn command(&self, options: &str) -> String {
        let config = self.cluster.root().join("client.toml");
        format!("{OWNER} && ashlar mirror /data --to {}:/copy --verify {options}", config.display())
    }

    fn round(&self) -> Result<String> {
        self.cluster.shell(&self.command("2>&1"))
    }

    fn check_refused_early(&self, options: &str, message: &str) -> Result<()> {
        let before = snapshot_names(&self.cluster, "/copy")?;
        check_refused(&self.cluster, &self.command(options), message)?;
        let after = snapshot_names(&self.cluster, "/copy")?;
        ensure!(after == before, "the round has begun: {after:?}");
        Ok(())
    }

    /// Gives an object a mode, and deletes it.
    async fn make_noncurrent(&self, key: &str, mode: u32) -> Result<()> {
        self.superuser.set_attr(path_of(key)?, AttrChange { mode: Some(mode), ..AttrChange::default() }).await?;
        self.cluster.ashlar(&["object", "rm", &format!("data/{key}")]).map(drop)
    }

    async fn delete_versions(&self) -> Result<()> {
        for version in versions(&self.superuser, "data").await? {
            self.superuser.objects().delete_version(("data", version.key.as_bytes()), version.id, None, false).await?;
        }
        Ok(())
    }
}

fn path_of(key: &str) -> Result<Path> {
    Path::parse(format!("/data/bucket/{key}").as_bytes()).context("invalid key")
}

async fn store(client: &Client, key: &str) -> Result<()> {
    client.objects().put("data", key.as_bytes(), "content".into(), PutOptions::default()).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn unreadable_version_is_refused_only_if_it_must_be_copied() -> Result<()> {
    const REFUSAL: &str = "the user cannot read this noncurrent version";
    let mirror = OwnedMirror::start().await?;
    store(&mirror.superuser, "first").await?;
    mirror.make_noncurrent("first", 0o600).await?;
    // The name of the bucket is taken, so the target gets no versions.
    ensure!(mirror.round()?.contains("not completely mirrored"));
    mirror.create_target_bucket().await?;
    mirror.check_refused_early("", REFUSAL)?;
    ensure!(mirror.superuser.objects().bucket_details("copy").await?.versioning.is_none());
    mirror.delete_versions().await?;

    let file = path_of("copied")?;
    store(&mirror.superuser, "copied").await?;
    mirror.superuser.set_xattr(&file, b"user.s3.tags", b"a=b", XattrMode::Any).await?;
    mirror.round()?;
    mirror.make_noncurrent("copied", 0o600).await?;
    let output = mirror.round()?;
    ensure!(output.contains("earlier attributes") && output.contains("only by their lengths"), "{output}");

    store(&mirror.superuser, "later").await?;
    mirror.make_noncurrent("later", 0o600).await?;
    mirror.check_refused_early("", REFUSAL)?;
    mirror.cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn version_with_unusable_key_is_refused_early() -> Result<()> {
    let mirror = OwnedMirror::start().await?;
    let cluster = &mirror.cluster;
    mirror.create_target_bucket().await?;
    cluster.shell("ashlar admin encryption create private")?;
    cluster.create_encryption_key("shared")?;
    store(&mirror.superuser.with_encryption_key("private").await?, "encrypted").await?;
    mirror.make_noncurrent("encrypted", 0o644).await?;

    mirror.check_refused_early("", "it needs the encryption key private")?;
    mirror.check_refused_early("--map-key private=typo", "no encryption key typo")?;
    cluster.shell("ashlar admin encryption disable private")?;
    mirror.check_refused_early("--map-key private=shared", "private is disabled")?;
    cluster.shell("ashlar admin encryption enable private")?;
    cluster.shell(&mirror.command("--map-key private=shared"))?;

    mirror.delete_versions().await?;
    cluster.create_encrypted_directory("/copy/bucket", "private")?;
    store(&mirror.superuser, "plaintext").await?;
    mirror.make_noncurrent("plaintext", 0o644).await?;
    mirror.check_refused_early("", "it needs the encryption key private")?;
    mirror.cluster.finish(&[]).await
}
