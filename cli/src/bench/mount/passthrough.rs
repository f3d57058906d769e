//! The baseline for `bench mount`: a FUSE file system that forwards every request to a local directory.
//!
//! It uses the same cache timeouts as a mount of the cluster, so that the kernel sends both the same requests.

use std::collections::HashMap;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File, Metadata, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown, lchown};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use fuser::{
    Errno, FileAttr, FileHandle, FileType, Filesystem, FopenFlags, Generation, INodeNo, InitFlags, KernelConfig,
    LockOwner, Mode, MountOption, OpenFlags, Owner, ReplyAttr, ReplyCreate, ReplyData, ReplyDirectory,
    ReplyDirectoryPlus, ReplyEmpty, ReplyEntry, ReplyOpen, ReplyWrite, Request, SecurityContext, Session, SessionACL,
    WriteFlags,
};
use nonpoison::Mutex;

/// The lifetime of cached entries and attributes. A mount of the cluster uses the same value.
const CACHE_TTL: Duration = Duration::from_secs(60);
const MAX_IO: u32 = 1 << 20;
const MAX_BACKGROUND: u16 = 256;
const THREADS: usize = 4;

/// Serves `source` at `mountpoint` until it is unmounted. Calls `on_mounted` once it is mounted.
pub(super) fn serve(source: &Path, mountpoint: &Path, allow_other: bool, on_mounted: impl FnOnce()) -> io::Result<()> {
    let mut config = fuser::Config::default();
    config.mount_options = vec![MountOption::FSName("passthrough".to_owned()), MountOption::DefaultPermissions];
    config.acl = if allow_other { SessionACL::All } else { SessionACL::Owner };
    config.n_threads = Some(THREADS);
    config.clone_fd = true;
    // Resolve the path before mounting: afterwards the lookup would block until the mount is served.
    let mountpoint = &mountpoint.canonicalize()?;
    let session = Session::new(Passthrough::new(source), mountpoint, &config)?;
    fuse_mount::raise_read_ahead(mountpoint)?;
    on_mounted();
    session.run()
}

/// The names, inode numbers and types of a directory's entries when it was opened.
type Listing = Arc<Vec<(OsString, u64, FileType)>>;

#[derive(Debug)]
struct Passthrough {
    root: PathBuf,
    inodes: Mutex<HashMap<u64, KernelInode>>,
    files: Mutex<HashMap<u64, Arc<File>>>,
    directories: Mutex<HashMap<u64, Listing>>,
    next_handle: AtomicU64,
}

/// An inode that the kernel holds.
#[derive(Debug)]
struct KernelInode {
    path: Arc<Path>,
    lookups: u64,
}

impl Passthrough {
    fn new(root: &Path) -> Self {
        let inodes = Mutex::default();
        let files = Mutex::default();
        let directories = Mutex::default();
        Self { root: root.to_owned(), inodes, files, directories, next_handle: AtomicU64::new(1) }
    }

