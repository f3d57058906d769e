//! The node service: binds the directories of volumes to the paths of their users.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::io::Errno;
use tonic::{Request, Response, Status};
use tracing::{info, warn};
use types::text::io_reason;

use crate::bind_mount::{self, DirectoryId, MountState};
use crate::id::{DATA_DIRECTORY, ResourceId};
use crate::mounts::{self, MountRequest, MountSpec, MountTable, NodePaths};
use crate::pending::PendingOperations;
use crate::proto::node_server::Node;
use crate::proto::volume_statistics::{Unit, Usage};
use crate::proto::{
    Empty, NodeInfo, PublishRequest, PublishedVolume, RpcResult, ServiceCapabilities, VolumeStatistics,
};
use crate::request::{self, BindOptions};

const GET_VOLUME_STATS: i32 = 2;

/// The node service. It needs root, but no connection to the cluster.
#[derive(Debug)]
pub struct NodeService {
    node_id: String,
    mounts: Arc<NodeMounts>,
    pending: PendingOperations,
}

/// The FUSE mounts from which volumes are bound.
#[derive(Debug)]
struct NodeMounts {
    volumes: PathBuf,
    paths: NodePaths,
    /// Held for reading between attaching a mount and binding it, and for writing while unused mounts are released.
    binding: tokio::sync::RwLock<()>,
}

impl NodeService {
    /// Creates the service. `volumes` is the path at which the supervisor mounts the controller's directory `volumes`.
    pub fn new(node_id: String, volumes: PathBuf, paths: NodePaths) -> Self {
        let mounts = Arc::new(NodeMounts { volumes, paths, binding: Default::default() });
        Self { node_id, mounts, pending: PendingOperations::default() }
    }

    /// Runs blocking calls. At most one thread waits for a subject, however often the caller retries.
    async fn run<T: Send + 'static>(
        &self,
        subject: String,
        work: impl FnOnce(&NodeMounts) -> Result<T, Status> + Send + 'static,
    ) -> RpcResult<T> {
        let lock = self.pending.begin(subject)?;
        let mounts = self.mounts.clone();
        let result = tokio::task::spawn_blocking(move || (work(&mounts), lock).0).await;
        let result = result.map_err(|error| Status::internal(error.to_string()))?;
        result.inspect_err(|status| warn!(code = ?status.code(), error = status.message())).map(Response::new)
    }
}

#[tonic::async_trait]
impl Node for NodeService {
    async fn node_get_capabilities(&self, _: Request<Empty>) -> RpcResult<ServiceCapabilities> {
        Ok(Response::new(ServiceCapabilities::new(&[GET_VOLUME_STATS])))
    }

    async fn node_get_info(&self, _: Request<Empty>) -> RpcResult<NodeInfo> {
        Ok(Response::new(NodeInfo { node_id: self.node_id.clone() }))
    }

    async fn node_publish_volume(&self, request: Request<PublishRequest>) -> RpcResult<Empty> {
        let PublishRequest { volume_id, target_path, capability, read_only, attributes } = request.into_inner();
        let target = required_path(&target_path)?;
        let capability = capability.ok_or_else(|| Status::invalid_argument("the volume capability is missing"))?;
        let directory = request::existing_directory(&attributes)?;
        let (mut options, fuse_options) =
            request::mount_options(&capability, directory.is_some()).map_err(Status::invalid_argument)?;
        options.read_only |= read_only;
        let id = match directory {
            Some(_) => ResourceId::parse("volume ID", &volume_id).map(|_| None)?,
            None => Some(ResourceId::existing("volume ID", &volume_id)?),
        };
        let spec = MountSpec { directory, options: fuse_options };
        self.run(target_path, move |mounts| mounts.publish(spec, id.as_ref(), &target, options).map(|()| Empty {}))
            .await
    }

    async fn node_unpublish_volume(&self, request: Request<PublishedVolume>) -> RpcResult<Empty> {
        let PublishedVolume { volume_id, path } = request.into_inner();
        let target = required_path(&path)?;
        ResourceId::parse("volume ID", &volume_id)?;
        let work = move |mounts: &NodeMounts| {
            unpublish(&target).map_err(|error| io_status(&target, &error))?;
            mounts.release_unused();
            Ok(Empty {})
        };
        self.run(path, work).await
    }

    async fn node_get_volume_stats(&self, request: Request<PublishedVolume>) -> RpcResult<VolumeStatistics> {
        let PublishedVolume { volume_id, path } = request.into_inner();
        let target = required_path(&path)?;
        let id = ResourceId::parse("volume ID", &volume_id)?;
        let work = move |mounts: &NodeMounts| {
            mounts.check_published(id.as_ref(), &target)?;
            statistics(&target)
        };
        self.run(format!("the statistics of {path}"), work).await
    }
}

impl NodeMounts {
    /// Bind-mounts a volume at `target`, or the root of the mount if `id` is `None`.
    fn publish(
        &self,
        spec: MountSpec,
        id: Option<&ResourceId>,
        target: &Path,
        options: BindOptions,
    ) -> Result<(), Status> {
        let _binding = self.binding.blocking_read();
        let point = if spec == MountSpec::default() {
            self.volumes.clone()
        } else {
            let point = self.paths.directory().join(spec.name());
            mounts::call(&self.paths, &MountRequest::Attach(spec))?;
            point
        };
        let (source, directory) = locate(&point, id)?;
        let target_error = |error| io_status(target, &error);
        match bind_mount::state(target).map_err(target_error)? {
            state if state == MountState::Mounted(directory, options) => return Ok(()),
            MountState::Mounted(..) => {
                return Err(Status::already_exists(format!(
                    "{} has another volume, or other options",
                    target.display()
                )));
            }
            MountState::Dead => bind_mount::unmount(target).map_err(target_error)?,
            MountState::Unmounted => std::fs::create_dir_all(target).map_err(target_error)?,
        }
        bind_mount::bind(&source, target, options).map_err(target_error)?;
        info!(source = %source.display(), target = %target.display(), "volume published");
        Ok(())
    }

