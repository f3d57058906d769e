//! Reads replicas on this machine directly from their files. The datanode only passes the file descriptor.
//!
//! 1. Every byte is verified against its checksum before it is decrypted and returned, as in a read over the network.
//! 2. Any failure makes the reader fall back to the network. Only wrong or missing bytes count as damage.

use std::fs::File;
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use encryption::DataKey;
use nonpoison::Mutex;
use rustix::fs::{Advice, Mode, OFlags};
use rustix::io::ReadWriteFlags;
use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, recvmsg};
use tokio::io::{AsyncWriteExt, Interest};
use tokio::net::UnixStream;
use transfer::message::Hello;
use transfer::{Buffers, Control, Failed, Frame, OpenLocal, OpenedLocal};
use types::checksum::{self, CHUNK, Mismatch, chunks_in};
use types::{BlockId, ClusterId};

/// The maximum length of a read that is first tried without a pooled buffer. It uses a blocking thread only on a page
/// cache miss.
const MAX_SHORT_READ: u64 = 64 << 10;
/// The number of bytes that are read and verified at a time, chosen to fit in the CPU cache.
pub(crate) const LOCAL_PIECE_BYTES: usize = 512 << 10;
/// The number of bytes whose checksums are read together. A jump to the checksums before each piece would keep the kernel
/// from detecting a sequential read.
const CHECKSUM_BATCH_BYTES: u64 = 4 << 20;
/// The maximum length of a reply on the local socket.
const MAX_REPLY_BYTES: usize = 4 << 10;

/// The reason why a replica cannot be read from its file.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LocalError {
    #[error("cannot use the local socket of the datanode: {0}")]
    Socket(io::Error),
    #[error("no response within {}", humantime::format_duration(*.0))]
    Silent(Duration),
    #[error("no descriptor: {0}")]
    Refused(Failed),
    #[error("the datanode violated the protocol of its local socket: {0}")]
    Protocol(&'static str),
    #[error("cannot read the replica file: {0}")]
    Read(io::Error),
    #[error("the replica has {length} bytes, but the read ends at {wanted}")]
    Short { wanted: u64, length: u64 },
    #[error(transparent)]
    Corrupt(Mismatch),
}

/// The open file of a replica.
#[derive(Debug)]
pub(crate) struct LocalReplica {
    file: File,
    block: BlockId,
    layout: OpenedLocal,
    /// The key of the block; `None` for plaintext.
    key: Option<DataKey>,
    /// The flags for a read that does not wait for the disk.
    flags: ReadWriteFlags,
    /// The last batch of checksums, with its offset in the file.
    checksum_batch: Mutex<(u64, Bytes)>,
}

/// Requests the file descriptor of a replica from its datanode.
pub(crate) async fn open(
    socket: &Path,
    cluster: ClusterId,
    request: OpenLocal,
    key: Option<DataKey>,
    timeout: Duration,
) -> Result<LocalReplica, LocalError> {
    let block = request.block;
    let exchange = async {
        let mut stream = connect(socket).await.map_err(LocalError::Socket)?;
        let hello = Control::Hello(Hello::new(cluster)).to_frame();
        let frames = [hello, Control::OpenLocal(request).to_frame()].concat();
        stream.write_all(&frames).await.map_err(LocalError::Socket)?;
        receive_reply(&stream, block, key).await
    };
    tokio::time::timeout(timeout, exchange).await.unwrap_or(Err(LocalError::Silent(timeout)))
}

