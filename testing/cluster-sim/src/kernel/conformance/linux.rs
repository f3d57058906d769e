//! Runs steps on the running kernel.
//!
//! The mount is attached to no directory, so it ends with its last descriptor, even if the test is killed. The daemon
//! is a separate process: a thread could deadlock with a page fault, or with the closing of files at exit.

use std::ffi::c_int;
use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::ptr::null_mut;

use rustix::buffer::spare_capacity;
use rustix::fs::{self, AtFlags, FallocateFlags, Mode, OFlags, StatxFlags};
use rustix::io::Errno;
use rustix::mount::{self, FsMountFlags, FsOpenFlags, MountAttrFlags};
use virtual_os::Device;

use super::daemon::Daemon;
use super::steps::{FileCall, Output, SLOTS, Step, StepResult, WHOLE_FILE, repeat};
use crate::kernel::PAGE;
use crate::kernel::protocol::word_at;

const FILE_LIMIT: usize = WHOLE_FILE.end as usize;

type Result<T, E = Errno> = std::result::Result<T, E>;

/// Returns the reason why the comparison cannot run on this machine, if there is one.
pub(super) fn unavailable() -> Option<String> {
    if !rustix::process::geteuid().is_root() {
        return Some("only root may mount without fusermount3".to_owned());
    }
    if version() < (6, 12) || rustix::param::page_size() as u64 != PAGE {
        return Some("the model describes Linux 6.12 and later, with pages of 4 KiB".to_owned());
    }
    mount_detached().err().map(|error| format!("cannot mount with /dev/fuse: {error}"))
}

/// Returns the major and the minor version of the running kernel.
pub(super) fn version() -> (u32, u32) {
    let release = rustix::system::uname().release().to_string_lossy().into_owned();
    let number = |index| release.split(['.', '-']).nth(index).and_then(|text| text.parse().ok()).unwrap_or(0);
    (number(0), number(1))
}

#[derive(Debug)]
struct FuseDevice(File);

impl Device for FuseDevice {
    fn read(&self) -> Vec<u8> {
        let mut request = Vec::with_capacity(2 * FILE_LIMIT);
        // After the unmount, this fails and leaves the request empty.
        let _ = rustix::io::read(&self.0, spare_capacity(&mut request));
        request
    }

    /// Writes a message. If its header counts more bytes than it has, those are at the null address.
    fn write(&self, message: &[u8]) -> Result<(), c_int> {
        let parts = [
            libc::iovec { iov_base: message.as_ptr().cast_mut().cast(), iov_len: message.len() },
            libc::iovec { iov_base: null_mut(), iov_len: word_at(message, 0) as usize - message.len() },
        ];
        // SAFETY: only the kernel follows the pointers, which it checks and only reads.
        let written = unsafe { libc::writev(self.0.as_raw_fd(), parts.as_ptr(), 2) };
        if written < 0 { Err(io::Error::last_os_error().raw_os_error().unwrap_or(0)) } else { Ok(()) }
    }
}

/// Returns the device and the root directory of a new mount.
fn mount_detached() -> io::Result<(FuseDevice, OwnedFd)> {
    let device = File::options().read(true).write(true).open("/dev/fuse")?;
    let (context, number) = (mount::fsopen("fuse", FsOpenFlags::FSOPEN_CLOEXEC)?, device.as_raw_fd().to_string());
    for (key, value) in [("fd", &*number), ("rootmode", "40000"), ("user_id", "0"), ("group_id", "0")] {
        mount::fsconfig_set_string(&context, key, value)?;
    }
    for flag in ["default_permissions", "allow_other"] {
        mount::fsconfig_set_flag(&context, flag)?;
    }
    mount::fsconfig_create(&context)?;
    Ok((FuseDevice(device), mount::fsmount(&context, FsMountFlags::FSMOUNT_CLOEXEC, MountAttrFlags::empty())?))
}

pub(super) fn run(steps: &[Step]) -> Vec<StepResult> {
    let (device, root) = mount_detached().expect("FUSE can be mounted");
    // SAFETY: the child needs no lock but the allocator's, which the C library resets, and never returns.
    let child = unsafe { libc::fork() };
    assert!(child >= 0, "cannot fork: {}", io::Error::last_os_error());
    if child == 0 {
        drop(root);
        let actions = steps.iter().filter_map(|step| if let Step::Daemon(action) = step { Some(action) } else { None });
        let result = std::panic::catch_unwind(|| Daemon::serve(&device, actions.cloned()));
        // SAFETY: it has no preconditions.
        unsafe { libc::_exit(result.is_err().into()) };
    }
    // Without this copy, calls fail instead of waiting if the daemon ends.
    drop(device);
    let mut slots = [const { None }; SLOTS];
    let results = steps.iter().map(|step| perform(&root, &mut slots, step.clone()).map_err(Errno::raw_os_error));
    let (results, mut status) = (results.collect(), 0);
    drop((slots, root));
    // SAFETY: the pointer is valid.
    assert_eq!((unsafe { libc::waitpid(child, &raw mut status, 0) }, status), (child, 0), "the daemon has failed");
    results
}

