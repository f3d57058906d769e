//! The Unix socket for local readers. It is advertised with the boot id, by which a reader recognizes that it runs on
//! the same machine.

use std::fs::{self, File};
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use proto::v1;
use rustix::fs::{Mode, OFlags};
use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg};
use tokio::io::Interest;
use tokio::net::{UnixListener, UnixStream};
use tracing::warn;

use crate::DatanodeStartError;
use crate::boot::boot_id;
use crate::settings::DatanodeSettings;
use crate::volumes::Volumes;

/// The default file name of the socket, in the first volume that could be opened.
const SOCKET_NAME: &str = "local.sock";

/// A bound local socket. Its file is removed on drop.
#[derive(Debug)]
pub(crate) struct LocalListener {
    pub(crate) listener: UnixListener,
    path: PathBuf,
    boot: [u8; 16],
}

impl LocalListener {
    /// Binds the socket. Failure at a configured path is an error. Failure at the default path returns `None`, because
    /// readers can use the network instead.
    pub(crate) async fn open(
        settings: &DatanodeSettings,
        volumes: &Volumes,
    ) -> Result<Option<Self>, DatanodeStartError> {
        if !settings.local_socket.as_os_str().is_empty() {
            let path = settings.local_socket.clone();
            let listen_error = |reason| DatanodeStartError::ListenLocal { path, reason };
            return Self::bind_at(&settings.local_socket).await.map(Some).map_err(listen_error);
        }
        let is_open = |path: &&PathBuf| volumes.opened.values().any(|volume| volume.root == **path);
        let Some(volume) = settings.volumes.iter().map(|volume| &volume.path).find(is_open) else { return Ok(None) };
        let path = volume.join(SOCKET_NAME);
        match Self::bind_at(&path).await {
            Ok(listener) => Ok(Some(listener)),
            Err(error) => {
                warn!(path = %path.display(), %error, "cannot create the local socket; readers will use the network");
                Ok(None)
            }
        }
    }

    async fn bind_at(path: &Path) -> io::Result<Self> {
        let path = std::path::absolute(path)?;
        Ok(Self { listener: bind(&path).await?, boot: boot_id()?, path })
    }

    /// Returns the description of the socket that namenodes pass on to readers.
    pub(crate) fn to_wire(&self) -> v1::LocalSocket {
        v1::LocalSocket { boot: self.boot.to_vec(), path: self.path.as_os_str().as_bytes().to_vec() }
    }
}

impl Drop for LocalListener {
    fn drop(&mut self) {
        // A leftover file is harmless: the kernel refuses connections to it.
        let _ = fs::remove_file(&self.path);
    }
}

async fn bind(path: &Path) -> io::Result<UnixListener> {
    // A socket address is limited to 107 bytes, so bind through a descriptor of the directory.
    let directory = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
    let directory = rustix::fs::open(directory, OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
    let name = path.file_name().ok_or(io::ErrorKind::InvalidInput)?;
    let short_path = Path::new("/proc/self/fd").join(directory.as_raw_fd().to_string()).join(name);
    match UnixStream::connect(&short_path).await {
        Ok(_) => return Err(io::Error::new(io::ErrorKind::AddrInUse, "another process is listening on it")),
        // A process that has exited left the socket behind.
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => fs::remove_file(&short_path)?,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(error),
    }
    let listener = UnixListener::bind(&short_path)?;
    // Any user may connect. Block tokens control the access to replicas.
    fs::set_permissions(&short_path, fs::Permissions::from_mode(0o666))?;
    Ok(listener)
}

/// Sends a frame, and passes the descriptor of `file` with its first byte.
pub(crate) async fn send_with_descriptor(stream: &UnixStream, frame: &[u8], file: &File) -> io::Result<()> {
    let fds = [file.as_fd()];
    let bytes_sent = stream
        .async_io(Interest::WRITABLE, || {
            let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
            let mut ancillary = SendAncillaryBuffer::new(&mut space);
            if !ancillary.push(SendAncillaryMessage::ScmRights(&fds)) {
                return Err(io::ErrorKind::InvalidInput.into());
            }
            let flags = SendFlags::NOSIGNAL | SendFlags::DONTWAIT;
            Ok(sendmsg(stream, &[io::IoSlice::new(frame)], &mut ancillary, flags)?)
        })
        .await?;
    let mut rest = &frame[bytes_sent..];
    while !rest.is_empty() {
        stream.writable().await?;
        match stream.try_write(rest) {
            Ok(bytes_sent) => rest = &rest[bytes_sent..],
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
