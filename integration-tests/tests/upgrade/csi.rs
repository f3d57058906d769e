//! Kubernetes keeps the ids of volumes and snapshots, so the driver of each version must accept the other version's
//! ids.

use std::collections::HashMap;

use anyhow::{Context, Result, ensure};
use integration_tests::{Release, binary};
use prost::Message;
use tonic::client::Grpc;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};
use tonic_prost::ProstCodec;

use crate::archive::{Archive, archived_content};
use crate::inventory::ClusterObserver;
use crate::server::ServerProcess;

const ROOT: &str = "/kubernetes";
/// The capacity of the volume `first` in the archive.
const CAPACITY: i64 = 10_000_000;
/// The access mode `MULTI_NODE_MULTI_WRITER`.
const MANY_WRITERS: i64 = 5;

/// Any message of the specification that has only a number.
#[derive(Clone, PartialEq, Message)]
struct Number {
    #[prost(int64, tag = "1")]
    value: i64,
}

/// Any message of the specification that begins with an id or a name.
#[derive(Clone, PartialEq, Message)]
struct Id {
    #[prost(string, tag = "1")]
    id: String,
}

#[derive(Clone, PartialEq, Message)]
struct Capability {
    #[prost(message, required, tag = "2")]
    mount: (),
    #[prost(message, required, tag = "3")]
    access_mode: Number,
}

#[derive(Clone, PartialEq, Message)]
struct ContentSource {
    #[prost(message, required, tag = "1")]
    snapshot: Id,
}

#[derive(Message)]
struct CreateVolume {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(message, required, tag = "2")]
    capacity: Number,
    #[prost(message, required, tag = "3")]
    capability: Capability,
    #[prost(map = "string, string", tag = "4")]
    parameters: HashMap<String, String>,
    #[prost(message, optional, tag = "6")]
    source: Option<ContentSource>,
}

#[derive(Message)]
struct CreateSnapshot {
    #[prost(string, tag = "1")]
    volume: String,
    #[prost(string, tag = "2")]
    name: String,
}

/// A volume or a snapshot.
#[derive(Clone, PartialEq, Message)]
struct Resource {
    #[prost(int64, tag = "1")]
    bytes: i64,
    #[prost(string, tag = "2")]
    id: String,
}

#[derive(Message)]
struct CreateResponse {
    #[prost(message, required, tag = "1")]
    resource: Resource,
}

/// A running controller service, and a connection to it.
struct Driver {
    channel: Channel,
    _server: ServerProcess,
}

impl Driver {
    async fn start(observer: &ClusterObserver<'_>, name: &str) -> Result<Self> {
        let socket = observer.cluster.root().join(name).display().to_string();
        let server = ServerProcess::start(observer, &["csi", "--endpoint", &socket, "--controller", ROOT]).await?;
        let channel = Endpoint::from_shared(format!("unix://{socket}"))?.connect().await?;
        Ok(Self { channel, _server: server })
    }

    async fn call<R: Message + Default + 'static>(&self, method: &str, request: impl Message + 'static) -> Result<R> {
        let mut grpc = Grpc::new(self.channel.clone());
        grpc.ready().await?;
        let reply = grpc.unary(Request::new(request), format!("/csi.v1.{method}").parse()?, ProstCodec::default());
        Ok(reply.await.with_context(|| method.to_owned())?.into_inner())
    }

    async fn volume(&self, name: &str, bytes: i64, snapshot: Option<&str>) -> Result<Resource> {
        self.volume_with(name, bytes, snapshot, &[]).await
    }

    /// Creates a volume with the parameters of a StorageClass.
    async fn volume_with(
        &self,
        name: &str,
        bytes: i64,
        snapshot: Option<&str>,
        parameters: &[(&str, &str)],
    ) -> Result<Resource> {
        let request = CreateVolume {
            name: name.to_owned(),
            capacity: Number { value: bytes },
            capability: Capability { mount: (), access_mode: Number { value: MANY_WRITERS } },
            parameters: parameters.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect(),
            source: snapshot.map(|id| ContentSource { snapshot: Id { id: id.to_owned() } }),
        };
        Ok(self.call::<CreateResponse>("Controller/CreateVolume", request).await?.resource)
    }

    async fn snapshot(&self, volume: &str, name: &str) -> Result<Resource> {
        let request = CreateSnapshot { volume: volume.to_owned(), name: name.to_owned() };
        Ok(self.call::<CreateResponse>("Controller/CreateSnapshot", request).await?.resource)
    }

    async fn delete(&self, kind: &str, id: &str) -> Result<()> {
        self.call(&format!("Controller/Delete{kind}"), Id { id: id.to_owned() }).await
    }
}

/// Returns the path of the file in a volume, as the node service publishes it.
fn file_of(volume: &str) -> String {
    format!("{ROOT}/volumes/{volume}/data/file")
}

