//! Limits that users see: the largest value is accepted, and the next one is refused with a typed error.

use std::time::Duration;

use anyhow::{Result, ensure};
use client::{
    AttrChange, ByteSize, Code, ContentOptions, CreateOptions, LockFamily, LockKind, LockRequest, Place, User,
    XattrMode,
};

use crate::support::{check_refused, create_directory, create_empty, options, path, repeat, start};

#[tokio::test(flavor = "multi_thread")]
async fn symbolic_links() -> Result<()> {
    let (cluster, client) = start(options()).await?;
    let directory = create_directory(&client, "/0").await?;
    let link =
        async |number: usize| client.symlink(number.to_string().as_bytes(), path(&format!("/{}", number + 1))).await;
    repeat(41, link).await?;
    ensure!(client.stat(path("/40")).await?.inode == directory);
    create_empty(&client, "/40/file").await?;
    check_refused(client.stat(path("/41")).await, Code::SymbolicLink, "limit of 40")?;
    check_refused(create_empty(&client, "/41/other").await, Code::SymbolicLink, "limit of 40")?;

    client.symlink(&[b'x'; 4095], path("/longest")).await?;
    check_refused(client.symlink(&[b'x'; 4096], path("/longer")).await, Code::InvalidArgument, "4095")?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn attributes_of_a_file() -> Result<()> {
    let (cluster, client) = start(options()).await?;
    let file = create_empty(&client, "/file").await?;
    let set = async |name: &str, length: usize| {
        client.set_xattr(file, name.as_bytes(), &vec![1; length], XattrMode::Any).await
    };
    set(&format!("user.{:0250}", 0), 64 << 10).await?;
    check_refused(set(&format!("user.{:0251}", 0), 1).await, Code::NotSupported, "255")?;
    check_refused(set("user.long", (64 << 10) + 1).await, Code::TooLarge, "65537 bytes")?;
    repeat(127, async |number| set(&format!("user.{number}"), 64 << 10).await).await?;
    check_refused(set("user.more", 1).await, Code::TooLarge, "128 attributes")?;
    ensure!(client.xattr_names(file).await?.len() == 128);

    // Each takes 60 bytes with the terminator of its name, so they fill 60 KiB.
    let labelled = create_empty(&client, "/labelled").await?;
    let label = async |name: &str, length: usize| {
        client.set_xattr(labelled, name.as_bytes(), &vec![1; length], XattrMode::Any).await
    };
    repeat(1024, async |number| label(&format!("user.{number:04}"), 50).await).await?;
    check_refused(label("user.more", 0).await, Code::TooLarge, "128 attributes")?;
    check_refused(label("user.0001", 51).await, Code::TooLarge, "128 attributes")?;
    label("user.0001", 40).await?;
    label("user.more", 0).await?;
    ensure!(client.xattr_names(labelled).await?.len() == 1025);

    let write_options = ContentOptions::default();
    client.truncate(file, 1 << 50, write_options).await?;
    check_refused(client.truncate(file, (1 << 50) + 1, write_options).await, Code::TooLarge, "1PiB")?;
    check_refused(client.append_whole(file, "x".into(), write_options).await, Code::TooLarge, "1PiB")?;

    let replication = |count| AttrChange { replication: Some(count), ..AttrChange::default() };
    client.set_attr(file, replication(32)).await?;
    check_refused(client.set_attr(file, replication(33)).await, Code::InvalidArgument, "32")?;

    let put = async |name: &str, size: u64| {
        let layout = CreateOptions { block_size: Some(ByteSize::new(size)), ..CreateOptions::default() };
        client.put(path(name), vec![1; 1 << 17].into(), layout).await
    };
    put("/largest", 64 << 30).await?;
    check_refused(put("/larger", (64 << 30) + 4096).await, Code::InvalidArgument, "64GiB")?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn size_of_a_request() -> Result<()> {
    let (cluster, client) = start(options()).await?;
    let file = create_empty(&client, "/file").await?;
    let value = vec![1; 5 << 20];
    let (set, other) = tokio::join!(client.set_xattr(file, b"user.a", &value, XattrMode::Any), client.stat(file));
    check_refused(set, Code::TooLarge, "the limit is 4194240")?;
    other?;

    let concat = async |source: &str, count: usize| {
        client.concat(file, &vec![Place::from(path(source)); count], ContentOptions::default()).await
    };
    check_refused(concat(&"/name".repeat(100), 10_000).await, Code::TooLarge, "the limit is 4194240")?;
    // The second request nearly fills a message, and follows one that nearly fills a batch.
    let long = "/name".repeat(18);
    let longer = "/name".repeat(81);
    let (first, second, third) = tokio::join!(concat(&long, 10_000), concat(&longer, 10_000), concat(&long, 10_000));
    [first, second, third].into_iter().try_for_each(|result| check_refused(result, Code::NotFound, "name"))?;
    check_refused(concat("/missing", 10_000).await, Code::NotFound, "missing")?;
    check_refused(concat("/missing", 10_001).await, Code::InvalidArgument, "too many")?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn checked_entries_of_a_removal() -> Result<()> {
    let (cluster, root) = start(options()).await?;
    root.set_attr(path("/"), AttrChange { mode: Some(0o777), ..AttrChange::default() }).await?;
    let client = root.as_user(User { uid: 1000, gid: 1000, groups: Vec::new() });
    // The entries of a directory are checked only if it has a subdirectory or is sticky.
    create_directory(&client, "/tree/directory").await?;
    repeat(20_000, async |number| create_empty(&client, &format!("/tree/{number}")).await).await?;
    check_refused(client.delete(path("/tree"), true).await, Code::TooLarge, "more than 20000 entries")?;
    check_refused(client.trash(path("/tree"), true).await, Code::TooLarge, "more than 20000 entries")?;

    let trashed = root.trash(path("/tree"), true).await?.expect("the trash is enabled");
    root.restore_trash(0, trashed.item, None, false).await?;
    client.delete(path("/tree/0"), false).await?;
    client.delete(path("/tree"), true).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshots_of_a_directory() -> Result<()> {
    let (cluster, client) = start(options()).await?;
    let directory = create_directory(&client, "/manual").await?;
    check_refused(client.allow_snapshots(directory, 1025).await, Code::InvalidArgument, "1024")?;
    client.allow_snapshots(directory, 1024).await?;
    repeat(1024, async |number| client.create_snapshot(directory, &format!("s{number}")).await).await?;
    check_refused(client.create_snapshot(directory, "more").await, Code::QuotaExceeded, "1024")?;
    ensure!(crate::listings::entries(&client, "/manual/.snapshot").await?.len() == 1024);

    let directory = create_directory(&client, "/scheduled").await?;
    client.allow_snapshots(directory, 16).await?;
    let schedule =
        async |days: usize| client.schedule_snapshots(directory, Duration::from_hours(24 * days as u64), 1).await;
    repeat(8, async |number| schedule(number + 1).await).await?;
    check_refused(schedule(9).await, Code::InvalidArgument, "at most 8 schedules")?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn locks_on_a_file() -> Result<()> {
    let (cluster, client) = start(options()).await?;
    let file = create_empty(&client, "/file").await?;
    let lock = async |number: usize, kind| {
        let first = 2 * number as u64;
        client.lock(file, LockRequest { owner: 1, family: LockFamily::Ranges, first, last: first, kind, pid: 1 }).await
    };
    repeat(2048, async |number| lock(number, Some(LockKind::Write)).await).await?;
    check_refused(lock(2048, Some(LockKind::Write)).await, Code::NoLocks, "2048")?;
    lock(0, None).await?;
    lock(2048, Some(LockKind::Write)).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_and_groups_of_a_user() -> Result<()> {
    let (cluster, client) = start(options()).await?;
    let user = |groups: u32| User { uid: 1000, gid: 1000, groups: (1..=groups).collect() };
    check_refused(client.add_user("ann", &user(1025)).await, Code::InvalidArgument, "1024")?;
    client.add_user("ann", &user(1024)).await?;
    let objects = client.objects();
    let add_key = async |number: usize| objects.put_access_key_of(&format!("key{number}"), "ann", vec![1; 64]).await;
    repeat(1000, add_key).await?;
    check_refused(add_key(1000).await, Code::NoSpace, "1000")?;
    cluster.finish(&[]).await
}
