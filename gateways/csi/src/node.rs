//! The node service: binds the directories of volumes to the paths of their users.

use std::io;
use std::path::{Path, PathBuf};

use rustix::io::Errno;
use tonic::{Request, Response, Status};
use tracing::{info, warn};
use types::text::io_reason;

use crate::bind_mount::{self, DirectoryId, MountState};
use crate::id::{DATA_DIRECTORY, ResourceId};
use crate::pending::PendingOperations;
use crate::proto::node_server::Node;
use crate::proto::volume_statistics::{Unit, Usage};
use crate::proto::{
    Empty, NodeInfo, PublishRequest, PublishedVolume, RpcResult, ServiceCapabilities, VolumeStatistics,
};
use crate::request::{self, MountOptions};

const GET_VOLUME_STATS: i32 = 2;

/// The node service. It needs root, but no connection to the cluster.
#[derive(Debug)]
pub struct NodeService {
    node_id: String,
    volumes: PathBuf,
    pending: PendingOperations,
}

impl NodeService {
    /// `volumes` is the place at which another process mounts the directory `volumes` of the controller.
    pub fn new(node_id: String, volumes: PathBuf) -> Self {
        Self { node_id, volumes, pending: PendingOperations::default() }
    }

    /// Runs blocking calls. At most one thread waits for a subject, however often the caller retries.
    async fn run<T: Send + 'static>(
        &self,
        subject: String,
        work: impl FnOnce(&Path) -> Result<T, Status> + Send + 'static,
    ) -> RpcResult<T> {
        let (lock, volumes) = (self.pending.begin(subject)?, self.volumes.clone());
        let result = tokio::task::spawn_blocking(move || (work(&volumes), lock).0).await;
        let result = result.map_err(|error| Status::internal(error.to_string()))?;
        result.inspect_err(|status| warn!(code = ?status.code(), error = status.message())).map(Response::new)
    }
}

#[tonic::async_trait]
impl Node for NodeService {
    async fn node_get_capabilities(&self, _: Request<Empty>) -> RpcResult<ServiceCapabilities> {
        Ok(Response::new(ServiceCapabilities::of(&[GET_VOLUME_STATS])))
    }

    async fn node_get_info(&self, _: Request<Empty>) -> RpcResult<NodeInfo> {
        Ok(Response::new(NodeInfo { node_id: self.node_id.clone() }))
    }

    async fn node_publish_volume(&self, request: Request<PublishRequest>) -> RpcResult<Empty> {
        let PublishRequest { volume_id, target_path, capability, read_only } = request.into_inner();
        let target = required_path(&target_path)?;
        let capability = capability.ok_or_else(|| Status::invalid_argument("the volume capability is missing"))?;
        let mut options = request::mount_options(&capability).map_err(Status::invalid_argument)?;
        options.read_only |= read_only;
        let id = ResourceId::existing("volume ID", &volume_id)?;
        self.run(target_path, move |volumes| publish(volumes, &id, &target, options).map(|()| Empty {})).await
    }

    async fn node_unpublish_volume(&self, request: Request<PublishedVolume>) -> RpcResult<Empty> {
        let PublishedVolume { volume_id, path } = request.into_inner();
        let target = required_path(&path)?;
        ResourceId::existing("volume ID", &volume_id)?;
        self.run(path, move |_| unpublish(&target).map(|()| Empty {}).map_err(|error| failed(&target, &error))).await
    }

    async fn node_get_volume_stats(&self, request: Request<PublishedVolume>) -> RpcResult<VolumeStatistics> {
        let PublishedVolume { volume_id, path } = request.into_inner();
        let target = required_path(&path)?;
        let id = ResourceId::existing("volume ID", &volume_id)?;
        self.run(format!("the statistics of {path}"), move |volumes| statistics(volumes, &id, &target)).await
    }
}

fn required_path(text: &str) -> Result<PathBuf, Status> {
    if text.is_empty() { Err(Status::invalid_argument("the path is missing")) } else { Ok(text.into()) }
}

fn failed(path: &Path, error: &io::Error) -> Status {
    Status::internal(format!("{}: {}", path.display(), io_reason(error)))
}

/// Finds the directory of a volume on the node's mount.
fn locate(volumes: &Path, id: &ResourceId) -> Result<(PathBuf, DirectoryId), Status> {
    if !matches!(bind_mount::state(volumes).map_err(|error| failed(volumes, &error))?, MountState::Mounted(..)) {
        return Err(Status::unavailable(format!(
            "{} is not mounted; is `ashlar mount` running on this node?",
            volumes.display()
        )));
    }
    let source = volumes.join(id.as_str()).join(DATA_DIRECTORY);
    match bind_mount::identify(&source) {
        Ok((directory, _)) => Ok((source, directory)),
        Err(Errno::NOENT) => Err(Status::not_found(format!("volume {id} does not exist"))),
        Err(error) => Err(failed(&source, &error.into())),
    }
}

fn publish(volumes: &Path, id: &ResourceId, target: &Path, options: MountOptions) -> Result<(), Status> {
    let (source, directory) = locate(volumes, id)?;
    let at_target = |error| failed(target, &error);
    match bind_mount::state(target).map_err(at_target)? {
        state if state == MountState::Mounted(directory, options) => return Ok(()),
        MountState::Mounted(..) => {
            return Err(Status::already_exists(format!("{} has another volume, or other options", target.display())));
        }
        MountState::Dead => bind_mount::unmount(target).map_err(at_target)?,
        MountState::Unmounted => std::fs::create_dir_all(target).map_err(at_target)?,
    }
    bind_mount::bind(&source, target, options).map_err(at_target)?;
    info!(volume = %id, target = %target.display(), "volume published");
    Ok(())
}

fn unpublish(target: &Path) -> io::Result<()> {
    bind_mount::unmount(target)?;
    std::fs::remove_dir(target)
        .or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

fn statistics(volumes: &Path, id: &ResourceId, target: &Path) -> Result<VolumeStatistics, Status> {
    let (_, directory) = locate(volumes, id)?;
    match bind_mount::state(target).map_err(|error| failed(target, &error))? {
        MountState::Mounted(found, _) if found == directory => {}
        MountState::Dead => {
            return Err(Status::unavailable(format!("the mount of {} has ended; restart its pod", target.display())));
        }
        _ => return Err(Status::not_found(format!("volume {id} is not published at {}", target.display()))),
    }
    let space = rustix::fs::statvfs(target).map_err(|error| failed(target, &error.into()))?;
    let usage = |unit: Unit, total: u64, available: u64| {
        let [total, available] = [total, available].map(|amount| i64::try_from(amount).unwrap_or(i64::MAX));
        Usage { available, total, used: (total - available).max(0), unit: unit.into() }
    };
    let bytes = usage(
        Unit::Bytes,
        space.f_blocks.saturating_mul(space.f_frsize),
        space.f_bavail.saturating_mul(space.f_frsize),
    );
    Ok(VolumeStatistics { usage: vec![bytes, usage(Unit::Inodes, space.f_files, space.f_ffree)] })
}
