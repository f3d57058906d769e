//! The limits that take a hundred thousand names to reach.

use std::fs::{self, File};
use std::io::ErrorKind;

use anyhow::{Result, ensure};
use client::Code;
use integration_tests::{TestMount, no_mounts_here, skipped};

use crate::support::{check_refused, create_directory, create_empty, path, read, repeat};
use crate::webhdfs::{get, start_with_gateway};

const MAX_LINKS: usize = 65_000;
/// The number of entries, which exceeds a mount's directory cache.
const ENTRIES: usize = 100_001;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes; `make test-long` runs it"]
async fn hard_links_and_entries() -> Result<()> {
    let (cluster, client, gateway) = start_with_gateway(141).await?;
    create_directory(&client, "/large").await?;
    let name = |number: usize| format!("/large/{number}");
    let file = create_empty(&client, &name(0)).await?;
    repeat(MAX_LINKS - 1, async |number| client.link(file, path(&name(number + 1))).await).await?;
    check_refused(client.link(file, path(&name(MAX_LINKS))).await, Code::TooManyLinks, "65000")?;

    repeat(ENTRIES - MAX_LINKS, async |number| create_empty(&client, &name(MAX_LINKS + number)).await).await?;
    let listing = get(gateway, "/large?op=LISTSTATUS").await?;
    ensure!(listing["FileStatuses"]["FileStatus"].as_array().map(Vec::len) == Some(ENTRIES));

    if !skipped("hard_links_and_entries", &[no_mounts_here()]) {
        let mount = TestMount::start(&cluster, &["-o", "durability=fsync"])?;
        let directory = mount.path().join("large");
        fs::write(directory.join("new"), "content")?;
        let existing = File::create_new(directory.join("99999"));
        ensure!(existing.err().map(|error| error.kind()) == Some(ErrorKind::AlreadyExists));
        ensure!(fs::read_dir(&directory)?.collect::<Result<Vec<_>, _>>()?.len() == ENTRIES + 1);
        mount.finish().await?;
        ensure!(read(&client, "/large/new").await? == b"content");
    }
    cluster.finish(&[]).await
}
