//! A change through one mount promptly invalidates the kernel caches of another, regardless of their timeout.

use std::fs::{self, File, OpenOptions};
use std::io::Write as _;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, PermissionsExt as _, symlink};
use std::path::Path;
use std::process::Command;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use integration_tests::{ClusterOptions, TestCluster, TestMount};
use rustix::fs::{XattrFlags, getxattr, setxattr};

/// Slightly more than the time for which the kernel caches an inode that is not watched.
const UNWATCHED_TTL: Duration = Duration::from_millis(1200);
/// The time after which a call is considered blocked on the suspended daemon.
const BLOCKED_TIMEOUT: Duration = Duration::from_secs(2);
/// The deadline for an invalidation, which is far below the cache timeout of one hour.
const INVALIDATION_TIMEOUT: Duration = Duration::from_secs(20);

#[tokio::test(flavor = "multi_thread")]
async fn changes_invalidate_caches_of_other_mounts() -> Result<()> {
    if crate::skipped("changes_invalidate_caches_of_other_mounts") {
        return Ok(());
    }
    let mut cluster = TestCluster::start(ClusterOptions::default()).await?;
    let mount_options = ["-o", "attr_timeout=1h"];
    let mounts = [TestMount::start(&cluster, &mount_options)?, TestMount::start(&cluster, &mount_options)?];
    let mounts = tokio::task::spawn_blocking(move || {
        let [first, second] = [mounts[0].path(), mounts[1].path()];
        fs::create_dir(first.join("d"))?;
        fs::write(first.join("d/file"), b"first content")?;
        until_cached(&mounts[1], &second.join("d/file")).context("caching of a watched file")?;
        check_mapping(first, second).context("mapping")?;
        check_attributes(first, second).context("attributes")?;
        check_content(first, second).context("content")?;
        check_names(first, second).context("names")?;
        check_listings(first, second).context("listings")?;
        check_negative_dentries(&mounts[1], first).context("negative dentries")?;
        anyhow::Ok(mounts)
    })
    .await??;
    // The loss of the leader ends the notification stream, which invalidates all caches.
    let leader = cluster.leader().await?;
    cluster.kill(&leader)?;
    let mounts = tokio::task::spawn_blocking(move || {
        let [first, second] = [mounts[0].path(), mounts[1].path()];
        fs::write(first.join("d/later"), b"after the leader was lost")?;
        eventually("a new file exists", || {
            Ok(fs::read(second.join("d/later")).ok() == Some(b"after the leader was lost".into()))
        })?;
        fs::set_permissions(first.join("d/later"), fs::Permissions::from_mode(0o604))?;
        eventually("the new mode is visible", || Ok(mode(&second.join("d/later"))? == 0o604))?;
        until_cached(&mounts[1], &second.join("d/later")).context("caching resumes after the failover")?;
        fs::remove_file(first.join("d/later"))?;
        eventually("a removed file is gone", || Ok(!second.join("d/later").exists()))?;
        anyhow::Ok(mounts)
    })
    .await??;
    for mount in mounts {
        mount.finish().await?;
    }
    cluster.finish(&[]).await
}

