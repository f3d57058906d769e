//! The handles of name_to_handle_at(2), which NFS servers give to their clients. A new mount has no cached inodes.

use std::ffi::CString;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::fd::{AsRawFd as _, FromRawFd as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use integration_tests::{ClusterOptions, TestCluster, TestMount, until};

const AT_HANDLE_CONNECTABLE: i32 = 2;

/// A `struct file_handle`. The words begin with the two halves of the inode number, and the generation.
#[derive(Debug, Clone, Copy)]
#[repr(C)]
struct ExportedHandle {
    length: u32,
    kind: i32,
    words: [u32; 8],
}

impl ExportedHandle {
    fn of(mount: &TestMount, path: &str) -> io::Result<Self> {
        Self::with_flags(mount, path, 0)
    }

    fn with_flags(mount: &TestMount, path: &str, flags: i32) -> io::Result<Self> {
        let path = CString::new(mount.path().join(path).as_os_str().as_bytes())?;
        let mut handle = Self { length: 32, kind: 0, words: [0; 8] };
        let mut mount_id = 0_i32;
        // SAFETY: All pointers are valid, and the handle has room for the length that it declares.
        let result = unsafe {
            libc::syscall(
                libc::SYS_name_to_handle_at,
                libc::AT_FDCWD,
                path.as_ptr(),
                &raw mut handle,
                &raw mut mount_id,
                flags,
            )
        };
        if result == 0 { Ok(handle) } else { Err(io::Error::last_os_error()) }
    }

    fn open(self, mount: &TestMount, flags: i32) -> io::Result<File> {
        let root = File::open(mount.path())?;
        let flags = flags | libc::O_CLOEXEC;
        // SAFETY: The handle is as long as it declares.
        let result = unsafe { libc::syscall(libc::SYS_open_by_handle_at, root.as_raw_fd(), &raw const self, flags) };
        let Ok(descriptor @ 0..) = i32::try_from(result) else { return Err(io::Error::last_os_error()) };
        // SAFETY: The descriptor is new, so nothing else owns it.
        Ok(unsafe { File::from_raw_fd(descriptor) })
    }

    fn read(self, mount: &TestMount) -> io::Result<String> {
        io::read_to_string(self.open(mount, libc::O_RDONLY)?)
    }

    /// Returns the path at which the kernel connects the inode.
    fn path(self, mount: &TestMount) -> io::Result<PathBuf> {
        let file = self.open(mount, libc::O_RDONLY)?;
        fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd()))
    }

    #[track_caller]
    fn assert_stale(self, mount: &TestMount) {
        let result = self.open(mount, libc::O_RDONLY).map(drop).map_err(|error| error.raw_os_error());
        assert_eq!(result, Err(Some(libc::ESTALE)), "{self:?}");
    }
}

/// Starts a cluster and a mount, and runs a script in it.
async fn start(script: &str) -> Result<(TestCluster, TestMount)> {
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let mount = TestMount::start(&cluster, &[])?;
    cluster.shell(&format!("set -e; cd {}; {script}", mount.path().display()))?;
    Ok((cluster, mount))
}

