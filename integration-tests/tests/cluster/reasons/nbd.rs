//! An NBD server for one file, and a minimal client that writes to it.

use std::io::{Read as _, Write as _};
use std::os::unix::net::UnixStream;

use anyhow::Result;
use integration_tests::{DEADLINE, GatewayProcess, TestCluster};

use crate::storage_classes::run;

const FIXED_NEWSTYLE_WITHOUT_ZEROES: u32 = 3;
const OPTION_EXPORT_NAME: u32 = 1;
const REQUEST_MAGIC: u32 = 0x2560_9513;
const COMMAND_WRITE: u16 = 1;
const COMMAND_FLUSH: u16 = 3;

pub(super) struct NbdDisk {
    stream: UnixStream,
    _server: GatewayProcess,
}

impl NbdDisk {
    /// Serves the file of `PATH` or `PATH; COMMAND`, and runs the command once the client knows the size.
    pub(super) fn open(cluster: &TestCluster, steps: &str) -> Result<Self> {
        let mut steps = steps.split("; ");
        let path = steps.next().unwrap_or_default();
        let socket = cluster.root().join(format!("nbd{}", path.replace('/', "-")));
        // The server retries a rejected write until its timeout.
        let server =
            GatewayProcess::start(cluster.command().args(["nbd", path, "--timeout=4s", "--listen"]).arg(&socket))?;
        let mut stream = UnixStream::connect(socket)?;
        stream.set_read_timeout(Some(DEADLINE))?;
        stream.read_exact(&mut [0; 18])?;
        stream.write_all(&FIXED_NEWSTYLE_WITHOUT_ZEROES.to_be_bytes())?;
        // The empty name selects the only export. The reply is its size and its flags.
        stream.write_all(&[&b"IHAVEOPT"[..], &OPTION_EXPORT_NAME.to_be_bytes(), &[0; 4]].concat())?;
        stream.read_exact(&mut [0; 10])?;
        steps.try_for_each(|command| run(cluster, command).map(drop))?;
        Ok(Self { stream, _server: server })
    }

    /// Returns the first error number, or 0.
    pub(super) fn write_and_flush(&mut self) -> Result<u32> {
        match self.request(COMMAND_WRITE, &[7; 4096])? {
            0 => self.request(COMMAND_FLUSH, &[]),
            error => Ok(error),
        }
    }

    fn request(&mut self, command: u16, data: &[u8]) -> Result<u32> {
        let flags = [0; 2];
        let cookie_and_offset = [0; 16];
        let length = u32::try_from(data.len())?.to_be_bytes();
        let magic = REQUEST_MAGIC.to_be_bytes();
        self.stream
            .write_all(&[&magic[..], &flags, &command.to_be_bytes(), &cookie_and_offset, &length, data].concat())?;
        let mut reply = [0; 16];
        self.stream.read_exact(&mut reply)?;
        Ok(u32::from_be_bytes(reply[4..8].try_into()?))
    }
}