async fn connect(socket: &Path) -> io::Result<UnixStream> {
    // A socket address has at most 107 bytes, so a longer path is reached through a descriptor of its directory.
    let directory = socket.parent().ok_or(io::ErrorKind::InvalidInput)?;
    let directory = rustix::fs::open(directory, OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
    let name = socket.file_name().ok_or(io::ErrorKind::InvalidInput)?;
    UnixStream::connect(Path::new("/proc/self/fd").join(directory.as_raw_fd().to_string()).join(name)).await
}

/// Receives the datanode's reply and the file descriptor attached to it.
async fn receive_reply(stream: &UnixStream, block: BlockId, key: Option<DataKey>) -> Result<LocalReplica, LocalError> {
    let mut buffer = BytesMut::new();
    let mut descriptor = None;
    loop {
        match transfer::frame::decode(&mut buffer) {
            Ok(Some(Frame::Control(Control::HelloAck(_)))) => continue,
            Ok(Some(Frame::Control(Control::Failed(failure)))) => return Err(LocalError::Refused(failure)),
            Ok(Some(Frame::Control(Control::OpenedLocal(layout)))) => {
                let descriptor: OwnedFd = descriptor.ok_or(LocalError::Protocol("the reply has no file descriptor"))?;
                let end = layout.data.checked_add(layout.length.get());
                if end.is_none_or(|end| end > i64::MAX as u64) || layout.words > i64::MAX as u64 / 2 {
                    return Err(LocalError::Protocol("the replica ends beyond the maximum offset"));
                }
                // Only in-memory files, such as the copy of a container record, support seals. They reject `NOWAIT`.
                let is_in_memory = rustix::fs::fcntl_get_seals(&descriptor).is_ok();
                let flags = if is_in_memory { ReadWriteFlags::empty() } else { ReadWriteFlags::NOWAIT };
                return Ok(LocalReplica {
                    file: descriptor.into(),
                    block,
                    layout,
                    key,
                    flags,
                    checksum_batch: Mutex::default(),
                });
            }
            Ok(Some(_)) => return Err(LocalError::Protocol("unexpected reply")),
            Ok(None) if buffer.len() > MAX_REPLY_BYTES => return Err(LocalError::Protocol("the reply is too long")),
            Ok(None) => {}
            Err(_) => return Err(LocalError::Protocol("the reply is not a valid frame")),
        }
        if receive(stream, &mut buffer, &mut descriptor).await.map_err(LocalError::Socket)? == 0 {
            return Err(LocalError::Socket(io::ErrorKind::UnexpectedEof.into()));
        }
    }
}

async fn receive(stream: &UnixStream, buffer: &mut BytesMut, descriptor: &mut Option<OwnedFd>) -> io::Result<usize> {
    let mut bytes = [0; 1 << 10];
    let (count, received_fd) = stream
        .async_io(Interest::READABLE, || {
            let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(2))];
            let mut ancillary = RecvAncillaryBuffer::new(&mut space);
            let flags = RecvFlags::CMSG_CLOEXEC | RecvFlags::DONTWAIT;
            let message = recvmsg(stream, &mut [io::IoSliceMut::new(&mut bytes)], &mut ancillary, flags)?;
            let received_fd = ancillary.drain().find_map(|message| match message {
                RecvAncillaryMessage::ScmRights(mut descriptors) => descriptors.next(),
                _ => None,
            });
            Ok((message.bytes, received_fd))
        })
        .await?;
    buffer.extend_from_slice(&bytes[..count]);
    *descriptor = received_fd.or(descriptor.take());
    Ok(count)
}

impl LocalReplica {
    /// Doubles the kernel's read-ahead. This is only advice, so errors are ignored.
    pub(crate) fn advise_sequential(&self) {
        let _ = rustix::fs::fadvise(&self.file, 0, None, Advice::Sequential);
    }

    /// Reads, verifies and decrypts a range of the block. Fails if the range extends beyond the replica.
    pub(crate) async fn read(
        self: &Arc<Self>,
        offset: u64,
        length: u64,
        buffers: &Buffers,
    ) -> Result<Bytes, LocalError> {
        let read_end = offset.saturating_add(length);
        let replica_length = self.layout.length.get();
        if read_end > replica_length {
            return Err(LocalError::Short { wanted: read_end, length: replica_length });
        }
        if length <= MAX_SHORT_READ
            && let Some(bytes) = self.read_cached(offset, length)?
        {
            return Ok(bytes);
        }
        let (start, end) = self.chunk_bounds(offset, length);
        let mut buffer = buffers.take_filled((end - start) as usize);
        // Reading from the page cache is faster than waking another thread.
        let checksums = self.checksums(start, end, false)?;
        let cached_length =
            if checksums.is_some() { self.read_from_cache(buffer.as_mut(), self.layout.data + start)? } else { 0 };
        let is_cached = checksums.is_some() && cached_length == buffer.len();
        let replica = Arc::clone(self);
        let finish = move || {
            let checksums = match checksums {
                Some(checksums) => checksums,
                None => replica.checksums(start, end, true)?.expect("a blocking read has a result"),
            };
            let position = replica.layout.data + start + cached_length as u64;
            replica.file.read_exact_at(&mut buffer.as_mut()[cached_length..], position).map_err(LocalError::Read)?;
            checksum::verify(replica.block, start / CHUNK as u64, buffer.as_ref(), &checksums)
                .map_err(LocalError::Corrupt)?;
            let requested = (offset - start) as usize..(offset - start + length) as usize;
            replica.decrypt(offset, &mut buffer.as_mut()[requested.clone()]);
            Ok(buffer.freeze().slice(requested))
        };
        if is_cached {
            return finish();
        }
        match tokio::task::spawn_blocking(finish).await {
            Ok(result) => result,
            // The runtime is shutting down, and will drop this future too.
            Err(error) if error.is_cancelled() => std::future::pending().await,
            Err(error) => std::panic::resume_unwind(error.into_panic()),
        }
    }

