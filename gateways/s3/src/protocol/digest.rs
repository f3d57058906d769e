//! The digests of a request body: an optional MD5 for the etag, and the declared or default checksum.
//!
//! MD5 and SHA of a large body are computed on a separate thread, in parallel with the write to the cluster.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use crc_fast::{CrcAlgorithm, Digest as Crc};
use md5::{Digest as _, Md5};
use sha1::Sha1;
use sha2::Sha256;
use tokio::sync::{Semaphore, SemaphorePermit, mpsc};
use tokio::task::JoinHandle;

use crate::protocol::properties::{Algorithm, Checksum};

/// The body size in bytes above which slow digests move to a thread.
const THREAD_THRESHOLD: usize = 128 << 10;
/// The size of a batch for the digest thread. Batching amortizes the two context switches of each hand-off.
const BATCH_BYTES: usize = 512 << 10;
/// The maximum number of chunks in a batch, because each may keep a larger buffer alive.
const BATCH_CHUNKS: usize = 64;
/// The maximum number of batches queued for the thread.
const QUEUE_CAPACITY: usize = 1;
/// Limits the number of digest threads. Beyond this the cores are busy anyway, and more threads and queues only use
/// memory.
static THREAD_PERMITS: Semaphore = Semaphore::const_new(16);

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
    md5: Option<Md5>,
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
        Self { md5: md5.then(Md5::new), algorithm, sum: ChecksumState::new(algorithm) }
    }

    pub(crate) fn update(&mut self, bytes: &[u8]) {
        if let Some(md5) = &mut self.md5 {
            md5.update(bytes);
        }
        self.sum.update(bytes);
    }

    pub(crate) fn finish(self) -> BodyDigests {
        let value = BASE64_STANDARD.encode(self.sum.finish(self.algorithm));
        BodyDigests {
            md5: self.md5.map(|md5| md5.finalize().into()),
            checksum: Checksum { algorithm: self.algorithm, value },
        }
    }
}

/// Digests a body chunk by chunk.
pub(crate) struct Digester {
    length: usize,
    /// The digests that are computed inline. While the thread runs, this is at most a CRC.
    digests: Box<DigestState>,
    thread: Option<DigestThread>,
}

/// The expensive digests, which move to a thread.
struct SlowDigests {
    md5: Option<Md5>,
    sha: Option<ChecksumState>,
}

struct DigestThread {
    batch: Vec<Bytes>,
    batches: mpsc::Sender<Vec<Bytes>>,
    digests: JoinHandle<SlowDigests>,
}

/// The digest thread exited unexpectedly.
#[derive(Debug, thiserror::Error)]
#[error("the digest of a body was lost")]
pub(crate) struct DigestThreadError;

impl Digester {
    pub(crate) fn new(selection: DigestSelection) -> Self {
        Self { length: 0, digests: Box::new(DigestState::new(selection)), thread: None }
    }

    pub(crate) async fn update(&mut self, bytes: Bytes) -> Result<(), DigestThreadError> {
        self.length += bytes.len();
        let has_sha = !matches!(self.digests.sum, ChecksumState::Crc(_));
        if self.thread.is_none()
            && self.length > THREAD_THRESHOLD
            && (has_sha || self.digests.md5.is_some())
            && let Ok(permit) = THREAD_PERMITS.try_acquire()
        {
            let DigestState { md5, algorithm, sum } = &mut *self.digests;
            let sha = has_sha.then(|| std::mem::replace(sum, ChecksumState::new(*algorithm)));
            self.thread = Some(DigestThread::start(SlowDigests { md5: md5.take(), sha }, permit));
        }
        if self.thread.is_none() || !has_sha {
            self.digests.update(&bytes);
        }
        match &mut self.thread {
            Some(thread) => thread.push(bytes).await,
            None => Ok(()),
        }
    }

    pub(crate) async fn finish(mut self) -> Result<BodyDigests, DigestThreadError> {
        if let Some(thread) = self.thread {
            let SlowDigests { md5, sha } = thread.finish().await?;
            self.digests.md5 = md5;
            if let Some(sha) = sha {
                self.digests.sum = sha;
            }
        }
        Ok(self.digests.finish())
    }
}

impl DigestThread {
    fn start(mut digests: SlowDigests, permit: SemaphorePermit<'static>) -> Self {
        let (batches, mut receiver) = mpsc::channel::<Vec<Bytes>>(QUEUE_CAPACITY);
        let digests = tokio::task::spawn_blocking(move || {
            for bytes in std::iter::from_fn(|| receiver.blocking_recv()).flatten() {
                if let Some(md5) = &mut digests.md5 {
                    md5.update(&bytes);
                }
                if let Some(sha) = &mut digests.sha {
                    sha.update(&bytes);
                }
            }
            drop(permit);
            digests
        });
        Self { batch: Vec::new(), batches, digests }
    }

    async fn push(&mut self, bytes: Bytes) -> Result<(), DigestThreadError> {
        self.batch.push(bytes);
        if self.batch.len() < BATCH_CHUNKS && self.batch.iter().map(Bytes::len).sum::<usize>() < BATCH_BYTES {
            return Ok(());
        }
        self.batches.send(std::mem::take(&mut self.batch)).await.map_err(|_| DigestThreadError)
    }

    async fn finish(self) -> Result<SlowDigests, DigestThreadError> {
        self.batches.send(self.batch).await.map_err(|_| DigestThreadError)?;
        drop(self.batches);
        self.digests.await.map_err(|_| DigestThreadError)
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
            assert_eq!(digester.thread.is_some(), has_thread, "{selection:?}");
            assert_eq!(digester.finish().await.expect("digest succeeds"), reference.finish(), "{selection:?}");
        }
    }
}
