//! Restores by the owner of a directory, and those that cannot finish.

use anyhow::{Result, ensure};
use integration_tests::TestCluster;

use crate::snapshots::{check_refused, snapshot_names, start};

const OWNER: &str = "export ASHLAR_CLIENT__USER__UID=1000 ASHLAR_CLIENT__USER__GID=1000";
const RESTORE: &str = "ashlar fs snapshot restore --yes /data kept 2>&1";

async fn start_with_owner() -> Result<TestCluster> {
    let cluster = start().await?;
    cluster.shell("ashlar fs chown -R 1000:1000 /data")?;
    Ok(cluster)
}

fn as_owner(cluster: &TestCluster, line: &str) -> Result<String> {
    cluster.shell(&format!("{OWNER} && {line}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn owner_restores_within_own_permissions() -> Result<()> {
    let cluster = start_with_owner().await?;
    as_owner(&cluster, "for name in listed closed; do echo old | ashlar fs put - /data/sub/$name; done")?;
    as_owner(
        &cluster,
        "ashlar fs setfattr -n user.origin -v scanner /data/sub/listed && ashlar fs setfacl -m u:1001:r /data/sub/listed",
    )?;
    as_owner(&cluster, "ashlar fs chmod 440 /data/sub/listed && ashlar fs chmod 555 /data/sub /data")?;
    cluster.shell("echo old | ashlar fs put - /data/sub/foreign && ashlar fs mkdir /data/limited && ashlar fs quota --space 1MiB /data/limited")?;
    cluster.shell(
        "ashlar fs snapshot create /data kept && ashlar fs rm -r /data/limited && ashlar fs rm /data/sub/listed",
    )?;
    cluster.shell("echo new | ashlar fs append - /data/sub/foreign && ashlar fs chmod 0 /data/sub/closed")?;

    let printed = as_owner(&cluster, RESTORE)?;
    ensure!(printed.contains("a quota was not copied; only the superuser can set it"), "{printed}");
    ensure!(
        as_owner(&cluster, "ashlar fs cat /data/sub/listed /data/sub/closed /data/sub/foreign")? == "old\nold\nold\n"
    );
    let client = cluster.client().await?;
    for (path, mode) in [("", 0o555), ("/sub", 0o555), ("/sub/listed", 0o440), ("/sub/closed", 0o644)] {
        let stat = async |top: &str| {
            Ok::<_, anyhow::Error>(client.stat(client::Path::parse(format!("{top}{path}").as_bytes())?).await?)
        };
        let current = stat("/data").await?;
        let original = stat("/data/.snapshot/kept").await?;
        ensure!((current.mode, current.mtime) == (mode, original.mtime), "{path}: {current:?}");
    }
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_that_cannot_finish_changes_nothing() -> Result<()> {
    let cluster = start_with_owner().await?;
    cluster.shell("echo secret | ashlar fs put - /data/secret && ashlar fs chmod 600 /data/secret && ashlar fs mkdir /data/theirs")?;
    cluster.shell("ashlar fs snapshot create /data kept && ashlar fs touch /data/added")?;
    let obstacles = [
        ("ashlar fs touch /data/theirs/new", "/data/theirs: it would have to change", "ashlar fs rm /data/theirs/new"),
        (
            "ashlar fs chmod 775 /data/theirs",
            "/data/theirs: its attributes would have to change",
            "ashlar fs chmod 755 /data/theirs",
        ),
        (
            "ashlar fs mkdir -p /data/sub/new/deep",
            "/data/sub/new: it would have to change",
            "ashlar fs rm -r /data/sub/new",
        ),
        (
            "ashlar fs mv /data/secret /secret",
            "/data/secret: the user cannot read it",
            "ashlar fs mv /secret /data/secret",
        ),
        (
            "ashlar fs mkdir /data/nested && ashlar fs snapshot allow /data/nested && ashlar fs snapshot create /data/nested own",
            "/data/nested: it would have to be removed, but has snapshots",
            "ashlar fs mv /data/nested /nested",
        ),
    ];
    for (change, message, remedy) in obstacles {
        cluster.shell(change)?;
        let tree = cluster.ashlar(&["fs", "ls", "-R", "/data"])?;
        check_refused(&cluster, &format!("{OWNER} && ashlar fs snapshot restore --yes /data kept"), message)?;
        ensure!(
            cluster.ashlar(&["fs", "ls", "-R", "/data"])? == tree && snapshot_names(&cluster, "/data")? == ["kept"],
            "{change}"
        );
        cluster.shell(remedy)?;
    }
    as_owner(&cluster, RESTORE)?;
    ensure!(!cluster.ashlar(&["fs", "ls", "/data"])?.contains("added"));
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_keeps_outside_links_and_directory_settings() -> Result<()> {
    let cluster = start().await?;
    cluster.shell("echo old | ashlar fs put - /data/log && ashlar fs ln /data/log /data/sub/link && ashlar fs mkdir /data/limited")?;
    cluster.shell("ashlar fs quota --space 1MiB /data/limited && ashlar fs ttl set 30d /data/limited && ashlar fs snapshot create /data kept")?;
    cluster.shell(
        "echo new | ashlar fs append - /data/log && ashlar fs ln /data/log /outside && ashlar fs rm -r /data/limited",
    )?;
    cluster.shell(&format!("ashlar fs quota --space 1GiB /data/sub && {RESTORE}"))?;

    ensure!(cluster.shell("ashlar fs cat /data/log /outside")? == "old\nold\nnew\n");
    let client = cluster.client().await?;
    let stat = async |path: &str| Ok::<_, anyhow::Error>(client.stat(client::Path::parse(path.as_bytes())?).await?);
    ensure!(stat("/data/log").await?.inode == stat("/data/sub/link").await?.inode);
    let limited = stat("/data/limited").await?;
    ensure!(limited.quota.is_some() && limited.ttl == Some(std::time::Duration::from_secs(30 * 86_400)), "{limited:?}");
    let existing = stat("/data/sub").await?;
    ensure!(
        existing.quota.is_some() && existing.mtime == stat("/data/.snapshot/kept/sub").await?.mtime,
        "{existing:?}"
    );
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn owner_restores_below_a_default_acl_without_write_permission() -> Result<()> {
    let cluster = start_with_owner().await?;
    as_owner(&cluster, "ashlar fs mkdir -p /data/a/b && echo old | ashlar fs put - /data/a/b/file")?;
    as_owner(&cluster, "ashlar fs setfacl -m d:u::rx /data && ashlar fs snapshot create /data kept")?;
    let acls = || as_owner(&cluster, "ashlar fs getfacl /data /data/a /data/a/b /data/a/b/file");
    let before = acls()?;
    as_owner(&cluster, "ashlar fs rm -r /data/a")?;
    as_owner(&cluster, RESTORE)?;
    ensure!(as_owner(&cluster, "ashlar fs cat /data/a/b/file")? == "old\n");
    ensure!(acls()? == before, "{}", acls()?);
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_does_not_remove_a_bucket() -> Result<()> {
    let cluster = start().await?;
    cluster.shell("ashlar object mb older && ashlar fs snapshot allow /s3 && ashlar fs snapshot create /s3 kept")?;
    cluster.shell("ashlar object mb newer && echo text | ashlar object put - older/key")?;
    let restore = "ashlar fs snapshot restore --yes /s3 kept";
    check_refused(&cluster, restore, "is the bucket newer")?;
    cluster.shell(&format!("ashlar object ls newer && ashlar object rb newer && {restore}"))?;
    ensure!(cluster.shell("ashlar object ls older")?.is_empty());
    cluster.finish(&[]).await
}
