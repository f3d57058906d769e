//! Opens, syncs and closes files.

use std::ffi::{CStr, OsStr, c_char, c_int};
use std::fs::{self, File};
use std::os::fd::{FromRawFd as _, IntoRawFd as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use super::to_c;
use crate::context::SystemCall;
use crate::descriptors::{FIRST_VIRTUAL, Object};
use crate::disk::Access;
use crate::durable_tree::descriptor_path;
use crate::kernel::HostState;
use crate::random::Random;
use crate::scheduler::WaitKey;

/// The extensions of the files of `raft-engine`. It opens them with `open`, like RocksDB and unlike the standard library.
const RAFT_LOG_EXTENSIONS: [&str; 3] = ["raftlog", "rewrite", "reserved"];
const BLOCK_SIZE: u64 = 4096;

unsafe extern "C" {
    fn __real_open(path: *const c_char, flags: c_int, ...) -> c_int;
    fn __real_close(descriptor: c_int) -> c_int;
    fn __real_fcntl(descriptor: c_int, command: c_int, ...) -> c_int;
    fn __real_fsync(file: c_int) -> c_int;
    fn __real_fdatasync(file: c_int) -> c_int;
    fn __real_statvfs(path: *const c_char, statistics: *mut libc::statvfs) -> c_int;
}

unsafe fn to_path<'a>(path: *const c_char) -> &'a Path {
    Path::new(OsStr::from_bytes(unsafe { CStr::from_ptr(path) }.to_bytes()))
}

/// Lets other threads run, waits while the disk hangs, and returns the injected error if there is one.
pub(super) fn access_disk(call: &mut SystemCall, disk: usize, file: c_int, access: Access) -> Result<(), c_int> {
    call.preempt();
    while call.disks[disk].faults.is_hung {
        call.wait(WaitKey::Disk(disk), None);
    }
    call.disks[disk].check(file, access)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_open64(name: *const c_char, flags: c_int, mode: c_int) -> c_int {
    let Some(mut call) = SystemCall::enter() else { return unsafe { __real_open(name, flags, mode) } };
    let path = unsafe { to_path(name) };
    if path.starts_with("/proc") || path.starts_with("/sys") {
        return to_c(kernel_file(call.host(), path).map(|text| memory_file(&text)).ok_or(libc::ENOENT));
    }
    let Some(disk) = call.disk_of(path) else { return unsafe { __real_open(name, flags, mode) } };
    call.preempt();
    let descriptor = unsafe { __real_open(name, flags, mode) };
    if descriptor >= 0 {
        let process = call.process();
        call.descriptors.add_real(descriptor, process, Object::File(disk));
    }
    descriptor
}

#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_open(name: *const c_char, flags: c_int, mode: c_int) -> c_int {
    let extension = unsafe { to_path(name) }.extension().and_then(OsStr::to_str);
    if extension.is_some_and(|extension| RAFT_LOG_EXTENSIONS.contains(&extension)) {
        unsafe { __wrap_open64(name, flags, mode) }
    } else {
        unsafe { __real_open(name, flags, mode) }
    }
}

/// Returns the content of a file in `/proc` or `/sys`. Most are missing, because they describe the real machine.
fn kernel_file(host: &HostState, path: &Path) -> Option<String> {
    match path.to_str()? {
        "/proc/sys/kernel/hostname" => Some(host.name.clone()),
        "/proc/sys/kernel/osrelease" => Some("6.12.0".to_owned()),
        "/proc/sys/kernel/random/boot_id" => {
            let mut id = [0; 16];
            Random::new(host.boots.into(), &host.name).fill(&mut id);
            Some(format!("{:032x}", u128::from_be_bytes(id)))
        }
        _ => None,
    }
}

fn memory_file(text: &str) -> c_int {
    let descriptor = unsafe { libc::memfd_create(c"kernel".as_ptr(), libc::MFD_CLOEXEC) };
    assert!(descriptor >= 0, "cannot create a file in memory");
    let file = unsafe { File::from_raw_fd(descriptor) };
    file.write_all_at(text.as_bytes(), 0).expect("a file in memory can be written");
    file.into_raw_fd()
}

#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_close(descriptor: c_int) -> c_int {
    if let Some(mut call) = SystemCall::enter() {
        call.close(descriptor);
    }
    if descriptor >= FIRST_VIRTUAL { 0 } else { unsafe { __real_close(descriptor) } }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_fcntl(descriptor: c_int, command: c_int, argument: usize) -> c_int {
    let real = || unsafe { __real_fcntl(descriptor, command, argument) };
    let Some(mut call) = SystemCall::enter() else { return real() };
    let Some(object) = call.descriptors.get(descriptor) else { return real() };
    let process = call.process();
    match (command, descriptor >= FIRST_VIRTUAL) {
        (libc::F_DUPFD_CLOEXEC, true) => call.descriptors.add_virtual(process, object),
        (libc::F_DUPFD_CLOEXEC, false) => {
            let duplicate = real();
            call.descriptors.add_real(duplicate, process, object);
            duplicate
        }
        (libc::F_GETFL, true) => libc::O_RDWR | libc::O_NONBLOCK,
        (_, true) => 0,
        (_, false) => real(),
    }
}

fn sync(mut call: SystemCall, file: c_int) -> Result<c_int, c_int> {
    let path = descriptor_path(file);
    let Some(Object::File(disk)) = call.descriptors.get(file) else {
        // RocksDB has opened this one. Its syncs take no time, and only those of directories are recorded.
        if let Some(disk) = fs::read_link(&path).ok().filter(|path| path.is_dir()).and_then(|path| call.disk_of(&path))
        {
            let tree = &mut call.disks[disk].tree;
            tree.begin_sync(&path).and_then(|pending| tree.finish_sync(pending)).expect("the directory can be read");
        }
        return Ok(0);
    };
    let pending = call.disks[disk].tree.begin_sync(&path).expect("a synced file can be read");
    call.scheduler.wake(WaitKey::Disk(disk), usize::MAX);
    let time = call.disks[disk].sync_time();
    call.sleep(time);
    access_disk(&mut call, disk, file, Access::Sync)?;
    call.disks[disk].tree.finish_sync(pending).expect("a synced directory can be read");
    Ok(0)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_fsync(file: c_int) -> c_int {
    SystemCall::enter().map_or_else(|| unsafe { __real_fsync(file) }, |call| to_c(sync(call, file)))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_fdatasync(file: c_int) -> c_int {
    SystemCall::enter().map_or_else(|| unsafe { __real_fdatasync(file) }, |call| to_c(sync(call, file)))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_statvfs(path: *const c_char, statistics: *mut libc::statvfs) -> c_int {
    let result = unsafe { __real_statvfs(path, statistics) };
    if result == 0
        && let Some(call) = SystemCall::enter()
        && let Some(disk) = call.disk_of(unsafe { to_path(path) })
    {
        let statistics = unsafe { &mut *statistics };
        statistics.f_frsize = BLOCK_SIZE;
        statistics.f_blocks = call.disks[disk].capacity / BLOCK_SIZE;
        statistics.f_bavail = if call.disks[disk].faults.is_full { 0 } else { statistics.f_blocks };
        statistics.f_files = 0;
    }
    result
}
