//! Episodes in which programs write while the cluster refuses or loses writes.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read as _;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use integration_tests::{GatewayProcess, Pattern, SyncedFile, TestMount, http, manual};

use crate::checks::{apply_remedy, check_health_reports, check_jobs, check_recovered, first_finding, items, settled};
use crate::coding;
use crate::world::OperatorState;

const MIB: u64 = 1 << 20;

/// Appends as a shell does, which ignores the result of close(2). Returns whether it reported success, and then expects the text to be stored.
fn redirect(world: &mut OperatorState, mount: usize, path: &str, length: usize) -> Result<bool> {
    let text = "x".repeat(length);
    let mut shell = Command::new("bash");
    let succeeded = shell
        .args(["-c", r#"printf %s "$1" >>"$0""#])
        .arg(world.on_mount(mount, path))
        .arg(&text)
        .output()?
        .status
        .success();
    if succeeded {
        world.stored.entry(path.to_owned()).or_default().extend(text.bytes());
    }
    Ok(succeeded)
}

pub(crate) async fn safe_mode(world: &mut OperatorState) -> Result<()> {
    let paths = [world.new_path(), world.new_path()];
    for (mount, path) in paths.iter().enumerate() {
        ensure!(redirect(world, mount, path, 10)?, "an append failed on a healthy cluster");
    }
    world.cluster.ashlar(&["admin", "safemode", "enter"])?;
    for (mount, path) in paths.iter().enumerate() {
        redirect(world, mount, path, 10)?;
    }
    crate::logins::check_sign_in(world).await?;
    let commands = first_finding(world, "safe-mode", "safe mode is on").await?;
    world.cluster.ashlar(&["admin", "balance", "--no-wait"])?;
    check_jobs(world, &["safemode leave"]).await?;
    check_health_reports(world).await?;
    apply_remedy(world, "safe-mode", &commands).await?;
    settled("check 5: a redirection that succeeded is stored", async || world.try_read_all()).await?;
    paths.iter().try_for_each(|path| world.remove(path))
}

pub(crate) async fn fill_quota(world: &mut OperatorState) -> Result<()> {
    let directory = world.new_path();
    let mount = world.rng.roll(2) as usize;
    world.cluster.ashlar(&["fs", "mkdir", &directory])?;
    world.cluster.ashlar(&["fs", "quota", "--space", &format!("{}KiB", world.rng.between(20, 200)), &directory])?;
    for number in 0.. {
        let length = world.rng.between(1, 4000) as usize;
        if !redirect(world, mount, &format!("{directory}/{number}"), length)? {
            break;
        }
        ensure!(number < 1000, "check 5: redirections succeed beyond a quota");
    }
    settled("check 5: a redirection that succeeded is stored", async || world.try_read_all()).await?;
    world.remove(&directory)
}

/// Files are written until the cluster is full.
pub(crate) async fn fill_cluster(world: &mut OperatorState) -> Result<()> {
    // Coding would free space while the files are written.
    coding::pause(world).await?;
    settled("removed files are deleted", async || {
        let occupancy = &world.admin(&["status"])?["occupancy"];
        ensure!(occupancy["deleted_until"].is_null(), "{occupancy}");
        Ok(())
    })
    .await?;
    // A mount caches the space of each directory.
    let directory = world.new_path();
    world.cluster.ashlar(&["fs", "mkdir", &directory])?;
    let space = rustix::fs::statvfs(world.on_mount(0, &directory))?;
    let announced = space.f_bavail * space.f_frsize / MIB;
    let content = Pattern(9).bytes(0, MIB as usize);
    let mut written: u64 = 0;
    settled("check 1: status is unavailable when the cluster is full", async || {
        while world.put(&format!("{directory}/{written}"), &content).is_ok() {
            written += 1;
        }
        ensure!(world.admin(&["status"])?["health"] == "unavailable", "after {written} MiB");
        Ok(())
    })
    .await?;
    // Allow for one block per volume, and for the headers, checksums and directories of the replicas.
    let tolerance = world.datanodes.len() as u64 + 1 + announced / 20;
    ensure!(
        written.abs_diff(announced) <= tolerance,
        "check 4: df showed {announced} MiB, and {written} MiB could be written"
    );
    check_health_reports(world).await?;
    world.remove(&directory)?;
    coding::resume(world)
}

/// A file is overwritten, trimmed and truncated at random, with several times its length. Check 9 then bounds its space.
pub(crate) async fn overwrite_file(world: &mut OperatorState) -> Result<()> {
    const LENGTH: u64 = 4 * MIB;
    let path = world.new_path();
    let client = world.cluster.client().await?;
    let file = client::Path::parse(path.as_bytes())?;
    let options = client::ContentOptions::default();
    let mut content = Pattern(world.rng.next()).bytes(0, LENGTH as usize).to_vec();
    world.put(&path, &content)?;
    for _ in 0..30 {
        let offset = world.rng.roll(LENGTH);
        let length = world.rng.between(1, MIB).min(LENGTH - offset);
        let range = &mut content[offset as usize..(offset + length) as usize];
        if world.rng.roll(4) == 0 {
            range.fill(0);
            client.punch(&file, offset, length, options).await?;
        } else {
            let data = Pattern(world.rng.next()).bytes(0, range.len());
            range.copy_from_slice(&data);
            client.write_at(&file, offset, data, options).await?;
        }
    }
    content.truncate(world.rng.between(MIB, LENGTH) as usize);
    client.truncate(&file, content.len() as u64, options).await?;
    client.close().await?;
    world.stored.insert(path.clone(), content);
    settled("check 9: less than half of the space of a file is overwritten", async || {
        let lines = world.admin(&["fsck", "--blocks", &path])?;
        let blocks = items(&lines).iter().map(|line| &line["block"]);
        let lengths: BTreeMap<_, _> =
            blocks.filter_map(|block| Some((block["block"].as_str()?, block["length"].as_u64()?))).collect();
        ensure!(lengths.values().sum::<u64>() <= 2 * world.stored[&path].len() as u64, "{lines}");
        Ok(())
    })
    .await?;
    check_recovered(world).await?;
    world.remove(&path)
}

/// Suspends a mount while its delegation is recalled.
pub(crate) async fn suspend_mount(world: &mut OperatorState) -> Result<()> {
    let tree = world.new_path();
    let subdirectory = format!("{tree}/below");
    let local = world.on_mount(1, &tree);
    fs::create_dir_all(local.join("below"))?;
    let barrier = File::open(&local)?;
    barrier.sync_all()?;
    for number in 0..20 {
        fs::write(local.join(format!("below/{number}")), "text")?;
    }
    world.mounts[1].pause()?;
    let listed = world.cluster.ashlar(&["fs", "ls", &subdirectory]);
    world.mounts[1].resume()?;
    listed?;
    if barrier.sync_all().is_ok() {
        world.stored.extend((0..20).map(|number| (format!("{subdirectory}/{number}"), b"text".to_vec())));
        world.try_read_all().context("check 5: fsync of a directory succeeded")?;
    } else {
        let commands = first_finding(world, "lost-writes", &tree).await?;
        apply_remedy(world, "lost-writes", &commands).await?;
    }
    drop(barrier);
    world.remove(&tree)
}

/// Suspends a mount while its synced writes are in a journal.
pub(crate) async fn suspend_journal(world: &mut OperatorState) -> Result<()> {
    let path = world.new_path();
    let mount = world.rng.roll(2) as usize;
    let mut file = SyncedFile::create(&world.on_mount(mount, &path))?;
    file.write_into_journal(&world.cluster).await?;
    // A new process would close its copies of the descriptors, which waits for the sleeping mount.
    let client = world.cluster.client().await?;
    world.mounts[mount].pause()?;
    let attributes = client.stat(client::Path::parse(path.as_bytes())?).await;
    world.mounts[mount].resume()?;
    ensure!(attributes?.length.get() == file.content.len() as u64, "check 5: fsync of a file succeeded");
    client.close().await?;
    file.write_synced(10)?;
    world.stored.insert(path.clone(), file.content.clone());
    drop(file);
    settled("check 5: synced writes are stored", async || world.try_read_all()).await?;
    world.remove(&path)
}

/// The parts of an upload fill the cluster.
pub(crate) async fn abandon_upload(world: &mut OperatorState) -> Result<()> {
    coding::pause(world).await?;
    let bucket = format!("bucket{}", world.new_path().replace('/', "-"));
    world.cluster.shell(&format!("ashlar fs mkdir -p /s3 && ashlar object mb {bucket}"))?;
    let client = world.cluster.client().await?;
    let objects = client.objects();
    let content = Pattern(9).bytes(0, MIB as usize);
    let upload = objects.create_upload(&bucket, b"key", Vec::new()).await?;
    for number in 1.. {
        let part = async {
            let mut part = objects.part_writer(&upload, number).await?;
            part.write(content.clone()).await?;
            part.finish(number.to_string(), Vec::new()).await
        };
        if part.await.is_err() {
            break;
        }
    }
    client.close().await?;
    first_finding(world, "uploads", "incomplete uploads").await?;
    let object = format!("{bucket}/key");
    let id = upload.id.to_string();
    let commands =
        manual::commands("runbook.md", "Uploads", &[("BUCKET", &bucket), ("BUCKET/KEY", &object), ("UPLOAD", &id)])?;
    apply_remedy(world, "uploads", &commands).await?;
    coding::resume(world)
}

/// Changes a mapped file, syncs or renames it, and keeps the mapping until its input ends.
const MAPPER: &str = "import mmap, os, sys
path, length, step = sys.argv[1], int(sys.argv[2]), sys.argv[3]
name = path if step == 'sync' else path + '.new'
file = os.open(name, os.O_CREAT | os.O_RDWR)
os.ftruncate(file, length)
pages = mmap.mmap(file, length)
pages[:] = b'm' * length
pages.flush() if step == 'sync' else os.rename(name, path)
print(flush=True)
sys.stdin.read()";

/// A program writes through a mapping, and still has it when others read.
pub(crate) async fn map_file(world: &mut OperatorState) -> Result<()> {
    let path = world.new_path();
    let mount = world.rng.roll(2) as usize;
    let length = world.rng.between(1, 3 * MIB) as usize;
    let step = ["sync", "rename"][world.rng.roll(2) as usize];
    let mut mapper = Command::new("python3");
    mapper.args(["-c", MAPPER]).arg(world.on_mount(mount, &path)).args([&length.to_string(), step]);
    let mut mapper = mapper.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    mapper
        .stdout
        .take()
        .context("stdout is not piped")?
        .read_exact(&mut [0])
        .context("the mapping script exited early")?;
    world.stored.insert(path.clone(), vec![b'm'; length]);
    world.try_read_all().with_context(|| format!("check 5: {step} of a mapped file succeeded"))?;
    ensure!(mapper.wait()?.success());
    world.remove(&path)
}

/// The stream of an HDFS client continues at another gateway while a datanode is lost.
pub(crate) async fn relay_stream(world: &mut OperatorState) -> Result<()> {
    let path = world.new_path();
    let content = Pattern(11).bytes(0, 600_000);
    let gateways = [world.cluster.client().await?, world.cluster.client().await?];
    let first = gateways[0].relay().await?.writer("job");
    let second = gateways[1].relay().await?.writer("job");
    let inode = first.create(client::Path::parse(path.as_bytes())?, &client::CreateOptions::default()).await?.inode;
    let mut abandoned = first.stream(inode).await?;
    for part in [0..200_000, 200_000..300_000] {
        abandoned.write(content.slice(part)).await?;
        abandoned.flush_replicas(false).await?;
    }
    let datanode = world.any_datanode();
    world.cluster.kill(datanode)?;
    world.offline.insert(datanode);
    first_finding(world, "lost-datanode", &format!("({datanode})")).await?;
    let mut stream = second.stream(inode).await?;
    ensure!(stream.position() == 300_000, "check 5: a flush of a relayed stream succeeded");
    ensure!(abandoned.close().await.is_err(), "the first stream must be fenced");
    stream.write(content.slice(300_000..)).await?;
    stream.close().await?;
    second.close(inode).await?;
    world.stored.insert(path.clone(), content.to_vec());
    world.try_read_all().context("check 5: a relayed file was closed")?;
    for gateway in gateways {
        gateway.close().await?;
    }
    world.offline.clear();
    world.cluster.spawn(datanode)?;
    world.remove(&path)
}

/// A mount with a keeper is killed while a program writes, and a successor resumes it.
pub(crate) async fn resume_mount(world: &mut OperatorState) -> Result<()> {
    let path = world.new_path();
    let sockets = tempfile::tempdir()?;
    let endpoint = format!("{}/csi", sockets.path().display());
    let durability = ["close", "fsync"][world.rng.roll(2) as usize];
    let options = ["-o", &format!("keeper={endpoint}.keeper,durability={durability}")];
    let node_service = ["csi", "--node-id=node", "--volumes=/unused", "--endpoint", &endpoint];
    let keeper = GatewayProcess::start(world.cluster.command().args(node_service))?;
    let mut mount = TestMount::start(&world.cluster, &options)?;
    let local = mount.path().join(path.trim_start_matches('/'));

    // If this process had the file open, starting the successor would close a copy, and wait for that successor.
    // Only the write after the sync counts as lost.
    let script = r#"exec 3>"$0" && echo text >&3 && sync "$0" && echo unsynced >&3 && echo && read -r line"#;
    let mut writer =
        Command::new("sh").args(["-c", script]).arg(&local).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    writer.stdout.take().context("stdout is not piped")?.read_exact(&mut [0])?;
    mount.kill()?;
    mount.restart(&world.cluster, &options)?;
    // Waiting closes the writer's stdin, which makes it exit.
    writer.wait()?;
    ensure!(fs::read(&local)?.starts_with(b"text\n"), "check 5: fsync of a file succeeded");

    let commands = first_finding(world, "lost-writes", &path).await?;
    let metrics = http::get(world.cluster.web_address(&world.cluster.leader().await?)?, "/metrics", &[]).await?.text();
    ensure!(metrics.contains("ashlar_namenode_clients_with_lost_writes 1\n"), "check 3: the metrics omit the loss");
    apply_remedy(world, "lost-writes", &commands).await?;
    drop(keeper);
    mount.finish().await?;
    world.remove(&path)
}