/// Overwrites a file in quick succession, and waits for each version in a mapping on the other mount. Unlike `read`, a
/// page fault does not make the kernel fetch the attributes first.
fn check_mapping(first: &Path, second: &Path) -> Result<()> {
    let script = "import mmap, os, sys, time
writer = os.open(sys.argv[1], os.O_WRONLY)
view = mmap.mmap(os.open(sys.argv[2], os.O_RDONLY), 1, prot=mmap.PROT_READ)
for version in [b'1', b'2', b'3', view[:1]]:
    os.pwrite(writer, version, 0)
    os.fsync(writer)
    deadline = time.monotonic() + int(sys.argv[3])
    while view[:1] != version:
        assert time.monotonic() < deadline, f'the mapping shows {view[:1]} instead of {version}'
        time.sleep(0.01)";
    let mut python = Command::new("python3");
    python.args(["-c", script]).args([first.join("d/file"), second.join("d/file")]);
    let output = python.arg(INVALIDATION_TIMEOUT.as_secs().to_string()).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

/// Waits until the kernel caches a path, or its absence, for longer than it would without a watch. The test for this is
/// a lookup that completes while the daemon is suspended.
pub(crate) fn until_cached(mount: &TestMount, path: &Path) -> Result<()> {
    let start = Instant::now();
    while start.elapsed() < integration_tests::DEADLINE {
        let exists = fs::metadata(path).is_ok();
        // Let entries that are not watched expire.
        std::thread::sleep(UNWATCHED_TTL);
        mount.pause()?;
        let (sender, lookup) = mpsc::channel();
        let target = path.to_owned();
        std::thread::spawn(move || drop(sender.send(fs::metadata(target))));
        let lookup = lookup.recv_timeout(BLOCKED_TIMEOUT);
        mount.resume()?;
        if let Ok(result) = lookup {
            ensure!(result.is_ok() == exists, "{} has an inconsistent cache entry", path.display());
            return Ok(());
        }
        // The lease has expired during the pause. The next round must begin after the resulting invalidation.
        std::thread::sleep(UNWATCHED_TTL);
    }
    bail!("the kernel does not cache {}", path.display())
}

fn eventually(description: &str, mut is_true: impl FnMut() -> Result<bool>) -> Result<()> {
    let start = Instant::now();
    while !is_true()? {
        ensure!(
            start.elapsed() < INVALIDATION_TIMEOUT,
            "timed out after {INVALIDATION_TIMEOUT:?} waiting until {description}"
        );
        std::thread::yield_now();
    }
    Ok(())
}

fn mode(path: &Path) -> Result<u32> {
    Ok(fs::metadata(path)?.mode() & 0o7777)
}

fn check_attributes(first: &Path, second: &Path) -> Result<()> {
    for mode in [0o600, 0o640, 0o644] {
        fs::set_permissions(first.join("d/file"), fs::Permissions::from_mode(mode))?;
        eventually("a mode is changed", || Ok(self::mode(&second.join("d/file"))? == mode))?;
    }
    fs::set_permissions(first.join("d"), fs::Permissions::from_mode(0o711))?;
    eventually("the mode of a directory is changed", || Ok(mode(&second.join("d"))? == 0o711))?;
    // Change the same inode through a name in another directory.
    fs::create_dir(first.join("e"))?;
    fs::hard_link(first.join("d/file"), first.join("e/link"))?;
    eventually("the link count rises", || Ok(fs::metadata(second.join("d/file"))?.nlink() == 2))?;
    fs::set_permissions(first.join("e/link"), fs::Permissions::from_mode(0o620))?;
    eventually("a chmod through a hard link is visible", || Ok(mode(&second.join("d/file"))? == 0o620))?;
    fs::remove_file(first.join("e/link"))?;
    eventually("the link count drops", || Ok(fs::metadata(second.join("d/file"))?.nlink() == 1))?;
    // The absence of an extended attribute is cached too.
    for (file, name) in [("d/file", "user.one"), ("d/file", "user.two"), ("d", "user.one")] {
        let has_xattr = || getxattr(second.join(file), name, &mut [0; 8]).is_ok();
        ensure!(!has_xattr(), "{file} already has {name}");
        setxattr(first.join(file), name, b"value", XattrFlags::empty())?;
        eventually("an extended attribute is set", || Ok(has_xattr()))?;
    }
    setxattr(second.join("e"), "user.own", b"value", XattrFlags::empty())?;
    ensure!(getxattr(second.join("e"), "user.own", &mut [0; 8])? == 5, "a mount sees its own attribute immediately");
    // A file that had several links is cached and invalidated like any other.
    fs::set_permissions(first.join("d/file"), fs::Permissions::from_mode(0o604))?;
    eventually("the mode of a formerly linked file is changed", || Ok(mode(&second.join("d/file"))? == 0o604))
}

fn check_content(first: &Path, second: &Path) -> Result<()> {
    let reader = File::open(second.join("d/file"))?;
    let read = || -> Result<Vec<u8>> {
        let mut bytes = vec![0; 64];
        let count = reader.read_at(&mut bytes, 0)?;
        bytes.truncate(count);
        Ok(bytes)
    };
    ensure!(read()? == b"first content");
    let file = OpenOptions::new().write(true).open(first.join("d/file"))?;
    file.write_all_at(b"other", 0)?;
    file.sync_all()?;
    eventually("bytes are overwritten, in an open file", || Ok(read()? == b"other content"))?;
    file.set_len(5)?;
    eventually("a truncation is visible", || {
        Ok(read()? == b"other" && fs::metadata(second.join("d/file"))?.size() == 5)
    })?;
    let mut file = OpenOptions::new().append(true).open(first.join("d/file"))?;
    file.write_all(b", and more")?;
    file.sync_all()?;
    eventually("an append is visible", || Ok(read()? == b"other, and more"))?;
    // Grow the file beyond the inline limit.
    let large_content: Vec<u8> = (0..200_000_u32).map(|index| (index % 251) as u8).collect();
    fs::write(first.join("d/file"), &large_content)?;
    eventually("the new content is visible", || Ok(fs::read(second.join("d/file"))? == large_content))?;
    let file = OpenOptions::new().write(true).open(first.join("d/file"))?;
    file.write_all_at(b"changed", 150_000)?;
    file.sync_all()?;
    let mut bytes = [0; 7];
    eventually("a part of a long file is overwritten", || {
        reader.read_exact_at(&mut bytes, 150_000)?;
        Ok(&bytes == b"changed")
    })
}

fn check_names(first: &Path, second: &Path) -> Result<()> {
    let exists = |name: &str| second.join(name).symlink_metadata().is_ok();
    fs::rename(first.join("d/file"), first.join("e/moved"))?;
    eventually("a file is moved", || Ok(exists("e/moved") && !exists("d/file")))?;
    fs::set_permissions(first.join("e/moved"), fs::Permissions::from_mode(0o600))?;
    eventually("a chmod after a rename is visible", || Ok(mode(&second.join("e/moved"))? == 0o600))?;
    // The second mount renames the file, which sends it no notification. The first then changes the file.
    fs::rename(second.join("e/moved"), second.join("d/back"))?;
    ensure!(mode(&second.join("d/back"))? == 0o600);
    eventually("the first mount has the new name", || Ok(first.join("d/back").exists()))?;
    fs::set_permissions(first.join("d/back"), fs::Permissions::from_mode(0o666))?;
    eventually("a chmod after a local rename is visible", || Ok(mode(&second.join("d/back"))? == 0o666))?;
    fs::write(first.join("d/new"), b"new")?;
    eventually("a file exists", || Ok(exists("d/new")))?;
    fs::rename(first.join("d/new"), first.join("d/back"))?;
    eventually("a replacing rename is visible", || Ok(fs::read(second.join("d/back"))? == b"new" && !exists("d/new")))?;
    symlink("here", first.join("d/link"))?;
    eventually("a symbolic link exists", || {
        Ok(fs::read_link(second.join("d/link")).is_ok_and(|target| target == Path::new("here")))
    })?;
    fs::remove_file(first.join("d/link"))?;
    symlink("there", first.join("d/link"))?;
    eventually("the new link target is visible", || {
        Ok(fs::read_link(second.join("d/link")).is_ok_and(|target| target == Path::new("there")))
    })?;
    // Rename a directory while the other mount has a file in it open.
    let open_file = File::open(second.join("d/back"))?;
    fs::rename(first.join("d"), first.join("renamed"))?;
    eventually("a directory is renamed", || Ok(exists("renamed/back") && !exists("d")))?;
    fs::remove_file(first.join("renamed/back"))?;
    eventually("an open file is removed", || Ok(!exists("renamed/back") && open_file.metadata()?.nlink() == 0))?;
    fs::create_dir(first.join("d"))?;
    eventually("a recreated directory is visible", || Ok(exists("d") && fs::read_dir(second.join("d"))?.count() == 0))
}

/// Checks that a negative dentry is invalidated by every way of creating the name, through either mount.
fn check_negative_dentries(mount: &TestMount, first: &Path) -> Result<()> {
    let in_first = first.join("absent");
    let in_second = mount.path().join("absent");
    fs::create_dir(&in_first)?;
    eventually("the directory is visible", || Ok(in_second.exists()))?;
    let names = ["file", "directory", "link", "hard", "moved", "own"];
    until_cached(mount, &in_second.join("file"))?;
    // The directory is now watched, so these lookups are cached too.
    for name in names {
        ensure!(!in_second.join(name).exists());
    }
    fs::write(in_first.join("file"), b"new")?;
    eventually("a file exists", || Ok(fs::read(in_second.join("file")).ok() == Some(b"new".into())))?;
    fs::create_dir(in_first.join("directory"))?;
    eventually("a directory exists", || Ok(in_second.join("directory").is_dir()))?;
    symlink("file", in_first.join("link"))?;
    eventually("a symbolic link exists", || Ok(in_second.join("link").is_file()))?;
    fs::hard_link(in_first.join("file"), in_first.join("hard"))?;
    eventually("another name exists", || Ok(in_second.join("hard").exists()))?;
    fs::rename(in_first.join("file"), in_first.join("moved"))?;
    eventually("a renamed file is visible", || {
        Ok(in_second.join("moved").exists() && !in_second.join("file").exists())
    })?;
    fs::write(in_second.join("own"), b"own")?;
    ensure!(fs::read(in_second.join("own"))? == b"own", "a mount sees its own file immediately");
    fs::remove_file(in_second.join("own"))?;
    ensure!(!in_second.join("own").exists());
    fs::write(in_first.join("own"), b"another's")?;
    eventually("the file exists again", || Ok(fs::read(in_second.join("own")).ok() == Some(b"another's".into())))?;
    // A mount knows all entries of a directory that it created, until another client changes it.
    let in_first = in_first.join("made");
    let in_second = in_second.join("made");
    fs::create_dir(&in_second)?;
    for index in 0..100 {
        let name = index.to_string();
        ensure!(!in_second.join(&name).exists());
        fs::write(in_second.join(&name), &name)?;
        ensure!(fs::read(in_second.join(&name))? == name.as_bytes());
    }
    fs::rename(in_second.join("1"), in_second.join("renamed"))?;
    fs::hard_link(in_second.join("2"), in_second.join("linked"))?;
    symlink("2", in_second.join("symbolic"))?;
    fs::create_dir(in_second.join("directory"))?;
    for name in ["renamed", "linked", "symbolic", "directory"] {
        ensure!(in_second.join(name).exists(), "{name} is missing on the mount that created it");
    }
    ensure!(!in_second.join("1").exists() && !in_second.join("foreign").exists());
    fs::write(in_first.join("foreign"), b"foreign")?;
    eventually("a file of another mount exists", || Ok(in_second.join("foreign").exists()))?;
    fs::remove_file(in_second.join("renamed"))?;
    fs::write(in_first.join("renamed"), b"foreign")?;
    eventually("a reused name is visible", || Ok(in_second.join("renamed").exists()))
}

/// Returns the sorted names in a directory.
fn list(directory: &Path) -> Result<Vec<String>> {
    let name = |entry: std::io::Result<fs::DirEntry>| Ok(entry?.file_name().to_string_lossy().into_owned());
    let mut names = fs::read_dir(directory)?.map(name).collect::<Result<Vec<_>>>()?;
    names.sort_unstable();
    Ok(names)
}

/// Checks that the kernel's cached listing is invalidated by each change of the directory, even if its mtime stays the
/// same.
fn check_listings(first: &Path, second: &Path) -> Result<()> {
    let in_first = first.join("lists");
    let in_second = second.join("lists");
    fs::create_dir(&in_first)?;
    eventually("the directory is visible", || Ok(in_second.exists()))?;
    let mut expected = Vec::new();
    for round in 0..40 {
        for _ in 0..3 {
            ensure!(list(&in_second)? == expected, "{round}");
        }
        let mtime = fs::metadata(&in_first)?.modified()?;
        let name = format!("{round:02}");
        fs::write(in_first.join(&name), b"")?;
        File::open(&in_first)?.set_modified(mtime)?;
        expected.push(name);
        eventually("a new file is listed", || Ok(list(&in_second)? == expected))?;
        if round % 3 == 2 {
            fs::remove_file(in_first.join(expected.remove(0)))?;
            File::open(&in_first)?.set_modified(mtime)?;
            eventually("a removed file is no longer listed", || Ok(list(&in_second)? == expected))?;
        }
        // A mount's own changes are listed immediately.
        fs::rename(in_second.join(&expected[0]), in_second.join("zz"))?;
        ensure!(list(&in_second)?.contains(&"zz".to_owned()));
        fs::rename(in_second.join("zz"), in_second.join(&expected[0]))?;
        ensure!(list(&in_second)? == expected);
        eventually("both listings agree", || Ok(list(&in_first)? == expected))?;
    }
    Ok(())
}
