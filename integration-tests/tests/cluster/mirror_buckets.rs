//! The manual's failover, failback and history, for a bucket with versioning and object lock.

use anyhow::{Context, Result, ensure};
use client::Path;
use client::objects::lifecycle::{Expiration, LifecycleRule};
use client::objects::{DefaultRetention, RetentionMode, RetentionPeriod, Versioning};
use integration_tests::{TestCluster, manual};

use crate::mirror::{ROUND, Sites};
use crate::mirror_histories::versions;
use crate::snapshots::{check_refused, has_content, put, snapshot_names};

fn store(cluster: &TestCluster, object: &str, content: &str) -> Result<()> {
    cluster.shell(&format!("printf {content} | ashlar object put - {object}")).map(drop)
}

fn read(cluster: &TestCluster, object: &str) -> Result<String> {
    cluster.ashlar(&["object", "get", object, "-"])
}

/// Makes `/data` the bucket `data`, whose versions are locked for a day.
async fn with_locked_bucket() -> Result<Sites> {
    let sites = Sites::start().await?;
    let objects = sites.primary.client().await?.objects();
    objects.create_bucket("data", &Path::parse(b"/data")?, 0o755).await?;
    objects.set_versioning("data", Versioning::Enabled).await?;
    let default = Some(DefaultRetention { mode: RetentionMode::Compliance, period: RetentionPeriod::Days(1) });
    objects.set_versioning("data", Versioning::Locking { default }).await?;
    let mut rule = LifecycleRule::default();
    rule.id = "old".to_owned();
    rule.is_enabled = true;
    rule.expiration = Some(Expiration::Days(30));
    objects.set_lifecycle("data", &[rule]).await?;
    Ok(sites)
}

#[tokio::test(flavor = "multi_thread")]
async fn versioned_bucket_fails_over_and_back_as_documented() -> Result<()> {
    let mut sites = with_locked_bucket().await?;
    for (key, content) in [("report", "first"), ("report", "second"), ("logs/2030/a", "log"), ("gone", "text")] {
        store(&sites.primary, &format!("data/{key}"), content)?;
    }
    sites.primary.ashlar(&["object", "rm", "data/gone"])?;
    sites.run_documented("Set up a mirror")?;
    let primary = sites.primary.client().await?;
    let standby = sites.standby.client().await?;
    let mirrored = versions(&primary, "data").await?;
    ensure!(versions(&standby, "data").await? == mirrored);
    let original = primary.objects().bucket_details("data").await?;
    let copy = standby.objects().bucket_details("data").await?;
    ensure!((original.versioning, original.lifecycle) == (copy.versioning, copy.lifecycle));
    let locked = mirrored.iter().find(|version| version.key == "report").context("the version is not listed")?;
    let deleted = standby.objects().delete_version(("data", b"report"), locked.id, None, true).await;
    ensure!(deleted.is_err_and(|error| error.reason() == Some(types::Reason::ObjectLocked)));

    store(&sites.primary, "data/report", "unmirrored")?;
    store(&sites.primary, "data/only-here", "unmirrored")?;
    sites.primary.kill_all()?;
    sites.run_documented("Fail over")?;
    store(&sites.standby, "data/report", "third")?;
    sites.standby.ashlar(&["object", "rm", "data/logs/2030/a"])?;
    ["nn1", "dn1"].into_iter().try_for_each(|name| sites.primary.spawn(name))?;
    sites.primary.until_healthy().await?;
    sites.run_documented("Fail back")?;

    let all = versions(&primary, "data").await?;
    ensure!(versions(&standby, "data").await? == all, "{all:#?}");
    let contents = |key: &str| -> Vec<_> {
        let of_key = all.iter().filter(|version| version.key == key);
        of_key
            .map(|version| version.content.as_ref().map(|(_, start)| String::from_utf8_lossy(start).into_owned()))
            .collect()
    };
    let texts = |texts: &[&str]| -> Vec<_> {
        texts.iter().map(|text| Some((*text).to_owned()).filter(|text| !text.is_empty())).collect()
    };
    ensure!(contents("report") == texts(&["third", "unmirror", "second", "first"]), "{all:#?}");
    ensure!(
        contents("only-here") == texts(&["", "unmirror"]) && contents("logs/2030/a") == texts(&["", "log"]),
        "{all:#?}"
    );
    ensure!(primary.snapshots(&Path::parse(b"/data")?).await?.is_some_and(|directory| directory.standby.is_none()));
    sites.finish().await
}

