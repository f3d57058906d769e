//! Versioning protects the objects that a bucket already had.

use anyhow::{Result, ensure};
use client::Code;
use client::objects::{PutOptions, Versioning};
use integration_tests::{ClusterOptions, TestCluster, until};
use types::Path;

/// The number of objects, which exceeds what one command can seal.
const OBJECTS: usize = 1100;

#[tokio::test(flavor = "multi_thread")]
async fn leader_seals_the_rest_of_a_large_bucket() -> Result<()> {
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, superuser: true, ..ClusterOptions::default() })
            .await?;
    let client = cluster.client().await?;
    let objects = &client.objects();
    objects.create_bucket("large", &Path::parse(b"/large")?, 0o755).await?;
    let put =
        async |index| objects.put("large", format!("{index:04}").as_bytes(), "x".into(), PutOptions::default()).await;
    futures::future::try_join_all((1..=OBJECTS).map(put)).await?;
    objects.set_versioning("large", Versioning::Enabled).await?;
    let last = &Path::parse(format!("/large/{OBJECTS}").as_bytes())?;
    until("the last object is immutable", async || Ok(client.access(last, 2).await.is_err())).await?;
    ensure!(client.delete(last, false).await.err().map(|error| error.code()) == Some(Code::NotPermitted));
    cluster.finish(&[]).await
}
