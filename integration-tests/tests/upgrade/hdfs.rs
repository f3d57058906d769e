//! Clients of `hdfs://` keep their leases through an upgrade, and can move between gateways of two versions.

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use integration_tests::http::get;
use integration_tests::{Release, binary, host_address, until};
use serde_json::Value;

use crate::archive::{Archive, archived_content};
use crate::hdfs_client::{Fields, HdfsClient, NumberReply};
use crate::inventory::{ClusterObserver, insert};
use crate::manifest::Manifest;
use crate::server::ServerProcess;
use crate::web_routes::hdfs_routes;

/// Files whose status and checksum are in the manifest. DistCp compares them to skip files that it has already copied.
const FILES_OF_0_3: [&str; 3] = ["/blocks/plain", "/coded/large/1", "/snap/inline"];
const FILES_OF_0_4: [&str; 3] = ["/secret/blocks", "/coded/secret/10", "/secret/inline"];
/// The bytes of `/hdfs/flushed` that the gateway of 0.3.0 had acknowledged.
const FLUSHED: usize = 204_800;

pub(crate) async fn start_gateway(observer: &ClusterObserver<'_>, address: SocketAddr) -> Result<ServerProcess> {
    ServerProcess::start(observer, &["hdfs", "-c", "node-hdfs.toml", "--set", &format!("hdfs.listen={address}")]).await
}

/// Starts a gateway, and returns its routes and what it reports about some files.
pub(crate) async fn inventory(archive: &Archive, observer: &ClusterObserver<'_>) -> Result<Manifest> {
    let address = archive.hdfs_gateway()?;
    let _gateway = start_gateway(observer, address).await?;
    let mut manifest = hdfs_routes(address, archive.release).await?;
    let files = if archive.release == Release::V0_3 { FILES_OF_0_3 } else { FILES_OF_0_4 };
    for path in files {
        for (operation, key) in [("GETFILESTATUS", "FileStatus"), ("GETFILECHECKSUM", "FileChecksum")] {
            let response = get(address, &format!("/webhdfs/v1{path}?op={operation}&user.name=root"), &[]).await?;
            let document: Value = serde_json::from_slice(&response.body)?;
            let entry = document[key].as_object().with_context(|| format!("{operation} {path}: {document}"))?;
            insert(&mut manifest, "hdfs", &format!("{key} of {path}").into(), entry.clone());
        }
    }
    Ok(manifest)
}

fn complete(client: HdfsClient, path: &str, writer: &str) -> Result<bool> {
    let reply: NumberReply = client.call("complete", &Fields::default().text(1, path).text(2, writer))?;
    Ok(reply.value == 1)
}

/// Only the writer that the release has stored can close its file.
async fn continue_lease(client: HdfsClient) -> Result<()> {
    let path = "/hdfs/between-blocks";
    let refused = complete(client, path, "another-writer");
    ensure!(refused.as_ref().is_err_and(|error| error.to_string().contains("LeaseExpired")), "{refused:?}");
    until("the writer has closed its file", async || complete(client, path, "golden-writer")).await
}

/// The recovery must keep the bytes that were acknowledged and never committed.
pub(crate) async fn recover_lease(client: HdfsClient, observer: &ClusterObserver<'_>, flushed: usize) -> Result<()> {
    let request = Fields::default().text(1, "/hdfs/flushed").text(2, "another-writer");
    until("the file is recovered", async || Ok(client.call::<NumberReply>("recoverLease", &request)?.value == 1))
        .await?;
    observer.ensure_content("/hdfs/flushed", &archived_content("flushed", flushed))
}

/// A client starts each operation at one gateway, and ends it at the other.
fn fail_over(from: HdfsClient, to: HdfsClient, observer: &ClusterObserver<'_>, name: &str) -> Result<()> {
    let content = observer.run(&["fs", "cat", "/blocks/plain"])?;
    ensure!(to.read(&from.first_block("/blocks/plain")?, 512)? == content[..512], "the block differs");

    let path = format!("/hdfs/{name}");
    let mode = Fields::default().number(1, 0o644);
    let create = Fields::default().text(1, &path).nested(2, &mode).text(3, name);
    let create = create.number(4, 1).number(5, 0).number(6, 3).number(7, 1 << 20);
    from.call::<()>("create", &create)?;
    ensure!(complete(to, &path, name)?, "the lease did not move");

    // Applied twice, the rename would return false.
    let rename = Fields::default().text(1, &path).text(2, &format!("{path}-renamed"));
    let client = format!("{name:16}").as_bytes().try_into()?;
    for gateway in [from, to] {
        ensure!(gateway.call_as::<NumberReply>(client, "rename", &rename)?.value == 1, "{gateway:?} did not rename");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leases_of_0_3_continue() -> Result<()> {
    let archive = Archive::new(Release::V0_3, 116);
    let cluster = archive.open_finalized().await?;
    let observer = ClusterObserver::new(&cluster, binary());
    let client = HdfsClient(archive.hdfs_gateway()?);
    let gateway = start_gateway(&observer, client.0).await?;
    continue_lease(client).await?;
    recover_lease(client, &observer, FLUSHED).await?;
    drop(gateway);
    cluster.finish(&[]).await
}

async fn fail_over_between_versions(release: Release, host: usize) -> Result<()> {
    let archive = Archive::new(Release::V0_3, host);
    let released = release.binary()?;
    let cluster = archive.open_finalized().await?;
    let observer = ClusterObserver::new(&cluster, binary());
    let new = HdfsClient(archive.hdfs_gateway()?);
    let old = HdfsClient(format!("{}:9820", host_address(host)).parse()?);
    let gateways = [
        start_gateway(&observer, new.0).await?,
        start_gateway(&ClusterObserver::new(&cluster, &released), old.0).await?,
    ];

    fail_over(old, new, &observer, "upgrade").context("from the release to this version")?;
    fail_over(new, old, &observer, "rollback").context("from this version to the release")?;
    drop(gateways);
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leases_tokens_and_calls_pass_between_versions_beside_release() -> Result<()> {
    fail_over_between_versions(Release::under_test()?.at_least(Release::V0_3), 115).await
}

/// A gateway of 0.3.0 predates the grants of leases.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leases_tokens_and_calls_pass_between_versions_beside_0_3() -> Result<()> {
    fail_over_between_versions(Release::V0_3, 143).await
}
