//! Mirrors and restores of encrypted files.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use client::objects::{BucketSetting, CUSTOMER_KEY_MARK, PutOptions, Versioning};
use client::{
    Client, CreateOptions, DirectoryKeyMode, EncryptionKeyChange, Mirror, MirrorOptions, Path, TransferProgress,
    XattrMode,
};
use integration_tests::{ClusterOptions, TestCluster, random_marker};
use types::Reason;

use crate::mirror::{ROUND, Sites};
use crate::snapshots::{check_refused, has_content, put, snapshot_names};

const OWNER: &str = "export ASHLAR_CLIENT__USER__UID=1000 ASHLAR_CLIENT__USER__GID=1000";
/// The number of markers that fill a file which is not stored inline.
const BLOCK_MARKERS: usize = 10_000;

fn path(text: &str) -> Path {
    Path::parse(text.as_bytes()).expect("a valid path")
}

async fn store(client: &Client, file: &str, content: String) -> Result<()> {
    client.put(path(file), content.into(), CreateOptions { parents: true, ..CreateOptions::default() }).await?;
    Ok(())
}

/// Checks the keys of paths below `/data`. An empty name stands for none.
async fn check_keys(client: &Client, expected: &[(&str, &str)]) -> Result<()> {
    for (name, key) in expected {
        let actual = client.status(path(&format!("/data/{name}"))).await?.encryption_key.unwrap_or_default();
        ensure!(actual == *key, "{name} has the key {actual:?} instead of {key:?}");
    }
    Ok(())
}

