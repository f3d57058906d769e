//! A Unix socket that only its owner can use.

use std::io;
use std::os::unix::fs::FileTypeExt as _;
use std::path::Path;

use rustix::fs::Mode;
use tokio::net::{UnixListener, UnixSocket, UnixStream};

const BACKLOG: u32 = 128;

/// Listens on a socket with mode 0600. It replaces the socket of a server that was killed, but no other file.
pub async fn listen_privately(path: &Path) -> io::Result<UnixListener> {
    let is_socket = std::fs::symlink_metadata(path).is_ok_and(|metadata| metadata.file_type().is_socket());
    if is_socket && UnixStream::connect(path).await.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
    {
        std::fs::remove_file(path)?;
    }
    let socket = UnixSocket::new_stream()?;
    // Linux creates the file with this mode, so no other user can connect in between.
    rustix::fs::fchmod(&socket, Mode::RUSR | Mode::WUSR)?;
    socket.bind(path)?;
    socket.listen(BACKLOG)
}
