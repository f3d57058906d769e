//! Listings with more items than a page, and with more bytes than a message.

use anyhow::{Result, ensure};
use client::objects::{ListKeys, ListUploads, PutOptions, UploadItem, Versioning};
use client::{Client, CreateOptions, Entry, HandleOptions, InodeId, Name, TrashItem, User};

use crate::support::{create_directory, create_empty, options, path, repeat, start};

/// The number of items, which exceeds the page size of every listing.
pub(crate) const COUNT: usize = 1001;
pub(crate) const LONGEST_TARGET: [u8; 4095] = [b'x'; 4095];

/// Returns long names in ascending order.
pub(crate) fn long_name(number: usize) -> String {
    format!("{number:0250}")
}

pub(crate) async fn entries(client: &Client, directory: &str) -> Result<Vec<Entry>> {
    let mut listing = client.list(path(directory)).await?;
    let mut entries = Vec::new();
    while let Some(page) = listing.next_page().await? {
        entries.extend(page);
    }
    Ok(entries)
}

/// Creates symbolic links, a thousand of which exceed a message.
pub(crate) async fn create_long_links(client: &Client, directory: &str) -> Result<()> {
    let link =
        async |number| client.symlink(&LONGEST_TARGET, path(&format!("{directory}/{}", long_name(number)))).await;
    repeat(COUNT, link).await.map(drop)
}

fn is_complete<'a>(names: impl Iterator<Item = &'a [u8]>) -> bool {
    names.map(<[u8]>::to_vec).eq((0..COUNT).map(|number| long_name(number).into_bytes()))
}