#[tokio::test(flavor = "multi_thread")]
async fn handles_follow_renames_and_end_with_removal() -> Result<()> {
    if crate::skipped("handles_follow_renames_and_end_with_removal") {
        return Ok(());
    }
    let (cluster, old) = start("mkdir -p a/b/c a/d gone; echo kept >a/file; touch a/d/file gone/file").await?;
    let root = ExportedHandle::of(&old, ".")?;
    let directory = ExportedHandle::of(&old, "a/b/c")?;
    let file = ExportedHandle::of(&old, "a/file")?;
    let connectable = ExportedHandle::with_flags(&old, "a/d/file", AT_HANDLE_CONNECTABLE);
    let removed = [ExportedHandle::of(&old, "gone")?, ExportedHandle::of(&old, "gone/file")?];
    old.finish().await?;
    cluster.shell("ashlar fs mv /a /moved && ashlar fs rm -r /gone && ashlar fs mkdir -p /gone/file")?;
    for option in ["durability=close", "durability=fsync", "allow_other,groups=cluster"] {
        let mount = TestMount::start(&cluster, &["-o", option])?;
        assert_eq!(file.read(&mount)?, "kept\n");
        assert_eq!(directory.path(&mount)?, mount.path().join("moved/b/c"));
        assert_eq!(root.path(&mount)?, mount.path());
        match &connectable {
            Ok(handle) => assert_eq!(handle.path(&mount)?, mount.path().join("moved/d/file")),
            // The flag needs Linux 6.13.
            Err(error) => assert_eq!(error.raw_os_error(), Some(libc::EINVAL)),
        }
        removed.iter().for_each(|handle| handle.assert_stale(&mount));
        for [high, low] in [[7, 7], [1 << 30, 2], [1 << 31, 2], [3 << 30, 0], [u32::MAX; 2]] {
            let mut invalid = file;
            invalid.words[..2].copy_from_slice(&[high, low]);
            invalid.assert_stale(&mount);
        }
        mount.finish().await?;
    }
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn handles_obey_the_mounted_directory_and_quotas() -> Result<()> {
    if crate::skipped("handles_obey_the_mounted_directory_and_quotas") {
        return Ok(());
    }
    let script =
        "mkdir -p in/small/deep out; touch out/file in/small/deep/file; echo both >out/link; ln out/link in/link
        ashlar fs snapshot allow /out; mkdir out/.snapshot/old; ashlar fs quota --space 1KiB /in/small";
    let (cluster, whole) = start(script).await?;
    let inner = TestMount::start(&cluster, &["--subdir", "/in"])?;
    for path in ["in", "out", "out/file", "out/.snapshot", "out/.snapshot/old/file"] {
        ExportedHandle::of(&whole, path)?.assert_stale(&inner);
    }
    assert_eq!(ExportedHandle::of(&whole, "out/link")?.read(&inner)?, "both\n");
    let written = ExportedHandle::of(&whole, "in/small/deep/file")?.open(&inner, libc::O_WRONLY)?.write(&[1; 1 << 20]);
    assert_eq!(written.map_err(|error| error.raw_os_error()), Err(Some(libc::EDQUOT)));
    assert_eq!(ExportedHandle::of(&whole, "in/small/deep")?.path(&inner)?, inner.path().join("small/deep"));
    tokio::try_join!(whole.finish(), inner.finish())?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn handle_never_opens_another_snapshot() -> Result<()> {
    if crate::skipped("handle_never_opens_another_snapshot") {
        return Ok(());
    }
    let script = "mkdir data; ashlar fs snapshot allow /data
        for name in one two; do echo $name >data/file; mkdir data/.snapshot/$name; done";
    let (cluster, old) = start(script).await?;
    let file = ExportedHandle::of(&old, "data/.snapshot/one/file")?;
    let directory = ExportedHandle::of(&old, "data/.snapshot/one")?;
    assert_eq!(file.read(&old)?, "one\n");
    old.finish().await?;
    // The new process reaches the snapshots in another order.
    let mount = TestMount::start(&cluster, &[])?;
    let other = ExportedHandle::of(&mount, "data/.snapshot/two/file")?;
    file.assert_stale(&mount);
    directory.assert_stale(&mount);
    fs::remove_dir(mount.path().join("data/.snapshot/two"))?;
    other.assert_stale(&mount);
    mount.finish().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn handle_is_stale_in_another_cluster() -> Result<()> {
    if crate::skipped("handle_is_stale_in_another_cluster") {
        return Ok(());
    }
    let (source, source_mount) = start("touch file").await?;
    let (standby, standby_mount) = start("touch other").await?;
    let inode = |mount: &TestMount, name: &str| fs::metadata(mount.path().join(name)).map(|file| file.ino());
    ensure!(inode(&source_mount, "file")? == inode(&standby_mount, "other")?, "the test needs equal numbers");
    ExportedHandle::of(&source_mount, "file")?.assert_stale(&standby_mount);
    tokio::try_join!(source_mount.finish(), standby_mount.finish())?;
    source.finish(&[]).await?;
    standby.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_keeps_only_the_handles_of_its_backup() -> Result<()> {
    if crate::skipped("restore_keeps_only_the_handles_of_its_backup") {
        return Ok(());
    }
    let (mut cluster, old) = start("echo saved >saved").await?;
    let backup = cluster.root().join("backup").display().to_string();
    cluster.ashlar(&["admin", "backup", &backup])?;
    fs::write(old.path().join("lost"), "")?;
    let saved = ExportedHandle::of(&old, "saved")?;
    let lost = ExportedHandle::of(&old, "lost")?;
    old.finish().await?;
    cluster.kill("nn1")?;
    fs::remove_dir_all(cluster.root().join("nn1"))?;
    cluster.shell(&format!("ashlar restore -c {} {backup}", cluster.config("nn1").display()))?;
    cluster.spawn("nn1")?;
    until("safe mode ends", async || Ok(cluster.shell("ashlar admin safemode leave").is_ok())).await?;
    let mount = TestMount::start(&cluster, &[])?;
    (0..20).try_for_each(|number| fs::write(mount.path().join(number.to_string()), ""))?;
    assert_eq!(saved.read(&mount)?, "saved\n");
    lost.assert_stale(&mount);
    mount.finish().await?;
    cluster.finish(&[]).await
}