    /// Returns the checksums of whole chunks, or `None` if they are not cached and `may_block` is not set.
    fn checksums(&self, start: u64, end: u64, may_block: bool) -> Result<Option<Bytes>, LocalError> {
        let position = self.checksum_offset(start);
        let length = 4 * chunks_in(end - start) as usize;
        let (batch_position, batch) = self.checksum_batch.lock().clone();
        if let Some(skipped) = position.checked_sub(batch_position)
            && skipped + length as u64 <= batch.len() as u64
        {
            return Ok(Some(batch.slice(skipped as usize..skipped as usize + length)));
        }
        let batch_bytes = if end - start > MAX_SHORT_READ { CHECKSUM_BATCH_BYTES } else { 0 };
        let batch_end = (start + batch_bytes).clamp(end, self.layout.length.get());
        let mut batch = vec![0; 4 * chunks_in(batch_end - start) as usize];
        if may_block {
            self.file.read_exact_at(&mut batch, position).map_err(LocalError::Read)?;
        } else if !self.fill_from_cache(&mut batch, position)? {
            return Ok(None);
        }
        let batch = Bytes::from(batch);
        *self.checksum_batch.lock() = (position, batch.clone());
        Ok(Some(batch.slice(..length)))
    }

    /// Reads and verifies a short range from the page cache. Returns `None` if it would have to wait for the disk.
    fn read_cached(&self, offset: u64, length: u64) -> Result<Option<Bytes>, LocalError> {
        let (start, end) = self.chunk_bounds(offset, length);
        let mut checksums = [0; 4 * (MAX_SHORT_READ as usize / CHUNK + 2)];
        let checksums = &mut checksums[..4 * chunks_in(end - start) as usize];
        let mut data = vec![0; (end - start) as usize];
        if !self.fill_from_cache(checksums, self.checksum_offset(start))?
            || !self.fill_from_cache(&mut data, self.layout.data + start)?
        {
            return Ok(None);
        }
        checksum::verify(self.block, start / CHUNK as u64, &data, checksums).map_err(LocalError::Corrupt)?;
        let requested = (offset - start) as usize..(offset - start + length) as usize;
        self.decrypt(offset, &mut data[requested.clone()]);
        Ok(Some(Bytes::from(data).slice(requested)))
    }

    fn decrypt(&self, offset: u64, data: &mut [u8]) {
        if let Some(key) = &self.key {
            key.decrypt(offset, data);
        }
    }

    /// Fills a buffer from the page cache. Returns `false` if some of the bytes are not cached.
    fn fill_from_cache(&self, buffer: &mut [u8], offset: u64) -> Result<bool, LocalError> {
        Ok(self.read_from_cache(buffer, offset)? == buffer.len())
    }

    /// Reads the cached prefix of a range, and returns its length.
    fn read_from_cache(&self, buffer: &mut [u8], offset: u64) -> Result<usize, LocalError> {
        let result = rustix::io::preadv2(&self.file, &mut [io::IoSliceMut::new(buffer)], offset, self.flags);
        match result {
            Ok(count) => Ok(count),
            // Some file systems do not support non-blocking reads.
            Err(rustix::io::Errno::AGAIN | rustix::io::Errno::OPNOTSUPP | rustix::io::Errno::INTR) => Ok(0),
            Err(errno) => Err(LocalError::Read(errno.into())),
        }
    }

    /// Returns the start and end offsets of the chunks that cover a range.
    fn chunk_bounds(&self, offset: u64, length: u64) -> (u64, u64) {
        let chunk = CHUNK as u64;
        (offset - offset % chunk, (offset + length).next_multiple_of(chunk).min(self.layout.length.get()))
    }

    /// Returns the file offset of the checksum of the chunk at `offset`.
    fn checksum_offset(&self, offset: u64) -> u64 {
        self.layout.words + 4 * (offset / CHUNK as u64)
    }
}
