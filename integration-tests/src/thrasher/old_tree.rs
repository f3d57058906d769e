//! A tree that a mount has never seen, and a scan of it that triggers read-ahead.
//!
//! Files change in the middle of the scan, but only in ways that the reader must see at once: through the same mount,
//! or under a lock that the reader takes too. No check thus depends on the delay of notifications.
//!
//! The last entries are private, and the scan skips them. A request for one of them therefore comes from read-ahead.

use std::fs::{self, File};
use std::io::Read as _;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use bytes::Bytes;
use client::{Client, ContentOptions, CreateOptions, LockFamily, LockKind, LockRequest, MkdirOptions};
use rustix::fs::{FlockOperation, flock};
use rustix::thread::{Uid, set_thread_uid};
use types::InodeId;

use super::ThrasherRng;
use crate::content::Pattern;

const FILES: usize = 14;
/// The number of files that are read before the changes. They earn enough credit to prefetch all others.
const LEAD: usize = 7;
const DIRECTORIES: usize = 5;
/// The lengths of inline files, of blocks that are prefetched, and of a file that is only opened ahead.
const LENGTHS: [usize; 6] = [100, 3000, 9000, 20_000, 70_000, 300_000];
pub(super) const PRIVATE_FILE: &str = "private-file";
/// There are two, because a mount refills its window only when the first half of it has a gap.
const PRIVATE_DIRECTORIES: [&str; 2] = ["private-directory-0", "private-directory-1"];
const SCANNING_USER: u32 = 41_001;
const FLOCK: LockRequest =
    LockRequest { owner: 1, family: LockFamily::Whole, first: 0, last: u64::MAX, kind: Some(LockKind::Write), pid: 1 };

/// A wrong result of a scan. Unlike its other errors, no fault can explain it.
#[derive(Debug, thiserror::Error)]
#[error("a scan has read wrong data: {0}")]
pub struct ScanMismatch(String);

#[derive(Debug, Clone)]
struct OldFile {
    local: PathBuf,
    inode: InodeId,
    content: Bytes,
    /// Whether another client has changed the file under a lock.
    needs_lock: bool,
}

/// The expected state of the tree.
#[derive(Debug)]
pub struct OldTree {
    local: PathBuf,
    files: Vec<OldFile>,
}

impl OldTree {
    /// Creates the tree at a path that was never used. The mount needs the option `allow_other`.
    pub async fn create(client: &Client, root: &str, mount_point: &Path, rng: &mut ThrasherRng) -> Result<Self> {
        let path = |name: &str| client::Path::parse(format!("{root}/{name}").as_bytes());
        let options = |mode| CreateOptions { parents: true, mode, ..CreateOptions::default() };
        let local = mount_point.join(root.trim_start_matches('/'));
        let mut files = Vec::new();
        for name in (0..FILES).map(file_name) {
            let content = Pattern(rng.next()).bytes(0, LENGTHS[rng.roll(LENGTHS.len() as u64) as usize]);
            let inode = client.put(path(&name)?, content.clone(), options(0o644)).await?.inode;
            files.push(OldFile { local: local.join(name), inode, content, needs_lock: false });
        }
        for name in (0..DIRECTORIES).map(directory_name) {
            client.put(path(&format!("{name}/in-{name}"))?, Bytes::new(), options(0o644)).await?;
        }
        client.put(path(PRIVATE_FILE)?, Bytes::new(), options(0o600)).await?;
        for name in PRIVATE_DIRECTORIES {
            client.mkdir(path(name)?, MkdirOptions { mode: 0o700, ..MkdirOptions::default() }).await?;
        }
        Ok(Self { local, files })
    }

    /// Lists the directories, and reads the first files.
    pub async fn start_scan(&self) -> Result<()> {
        let root = self.local.clone();
        as_scanning_user(move || {
            let mut directories = (0..DIRECTORIES).map(directory_name);
            let private = PRIVATE_DIRECTORIES.into_iter().chain([PRIVATE_FILE]).map(str::to_owned);
            check_listing(&root, directories.clone().chain((0..FILES).map(file_name)).chain(private))?;
            directories.try_for_each(|name| check_listing(&root.join(&name), [format!("in-{name}")]))
        })
        .await?;
        self.read_files(0..LEAD).await
    }

    /// Overwrites some of the remaining files, and reads all of them.
    pub async fn finish_scan(mut self, client: &Client, rng: &mut ThrasherRng) -> Result<()> {
        for file in &mut self.files[LEAD..] {
            let content = Pattern(rng.next()).bytes(0, file.content.len() + 100 * rng.roll(2) as usize);
            match rng.roll(4) {
                0 => file.overwrite_on_mount(content).await?,
                1 => file.overwrite_under_lock(client, content).await?,
                _ => {}
            }
        }
        self.read_files(LEAD..FILES).await
    }

    async fn read_files(&self, range: Range<usize>) -> Result<()> {
        let files = self.files[range].to_vec();
        as_scanning_user(move || files.iter().try_for_each(OldFile::check)).await
    }
}

impl OldFile {
    async fn overwrite_on_mount(&mut self, content: Bytes) -> Result<()> {
        self.content = content.clone();
        let local = self.local.clone();
        let write = move || {
            let file = File::options().write(true).open(local)?;
            file.write_all_at(&content, 0)?;
            file.sync_all()
        };
        Ok(tokio::task::spawn_blocking(write).await??)
    }

    async fn overwrite_under_lock(&mut self, client: &Client, content: Bytes) -> Result<()> {
        self.content = content.clone();
        self.needs_lock = true;
        client.lock(self.inode, FLOCK).await?;
        client.write_at(self.inode, 0, content, ContentOptions::default()).await?;
        Ok(client.release_locks(self.inode, FLOCK.owner).await?)
    }

    fn check(&self) -> Result<()> {
        let Self { local, content, needs_lock, .. } = self;
        let mut file = File::open(local)?;
        if *needs_lock {
            flock(&file, FlockOperation::LockShared)?;
        }
        let mut actual = Vec::new();
        file.read_to_end(&mut actual)?;
        let lengths = format!("{} bytes for the expected {}", actual.len(), content.len());
        ensure!(actual == *content, ScanMismatch(format!("{}: {lengths}, locked: {needs_lock}", local.display())));
        Ok(())
    }
}

fn file_name(number: usize) -> String {
    format!("file-{number:02}")
}

fn directory_name(number: usize) -> String {
    format!("directory-{number}")
}

fn check_listing(directory: &Path, expected: impl IntoIterator<Item = String>) -> Result<()> {
    let entries = fs::read_dir(directory)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
    let mut names = entries.collect::<Result<Vec<_>>>()?;
    names.sort();
    ensure!(names.iter().cloned().eq(expected), ScanMismatch(format!("{} has {names:?}", directory.display())));
    Ok(())
}

/// Runs `work` on a new thread, because the change of its user is permanent.
async fn as_scanning_user(work: impl FnOnce() -> Result<()> + Send + 'static) -> Result<()> {
    let thread = std::thread::spawn(|| {
        set_thread_uid(Uid::from_raw(SCANNING_USER))?;
        work()
    });
    tokio::task::spawn_blocking(|| thread.join().expect("the scan panicked")).await?
}
