//! The digests of a request body: an optional MD5 for the etag, and the declared or default checksum.
//!
//! MD5 and SHA of a large body are computed on other threads, in parallel with the write to the cluster.

mod lanes;
mod md5_pool;

use std::sync::{Arc, LazyLock};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use crc_fast::{CrcAlgorithm, Digest as Crc};
use md5_many::Md5State;
use sha1::Sha1;
use sha2::{Digest as _, Sha256};
use tokio::sync::{Semaphore, SemaphorePermit, mpsc};
use tokio::task::JoinHandle;

use self::md5_pool::{DigestThreadError, Md5Pool, PooledMd5};
use crate::protocol::properties::{Algorithm, Checksum};

/// The body size in bytes above which slow digests move to a thread.
const THREAD_THRESHOLD: usize = 128 << 10;
/// The size of a batch for another thread. Batching amortizes the two context switches of each hand-off.
const BATCH_BYTES: usize = 512 << 10;
/// The maximum number of chunks in a batch, because each may keep a larger buffer alive.
const BATCH_CHUNKS: usize = 64;
/// The maximum number of batches queued for a SHA thread.
const QUEUE_CAPACITY: usize = 1;
/// Limits the number of SHA threads. Beyond this the cores are busy anyway, and more threads and queues only use
/// memory.
static THREAD_PERMITS: Semaphore = Semaphore::const_new(16);
static MD5_POOL: LazyLock<Arc<Md5Pool>> = LazyLock::new(Md5Pool::for_this_machine);

/// The state of an incremental checksum.
enum ChecksumState {
    Crc(Crc),
    Sha1(Sha1),
    Sha256(Sha256),
}

impl ChecksumState {
    fn new(algorithm: Algorithm) -> Self {
        match algorithm {
            Algorithm::Crc32 => Self::Crc(Crc::new(CrcAlgorithm::Crc32IsoHdlc)),
            Algorithm::Crc32c => Self::Crc(Crc::new(CrcAlgorithm::Crc32Iscsi)),
            Algorithm::Crc64Nvme => Self::Crc(Crc::new(CrcAlgorithm::Crc64Nvme)),
            Algorithm::Sha1 => Self::Sha1(Sha1::new()),
            Algorithm::Sha256 => Self::Sha256(Sha256::new()),
        }
    }

    fn update(&mut self, bytes: &[u8]) {
        match self {
            Self::Crc(crc) => crc.update(bytes),
            Self::Sha1(sha) => sha.update(bytes),
            Self::Sha256(sha) => sha.update(bytes),
        }
    }

    fn finish(self, algorithm: Algorithm) -> Vec<u8> {
        match self {
            Self::Crc(crc) => {
                let value = crc.finalize().to_be_bytes();
                value[value.len() - algorithm.size()..].to_vec()
            }
            Self::Sha1(sha) => sha.finalize().to_vec(),
            Self::Sha256(sha) => sha.finalize().to_vec(),
        }
    }
}

/// Computes the checksum of `bytes`.
pub(crate) fn compute(algorithm: Algorithm, bytes: &[u8]) -> Vec<u8> {
    let mut state = ChecksumState::new(algorithm);
    state.update(bytes);
    state.finish(algorithm)
}

/// Encodes a checksum in base64, as in headers.
pub(crate) fn text(sum: &[u8]) -> String {
    BASE64_STANDARD.encode(sum)
}

/// Decodes a checksum. Returns `None` if it is not base64 or has the wrong length for its algorithm.
pub(crate) fn raw(checksum: &Checksum) -> Option<Vec<u8>> {
    BASE64_STANDARD.decode(&checksum.value).ok().filter(|raw| raw.len() == checksum.algorithm.size())
}

