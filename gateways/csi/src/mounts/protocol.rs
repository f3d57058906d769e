//! The requests of the node service to the supervisor. Each has a connection of its own, with one JSON value in each direction.

use std::io::{self, Read as _};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use tonic::Status;
use types::text::io_reason;

pub(super) const MAX_MESSAGE: u64 = 64 << 10;
/// The name prefix of on-demand mounts.
pub(super) const NAME_PREFIX: &str = "ashlar-mount-";
/// The timeout of a request, which is below the kubelet's timeout of two minutes.
const REPLY_TIMEOUT: Duration = Duration::from_secs(100);

/// The files of a node, which are named after the socket of its node service.
#[derive(Debug, Clone)]
pub struct NodePaths(PathBuf);

impl NodePaths {
    pub fn beside(endpoint: &Path) -> Self {
        Self(endpoint.to_owned())
    }

    /// Returns the socket of the keeper, which runs with the node service.
    pub fn keeper(&self) -> PathBuf {
        self.0.with_added_extension("keeper")
    }

    /// Returns the socket of the supervisor.
    pub fn supervisor(&self) -> PathBuf {
        self.0.with_added_extension("mounts")
    }

    /// Returns the directory of the on-demand mounts and their records.
    pub(crate) fn directory(&self) -> PathBuf {
        self.0.with_added_extension("d")
    }
}

/// A mount. The default value is the one for all ordinary volumes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MountSpec {
    /// The cluster directory to mount, or `None` for the controller's volume directory.
    pub(crate) directory: Option<String>,
    pub(crate) options: Vec<String>,
}

impl MountSpec {
    /// Returns the name of the mount point.
    pub(crate) fn name(&self) -> String {
        let digest = Sha256::digest(serde_json::to_vec(self).expect("a mount spec is serializable"));
        format!("{NAME_PREFIX}{}", hex::encode(&digest[..16]))
    }
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum MountRequest {
    /// Starts a mount unless it runs, and replies when it is ready.
    Attach(MountSpec),
    /// Unmounts the mount of this name.
    Release(String),
}

/// Sends a request, and blocks until the reply.
pub(crate) fn call(paths: &NodePaths, request: &MountRequest) -> Result<(), Status> {
    let socket = paths.supervisor();
    let exchange = || -> io::Result<Result<(), String>> {
        let stream = UnixStream::connect(&socket)?;
        stream.set_read_timeout(Some(REPLY_TIMEOUT))?;
        serde_json::to_writer(&stream, request)?;
        stream.shutdown(Shutdown::Write)?;
        Ok(serde_json::from_reader(stream.take(MAX_MESSAGE))?)
    };
    let reply = exchange().map_err(|error| {
        Status::unavailable(format!(
            "{}: {}; this volume needs `ashlar csi-mounts` on its node, which a csi-mount pod of version 0.4.0 or later runs",
            socket.display(),
            io_reason(&error)
        ))
    })?;
    reply.map_err(Status::failed_precondition)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_and_name_formats_are_stable() {
        let spec = MountSpec { directory: Some("/a".to_owned()), options: vec!["sync".to_owned()] };
        assert_eq!(spec.name(), "ashlar-mount-9ef24627efe111a4d0bbf89839f550e8");
        for (request, text) in [
            (MountRequest::Attach(spec), r#"{"attach":{"directory":"/a","options":["sync"]}}"#),
            (MountRequest::Attach(MountSpec::default()), r#"{"attach":{"directory":null,"options":[]}}"#),
            (MountRequest::Release("m".to_owned()), r#"{"release":"m"}"#),
        ] {
            assert_eq!(serde_json::to_string(&request).expect("JSON"), text);
        }
    }
}
