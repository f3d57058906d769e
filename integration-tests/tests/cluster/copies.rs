//! `fs put`, `fs get` and `fs cp` with the manners of cp(1): what a copy keeps of its source, and what it never does.

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io::Write as _;
use std::os::unix::ffi::OsStringExt as _;
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::{Child, Output, Stdio};

use anyhow::{Context as _, Result, ensure};
use integration_tests::{Cluster, Options, until};
use rustix::fs::{CWD, FileType, Mode, mknodat};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

async fn small_cluster() -> Result<Cluster> {
    Cluster::start(Options { namenodes: 1, datanodes: 1, ..Options::default() }).await
}

fn text(path: &Path) -> &str {
    path.to_str().expect("a plain path")
}

/// Runs the command line with a umask of its own.
fn masked(cluster: &Cluster, umask: &str, arguments: &[&str]) -> Result<()> {
    let program = cluster.command();
    let mut shell = std::process::Command::new("sh");
    shell.args(["-c", &format!("umask {umask}; exec \"$0\" \"$@\"")]).arg(program.get_program()).args(arguments);
    shell.envs(program.get_envs().filter_map(|(name, value)| Some((name, value?)))).env_remove("ASHLAR_CLUSTER");
    let output = shell.stdin(Stdio::null()).output()?;
    ensure!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

fn mode(cluster: &Cluster, path: &str) -> Result<String> {
    let stat: Value = serde_json::from_str(&cluster.ashlar(&["fs", "stat", "--json", path])?)?;
    Ok(stat[0]["mode"].as_str().context("stat has a mode")?.to_owned())
}

fn said(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_private_file_stays_private_wherever_it_is_copied() -> Result<()> {
    let cluster = small_cluster().await?;
    let local = tempfile::tempdir()?;
    let at = |name: &str| local.path().join(name);
    for (name, bits) in [("private", 0o600), ("program", 0o755), ("open", 0o666)] {
        fs::write(at(name), name)?;
        fs::set_permissions(at(name), Permissions::from_mode(bits))?;
    }
    fs::DirBuilder::new().mode(0o700).create(at("home"))?;
    fs::write(at("home/file"), "1")?;
    for (umask, wanted) in [("022", ["0600", "0755", "0644"]), ("077", ["0600", "0700", "0600"])] {
        cluster.ashlar(&["fs", "mkdir", "-m", "777", &format!("/{umask}")])?;
        for (name, wanted) in ["private", "program", "open"].iter().zip(wanted) {
            let there = format!("/{umask}/{name}");
            let copy = format!("/{umask}/{name}2");
            let back = at(&format!("{name}{umask}"));
            masked(&cluster, umask, &["fs", "put", text(&at(name)), &there])?;
            masked(&cluster, umask, &["fs", "cp", &there, &copy])?;
            masked(&cluster, umask, &["fs", "get", &copy, text(&back)])?;
            assert_eq!([mode(&cluster, &there)?, mode(&cluster, &copy)?], [wanted, wanted], "{name} under {umask}");
            assert_eq!(format!("{:04o}", fs::metadata(&back)?.mode() & 0o7777), wanted, "{name} under {umask}");
        }
        masked(&cluster, umask, &["fs", "put", "-r", text(&at("home")), &format!("/{umask}/")])?;
        masked(&cluster, umask, &["fs", "mkdir", &format!("/{umask}/new")])?;
        let new = if umask == "022" { "0755" } else { "0700" };
        assert_eq!(
            [mode(&cluster, &format!("/{umask}/home"))?, mode(&cluster, &format!("/{umask}/new"))?],
            ["0700", new]
        );
    }
    // What replaces a file is no more open than either of the two.
    cluster.ashlar(&["fs", "put", "-f", text(&at("open")), "/022/private"])?;
    cluster.ashlar(&["fs", "put", "-f", text(&at("private")), "/022/open"])?;
    assert_eq!([mode(&cluster, "/022/private")?, mode(&cluster, "/022/open")?], ["0600", "0600"]);
    cluster.ashlar(&["fs", "get", "-f", "/022/program", text(&at("private"))])?;
    assert_eq!(fs::metadata(at("private"))?.mode() & 0o7777, 0o600);
    cluster.finish(&[]).await
}

/// What a copy that keeps everything must have alike: kind, mode, time, target, and which names are one file.
type Tree = BTreeMap<PathBuf, (u32, i64, i64, Option<PathBuf>, u64)>;

fn describe(root: &Path) -> Result<Tree> {
    let mut found = BTreeMap::new();
    let mut left = vec![root.to_owned()];
    while let Some(path) = left.pop() {
        let metadata = fs::symlink_metadata(&path)?;
        if metadata.is_dir() {
            for entry in fs::read_dir(&path)? {
                left.push(entry?.path());
            }
        }
        let target = metadata.is_symlink().then(|| fs::read_link(&path)).transpose()?;
        let links = if metadata.is_dir() { 0 } else { metadata.nlink() };
        let relative = path.strip_prefix(root)?.to_owned();
        found.insert(relative, (metadata.mode(), metadata.mtime(), metadata.mtime_nsec(), target, links));
    }
    Ok(found)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_archive_keeps_links_special_files_holes_and_closed_directories() -> Result<()> {
    let cluster = small_cluster().await?;
    let local = tempfile::tempdir()?;
    let tree = local.path().join("tree");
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
    for closed in ["closed/below", "closed"] {
        fs::set_permissions(tree.join(closed), Permissions::from_mode(0o500))?;
    }
    let wanted = describe(&tree)?;

    cluster.ashlar(&["fs", "put", "-a", text(&tree), "/tree"])?;
    cluster.ashlar(&["fs", "cp", "-a", "/tree", "/copy"])?;
    let back = local.path().join("back");
    cluster.ashlar(&["fs", "get", "-a", "/copy", text(&back)])?;
    assert_eq!(describe(&back)?, wanted);
    assert_eq!(fs::read(back.join("link"))?, b"secret");
    let sparse = File::open(back.join("sparse"))?;
    let mut middle = [0; 13];
    sparse.read_exact_at(&mut middle, 1 << 30)?;
    assert_eq!(&middle, b"in the middle");
    let is_sparse = |file: &File| Ok::<_, std::io::Error>(file.metadata()?.blocks() * 512 < 1 << 30);
    assert!(is_sparse(&sparse)?, "the holes were written");
    let alone = local.path().join("alone");
    cluster.ashlar(&["fs", "get", "/copy/sparse", text(&alone)])?;
    assert!(is_sparse(&File::open(alone)?)?, "the holes of a single file were written");

    // Without -a the same names are there, and a link is no copy of what it leads to.
    cluster.ashlar(&["fs", "cp", "-r", "/tree", "/plain"])?;
    let plain = local.path().join("plain");
    cluster.ashlar(&["fs", "get", "-r", "/plain", text(&plain)])?;
    let kinds = |tree: Tree| tree.into_iter().map(|(path, (mode, .., target, _))| (path, mode & 0o170_000, target));
    assert!(kinds(describe(&plain)?).eq(kinds(wanted)));
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn two_sources_never_end_in_one_file() -> Result<()> {
    let cluster = small_cluster().await?;
    let local = tempfile::tempdir()?;
    for day in ["monday", "tuesday"] {
        fs::create_dir_all(local.path().join(day).join("sub"))?;
        fs::write(local.path().join(day).join("report"), day)?;
        fs::write(local.path().join(day).join("sub/deep"), day)?;
        cluster.ashlar(&["fs", "put", "-r", text(&local.path().join(day)), "/"])?;
    }
    let here = local.path().join("here");
    fs::create_dir(&here)?;
    cluster.ashlar(&["fs", "mkdir", "/put", "/cp", "/mv", "/trees"])?;
    let monday = local.path().join("monday/report");
    let tuesday = local.path().join("tuesday/report");
    let monday_sub = local.path().join("monday/sub");
    let tuesday_sub = local.path().join("tuesday/sub");
    let commands: [&[&str]; 5] = [
        &["fs", "put", "-f", text(&monday), text(&tuesday), "/put/"],
        &["fs", "put", "-r", "-f", text(&monday_sub), text(&tuesday_sub), "/trees/"],
        &["fs", "get", "-f", "/monday/report", "/tuesday/report", text(&here)],
        &["fs", "cp", "-f", "/monday/report", "/tuesday/report", "/cp/"],
        &["fs", "mv", "-f", "/monday/report", "/tuesday/report", "/mv/"],
    ];
    for command in commands {
        let output = cluster.ashlar_raw(command);
        assert_eq!(output.status.code(), Some(1), "{command:?}");
        assert!(said(&output).contains("another source"), "{command:?} said {}", said(&output));
    }
    for copy in ["/put/report", "/trees/sub/deep", "/cp/report", "/mv/report"] {
        assert_eq!(cluster.ashlar(&["fs", "cat", copy])?, "monday", "{copy}");
    }
    assert_eq!(
        (fs::read(here.join("report"))?, cluster.ashlar(&["fs", "cat", "/tuesday/report"])?),
        (b"monday".to_vec(), "tuesday".to_owned())
    );
    // Named twice, it is still one source.
    cluster.ashlar(&["fs", "put", "-f", text(&monday), text(&monday), "/put/"])?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_update_copies_what_is_missing_or_older() -> Result<()> {
    let cluster = small_cluster().await?;
    let local = tempfile::tempdir()?;
    let tree = local.path().join("tree");
    fs::create_dir(&tree)?;
    for name in ["a", "b", "c"] {
        fs::write(tree.join(name), "old")?;
    }
    symlink("a", tree.join("link"))?;
    cluster.ashlar(&["fs", "put", "-r", text(&tree), "/tree"])?;
    cluster.ashlar(&["fs", "rm", "/tree/b"])?;
    let later = std::time::SystemTime::now() + std::time::Duration::from_secs(3600);
    fs::write(tree.join("c"), "new")?;
    File::options().append(true).open(tree.join("c"))?.set_modified(later)?;
    let output = cluster.ashlar_raw(&["fs", "put", "-r", "--update", text(&tree), "/tree/.."]);
    assert_eq!(output.status.code(), Some(2), "a path has no ..");
    let output = cluster.ashlar_raw(&["fs", "put", "-r", "--update", text(&tree), "/"]);
    assert!(output.status.success() && said(&output).contains("stored 2 files"), "{}", said(&output));
    assert!(said(&output).contains("2 files were up to date"), "{}", said(&output));
    assert_eq!(cluster.ashlar(&["fs", "cat", "/tree/a", "/tree/b", "/tree/c"])?, "oldoldnew");
    let back = local.path().join("back");
    for wanted in ["fetched 4 files", "fetched 0 files"] {
        fs::create_dir_all(&back)?;
        let output = cluster.ashlar_raw(&["fs", "get", "-r", "-p", "-u", "/tree", text(&back)]);
        assert!(output.status.success() && said(&output).contains(wanted), "{}", said(&output));
    }
    cluster.finish(&[]).await
}

fn sessions(cluster: &Cluster) -> Result<u64> {
    let status: Value = serde_json::from_str(&cluster.ashlar(&["admin", "status", "--json"])?)?;
    status["sessions"].as_u64().context("status counts sessions")
}

fn interrupt(mut command: Child, signal: Signal) -> Result<Output> {
    let pid = Pid::from_raw(i32::try_from(command.id())?).context("a process has an id")?;
    kill_process(pid, signal)?;
    command.stdin.take();
    Ok(command.wait_with_output()?)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_copy_leaves_no_file_and_no_session() -> Result<()> {
    let cluster = small_cluster().await?;
    let before = sessions(&cluster)?;
    let local = tempfile::tempdir()?;
    // Below nohup(1), commands outlive their terminal.
    let status = fs::read_to_string("/proc/self/status")?;
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:")).context("a set of signals")?;
    let hangup = (u64::from_str_radix(ignored.trim(), 16)? & 1 == 0).then_some(Signal::HUP);
    for signal in hangup.into_iter().chain([Signal::TERM, Signal::INT]) {
        // The session begins with the first piece, and the end of the pipe does not come.
        let mut put = cluster.command();
        put.args(["fs", "put", "-", "/endless"]).stdin(Stdio::piped()).stderr(Stdio::piped());
        let mut put = put.spawn()?;
        put.stdin.as_mut().context("it is a pipe")?.write_all(&[7; 2 << 20])?;
        until("the command has its session", async || Ok(sessions(&cluster)? > before)).await?;
        let output = interrupt(put, signal)?;
        assert_eq!(output.status.code(), Some(1), "{signal:?} said {}", said(&output));
        assert_eq!(sessions(&cluster)?, before, "{signal:?}");
        assert_eq!(cluster.ashlar(&["fs", "ls", "/"])?, "", "{signal:?}");
    }
    // A file that is fetched has no name before it is complete, whatever ends the command.
    let big = local.path().join("big");
    let content = integration_tests::Pattern(1).bytes(0, 64 << 20);
    fs::write(&big, content)?;
    cluster.ashlar(&["fs", "put", text(&big), "/big"])?;
    let here = local.path().join("here");
    fs::create_dir(&here)?;
    let mut get = cluster.command();
    let get = get.args(["fs", "get", "/big", text(&here.join("big"))]).stderr(Stdio::piped()).spawn()?;
    let writes = PathBuf::from(format!("/proc/{}/fd", get.id()));
    let is_open = || -> Result<bool> {
        let targets = fs::read_dir(&writes)?.filter_map(|entry| fs::read_link(entry.ok()?.path()).ok());
        Ok(targets.into_iter().any(|target| target.starts_with(&here)))
    };
    until("the file is open", async || Ok(is_open()? || here.join("big").exists())).await?;
    interrupt(get, Signal::KILL)?;
    let left: Vec<_> = fs::read_dir(&here)?.map(|entry| Ok(entry?.file_name())).collect::<Result<_>>()?;
    assert!(left.iter().all(|name| name == "big"), "{left:?}");
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn names_are_bytes_of_any_length_and_patterns_match_links() -> Result<()> {
    let cluster = small_cluster().await?;
    let local = tempfile::tempdir()?;
    let name = std::ffi::OsString::from_vec(vec![0xcf; 255]);
    let there = local.path().join("there");
    let back = local.path().join("back");
    fs::create_dir(&there)?;
    fs::write(there.join(&name), "1")?;
    symlink("nowhere", there.join("dangling"))?;
    cluster.ashlar(&["fs", "put", "-r", text(&there), "/there"])?;
    cluster.ashlar(&["fs", "get", "-r", "/there", text(&back)])?;
    assert_eq!(fs::read(back.join(&name))?, b"1");
    assert_eq!(cluster.ashlar(&["fs", "ls", "/*/dang*"])?, "/there/dangling\n");
    assert_eq!(cluster.ashlar(&["fs", "ls", "/*/dangling"])?, "/there/dangling\n");
    // Its length is 0, and it has several MiB. Not every kernel has it.
    if let Ok(symbols) = fs::read("/proc/kallsyms") {
        cluster.ashlar(&["fs", "put", "/proc/kallsyms", "/symbols"])?;
        let stored = cluster.command().args(["fs", "cat", "/symbols"]).output()?.stdout;
        assert_eq!(stored.len(), symbols.len());
    }
    cluster.finish(&[]).await
}