fn check_absent(cluster: &TestCluster, marker: &str) -> Result<()> {
    let files = cluster.files_containing(marker)?;
    ensure!(files.is_empty(), "plaintext in {files:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn mirror_copies_requirements_and_obeys_those_of_its_target() -> Result<()> {
    let sites = Sites::start_with_master_keys(true).await?;
    let (source, target) = (sites.primary.client().await?, sites.standby.client().await?);
    let round = || sites.primary.shell(&sites.fill(&format!("{ROUND} 2>&1")));
    let required =
        async |directory| Ok::<_, anyhow::Error>(target.required_key(path(directory)).await?.map(|(key, _)| key));
    for key in ["a", "b"] {
        sites.primary.create_encryption_key(key)?;
        sites.standby.create_encryption_key(key)?;
    }
    sites.primary.create_encrypted_directory("/data/strict", "a")?;
    store(&source.with_encryption_key("b").await?, "/data/strict/exception", random_marker()).await?;
    source.set_directory_key_mode(path("/data/strict"), "a", DirectoryKeyMode::Required).await?;
    ensure!(round()?.contains("/data/strict requires the encryption key a"));
    check_keys(&target, &[("strict/exception", "a")]).await?;

    source.set_directory_key(path("/data/strict"), Some("b")).await?;
    store(&source, "/data/strict/new", random_marker()).await?;
    sites.primary.shell("ashlar fs rm /data/strict/exception")?;
    round()?;
    ensure!(required("/data/strict").await?.as_deref() == Some("b"));
    source.set_directory_key_mode(path("/data/strict"), "b", DirectoryKeyMode::Default).await?;
    round()?;
    ensure!(required("/data/strict").await?.is_none());

    target.set_directory_key_mode(path("/data"), "b", DirectoryKeyMode::Required).await?;
    sites.primary.create_encrypted_directory("/data/other", "a")?;
    store(&source, "/data/other/file", random_marker()).await?;
    ensure!(round()?.contains("/data requires the encryption key b"));
    check_keys(&target, &[("other", ""), ("other/file", "b")]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn mapped_key_gets_an_alias_or_the_policy_is_named() -> Result<()> {
    let sites = Sites::start_with_master_keys(true).await?;
    let (source, target) = (sites.primary.client().await?, sites.standby.client().await?);
    let round = |options| sites.primary.shell(&sites.fill(&format!("{ROUND} {options} 2>&1")));
    sites.primary.create_encryption_key("sales")?;
    sites.primary.create_encrypted_directory("/data", "sales")?;
    source.objects().create_bucket("orders", &path("/data/orders"), 0o755).await?;
    let policy = br#"{"Condition": "arn:aws:kms:::key/sales"}"#;
    source.objects().set_bucket_setting("orders", BucketSetting::Policy, Some(policy.to_vec())).await?;
    store(&source, "/data/orders/first", random_marker()).await?;
    for key in ["sales", "standby"] {
        sites.standby.create_encryption_key(key)?;
    }
    ensure!(round("--map-key sales=standby")?.contains("the policy of the bucket orders"));
    for change in [EncryptionKeyChange::Disable, EncryptionKeyChange::Destroy] {
        target.admin().change_encryption_key("sales", change).await?;
    }
    ensure!(round("--map-key sales=standby")?.contains("has got the alias sales"));
    store(&source, "/data/orders/second", random_marker()).await?;
    round("")?;
    check_keys(&target, &[("orders/first", "standby"), ("orders/second", "standby")]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn mirror_writes_plaintext_only_on_request() -> Result<()> {
    let sites = Sites::start_with_master_keys(true).await?;
    let source = sites.primary.client().await?;
    let target = sites.standby.client().await?;
    let refused = |line: &str, message| check_refused(&sites.primary, &sites.fill(line), message);
    let marker = random_marker();
    for (directory, key) in [("/", "all"), ("/data/sub", "sales")] {
        sites.primary.create_encryption_key(key)?;
        sites.primary.create_encrypted_directory(directory, key)?;
    }
    store(&source, "/data/inline", marker.clone()).await?;
    store(&source, "/data/sub/linked", marker.repeat(BLOCK_MARKERS)).await?;
    sites
        .primary
        .shell("ashlar fs ln /data/sub/linked /data/sub/link && ashlar fs truncate --size 9MiB /data/sub/link")?;

    refused(ROUND, "/data: the target has no encryption key all")?;
    sites.standby.create_encryption_key("all")?;
    refused(&format!("{ROUND} --every 1s"), "/data/sub: the target has no encryption key sales")?;
    refused(&format!("{ROUND} --map-key sales=typo --allow-plaintext"), "no encryption key typo")?;
    refused(&format!("{ROUND} --map-key sales=a --map-key sales=b"), "twice")?;
    for malformed in ["sales", "sales=", "=sales", "a=b=c"] {
        refused(&format!("{ROUND} --map-key {malformed}"), "two encryption keys")?;
    }
    ensure!(sites.standby.ashlar(&["fs", "ls", "/data"])?.is_empty());

    sites.run_documented("Encrypted files")?;
    let mapped = "sales-standby";
    check_keys(&target, &[("", "all"), ("inline", "all"), ("sub", mapped), ("sub/link", mapped)]).await?;

    let round = format!("{ROUND} --map-key sales={mapped}");
    sites.primary.shell(&format!(
        "echo {marker} | ashlar fs append - /data/sub/link && ashlar fs encrypt --key sales /data/inline"
    ))?;
    source.set_directory_key(path("/data/sub"), None).await?;
    sites.standby.ashlar(&["admin", "encryption", "disable", mapped])?;
    refused(&format!("{round} --allow-plaintext"), "disabled")?;
    sites.standby.ashlar(&["admin", "encryption", "enable", mapped])?;
    sites.run(&round)?;
    check_keys(&target, &[("inline", mapped), ("sub", ""), ("sub/link", mapped)]).await?;

    source.set_directory_key(path("/"), None).await?;
    target.set_directory_key(path("/data"), None).await?;
    sites.primary.create_encryption_key("late")?;
    store(&source.with_encryption_key("late").await?, "/data/new/file", marker.repeat(BLOCK_MARKERS)).await?;
    refused(&round, "/data/new/file: the target has no encryption key late")?;
    check_absent(&sites.standby, &marker)?;
    let output = sites.run(&format!("{round} --allow-plaintext"))?;
    ensure!(output.contains("plaintext there") && !sites.standby.files_containing(&marker)?.is_empty(), "{output}");
    sites.standby.create_encryption_key("late")?;
    refused(&round, "new/file: the encryption keys differ")?;
    refused(&round, "in the target, run `ashlar fs encrypt -R --key NAME FILE`")?;
    sites.standby.shell("ashlar fs encrypt -R --key late /data/new/file")?;
    sites.run(&round)?;
    sites.finish().await
}

#[tokio::test(flavor = "multi_thread")]
async fn mirror_needs_no_key_of_an_earlier_state() -> Result<()> {
    let sites = Sites::start_with_master_keys(true).await?;
    let source = sites.primary.client().await?;
    for (cluster, key) in [&sites.primary, &sites.standby].into_iter().flat_map(|site| [(site, "old"), (site, "new")]) {
        cluster.create_encryption_key(key)?;
    }
    sites.primary.create_encrypted_directory("/data/sub", "old")?;
    store(&source, "/data/sub/file", random_marker().repeat(BLOCK_MARKERS)).await?;
    source.objects().create_bucket("bucket", &path("/data/sub/bucket"), 0o755).await?;
    let options = PutOptions { properties: b"encrypted".to_vec(), ..PutOptions::default() };
    source.objects().put("bucket", b"object", "content".into(), options).await?;
    sites.run(ROUND)?;
    sites.primary.shell(
        "ashlar admin policy set key new --path /data/sub && ashlar fs encrypt -R /data \
         && ashlar admin encryption disable old && ashlar admin encryption destroy --yes old",
    )?;
    sites.run(ROUND)?;
    check_keys(&sites.standby.client().await?, &[("sub/file", "new"), ("sub/bucket/object", "new")]).await?;
    sites.finish().await
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_key_hides_no_other_mismatch() -> Result<()> {
    let sites = Sites::start_with_master_keys(true).await?;
    let source = sites.primary.client().await?;
    let target = sites.standby.client().await?;
    let top = path("/data");
    let progress = TransferProgress::default();
    for cluster in [&sites.primary, &sites.standby] {
        cluster.create_encryption_key("right")?;
    }
    sites.primary.create_encrypted_directory("/data", "right")?;
    for file in ["/data/content", "/data/key", "/data/xattr"] {
        store(&source, file, "original".to_owned()).await?;
    }
    let mirror = Mirror::new((&source, &top), (&target, &top)).await?;
    let mut round = mirror.round(MirrorOptions::default(), &progress).await?;

    let overwrite = CreateOptions { overwrite: true, ..CreateOptions::default() };
    target.put(path("/data/content"), "replaced".into(), overwrite).await?;
    target.set_xattr(path("/data/xattr"), b"user.added", b"value", XattrMode::Any).await?;
    sites.standby.create_encryption_key("wrong")?;
    sites.standby.shell("ashlar fs encrypt -R --key wrong /data")?;
    round.copy = target.create_snapshot(&top, "changed").await?;

    let mut problems = BTreeMap::new();
    mirror.verify(&round, &progress, |mismatch| problems.extend([(mismatch.path, mismatch.problem)])).await?;
    for (file, expected) in [
        ("content", "the contents differ"),
        ("key", "the encryption keys differ"),
        ("xattr", "the extended attributes differ"),
    ] {
        assert_eq!(problems.get(file.as_bytes()), Some(&expected), "{file}");
    }
    sites.finish().await
}

#[tokio::test(flavor = "multi_thread")]
async fn mirror_stages_plaintext_sources_under_their_final_key() -> Result<()> {
    let sites = Sites::start_with_master_keys(true).await?;
    let source = sites.primary.client().await?;
    let target = sites.standby.client().await?;
    let objects = source.objects();
    let marker = random_marker();
    sites.primary.shell("ashlar fs mkdir -p /data/sub/old/deep")?;
    sites.run(ROUND)?;
    sites.standby.create_encryption_key("own")?;
    sites.standby.create_encrypted_directory("/data/sub", "own")?;

    store(&source, "/data/sub/old/deep/file", marker.clone()).await?;
    store(&source, "/data/sub/linked", marker.repeat(BLOCK_MARKERS)).await?;
    sites
        .primary
        .shell("ashlar fs mv /data/sub/old /data/sub/moved && ashlar fs ln /data/sub/linked /data/sub/link")?;
    objects.create_bucket("bucket", &path("/data/sub/bucket"), 0o755).await?;
    objects.set_versioning("bucket", Versioning::Enabled).await?;
    for count in [1, BLOCK_MARKERS, 2] {
        let options = PutOptions { properties: marker.clone().into(), ..PutOptions::default() };
        objects.put("bucket", b"key", marker.repeat(count).into(), options).await?;
    }
    for (file, count) in [("/data/sub/short", 1), ("/data/sub/long", BLOCK_MARKERS)] {
        store(&source, file, marker.repeat(count)).await?;
        source.verbatim().set_xattr(path(file), CUSTOMER_KEY_MARK, b"salts", XattrMode::Any).await?;
    }
    sites.run(ROUND)?;
    ensure!(!sites.primary.files_containing(&marker)?.is_empty());
    check_absent(&sites.standby, &marker)?;

    // Versions cannot be replaced, so their keys change on each side.
    for cluster in [&sites.primary, &sites.standby] {
        cluster.create_encryption_key("next")?;
    }
    sites.primary.shell("ashlar admin policy set key next --path /data/sub && ashlar fs encrypt -R /data/sub")?;
    for message in
        ["run `ashlar fs encrypt -R` on the target", "keys of a noncurrent version differ", "--key NAME FILE"]
    {
        check_refused(&sites.primary, &sites.fill(ROUND), message)?;
    }
    check_keys(&target, &[("sub", "next"), ("sub/link", "next"), ("sub/long", "next")]).await?;
    sites.standby.shell("ashlar fs encrypt -R /data/sub")?;
    sites.run(ROUND)?;

    sites.standby.shell("ashlar fs rm /data/sub/short /data/sub/long")?;
    sites.run_documented("Fail over")?;
    for file in ["/data/sub/short", "/data/sub/long"] {
        ensure!(target.open(path(file)).await.is_err_and(|error| error.reason() == Some(Reason::CustomerKeyRequired)));
        let start = target.verbatim().open(path(file)).await?.next_chunk().await?;
        ensure!(start.is_some_and(|start| start.starts_with(marker.as_bytes())));
    }
    check_absent(&sites.standby, &marker)?;
    sites.finish().await
}

#[tokio::test(flavor = "multi_thread")]
async fn owner_restores_between_keys_and_never_decrypts() -> Result<()> {
    const LENGTH: usize = 300_000;
    let options =
        ClusterOptions { namenodes: 1, datanodes: 1, superuser: true, master_key: true, ..ClusterOptions::default() };
    let cluster = TestCluster::start(options.with("ASHLAR_NAMENODE__REPLICATION", "1")).await?;
    let client = cluster.client().await?;
    let restore = format!("{OWNER} && ashlar fs snapshot restore --yes /data kept");
    cluster.shell("ashlar admin encryption create old && ashlar admin encryption create new")?;
    cluster.create_encrypted_directory("/data/zone", "old")?;
    cluster.create_encrypted_directory("/data/gone", "old")?;
    let files = ["/data/removed", "/data/changed", "/data/zone/linked", "/data/zone/moved", "/data/gone/file"];
    (1..).zip(files).try_for_each(|(pattern, file)| put(&cluster, file, pattern, LENGTH))?;
    let is_restored = || (1..).zip(files).all(|(pattern, file)| has_content(&cluster, file, pattern, LENGTH));
    cluster.shell(
        "ashlar fs ln /data/zone/linked /data/zone/link && ashlar fs chown -R 1000:1000 /data && ashlar fs chmod 555 /data \
         && ashlar fs snapshot allow /data && ashlar fs snapshot create /data kept \
         && ashlar fs rm -r /data/gone /data/removed /data/zone/link /data/zone/linked \
         && ashlar fs mv /data/zone/moved /data/moved",
    )?;

    check_refused(&cluster, &restore, "/data/gone: it needs the encryption key old")?;
    ensure!(snapshot_names(&cluster, "/data")? == ["kept"] && !has_content(&cluster, files[0], 1, LENGTH));

    cluster.create_encrypted_directory("/data", "new")?;
    cluster.shell("ashlar fs truncate --size 100000 /data/changed && ashlar fs encrypt /data/changed")?;
    let output = cluster.shell(&format!("{restore} 2>&1"))?;
    ensure!(output.contains("its files got the key new") && is_restored(), "{output}");
    check_keys(&client, &[("", "new"), ("removed", "new"), ("changed", "new"), ("gone/file", "new")]).await?;
    check_keys(&client, &[("zone/link", "old"), ("zone/moved", "old")]).await?;

    cluster.shell("ashlar fs snapshot restore --yes /data kept")?;
    ensure!(is_restored());
    check_keys(&client, &[("gone", "old"), ("gone/file", "old")]).await?;
    cluster.finish(&[]).await
}