fn open(root: &OwnedFd, name: &str, flags: c_int) -> Result<OwnedFd> {
    fs::openat(root, name, OFlags::from_bits_retain(flags.cast_unsigned()) | OFlags::CLOEXEC, Mode::RWXU)
}

fn create(root: &OwnedFd, name: &str) -> Result<OwnedFd> {
    open(root, name, libc::O_RDWR | libc::O_CREAT | libc::O_EXCL)
}

fn perform(root: &OwnedFd, slots: &mut [Option<OwnedFd>], step: Step) -> Result<Output> {
    match step {
        Step::Open(slot, name, flags) => slots[slot] = Some(open(root, name, flags)?),
        Step::Create(slot, name) => slots[slot] = Some(create(root, name)?),
        Step::Close(slot) => slots[slot] = None,
        Step::Call(slot, file_call) => return call(root, slots[slot].as_ref().ok_or(Errno::BADF)?, file_call),
        Step::Rename(from, to) => fs::renameat(root, from, root, to)?,
        Step::Unlink(name) => fs::unlinkat(root, name, AtFlags::empty())?,
        Step::Daemon(_) => fs::fsync(open(root, ".", libc::O_RDONLY)?)?,
    }
    // The reply to a release can evict an inode, and since 6.13 Linux distrusts the attributes of a lookup that
    // overlaps any eviction. The daemon replies in order, so this request waits for all releases.
    assert_eq!(fs::fstatfs(root).err(), Some(Errno::NOSYS));
    Ok(Output::Done)
}

fn call(root: &OwnedFd, file: &OwnedFd, call: FileCall) -> Result<Output> {
    let allocate = |mode, range: std::ops::Range<u64>| fs::fallocate(file, mode, range.start, range.end - range.start);
    match call {
        FileCall::Size => return Ok(Output::Length(fs::fstat(file)?.st_size.cast_unsigned())),
        FileCall::Read => return read(file).map(Output::Bytes),
        FileCall::ReadMapped => return with_mapping(file, |pages, size| Output::Bytes(pages[..size].to_vec())),
        FileCall::Write(range, byte) => drop(rustix::io::pwrite(file, &repeat(byte, &range), range.start)?),
        FileCall::WriteMapped(offset, byte) => with_mapping(file, |pages, size| {
            // Only some versions zero the rest of the last page during write-back, so this store does it.
            if let Some(page) = pages.chunks_mut(PAGE as usize).nth((offset / PAGE) as usize) {
                page.fill(0);
                page[..(size - offset as usize).min(PAGE as usize)].fill(byte);
            }
        })?,
        FileCall::Truncate(size) => fs::ftruncate(file, size)?,
        FileCall::Allocate(range) => allocate(FallocateFlags::empty(), range)?,
        FileCall::Punch(range) => allocate(FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, range)?,
        FileCall::Copy(mut range, name) => {
            let length = (range.end - range.start) as usize;
            let copied = fs::copy_file_range(file, Some(&mut range.start), create(root, name)?, None, length)?;
            return Ok(Output::Length(copied as u64));
        }
        FileCall::Sync => fs::fsync(file)?,
    }
    Ok(Output::Done)
}

fn read(file: &OwnedFd) -> Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(FILE_LIMIT);
    rustix::io::pread(file, spare_capacity(&mut bytes), 0)?;
    Ok(bytes)
}

/// Maps a file, passes its pages and its cached size to `access`, and writes changes back.
fn with_mapping<T>(file: &OwnedFd, access: impl FnOnce(&mut [u8], usize) -> T) -> Result<T> {
    let protection = libc::PROT_READ | libc::PROT_WRITE;
    // SAFETY: the mapping is new, and the slice covers only pages that are present. No other step runs meanwhile.
    unsafe {
        let address = libc::mmap(null_mut(), FILE_LIMIT, protection, libc::MAP_SHARED, file.as_raw_fd(), 0);
        assert_ne!(address, libc::MAP_FAILED, "cannot map: {}", io::Error::last_os_error());
        // A fault can find that the file has shrunk. This call then fails, where an access would raise `SIGBUS`.
        libc::madvise(address, FILE_LIMIT, libc::MADV_POPULATE_READ);
        let cached = fs::statx(file, "", AtFlags::EMPTY_PATH | AtFlags::STATX_DONT_SYNC, StatxFlags::SIZE);
        let result = cached.map(|cached| {
            let length = cached.stx_size.next_multiple_of(PAGE) as usize;
            access(std::slice::from_raw_parts_mut(address.cast(), length), cached.stx_size as usize)
        });
        assert_eq!((libc::msync(address, FILE_LIMIT, libc::MS_SYNC), libc::munmap(address, FILE_LIMIT)), (0, 0));
        result
    }
}
