//! A client that can locate inodes defers the changes of files that it has not created.

use anyhow::{Result, ensure};
use client::{AttrChange, Client, Code, CreateOptions, InodeId, MkdirOptions, Name, Place, User};
use futures::FutureExt as _;
use futures::future::try_join_all;
use integration_tests::{ClusterOptions, TestCluster, until};

/// Creates a directory with `files` files. Returns its inode, and the inode and location of each file.
async fn create_directory(client: &Client, files: usize) -> Result<(InodeId, Vec<(InodeId, Place)>)> {
    let directory = client.mkdir((InodeId::ROOT, Name::new(b"old")?), MkdirOptions::default()).await?.inode;
    let create = async |number: usize| {
        let place = Place::from((directory, Name::new(number.to_string().as_bytes())?));
        anyhow::Ok((client.put(&place, "content".into(), CreateOptions::default()).await?.inode, place))
    };
    Ok((directory, try_join_all((0..files).map(create)).await?))
}

async fn deferring_client(cluster: &TestCluster, places: Vec<(InodeId, Place)>) -> Result<Client> {
    let holder = cluster.client().await?;
    holder.defer_changes();
    holder.set_inode_locator(move |inode| Some(places.iter().find(|(known, _)| *known == inode)?.1.clone()));
    Ok(holder)
}

fn chmod(mode: u32) -> AttrChange {
    AttrChange { mode: Some(mode), ..AttrChange::default() }
}

async fn small_cluster() -> Result<TestCluster> {
    TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, superuser: true, ..ClusterOptions::default() })
        .await
}

#[tokio::test(flavor = "multi_thread")]
async fn deferred_chmod_applies_to_other_local_users() -> Result<()> {
    let cluster = small_cluster().await?;
    let direct = cluster.client().await?;
    let (directory, files) = create_directory(&direct, 1).await?;
    // Hard-linked files are never delegated, so the lookup must go to the namenode.
    let (file, place) = &files[0];
    direct.link(*file, (InodeId::ROOT, Name::new(b"link")?)).await?;
    let holder = deferring_client(&cluster, vec![(directory, directory.into())]).await?;
    let other_user = holder.as_user(User { uid: 2000, gid: 2000, groups: Vec::new() });
    until("a mode change is deferred", async || {
        let mut is_deferred = true;
        for (mode, expected_error) in [(0o700, Some(Code::Denied)), (0o755, None)] {
            holder.set_attr(directory, chmod(mode)).await?;
            is_deferred &= holder.uncommitted_changes() > 0;
            ensure!(
                other_user.lstat(place).await.err().map(|error| error.code()) == expected_error,
                "with mode {mode:o}"
            );
        }
        Ok(is_deferred)
    })
    .await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn access_times_leave_the_attributes_cached() -> Result<()> {
    let cluster = small_cluster().await?;
    let direct = cluster.client().await?;
    let (directory, files) = create_directory(&direct, 1).await?;
    let file = files[0].0;
    let holder = deferring_client(&cluster, files).await?;
    let short_timeout = holder.with_op_timeout(std::time::Duration::from_millis(200));
    // A stalled machine may outlast the delegation.
    until("the holder serves the attributes from its cache", async || {
        let changed = holder.set_attr(file, chmod(0o600)).await?.ctime;
        holder.sync_changes(directory).await?;
        holder.note_reads(&[(file, changed)]).await?;
        cluster.pause("nn1")?;
        let cached = short_timeout.lstat(file).await;
        cluster.resume("nn1")?;
        let Ok(cached) = cached else { return Ok(false) };
        ensure!(cached.atime == changed && cached == direct.lstat(file).await?, "{cached:?}");
        Ok(true)
    })
    .await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn walk_delegates_and_lists_the_next_siblings() -> Result<()> {
    let cluster = small_cluster().await?;
    let direct = cluster.client().await?;
    let (parent, _) = create_directory(&direct, 0).await?;
    let mut directories = Vec::new();
    for name in b'a'..=b's' {
        let directory = direct.mkdir((parent, Name::new(&[name])?), MkdirOptions::default()).await?.inode;
        direct.put((directory, Name::new(b"file")?), "content".into(), CreateOptions::default()).await?;
        directories.push(directory);
    }
    let places: Vec<_> = directories.iter().map(|directory| (*directory, Place::from(*directory))).collect();
    let mut mode = 0o700;
    // A stalled machine may outlast the delegations.
    until("the 16 directories after the second are cached", async || {
        let holder = deferring_client(&cluster, places.clone()).await?;
        holder.list_page(parent, &[]).await?;
        mode ^= 0o070;
        for directory in &directories[..2] {
            holder.set_attr(*directory, chmod(mode)).await?;
        }
        let (entries, _) = holder.list_page(parent, &[]).await?;
        ensure!(entries[1].attributes.mode == mode, "a listing must show the changes of its subdirectories");
        let is_cached = |directory: &&InodeId| holder.list_page(**directory, &[]).now_or_never().is_some();
        cluster.pause("nn1")?;
        let cached_count = directories.iter().take_while(is_cached).count();
        cluster.resume("nn1")?;
        holder.close().await?;
        Ok(cached_count == 18)
    })
    .await?;
    cluster.finish(&[]).await
}
