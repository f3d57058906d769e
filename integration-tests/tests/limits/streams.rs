//! The budgets of one stream of requests.

use anyhow::{Result, ensure};
use client::XattrMode;
use futures::future::try_join_all;
use integration_tests::{DEADLINE, Pattern, SyscallFault, no_strace_here, skipped};

use crate::raw_stream::RawStream;
use crate::support::{create_directory, create_empty, options, path, start};

#[tokio::test(flavor = "multi_thread")]
async fn queries_beyond_the_parts_of_a_stream_get_their_own_replies() -> Result<()> {
    const LENGTH: usize = 64 << 10;
    const FILES: u64 = 3;
    /// The replies fill 128 parts of 1 MiB, and a stream has 16 at a time.
    const QUERIES: u64 = 2048;
    let (cluster, client) = start(options()).await?;
    let values: Vec<_> = (0..FILES).map(|file| Pattern(file).bytes(0, LENGTH)).collect();
    for (file, value) in values.iter().enumerate() {
        let inode = create_empty(&client, &format!("/{file}")).await?;
        client.set_xattr(inode, b"user.a", value, XattrMode::Any).await?;
    }
    let check = async |query: u64| {
        let file = (query % FILES) as usize;
        ensure!(client.xattr(path(&format!("/{file}")), b"user.a").await? == values[file], "query {query}");
        Ok(())
    };
    try_join_all((0..QUERIES).map(check)).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_stream_is_shown_that_other_requests_commit() -> Result<()> {
    if skipped("a slow log", &[no_strace_here()]) {
        return Ok(());
    }
    let (cluster, client) = start(options()).await?;
    let address = cluster.address("nn1")?;
    // A request that arrives during one sync waits for the next, and so sees the other client's request commit.
    let slow_log = SyscallFault::inject(cluster.pid("nn1")?, "fdatasync", "delay_enter=700ms", None).await?;
    let other_client = async {
        for number in 0.. {
            create_directory(&client, &format!("/{number}")).await?;
        }
        anyhow::Ok(())
    };
    let waiting_stream = async {
        while RawStream::open(&address).await?.empty_batches == 0 {}
        anyhow::Ok(())
    };
    tokio::select! {
        result = other_client => result?,
        result = tokio::time::timeout(DEADLINE, waiting_stream) => result??,
    }
    drop(slow_log);
    cluster.finish(&[]).await
}
