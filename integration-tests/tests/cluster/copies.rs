//! `fs put`, `fs get` and `fs cp` behave like cp(1) in what they preserve and in what they refuse to overwrite.

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io::Write as _;
use std::os::unix::ffi::OsStringExt as _;
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::{Child, Output, Stdio};

use anyhow::{Context as _, Result, ensure};
use integration_tests::{ClusterOptions, TestCluster, until};
use rustix::fs::{CWD, FileType, Mode, mknodat};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

async fn small_cluster() -> Result<TestCluster> {
    TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await
}

fn path_str(path: &Path) -> &str {
    path.to_str().expect("path is UTF-8")
}

/// Runs `ashlar` with `arguments` against the cluster, from a shell that first sets the octal `umask`. Discards its
/// stdout, and fails with its stderr if it exits with an error.
fn run_with_umask(cluster: &TestCluster, umask: &str, arguments: &[&str]) -> Result<()> {
    let ashlar = cluster.command();
    let mut shell = std::process::Command::new("sh");
    shell.args(["-c", &format!("umask {umask}; exec \"$0\" \"$@\"")]).arg(ashlar.get_program()).args(arguments);
    shell.envs(ashlar.get_envs().filter_map(|(name, value)| Some((name, value?)))).env_remove("ASHLAR_CLUSTER");
    let output = shell.stdin(Stdio::null()).output()?;
    ensure!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

fn mode(cluster: &TestCluster, path: &str) -> Result<String> {
    let stat: Value = serde_json::from_str(&cluster.ashlar(&["fs", "stat", "--json", path])?)?;
    Ok(stat[0]["mode"].as_str().context("the stat output has no mode")?.to_owned())
}

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_keep_private_files_private() -> Result<()> {
    let cluster = small_cluster().await?;
    let local_dir = tempfile::tempdir()?;
    let local_path = |name: &str| local_dir.path().join(name);
    for (name, bits) in [("private", 0o600), ("program", 0o755), ("open", 0o666)] {
        fs::write(local_path(name), name)?;
        fs::set_permissions(local_path(name), Permissions::from_mode(bits))?;
    }
    fs::DirBuilder::new().mode(0o700).create(local_path("home"))?;
    fs::write(local_path("home/file"), "1")?;
    for (umask, expected) in [("022", ["0600", "0755", "0644"]), ("077", ["0600", "0700", "0600"])] {
        cluster.ashlar(&["fs", "mkdir", "-m", "777", &format!("/{umask}")])?;
        for (name, expected) in ["private", "program", "open"].iter().zip(expected) {
            let remote_path = format!("/{umask}/{name}");
            let copy = format!("/{umask}/{name}2");
            let download_path = local_path(&format!("{name}{umask}"));
            run_with_umask(&cluster, umask, &["fs", "put", path_str(&local_path(name)), &remote_path])?;
            run_with_umask(&cluster, umask, &["fs", "cp", &remote_path, &copy])?;
            run_with_umask(&cluster, umask, &["fs", "get", &copy, path_str(&download_path)])?;
            assert_eq!(
                [mode(&cluster, &remote_path)?, mode(&cluster, &copy)?],
                [expected, expected],
                "{name} under {umask}"
            );
            assert_eq!(
                format!("{:04o}", fs::metadata(&download_path)?.mode() & 0o7777),
                expected,
                "{name} under {umask}"
            );
        }
        run_with_umask(&cluster, umask, &["fs", "put", "-r", path_str(&local_path("home")), &format!("/{umask}/")])?;
        run_with_umask(&cluster, umask, &["fs", "mkdir", &format!("/{umask}/new")])?;
        let directory_mode = if umask == "022" { "0755" } else { "0700" };
        assert_eq!(
            [mode(&cluster, &format!("/{umask}/home"))?, mode(&cluster, &format!("/{umask}/new"))?],
            ["0700", directory_mode]
        );
    }
    // An overwritten file gets only the permissions that both the old file and the source have.
    cluster.ashlar(&["fs", "put", "-f", path_str(&local_path("open")), "/022/private"])?;
    cluster.ashlar(&["fs", "put", "-f", path_str(&local_path("private")), "/022/open"])?;
    assert_eq!([mode(&cluster, "/022/private")?, mode(&cluster, "/022/open")?], ["0600", "0600"]);
    cluster.ashlar(&["fs", "get", "-f", "/022/program", path_str(&local_path("private"))])?;
    assert_eq!(fs::metadata(local_path("private"))?.mode() & 0o7777, 0o600);
    cluster.finish(&[]).await
}

/// The properties that an archive copy preserves, by path: type and mode, mtime, symlink target and link count.
type TreeMetadata = BTreeMap<PathBuf, (u32, i64, i64, Option<PathBuf>, u64)>;

fn tree_metadata(root: &Path) -> Result<TreeMetadata> {
    let mut entries = BTreeMap::new();
    let mut pending = vec![root.to_owned()];
    while let Some(path) = pending.pop() {
        let metadata = fs::symlink_metadata(&path)?;
        if metadata.is_dir() {
            for entry in fs::read_dir(&path)? {
                pending.push(entry?.path());
            }
        }
        let target = metadata.is_symlink().then(|| fs::read_link(&path)).transpose()?;
        let links = if metadata.is_dir() { 0 } else { metadata.nlink() };
        let relative = path.strip_prefix(root)?.to_owned();
        entries.insert(relative, (metadata.mode(), metadata.mtime(), metadata.mtime_nsec(), target, links));
    }
    Ok(entries)
}

#[tokio::test(flavor = "multi_thread")]
async fn archive_preserves_links_special_files_holes_and_modes() -> Result<()> {
    let cluster = small_cluster().await?;
    let local_dir = tempfile::tempdir()?;
    let tree = local_dir.path().join("tree");
    fs::create_dir_all(tree.join("closed/below"))?;
    fs::write(tree.join("closed/below/key"), "secret")?;
    fs::set_permissions(tree.join("closed/below/key"), Permissions::from_mode(0o400))?;
    symlink("closed/below/key", tree.join("link"))?;
    symlink("closed", tree.join("directory"))?;
    symlink("nowhere", tree.join("dangling"))?;
    fs::hard_link(tree.join("closed/below/key"), tree.join("second name"))?;
    mknodat(CWD, tree.join("pipe"), FileType::Fifo, Mode::from_raw_mode(0o640), 0)?;
    mknodat(CWD, tree.join("socket"), FileType::Socket, Mode::from_raw_mode(0o600), 0)?;
    let sparse = File::create(tree.join("sparse"))?;
    sparse.set_len(3 << 30)?;
    sparse.write_all_at(b"in the middle", 1 << 30)?;
    drop(sparse);
    for directory in ["closed/below", "closed"] {
        fs::set_permissions(tree.join(directory), Permissions::from_mode(0o500))?;
    }
    let expected = tree_metadata(&tree)?;

    cluster.ashlar(&["fs", "put", "-a", path_str(&tree), "/tree"])?;
    cluster.ashlar(&["fs", "cp", "-a", "/tree", "/copy"])?;
    let download_path = local_dir.path().join("back");
    cluster.ashlar(&["fs", "get", "-a", "/copy", path_str(&download_path)])?;
    assert_eq!(tree_metadata(&download_path)?, expected);
    assert_eq!(fs::read(download_path.join("link"))?, b"secret");
    let sparse = File::open(download_path.join("sparse"))?;
    let mut middle = [0; 13];
    sparse.read_exact_at(&mut middle, 1 << 30)?;
    assert_eq!(&middle, b"in the middle");
    let is_sparse = |file: &File| Ok::<_, std::io::Error>(file.metadata()?.blocks() * 512 < 1 << 30);
    assert!(is_sparse(&sparse)?, "the holes were written");
    let single_file = local_dir.path().join("alone");
    cluster.ashlar(&["fs", "get", "/copy/sparse", path_str(&single_file)])?;
    assert!(is_sparse(&File::open(single_file)?)?, "the holes of a single file were written");

    // Without -a, names and file types are still preserved, and symlinks are not followed.
    cluster.ashlar(&["fs", "cp", "-r", "/tree", "/plain"])?;
    let recursive_copy = local_dir.path().join("plain");
    cluster.ashlar(&["fs", "get", "-r", "/plain", path_str(&recursive_copy)])?;
    let kinds =
        |tree: TreeMetadata| tree.into_iter().map(|(path, (mode, .., target, _))| (path, mode & 0o170_000, target));
    assert!(kinds(tree_metadata(&recursive_copy)?).eq(kinds(expected)));
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn sources_with_same_destination_are_rejected() -> Result<()> {
    let cluster = small_cluster().await?;
    let local_dir = tempfile::tempdir()?;
    for day in ["monday", "tuesday"] {
        fs::create_dir_all(local_dir.path().join(day).join("sub"))?;
        fs::write(local_dir.path().join(day).join("report"), day)?;
        fs::write(local_dir.path().join(day).join("sub/deep"), day)?;
        cluster.ashlar(&["fs", "put", "-r", path_str(&local_dir.path().join(day)), "/"])?;
    }
    let destination = local_dir.path().join("here");
    fs::create_dir(&destination)?;
    cluster.ashlar(&["fs", "mkdir", "/put", "/cp", "/mv", "/trees"])?;
    let monday = local_dir.path().join("monday/report");
    let tuesday = local_dir.path().join("tuesday/report");
    let monday_sub = local_dir.path().join("monday/sub");
    let tuesday_sub = local_dir.path().join("tuesday/sub");
    let commands: [&[&str]; 5] = [
        &["fs", "put", "-f", path_str(&monday), path_str(&tuesday), "/put/"],
        &["fs", "put", "-r", "-f", path_str(&monday_sub), path_str(&tuesday_sub), "/trees/"],
        &["fs", "get", "-f", "/monday/report", "/tuesday/report", path_str(&destination)],
        &["fs", "cp", "-f", "/monday/report", "/tuesday/report", "/cp/"],
        &["fs", "mv", "-f", "/monday/report", "/tuesday/report", "/mv/"],
    ];
    for command in commands {
        let output = cluster.ashlar_raw(command);
        assert_eq!(output.status.code(), Some(1), "{command:?}");
        assert!(stderr(&output).contains("another source"), "{command:?} printed {}", stderr(&output));
    }
    for copy in ["/put/report", "/trees/sub/deep", "/cp/report", "/mv/report"] {
        assert_eq!(cluster.ashlar(&["fs", "cat", copy])?, "monday", "{copy}");
    }
    assert_eq!(
        (fs::read(destination.join("report"))?, cluster.ashlar(&["fs", "cat", "/tuesday/report"])?),
        (b"monday".to_vec(), "tuesday".to_owned())
    );
    // Listing the same source twice is not a conflict.
    cluster.ashlar(&["fs", "put", "-f", path_str(&monday), path_str(&monday), "/put/"])?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn update_copies_only_missing_and_outdated_files() -> Result<()> {
    let cluster = small_cluster().await?;
    let local_dir = tempfile::tempdir()?;
    let tree = local_dir.path().join("tree");
    fs::create_dir(&tree)?;
    for name in ["a", "b", "c"] {
        fs::write(tree.join(name), "old")?;
    }
    symlink("a", tree.join("link"))?;
    cluster.ashlar(&["fs", "put", "-r", path_str(&tree), "/tree"])?;
    cluster.ashlar(&["fs", "rm", "/tree/b"])?;
    let future_mtime = std::time::SystemTime::now() + std::time::Duration::from_secs(3600);
    fs::write(tree.join("c"), "new")?;
    File::options().append(true).open(tree.join("c"))?.set_modified(future_mtime)?;
    let output = cluster.ashlar_raw(&["fs", "put", "-r", "--update", path_str(&tree), "/tree/.."]);
    assert_eq!(output.status.code(), Some(2), "a path with .. must be rejected");
    let output = cluster.ashlar_raw(&["fs", "put", "-r", "--update", path_str(&tree), "/"]);
    assert!(output.status.success() && stderr(&output).contains("stored 2 files"), "{}", stderr(&output));
    assert!(stderr(&output).contains("2 files were up to date"), "{}", stderr(&output));
    assert_eq!(cluster.ashlar(&["fs", "cat", "/tree/a", "/tree/b", "/tree/c"])?, "oldoldnew");
    let download_path = local_dir.path().join("back");
    for expected in ["fetched 4 files", "fetched 0 files"] {
        fs::create_dir_all(&download_path)?;
        let output = cluster.ashlar_raw(&["fs", "get", "-r", "-p", "-u", "/tree", path_str(&download_path)]);
        assert!(output.status.success() && stderr(&output).contains(expected), "{}", stderr(&output));
    }
    cluster.finish(&[]).await
}

fn session_count(cluster: &TestCluster) -> Result<u64> {
    let status: Value = serde_json::from_str(&cluster.ashlar(&["admin", "status", "--json"])?)?;
    status["sessions"].as_u64().context("the status has no session count")
}

fn interrupt(mut command: Child, signal: Signal) -> Result<Output> {
    let pid = Pid::from_raw(i32::try_from(command.id())?).context("invalid pid")?;
    kill_process(pid, signal)?;
    command.stdin.take();
    Ok(command.wait_with_output()?)
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_copy_leaves_no_file_or_session() -> Result<()> {
    let cluster = small_cluster().await?;
    let initial_sessions = session_count(&cluster)?;
    let local_dir = tempfile::tempdir()?;
    // Skip SIGHUP if it is ignored, as under nohup(1).
    let status = fs::read_to_string("/proc/self/status")?;
    let ignored_signals =
        status.lines().find_map(|line| line.strip_prefix("SigIgn:")).context("the process status has no SigIgn")?;
    let hangup = (u64::from_str_radix(ignored_signals.trim(), 16)? & 1 == 0).then_some(Signal::HUP);
    for signal in hangup.into_iter().chain([Signal::TERM, Signal::INT]) {
        // The first data opens the session, and the open pipe keeps the command running.
        let mut put = cluster.command();
        put.args(["fs", "put", "-", "/endless"]).stdin(Stdio::piped()).stderr(Stdio::piped());
        let mut put = put.spawn()?;
        put.stdin.as_mut().context("stdin is not piped")?.write_all(&[7; 2 << 20])?;
        until("the command has opened a session", async || Ok(session_count(&cluster)? > initial_sessions)).await?;
        let output = interrupt(put, signal)?;
        assert_eq!(output.status.code(), Some(1), "{signal:?} printed {}", stderr(&output));
        assert_eq!(session_count(&cluster)?, initial_sessions, "{signal:?}");
        assert_eq!(cluster.ashlar(&["fs", "ls", "/"])?, "", "{signal:?}");
    }
    // A download has no name until it is complete, even if the command is killed.
    let large_file = local_dir.path().join("big");
    let content = integration_tests::Pattern(1).bytes(0, 64 << 20);
    fs::write(&large_file, content)?;
    cluster.ashlar(&["fs", "put", path_str(&large_file), "/big"])?;
    let destination = local_dir.path().join("here");
    fs::create_dir(&destination)?;
    let mut get = cluster.command();
    let get = get.args(["fs", "get", "/big", path_str(&destination.join("big"))]).stderr(Stdio::piped()).spawn()?;
    let descriptors = PathBuf::from(format!("/proc/{}/fd", get.id()));
    let is_open = || -> Result<bool> {
        let targets = fs::read_dir(&descriptors)?.filter_map(|entry| fs::read_link(entry.ok()?.path()).ok());
        Ok(targets.into_iter().any(|target| target.starts_with(&destination)))
    };
    until("the file is open", async || Ok(is_open()? || destination.join("big").exists())).await?;
    interrupt(get, Signal::KILL)?;
    let names: Vec<_> = fs::read_dir(&destination)?.map(|entry| Ok(entry?.file_name())).collect::<Result<_>>()?;
    assert!(names.iter().all(|name| name == "big"), "{names:?}");
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn binary_names_and_dangling_links_are_supported() -> Result<()> {
    let cluster = small_cluster().await?;
    let local_dir = tempfile::tempdir()?;
    let name = std::ffi::OsString::from_vec(vec![0xcf; 255]);
    let source = local_dir.path().join("there");
    let download_path = local_dir.path().join("back");
    fs::create_dir(&source)?;
    fs::write(source.join(&name), "1")?;
    symlink("nowhere", source.join("dangling"))?;
    cluster.ashlar(&["fs", "put", "-r", path_str(&source), "/there"])?;
    cluster.ashlar(&["fs", "get", "-r", "/there", path_str(&download_path)])?;
    assert_eq!(fs::read(download_path.join(&name))?, b"1");
    assert_eq!(cluster.ashlar(&["fs", "ls", "/*/dang*"])?, "/there/dangling\n");
    assert_eq!(cluster.ashlar(&["fs", "ls", "/*/dangling"])?, "/there/dangling\n");
    // This file reports a length of 0 but has several MiB. Not every kernel provides it.
    if let Ok(symbols) = fs::read("/proc/kallsyms") {
        cluster.ashlar(&["fs", "put", "/proc/kallsyms", "/symbols"])?;
        let content = cluster.command().args(["fs", "cat", "/symbols"]).output()?.stdout;
        assert_eq!(content.len(), symbols.len());
    }
    cluster.finish(&[]).await
}