async fn use_archived_volumes(driver: &Driver, observer: &ClusterObserver<'_>) -> Result<()> {
    let read = |volume| observer.run(&["fs", "cat", &file_of(volume)]);
    let content = read("first")?;
    let larger = driver.volume("first", 3 * CAPACITY, None).await;
    let code = larger.as_ref().err().and_then(|error| error.downcast_ref().map(Status::code));
    ensure!(code == Some(Code::AlreadyExists), "{larger:?}");
    let volume = driver.volume("first", CAPACITY, None).await?;
    ensure!(volume == Resource { bytes: CAPACITY, id: "first".to_owned() }, "{volume:?}");
    ensure!(read("first")? == content, "the volume was created again");

    // The volume has changed since this snapshot, from which `second` was made.
    ensure!(driver.snapshot("first", "of-first").await?.id == "of-first");
    ensure!(driver.volume("second", 2 * CAPACITY, Some("of-first")).await?.id == "second");
    driver.volume("third", CAPACITY, Some("of-first")).await?;
    ensure!(read("third")? == read("second")? && read("third")? != content, "the snapshot has other content");

    for volume in ["first", "second", "third"] {
        driver.delete("Volume", volume).await?;
    }
    driver.delete("Snapshot", "of-first").await
}

/// Checks that the driver recognizes the volume of 0.4.0 by its recorded parameters.
pub(crate) async fn use_encrypted_volume(observer: &ClusterObserver<'_>) -> Result<()> {
    let driver = Driver::start(observer, "csi.sock").await?;
    let parameters = |key| [("key", key), ("replication", "2"), ("storageClass", "STANDARD")];
    let other_key = driver.volume_with("first", CAPACITY, None, &parameters("main")).await;
    let code = other_key.as_ref().err().and_then(|error| error.downcast_ref().map(Status::code));
    ensure!(code == Some(Code::AlreadyExists), "{other_key:?}");
    let file = file_of(&driver.volume_with("first", CAPACITY, None, &parameters("chosen")).await?.id);
    observer.ensure_content(&file, &archived_content(&file, 20_000))
}

/// One driver creates a volume and a snapshot whose ids are hashes, and the other one uses and deletes them.
async fn hand_over(from: &Driver, to: &Driver, observer: &ClusterObserver<'_>) -> Result<()> {
    let volume = from.volume("a claim", CAPACITY, None).await?;
    observer.store_and_read(&file_of(&volume.id))?;
    let snapshot = from.snapshot(&volume.id, "a snapshot").await?;

    ensure!(to.volume("a claim", CAPACITY, None).await? == volume, "the volume has another id");
    ensure!(to.snapshot(&volume.id, "a snapshot").await? == snapshot, "the snapshot has another id");
    let clone = to.volume("a clone", CAPACITY, Some(&snapshot.id)).await?;
    let read = |volume| observer.run(&["fs", "cat", &file_of(volume)]);
    ensure!(read(&clone.id)? == read(&volume.id)?, "the clone differs");
    to.delete("Snapshot", &snapshot.id).await?;
    to.delete("Volume", &volume.id).await?;
    to.delete("Volume", &clone.id).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn volumes_and_snapshots_of_0_3_are_usable() -> Result<()> {
    let cluster = Archive::new(Release::V0_3, 135).open_finalized().await?;
    let observer = ClusterObserver::new(&cluster, binary());
    use_archived_volumes(&Driver::start(&observer, "csi.sock").await?, &observer).await?;
    cluster.finish(&[]).await
}

async fn exchange_volumes(release: Release, host: usize) -> Result<()> {
    let released = release.binary()?;
    let cluster = Archive::new(Release::V0_3, host).open_finalized().await?;
    let observer = ClusterObserver::new(&cluster, binary());
    let new = Driver::start(&observer, "new.sock").await?;
    let old = Driver::start(&ClusterObserver::new(&cluster, &released), "old.sock").await?;
    let name = async |driver: &Driver| driver.call::<Id>("Identity/GetPluginInfo", ()).await;
    ensure!(name(&new).await? == name(&old).await?, "persistent volumes name another driver");

    use_archived_volumes(&new, &observer).await?;
    hand_over(&old, &new, &observer).await.context("from the release to this version")?;
    hand_over(&new, &old, &observer).await.context("from this version to the release")?;
    let remaining: Vec<_> =
        observer.names(ROOT)?.into_keys().filter(|(_, path)| path.matches('/').count() > 2).collect();
    ensure!(remaining.is_empty(), "not deleted: {remaining:?}");
    drop((new, old));
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn volumes_and_snapshots_pass_between_versions_beside_release() -> Result<()> {
    exchange_volumes(Release::under_test()?.at_least(Release::V0_3), 117).await
}

/// The driver of 0.3.0 predates the parameters in the records of volumes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn volumes_and_snapshots_pass_between_versions_beside_0_3() -> Result<()> {
    exchange_volumes(Release::V0_3, 142).await
}