    /// Releases the on-demand mounts that no pod uses. This is best effort: the next call retries.
    fn release_unused(&self) {
        // The table is read under the lock, so it has the bind of every mount that was attached.
        let Ok(_binding) = self.binding.try_write() else { return };
        let Ok(table) = MountTable::read() else { return };
        for name in table.unused() {
            if let Err(status) = mounts::call(&self.paths, &MountRequest::Release(name.to_owned())) {
                warn!(name, error = status.message(), "cannot release a mount");
            }
        }
    }

    /// Fails unless the volume is published at `target`. The lookup also lets a resumed mount discover the volume's
    /// quota.
    fn check_published(&self, id: Option<&ResourceId>, target: &Path) -> Result<(), Status> {
        let not_published = || Status::not_found(format!("the volume is not published at {}", target.display()));
        let mounted = match bind_mount::state(target).map_err(|error| io_status(target, &error))? {
            MountState::Mounted(mounted, _) => mounted,
            MountState::Dead => {
                let advice = "start the mounts of the node, or restart its pod";
                return Err(Status::unavailable(format!("the mount of {} has ended; {advice}", target.display())));
            }
            MountState::Unmounted => return Err(not_published()),
        };
        let table = MountTable::read().map_err(|error| io_status(target, &error))?;
        let on_demand = table.name_of(&mounted.device()).map(|name| self.paths.directory().join(name));
        if on_demand.as_ref().is_some_and(|point| bind_mount::identify(point).is_ok_and(|(root, _)| root == mounted)) {
            return Ok(());
        }
        let (_, directory) = locate(on_demand.as_ref().unwrap_or(&self.volumes), Some(id.ok_or_else(not_published)?))?;
        if directory == mounted { Ok(()) } else { Err(not_published()) }
    }
}

fn required_path(text: &str) -> Result<PathBuf, Status> {
    if text.is_empty() { Err(Status::invalid_argument("the path is missing")) } else { Ok(text.into()) }
}

fn io_status(path: &Path, error: &io::Error) -> Status {
    Status::internal(format!("{}: {}", path.display(), io_reason(error)))
}

/// Returns the directory of a volume on a mount, or the root of the mount if `id` is `None`.
fn locate(point: &Path, id: Option<&ResourceId>) -> Result<(PathBuf, DirectoryId), Status> {
    let MountState::Mounted(root, _) = bind_mount::state(point).map_err(|error| io_status(point, &error))? else {
        return Err(Status::unavailable(format!(
            "{} is not mounted; check that the mounts of this node are running",
            point.display()
        )));
    };
    let Some(id) = id else { return Ok((point.to_owned(), root)) };
    let source = point.join(id.as_str()).join(DATA_DIRECTORY);
    match bind_mount::identify(&source) {
        Ok((directory, _)) => Ok((source, directory)),
        Err(Errno::NOENT) => Err(Status::not_found(format!(
            "volume {id} does not exist; for an existing directory, give the volume the attribute `path`"
        ))),
        Err(error) => Err(io_status(&source, &error.into())),
    }
}

fn unpublish(target: &Path) -> io::Result<()> {
    bind_mount::unmount(target)?;
    std::fs::remove_dir(target)
        .or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

fn statistics(target: &Path) -> Result<VolumeStatistics, Status> {
    let space = rustix::fs::statvfs(target).map_err(|error| io_status(target, &error.into()))?;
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

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;
    use crate::proto::VolumeCapability;

    /// Returns a service and a target. Their directory does not exist, so nothing can be mounted.
    fn node_without_mounts() -> (NodeService, String) {
        let missing = std::env::temp_dir().join(format!("ashlar-csi-missing-{}", std::process::id()));
        let paths = NodePaths::beside(&missing.join("csi.sock"));
        (NodeService::new("n".to_owned(), missing.join("volumes"), paths), missing.join("target").display().to_string())
    }

    #[tokio::test]
    async fn failed_publish_returns_csi_error_code() {
        let (node, target) = node_without_mounts();
        let volume = |id: &str| PublishRequest {
            volume_id: id.to_owned(),
            target_path: target.clone(),
            capability: Some(VolumeCapability::file_system(1, &[])),
            ..PublishRequest::default()
        };
        let directory = |id| PublishRequest { attributes: [("path".to_owned(), "/a".to_owned())].into(), ..volume(id) };
        for (request, expected) in [
            (PublishRequest { target_path: String::new(), ..volume("v") }, Code::InvalidArgument),
            (PublishRequest { capability: None, ..volume("v") }, Code::InvalidArgument),
            (volume(""), Code::InvalidArgument),
            (directory(""), Code::InvalidArgument),
            (volume("../v"), Code::NotFound),
            // These are valid, and can be retried when the mounts run.
            (volume("v"), Code::Unavailable),
            (directory("any/handle"), Code::Unavailable),
        ] {
            let status = node.node_publish_volume(Request::new(request)).await.expect_err("nothing is mounted");
            assert_eq!(status.code(), expected, "{status}");
        }
    }

    #[tokio::test]
    async fn unpublished_volume_has_no_statistics() {
        let (node, path) = node_without_mounts();
        let request = Request::new(PublishedVolume { volume_id: "v".to_owned(), path });
        assert_eq!(node.node_get_volume_stats(request).await.expect_err("not published").code(), Code::NotFound);
    }
}