    fn path(&self, inode: INodeNo) -> io::Result<Arc<Path>> {
        if inode == INodeNo::ROOT {
            return Ok(self.root.as_path().into());
        }
        self.inodes.lock().get(&inode.0).map(|node| node.path.clone()).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn child(&self, parent: INodeNo, name: &OsStr) -> io::Result<PathBuf> {
        Ok(self.path(parent)?.join(name))
    }

    /// Returns the attributes of a path and increments its lookup count.
    fn entry(&self, path: &Path) -> io::Result<FileAttr> {
        let metadata = fs::symlink_metadata(path)?;
        let mut inodes = self.inodes.lock();
        let node = inodes.entry(metadata.ino()).or_insert_with(|| KernelInode { path: path.into(), lookups: 0 });
        node.lookups += 1;
        Ok(attributes(&metadata))
    }

    fn open(&self, file: File) -> FileHandle {
        let handle = self.next_handle.fetch_add(1, Ordering::Relaxed);
        self.files.lock().insert(handle, Arc::new(file));
        FileHandle(handle)
    }

    fn file(&self, handle: FileHandle) -> io::Result<Arc<File>> {
        self.files.lock().get(&handle.0).cloned().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn listing(&self, handle: FileHandle) -> io::Result<Arc<Vec<(OsString, u64, FileType)>>> {
        self.directories.lock().get(&handle.0).cloned().ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

fn attributes(metadata: &Metadata) -> FileAttr {
    let time = |time: io::Result<SystemTime>| time.unwrap_or(SystemTime::UNIX_EPOCH);
    let ctime = Duration::new(metadata.ctime().unsigned_abs(), metadata.ctime_nsec().unsigned_abs() as u32);
    FileAttr {
        ino: INodeNo(metadata.ino()),
        size: metadata.len(),
        blocks: metadata.blocks(),
        atime: time(metadata.accessed()),
        mtime: time(metadata.modified()),
        ctime: SystemTime::UNIX_EPOCH + ctime,
        crtime: SystemTime::UNIX_EPOCH,
        kind: FileType::from_std(metadata.file_type()).unwrap_or(FileType::RegularFile),
        perm: (metadata.mode() & 0o7777) as u16,
        nlink: metadata.nlink() as u32,
        uid: metadata.uid(),
        gid: metadata.gid(),
        rdev: metadata.rdev() as u32,
        blksize: MAX_IO,
        flags: 0,
    }
}

fn errno(error: &io::Error) -> Errno {
    Errno::from_i32(error.raw_os_error().unwrap_or(5))
}

/// Runs a closure, which gives `?` inside a macro argument a scope to return from.
fn attempt<T>(operation: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    operation()
}

/// Passes a successful result to `$accept`, or replies with the errno.
macro_rules! respond {
    ($reply:expr, $result:expr, $accept:expr) => {
        match attempt(|| $result) {
            Ok(value) => $accept(value),
            Err(error) => $reply.error(errno(&error)),
        }
    };
}

impl Filesystem for Passthrough {
    fn init(&mut self, _: &Request, config: &mut KernelConfig) -> io::Result<()> {
        let capabilities = InitFlags::FUSE_PARALLEL_DIROPS
            | InitFlags::FUSE_DO_READDIRPLUS
            | InitFlags::FUSE_READDIRPLUS_AUTO
            | InitFlags::FUSE_ASYNC_DIO
            | InitFlags::FUSE_HANDLE_KILLPRIV_V2
            | InitFlags::FUSE_ATOMIC_O_TRUNC;
        // An older kernel lacks some of these, which affects the mount of the cluster equally.
        if let Err(missing) = config.add_capabilities(capabilities) {
            let _ = config.add_capabilities(capabilities - missing);
        }
        let _ = config.set_max_write(MAX_IO);
        let _ = config.set_max_background(MAX_BACKGROUND);
        Ok(())
    }

    fn lookup(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        respond!(reply, self.entry(&self.child(parent, name)?), |attr| reply.entry(&CACHE_TTL, &attr, Generation(0)));
    }

    fn forget(&self, _: &Request, inode: INodeNo, lookups: u64) {
        let mut inodes = self.inodes.lock();
        if let Some(node) = inodes.get_mut(&inode.0) {
            node.lookups = node.lookups.saturating_sub(lookups);
            if node.lookups == 0 {
                inodes.remove(&inode.0);
            }
        }
    }

    fn getattr(&self, _: &Request, inode: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        let stat = || {
            let mut attr = attributes(&fs::symlink_metadata(self.path(inode)?)?);
            attr.ino = inode;
            Ok(attr)
        };
        respond!(reply, stat(), |attr| reply.attr(&CACHE_TTL, &attr));
    }

    fn mkdir(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        umask: Mode,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let create = || {
            let path = self.child(parent, name)?;
            fs::create_dir(&path)?;
            lchown(&path, request.uid(), request.gid())?;
            fs::set_permissions(&path, fs::Permissions::from_mode((mode - umask).bits().into()))?;
            self.entry(&path)
        };
        respond!(reply, create(), |attr| reply.entry(&CACHE_TTL, &attr, Generation(0)));
    }

    fn unlink(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        respond!(reply, fs::remove_file(self.child(parent, name)?), |()| reply.ok());
    }

    fn rmdir(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        respond!(reply, fs::remove_dir(self.child(parent, name)?), |()| reply.ok());
    }

    fn open(&self, _: &Request, inode: INodeNo, flags: OpenFlags, _: bool, reply: ReplyOpen) {
        let open_file = || {
            let path = self.path(inode)?;
            let mode = flags.0 & 0b11;
            let mut options = OpenOptions::new();
            // O_TRUNC, see open(2).
            let truncate = flags.0 & 0o1000 != 0;
            Ok(self.open(options.read(mode != 1).write(mode != 0).truncate(truncate).open(path)?))
        };
        respond!(reply, open_file(), |handle| reply.opened(handle, FopenFlags::FOPEN_KEEP_CACHE));
    }

    fn create(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        umask: Mode,
        _: OpenFlags,
        _: bool,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyCreate,
    ) {
        let create_file = || {
            let path = self.child(parent, name)?;
            let file = OpenOptions::new()
                .read(true)
                .write(true)
                .create(true)
                .mode((mode - umask).bits().into())
                .open(&path)?;
            fchown(&file, request.uid(), request.gid())?;
            Ok((self.entry(&path)?, self.open(file)))
        };
        respond!(reply, create_file(), |(attr, handle)| {
            reply.created(&CACHE_TTL, &attr, Generation(0), handle, FopenFlags::empty());
        });
    }

    fn read(
        &self,
        _: &Request,
        _: INodeNo,
        handle: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        let read = || {
            let mut buffer = vec![0; size as usize];
            let length = self.file(handle)?.read_at(&mut buffer, offset)?;
            buffer.truncate(length);
            Ok(buffer)
        };
        respond!(reply, read(), |data: Vec<u8>| reply.data(&data));
    }

    fn write(
        &self,
        _: &Request,
        _: INodeNo,
        handle: FileHandle,
        offset: u64,
        data: &[u8],
        _: WriteFlags,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        respond!(reply, self.file(handle)?.write_at(data, offset), |length| reply.written(length as u32));
    }

    fn flush(&self, _: &Request, _: INodeNo, _: FileHandle, _: LockOwner, reply: ReplyEmpty) {
        reply.ok();
    }

    fn fsync(&self, _: &Request, _: INodeNo, handle: FileHandle, _: bool, reply: ReplyEmpty) {
        respond!(reply, self.file(handle)?.sync_all(), |()| reply.ok());
    }

    fn release(
        &self,
        _: &Request,
        _: INodeNo,
        handle: FileHandle,
        _: OpenFlags,
        _: Option<LockOwner>,
        _: bool,
        reply: ReplyEmpty,
    ) {
        self.files.lock().remove(&handle.0);
        reply.ok();
    }

    fn opendir(&self, _: &Request, inode: INodeNo, _: OpenFlags, reply: ReplyOpen) {
        let open_directory = || {
            let mut entries = Vec::new();
            for entry in fs::read_dir(self.path(inode)?)? {
                let entry = entry?;
                let kind = FileType::from_std(entry.file_type()?).unwrap_or(FileType::RegularFile);
                entries.push((entry.file_name(), std::os::unix::fs::DirEntryExt::ino(&entry), kind));
            }
            let handle = self.next_handle.fetch_add(1, Ordering::Relaxed);
            self.directories.lock().insert(handle, Arc::new(entries));
            Ok(FileHandle(handle))
        };
        respond!(reply, open_directory(), |handle| reply.opened(handle, FopenFlags::empty()));
    }

    fn readdir(&self, _: &Request, _: INodeNo, handle: FileHandle, offset: u64, mut reply: ReplyDirectory) {
        let entries = match self.listing(handle) {
            Ok(entries) => entries,
            Err(error) => return reply.error(errno(&error)),
        };
        for (index, (name, inode, kind)) in entries.iter().enumerate().skip(offset as usize) {
            if reply.add(INodeNo(*inode), index as u64 + 1, *kind, name) {
                break;
            }
        }
        reply.ok();
    }

    fn readdirplus(&self, _: &Request, inode: INodeNo, handle: FileHandle, offset: u64, mut reply: ReplyDirectoryPlus) {
        let listing = || Ok::<_, io::Error>((self.path(inode)?, self.listing(handle)?));
        let (path, entries) = match listing() {
            Ok(directory) => directory,
            Err(error) => return reply.error(errno(&error)),
        };
        for (index, (name, ..)) in entries.iter().enumerate().skip(offset as usize) {
            // Skip entries that were removed after `opendir`.
            let Ok(attr) = self.entry(&path.join(name)) else { continue };
            if reply.add(index as u64 + 1, name, &CACHE_TTL, &attr, Generation(0)) {
                // The reply is full, so the kernel will not see this lookup.
                if let Some(node) = self.inodes.lock().get_mut(&attr.ino.0) {
                    node.lookups -= 1;
                }
                break;
            }
        }
        reply.ok();
    }

    fn releasedir(&self, _: &Request, _: INodeNo, handle: FileHandle, _: OpenFlags, reply: ReplyEmpty) {
        self.directories.lock().remove(&handle.0);
        reply.ok();
    }
}