/// Combines the CRCs and lengths of consecutive parts into the CRC of the whole. Returns `None` for SHA, which cannot
/// be combined, or if there are no parts.
pub(crate) fn combine(algorithm: Algorithm, parts: &[(Vec<u8>, u64)]) -> Option<Vec<u8>> {
    let crc = match algorithm {
        Algorithm::Crc32 => CrcAlgorithm::Crc32IsoHdlc,
        Algorithm::Crc32c => CrcAlgorithm::Crc32Iscsi,
        Algorithm::Crc64Nvme => CrcAlgorithm::Crc64Nvme,
        Algorithm::Sha1 | Algorithm::Sha256 => return None,
    };
    let number = |sum: &[u8]| sum.iter().fold(0_u64, |number, byte| number << 8 | u64::from(*byte));
    let combined = parts.iter().fold(None, |previous, (sum, length)| match previous {
        None => Some(number(sum)),
        Some(previous) => Some(crc_fast::checksum_combine(crc, previous, number(sum), *length)),
    });
    let bytes = combined?.to_be_bytes();
    Some(bytes[bytes.len() - algorithm.size()..].to_vec())
}

/// The digests to compute for a body. MD5 is optional because it costs more than all other processing of the data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DigestSelection {
    pub(crate) algorithm: Algorithm,
    pub(crate) md5: bool,
}

pub(crate) struct DigestState {
    md5: Option<Md5State>,
    algorithm: Algorithm,
    sum: ChecksumState,
}

/// The computed digests of a body.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct BodyDigests {
    /// The MD5, if it was selected.
    pub(crate) md5: Option<[u8; 16]>,
    pub(crate) checksum: Checksum,
}

impl BodyDigests {
    /// Returns the MD5 in hexadecimal.
    ///
    /// # Panics
    /// Panics if the MD5 was not selected.
    pub(crate) fn md5_hex(&self) -> String {
        hex::encode(self.md5.expect("the MD5 was selected"))
    }
}

impl DigestState {
    pub(crate) fn new(DigestSelection { algorithm, md5 }: DigestSelection) -> Self {
        Self { md5: md5.then(Md5State::new), algorithm, sum: ChecksumState::new(algorithm) }
    }

    pub(crate) fn update(&mut self, bytes: &[u8]) {
        if let Some(md5) = &mut self.md5 {
            md5.update(bytes);
        }
        self.sum.update(bytes);
    }

    pub(crate) fn finish(self) -> BodyDigests {
        let value = BASE64_STANDARD.encode(self.sum.finish(self.algorithm));
        BodyDigests { md5: self.md5.map(|md5| md5.finalize()), checksum: Checksum { algorithm: self.algorithm, value } }
    }
}

/// Digests a body chunk by chunk.
pub(crate) struct Digester {
    length: usize,
    /// The digests that are computed inline. Those that have moved to other threads are outdated here.
    digests: Box<DigestState>,
    md5: Option<Box<PooledMd5>>,
    sha: Option<ShaThread>,
    /// The chunks that the other threads have not received yet.
    batch: Vec<Bytes>,
}

struct ShaThread {
    batches: mpsc::Sender<Vec<Bytes>>,
    sum: JoinHandle<ChecksumState>,
}

impl Digester {
    pub(crate) fn new(selection: DigestSelection) -> Self {
        Self { length: 0, digests: Box::new(DigestState::new(selection)), md5: None, sha: None, batch: Vec::new() }
    }

    pub(crate) async fn update(&mut self, mut bytes: Bytes) -> Result<(), DigestThreadError> {
        self.length += bytes.len();
        while !bytes.is_empty() {
            // A digest moves only between batches, or it would get some chunks twice.
            if self.batch.is_empty() && self.length > THREAD_THRESHOLD {
                self.move_slow_digests();
            }
            // Batches of one size keep all lanes of the MD5 busy.
            let room = BATCH_BYTES - self.batch.iter().map(Bytes::len).sum::<usize>();
            let chunk = bytes.split_to(bytes.len().min(room));
            if let Some(md5) = &mut self.digests.md5 {
                md5.update(&chunk);
            }
            if self.sha.is_none() {
                self.digests.sum.update(&chunk);
            }
            if self.md5.is_some() || self.sha.is_some() {
                let is_full = chunk.len() == room || self.batch.len() + 1 == BATCH_CHUNKS;
                self.batch.push(chunk);
                if is_full {
                    self.send_batch().await?;
                }
            }
        }
        Ok(())
    }

