//! The controller of the CSI driver, with its volumes in `/csi/volumes`, and a client for three of its methods.

use anyhow::{Result, bail, ensure};
use integration_tests::{GatewayProcess, TestCluster};
use tonic::client::Grpc;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request};
use tonic_prost::ProstCodec;

use crate::storage_classes::run;

/// A `VolumeCapability` with `mount` and the access mode `MULTI_NODE_MULTI_WRITER`.
const SHARED_MOUNT: &[u8] = b"\x12\x00\x1a\x02\x08\x05";

/// The fields that are used of `CreateVolumeRequest`, `DeleteVolumeRequest` and `CreateSnapshotRequest`.
#[derive(Clone, PartialEq, prost::Message)]
struct VolumeRequest {
    #[prost(string, tag = "1")]
    volume: String,
    #[prost(string, tag = "2")]
    snapshot: String,
    #[prost(bytes, tag = "3")]
    capability: Vec<u8>,
}

pub(super) struct CsiDriver {
    channel: Channel,
    _server: GatewayProcess,
}

impl CsiDriver {
    pub(super) async fn start(cluster: &TestCluster) -> Result<Self> {
        let socket = cluster.root().join("csi.sock");
        let server =
            GatewayProcess::start(cluster.command().args(["csi", "--controller", "/csi", "--endpoint"]).arg(&socket))?;
        let channel = Endpoint::from_shared(format!("unix://{}", socket.display()))?.connect().await?;
        Ok(Self { channel, _server: server })
    }

    /// Runs steps such as `CreateVolume v; fs ls /; CreateSnapshot v s`, and returns the status of the last.
    pub(super) async fn run(&self, cluster: &TestCluster, steps: &str) -> Result<Code> {
        let mut status = Code::Ok;
        for step in steps.split("; ") {
            ensure!(status == Code::Ok, "the step before {step:?} ended with {status:?}");
            if step.starts_with(char::is_lowercase) {
                run(cluster, step)?;
            } else {
                status = self.call(step).await?;
            }
        }
        Ok(status)
    }

    async fn call(&self, step: &str) -> Result<Code> {
        let (method, volume, snapshot, capability) = match step.split(' ').collect::<Vec<_>>()[..] {
            [method @ "CreateVolume", volume] => (method, volume, "", SHARED_MOUNT),
            [method @ "DeleteVolume", volume] => (method, volume, "", &[][..]),
            [method @ "CreateSnapshot", volume, snapshot] => (method, volume, snapshot, &[][..]),
            _ => bail!("{step:?} is not a call"),
        };
        let request = VolumeRequest { volume: volume.into(), snapshot: snapshot.into(), capability: capability.into() };
        let mut client = Grpc::new(self.channel.clone());
        client.ready().await?;
        let path = format!("/csi.v1.Controller/{method}").parse()?;
        let reply = client.unary(Request::new(request), path, ProstCodec::<_, ()>::default()).await;
        Ok(reply.map_or_else(|status| status.code(), |_| Code::Ok))
    }
}