#[tokio::test(flavor = "multi_thread")]
async fn mirrored_deletion_is_recovered_as_documented() -> Result<()> {
    let sites = Sites::start().await?;
    let objects = sites.primary.client().await?.objects();
    objects.create_bucket("data", &Path::parse(b"/data")?, 0o755).await?;
    objects.set_versioning("data", Versioning::Enabled).await?;
    store(&sites.primary, "data/report", "valuable")?;
    put(&sites.primary, "/data/sub/file", 1, 300_000)?;
    sites.run_documented("Keep a history")?;
    let recovery_point = snapshot_names(&sites.standby, "/data")?
        .into_iter()
        .find(|name| name.starts_with("auto-1d-"))
        .context("no daily recovery point")?;

    sites.primary.shell("ashlar fs rm -r --skip-trash /data/sub")?;
    for version in versions(&sites.primary.client().await?, "data").await? {
        objects.delete_version(("data", version.key.as_bytes()), version.id, None, false).await?;
    }
    sites.run(ROUND)?;
    ensure!(sites.standby.ashlar(&["object", "ls", "--versions", "data"])?.is_empty());

    for line in manual::commands("mirror.md", "Recover from a mirrored deletion", &[("POINT", &recovery_point)])? {
        sites.run(&line)?;
    }
    ensure!(
        read(&sites.primary, "data/report")? == "valuable" && has_content(&sites.primary, "/data/sub/file", 1, 300_000)
    );
    ensure!(
        versions(&sites.primary.client().await?, "data").await?
            == versions(&sites.standby.client().await?, "data").await?
    );
    sites.finish().await
}

#[tokio::test(flavor = "multi_thread")]
async fn nested_buckets_are_created_moved_and_deleted() -> Result<()> {
    let sites = Sites::start().await?;
    let primary = sites.primary.client().await?;
    let standby = sites.standby.client().await?;
    sites.run(ROUND)?;
    sites.standby.ashlar(&["object", "mb", "taken"])?;
    for name in ["inner", "taken"] {
        primary.objects().create_bucket(name, &Path::parse(format!("/data/sub/{name}").as_bytes())?, 0o755).await?;
        primary.objects().set_versioning(name, Versioning::Enabled).await?;
        ["one", "two"]
            .into_iter()
            .try_for_each(|content| store(&sites.primary, &format!("{name}/dir/key"), content))?;
    }
    ensure!(sites.run(ROUND)?.contains("the bucket taken is not completely mirrored"));
    ensure!(versions(&standby, "taken").await?.is_empty());

    sites.primary.shell("ashlar fs mv /data/sub /data/moved")?;
    store(&sites.primary, "inner/dir/key", "three")?;
    sites.run(ROUND)?;
    let all = versions(&primary, "inner").await?;
    ensure!(all.len() == 3 && versions(&standby, "inner").await? == all);

    sites
        .standby
        .shell("ashlar fs snapshot allow /data/moved/inner && ashlar fs snapshot create /data/moved/inner own")?;
    for version in all {
        primary.objects().delete_version(("inner", b"dir/key"), version.id, None, false).await?;
    }
    primary.objects().delete_bucket("inner").await?;
    check_refused(
        &sites.primary,
        &sites.fill(ROUND),
        "/data/moved/inner: it would have to be removed, but has snapshots",
    )?;
    sites.standby.shell("ashlar fs snapshot rm --yes /data/moved/inner own")?;
    sites.run(ROUND)?;
    ensure!(standby.objects().buckets().await?.iter().map(|bucket| &bucket.name).eq(["taken"]));
    sites.finish().await
}
