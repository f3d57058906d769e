//! A mount whose changes exceed the limits on delegations and listings.

use std::fs::{self, File};

use anyhow::{Result, ensure};
use integration_tests::{TestMount, no_mounts_here, skipped};

use crate::listings::{COUNT, LONGEST_TARGET, create_long_links, entries, long_name};
use crate::support::{create_directory, options, read, repeat, start};

const DEFERRING: &[&str] = &["-o", "durability=fsync"];

#[tokio::test(flavor = "multi_thread")]
async fn many_and_deep_directories() -> Result<()> {
    const DIRECTORIES: usize = 600;
    if skipped("many_and_deep_directories", &[no_mounts_here()]) {
        return Ok(());
    }
    let (cluster, client) = start(options()).await?;
    // Existing directories need a delegation each.
    let mut directories: Vec<_> = (0..DIRECTORIES).map(|number| format!("/wide/{number}")).collect();
    directories.extend((60..70).map(|depth| "/deep".repeat(depth)));
    repeat(directories.len(), async |number| create_directory(&client, &directories[number]).await).await?;
    let mount = TestMount::start(&cluster, DEFERRING)?;
    for directory in &directories {
        for name in ["a", "b"] {
            fs::write(mount.path().join(&directory[1..]).join(name), directory)?;
        }
    }
    File::open(mount.path())?.sync_all()?;
    mount.finish().await?;
    for directory in &directories {
        for name in ["a", "b"] {
            ensure!(read(&client, &format!("{directory}/{name}")).await? == directory.as_bytes(), "{directory}");
        }
    }
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn directory_of_long_links() -> Result<()> {
    if skipped("directory_of_long_links", &[no_mounts_here()]) {
        return Ok(());
    }
    let (cluster, client) = start(options()).await?;
    create_directory(&client, "/links").await?;
    create_long_links(&client, "/links").await?;
    let mount = TestMount::start(&cluster, DEFERRING)?;
    let directory = mount.path().join("links");
    ensure!(fs::read_dir(&directory)?.collect::<Result<Vec<_>, _>>()?.len() == COUNT);
    for number in 0..COUNT {
        let link = directory.join(long_name(number));
        ensure!(fs::read_link(&link)?.as_os_str().as_encoded_bytes() == LONGEST_TARGET);
        fs::remove_file(link)?;
    }
    mount.finish().await?;
    ensure!(entries(&client, "/links").await?.is_empty());
    cluster.finish(&[]).await
}
