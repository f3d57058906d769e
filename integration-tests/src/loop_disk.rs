//! Disks with injectable faults: ext4 on a loop device, which a test can fill, make read-only, detach or cut off from
//! power.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use rustix::ioctl::{Setter, ioctl, opcode};
use rustix::mount::{UnmountFlags, unmount};

/// `EXT4_IOC_SHUTDOWN` of linux/fs/ext4/ext4.h.
const SHUTDOWN: rustix::ioctl::Opcode = opcode::read::<u32>(b'X', 125);
/// `EXT4_GOING_FLAGS_NOLOGFLUSH`: shuts down without flushing cached data or the journal.
const NO_LOG_FLUSH: u32 = 2;

/// Returns the reason why loop disks are unavailable on this machine, or `None` if they work.
pub fn no_disks_here() -> Option<&'static str> {
    if !rustix::process::geteuid().is_root() {
        return Some("only root can mount a disk");
    }
    if !Path::new("/dev/loop-control").exists() {
        return Some("there are no loop devices");
    }
    let probe = Command::new("mkfs.ext4").arg("-V").output();
    if probe.is_err() { Some("there is no mkfs.ext4") } else { None }
}

/// A mounted loop disk, which is unmounted and deleted on drop.
#[derive(Debug)]
pub struct LoopDisk {
    image: PathBuf,
    mount_point: PathBuf,
}

impl LoopDisk {
    /// Creates a disk of `mib` MiB, mounts it on `mount_point`, and moves the content of that directory onto it. The
    /// content may fill it.
    pub(crate) fn create_at(mount_point: &Path, mib: u64) -> Result<Self> {
        let image = mount_point.with_extension("disk");
        let backup_dir = mount_point.with_extension("aside");
        File::create(&image)?.set_len(mib << 20)?;
        // Reserve no blocks for root, and disable lazy initialization.
        run(Command::new("mkfs.ext4")
            .args(["-q", "-m", "0", "-E", "lazy_itable_init=0,lazy_journal_init=0"])
            .arg(&image))?;
        fs::rename(mount_point, &backup_dir)?;
        fs::create_dir(mount_point)?;
        let disk = Self { image, mount_point: mount_point.to_owned() };
        disk.mount()?;
        fs::remove_dir(mount_point.join("lost+found"))?;
        run(Command::new("cp").arg("-a").arg(backup_dir.join(".")).arg(mount_point))?;
        fs::remove_dir_all(&backup_dir)?;
        // Not sync(2), which would wait for the file systems of all other tests.
        rustix::fs::syncfs(File::open(mount_point)?)?;
        Ok(disk)
    }

    fn mount(&self) -> Result<()> {
        run(Command::new("mount").args(["-o", "loop"]).arg(&self.image).arg(&self.mount_point))
    }

    /// Simulates a power cut: no further write reaches the disk. Synced data is available again after
    /// [`Self::remount`].
    pub fn cut_power(&self) -> Result<()> {
        let root = File::open(&self.mount_point)?;
        // SAFETY: `SHUTDOWN` is a valid ioctl whose argument is a pointer to a u32.
        Ok(unsafe { ioctl(root, Setter::<SHUTDOWN, u32>::new(NO_LOG_FLUSH)) }?)
    }

    /// Mounts the disk's current content again, as a reboot would. Call it only after [`Self::cut_power`] or
    /// [`Self::make_read_only`] has stopped all writes.
    pub fn remount(&self) -> Result<()> {
        // A test cannot ensure that the old file system is unused: a process that another thread starts has copies of all descriptors
        // until it executes its program, and a new mount namespace has copies of all mounts.
        unmount(&self.mount_point, UnmountFlags::DETACH).context("unmounting")?;
        // Use a copy, because mount(8) would reuse the old file system for the same image file.
        let copy = self.image.with_added_extension("copy");
        run(Command::new("cp").arg("--sparse=always").arg(&self.image).arg(&copy))?;
        fs::rename(copy, &self.image)?;
        self.mount()
    }

    /// Remounts the disk read-only. Fails while a file is open for writing.
    pub fn make_read_only(&self) -> Result<()> {
        run(Command::new("mount").args(["-o", "remount,ro"]).arg(&self.mount_point))
    }

    /// Detaches the disk, leaving an empty mount point. Open files remain usable.
    pub fn detach(&self) -> Result<()> {
        Ok(unmount(&self.mount_point, UnmountFlags::DETACH)?)
    }

    /// Mounts a detached disk again.
    pub fn reattach(&self) -> Result<()> {
        self.mount()
    }

    /// Fills the disk until only `free_bytes` bytes are free.
    pub fn fill(&self, free_bytes: u64) -> Result<()> {
        // Truncate an earlier filler before measuring the free space.
        let filler = File::create(self.mount_point.join("filler"))?;
        let stats = rustix::fs::statvfs(&self.mount_point)?;
        let length = (stats.f_bavail * stats.f_frsize).saturating_sub(free_bytes);
        Ok(rustix::fs::fallocate(&filler, rustix::fs::FallocateFlags::empty(), 0, length)?)
    }

    /// Frees the space taken by [`Self::fill`].
    pub fn empty(&self) -> Result<()> {
        Ok(fs::remove_file(self.mount_point.join("filler"))?)
    }
}

impl Drop for LoopDisk {
    fn drop(&mut self) {
        // The disk may already be detached.
        let _ = unmount(&self.mount_point, UnmountFlags::DETACH);
        let _ = fs::remove_file(&self.image);
    }
}

fn run(command: &mut Command) -> Result<()> {
    let output = command.output().with_context(|| format!("{command:?}"))?;
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

#[test]
fn remount_succeeds_while_a_file_is_open() -> Result<()> {
    if crate::skipped("remounting a disk", &[no_disks_here()]) {
        return Ok(());
    }
    let directory = tempfile::tempdir()?;
    let mount_point = directory.path().join("disk");
    fs::create_dir(&mount_point)?;
    fs::write(mount_point.join("synced"), "text")?;
    let disk = LoopDisk::create_at(&mount_point, 16)?;
    let _open = File::open(mount_point.join("synced"))?;
    disk.cut_power()?;
    ensure!(fs::write(mount_point.join("synced"), "lost").is_err(), "a write succeeded after the power cut");
    disk.remount()?;
    ensure!(fs::read(mount_point.join("synced"))? == b"text");
    Ok(fs::write(mount_point.join("synced"), "writable again")?)
}