    pub(crate) async fn finish(mut self) -> Result<BodyDigests, DigestThreadError> {
        if !self.batch.is_empty() {
            self.send_batch().await?;
        }
        if let Some(mut md5) = self.md5 {
            self.digests.md5 = Some(md5.state().await?);
        }
        if let Some(ShaThread { batches, sum }) = self.sha {
            drop(batches);
            self.digests.sum = sum.await.map_err(|_| DigestThreadError)?;
        }
        Ok(self.digests.finish())
    }

    /// Moves MD5 and SHA to other threads, as far as these have room.
    fn move_slow_digests(&mut self) {
        let DigestState { md5, algorithm, sum } = &mut *self.digests;
        if let Some(pooled) = md5.and_then(|state| MD5_POOL.join(state)) {
            *md5 = None;
            self.md5 = Some(Box::new(pooled));
        }
        if self.sha.is_none()
            && !matches!(sum, ChecksumState::Crc(_))
            && let Ok(permit) = THREAD_PERMITS.try_acquire()
        {
            self.sha = Some(ShaThread::start(std::mem::replace(sum, ChecksumState::new(*algorithm)), permit));
        }
    }

    async fn send_batch(&mut self) -> Result<(), DigestThreadError> {
        let batch = std::mem::take(&mut self.batch);
        if let Some(sha) = &self.sha {
            sha.batches.send(batch.clone()).await.map_err(|_| DigestThreadError)?;
        }
        match &mut self.md5 {
            Some(md5) => md5.push(batch).await,
            None => Ok(()),
        }
    }
}

impl ShaThread {
    fn start(mut sum: ChecksumState, permit: SemaphorePermit<'static>) -> Self {
        let (batches, mut receiver) = mpsc::channel::<Vec<Bytes>>(QUEUE_CAPACITY);
        let sum = tokio::task::spawn_blocking(move || {
            std::iter::from_fn(|| receiver.blocking_recv()).flatten().for_each(|bytes| sum.update(&bytes));
            drop(permit);
            sum
        });
        Self { batches, sum }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected values are the published check values for `123456789`.
    #[tokio::test]
    async fn checksums_match_published_check_values() {
        for (algorithm, value) in [
            (Algorithm::Crc32, "cbf43926"),
            (Algorithm::Crc32c, "e3069283"),
            (Algorithm::Crc64Nvme, "ae8b14860a799888"),
            (Algorithm::Sha1, "f7c3bc1d808e04732adf679965ccc34ca7ae3441"),
            (Algorithm::Sha256, "15e2b0d3c33891ebb0f1ef609ec419420c20e320ce94c65fbc8c3312448eb225"),
        ] {
            let mut digester = Digester::new(DigestSelection { algorithm, md5: true });
            digester.update(Bytes::from_static(b"1234")).await.expect("digest succeeds");
            digester.update(Bytes::from_static(b"56789")).await.expect("digest succeeds");
            let digests = digester.finish().await.expect("digest succeeds");
            assert_eq!(digests.md5.map(hex::encode).as_deref(), Some("25f9e794323b453885f5181f1b624d0b"));
            let raw = BASE64_STANDARD.decode(digests.checksum.value).expect("valid base64");
            assert_eq!(hex::encode(raw), value, "{algorithm:?}");
        }
    }

    #[tokio::test]
    async fn large_body_uses_thread_only_for_slow_digests() {
        for (algorithm, md5, has_thread) in [
            (Algorithm::Sha256, true, true),
            (Algorithm::Sha1, false, true),
            (Algorithm::Crc32, true, true),
            (Algorithm::Crc64Nvme, false, false),
        ] {
            let selection = DigestSelection { algorithm, md5 };
            let mut reference = DigestState::new(selection);
            let mut digester = Digester::new(selection);
            for index in 0..100 {
                let chunk = Bytes::from(vec![index; if index < 20 { 100_000 } else { 3 }]);
                reference.update(&chunk);
                digester.update(chunk).await.expect("digest succeeds");
            }
            assert_eq!(digester.md5.is_some() || digester.sha.is_some(), has_thread, "{selection:?}");
            assert_eq!(digester.finish().await.expect("digest succeeds"), reference.finish(), "{selection:?}");
        }
    }
}