#[tokio::test(flavor = "multi_thread")]
async fn long_symbolic_links() -> Result<()> {
    let (cluster, client) = start(options()).await?;
    let objects = client.objects();
    objects.create_bucket("links", &path("/links"), 0o755).await?;
    client.allow_snapshots(path("/links"), 2).await?;
    let before = client.create_snapshot(path("/links"), "before").await?;
    create_long_links(&client, "/links").await?;
    let after = client.create_snapshot(path("/links"), "after").await?;
    for directory in ["/links", "/links/.snapshot/after"] {
        let entries = entries(&client, directory).await?;
        ensure!(is_complete(entries.iter().map(|entry| entry.name.as_bytes())), "{directory}");
    }

    let first = objects.list("links", ListKeys { max: u32::MAX, ..ListKeys::default() }).await?;
    ensure!(first.items.len() == 1000 && first.more);
    let rest = ListKeys { after: first.items[999].name().to_vec(), max: u32::MAX, ..ListKeys::default() };
    let rest = objects.list("links", rest).await?;
    ensure!(is_complete(first.items.iter().chain(&rest.items).map(|item| item.name())) && !rest.more);

    let mut difference = client.snapshot_difference(&before, Some(&after));
    let mut added = Vec::new();
    while let Some(page) = difference.next_page().await? {
        added.extend(page.into_iter().filter(|change| change.change == client::ChangeKind::Added));
    }
    added.sort_by(|one, other| one.path.cmp(&other.path));
    ensure!(is_complete(added.iter().map(|change| &change.path[..])));
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn trash_with_long_items() -> Result<()> {
    let (cluster, client) = start(options()).await?;
    create_directory(&client, "/links").await?;
    create_long_links(&client, "/links").await?;
    repeat(COUNT, async |number| client.trash(path(&format!("/links/{}", long_name(number))), false).await).await?;
    let mut items: Vec<TrashItem> = Vec::new();
    loop {
        let (page, more) = client.trash_page(None, items.last()).await?;
        items.extend(page);
        if !more {
            break;
        }
    }
    ensure!(items.len() == COUNT && items.is_sorted_by(|one, next| one.item < next.item));
    client.empty_trash(0, None).await?;
    ensure!(client.trash_page(None, None).await?.0.is_empty());
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn users_and_keys_with_many_groups() -> Result<()> {
    let (cluster, client) = start(options()).await?;
    let objects = client.objects();
    let member = User { uid: 1000, gid: 1000, groups: (1 << 30..).take(1024).collect() };
    repeat(COUNT, async |number| objects.put_access_key(&format!("key{number:04}"), &member, vec![1; 64]).await)
        .await?;
    let keys = objects.access_keys().await?;
    ensure!(keys.into_iter().map(|key| key.id).eq((0..COUNT).map(|number| format!("key{number:04}"))));

    let user = |number: usize| User { uid: 5000 + number as u32, gid: 1000, groups: Vec::new() };
    repeat(COUNT, async |number| client.add_user(&format!("user{number:04}"), &user(number)).await).await?;
    ensure!(client.users().await?.into_iter().map(|named| named.user).eq((0..COUNT).map(user)));
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn buckets_behind_a_page_of_removed_ones() -> Result<()> {
    let (cluster, client) = start(options().with("ASHLAR_NAMENODE__DELETE_GRACE", "1h")).await?;
    let objects = client.objects();
    create_directory(&client, "/old").await?;
    let create = async |number: usize| {
        objects.create_bucket(&format!("old{number}"), &path(&format!("/old/{number}")), 0o755).await
    };
    repeat(COUNT, create).await?;
    objects.create_bucket("remaining", &path("/remaining"), 0o755).await?;
    ensure!(objects.buckets().await?.len() == COUNT + 1);
    client.delete(path("/old"), true).await?;
    ensure!(objects.buckets().await?.into_iter().map(|bucket| bucket.name).eq(["remaining"]));
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn versions_uploads_and_parts() -> Result<()> {
    let (cluster, client) = start(options()).await?;
    let objects = client.objects();
    objects.create_bucket("lake", &path("/lake"), 0o755).await?;
    objects.set_versioning("lake", Versioning::Enabled).await?;
    repeat(COUNT, async |_| objects.put("lake", b"key", "data".into(), PutOptions::default()).await).await?;
    let list = ListKeys { max: u32::MAX, ..ListKeys::default() };
    let first = objects.list_versions("lake", list.clone(), None).await?;
    ensure!(first.items.len() == 1000 && first.more);
    let last = first.items[999].version.as_ref().map(|version| version.id);
    let rest = objects.list_versions("lake", ListKeys { after: b"key".into(), ..list }, last).await?;
    ensure!(rest.items.len() == 1 && !rest.more && !first.items.contains(&rest.items[0]));

    let uploads = repeat(COUNT, async |_| objects.create_upload("lake", b"upload", vec![1; 5000]).await).await?;
    let mut list = ListUploads { max: u32::MAX, ..ListUploads::default() };
    let mut listed = Vec::new();
    loop {
        let page = objects.uploads("lake", list.clone()).await?;
        for item in page.items {
            let UploadItem::Upload(upload) = item else { continue };
            listed.push(upload.id);
            list = ListUploads { after: upload.key, after_id: Some(upload.id), ..list };
        }
        if !page.more {
            break;
        }
    }
    ensure!(listed.len() == COUNT && uploads.iter().all(|upload| listed.contains(&upload.id)));

    let put_part = async |number: usize| {
        objects.part_writer(&uploads[0], number as u16 + 1).await?.finish("etag".into(), Vec::new()).await
    };
    repeat(COUNT, put_part).await?;
    let first = objects.parts(&uploads[0], 0, u32::MAX).await?;
    let rest = objects.parts(&uploads[0], 1000, u32::MAX).await?;
    ensure!(first.more && !rest.more);
    ensure!(first.parts.iter().chain(&rest.parts).map(|part| usize::from(part.number)).eq(1..=COUNT));
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn leases_with_long_paths() -> Result<()> {
    const FILES: usize = 501;
    let (cluster, client) = start(options()).await?;
    // Relative to an inode, a tree can be deeper than the longest path.
    let mut directory = InodeId::ROOT;
    let name = |number| Name::new(long_name(number).as_bytes()).expect("the name is valid");
    for _ in 0..36 {
        directory = client.mkdir((directory, name(0)), Default::default()).await?.inode;
    }
    let create = async |number| {
        let mut writer = client.create((directory, name(number)), CreateOptions::default()).await?;
        writer.flush().await.map(|()| writer)
    };
    let _writers = repeat(FILES, create).await?;
    let mut leased = Vec::new();
    loop {
        let page = client.leased_files(leased.last().copied().unwrap_or(InodeId::ROOT)).await?;
        if page.is_empty() {
            break;
        }
        leased.extend(page.into_iter().map(|file| file.inode));
    }
    ensure!(leased.len() == FILES, "{}", leased.len());
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn handles_are_closed_in_batches() -> Result<()> {
    let (cluster, client) = start(options()).await?;
    let files = repeat(COUNT, async |number| create_empty(&client, &format!("/{number}")).await).await?;
    let reading = HandleOptions { read: true, ..HandleOptions::default() };
    let opened = repeat(COUNT, async |number| client.open_handle(files[number], reading).await).await?;
    let (_, session) = opened[0];
    let open_files = async || {
        let sessions = client.admin().sessions().await?;
        anyhow::Ok(sessions.iter().find(|entry| entry.id == session).map(|entry| entry.open_files as usize))
    };
    ensure!(open_files().await? == Some(COUNT));
    client.close_handles(session, &files.iter().map(|inode| (*inode, 1)).collect::<Vec<_>>()).await?;
    ensure!(open_files().await? == Some(0));
    cluster.finish(&[]).await
}
