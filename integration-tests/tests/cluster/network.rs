//! A cluster on separate network hosts, set up as in `docs/operations/first-cluster.md`.

use std::io::Write as _;
use std::path::Path;
use std::process::{Output, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use integration_tests::{ClusterOptions, TestCluster, VirtualNetwork, binary, no_network_here, skipped, until};
use serde_json::Value;

/// The content of each line of the test file, which occurs in no other traffic.
const LINE: &str = "the plans for the harbour are not to be read by everybody\n";
const NAME: &str = "harbour-plans-of-the-council";

fn contains_bytes(frames: &[u8], text: &[u8]) -> bool {
    memchr::memmem::find(frames, text).is_some()
}

/// Returns whether the frames contain a token header: version, right, key id 1, and the high byte of a current
/// timestamp.
fn has_token(frames: &[u8]) -> Result<bool> {
    let now = UNIX_EPOCH.elapsed()?.as_nanos().to_le_bytes()[7];
    Ok(frames.windows(14).any(|head| matches!(head, [1 | 2, 1..=3, 1, 0, 0, 0, .., time] if time.abs_diff(now) <= 1)))
}

/// The time limit of a refusal, which is below the timeout for an unreachable namenode.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs a command on the host `client` with the configuration file of a user, if any.
fn run_as_user(network: &VirtualNetwork, file: Option<&Path>, arguments: &[&str]) -> Result<Output> {
    let mut command = network.command("client", binary());
    command.args(arguments).env_remove("ASHLAR_CONFIG").env_remove("ASHLAR_CLUSTER");
    Ok(command.envs(file.map(|file| ("ASHLAR_CONFIG", file))).output()?)
}

/// Checks that a command fails promptly and reports `reason`.
fn check_refused(network: &VirtualNetwork, file: Option<&Path>, arguments: &[&str], reason: &str) -> Result<()> {
    let started = Instant::now();
    let output = run_as_user(network, file, arguments)?;
    let text = String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned();
    ensure!(
        !output.status.success() && text.contains(reason),
        "{arguments:?}, which should report {reason:?}: {output:?}"
    );
    ensure!(started.elapsed() < REFUSAL_TIMEOUT, "{arguments:?} took {:?}", started.elapsed());
    Ok(())
}

/// Joins a new datanode with an invitation, which is passed only to its own host.
fn join(cluster: &mut TestCluster, network: &VirtualNetwork, name: &str, invitation: &str) -> Result<()> {
    let node_dir = cluster.root().join(name);
    let seed = network.address("nn1");
    let listen = network.address(name);
    let mut init = network.command(name, binary());
    init.arg("init").arg(&node_dir).args(["--join", &format!("{seed}:8020"), "--datanode", name]);
    init.args(["--listen", &format!("{listen}:9866"), "--invitation", "-"]).env_remove("ASHLAR_CONFIG");
    let mut init = init.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    init.stdin.take().expect("stdin is piped").write_all(invitation.as_bytes())?;
    let output = init.wait_with_output()?;
    ensure!(output.status.success(), "{output:?}");
    cluster.spawn(name)
}

fn datanode_state(cluster: &TestCluster, host: &str) -> Result<Option<Value>> {
    let report: Value = serde_json::from_str(&cluster.ashlar(&["admin", "report", "--json"])?)?;
    let datanodes = report["datanodes"].as_array().context("the report has no datanode list")?;
    Ok(datanodes.iter().find(|node| node["host"] == host).map(|node| node["state"].clone()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn traffic_is_encrypted_and_partitions_are_tolerated() -> Result<()> {
    if skipped("hosts of a network", &[no_network_here()]) {
        return Ok(());
    }
    let names = ["nn1", "nn2", "nn3", "dn1", "dn2", "dn3", "client"];
    let network = Arc::new(VirtualNetwork::new(names.map(str::to_owned).to_vec())?);
    let options = ClusterOptions { hosts: true, network: Some(Arc::clone(&network)), ..ClusterOptions::default() };
    let cluster = TestCluster::start(options.fast_repair()).await?;

    let content = LINE.repeat((2 << 20) / LINE.len());
    let local_dir = tempfile::tempdir()?;
    let file = format!("/{NAME}");
    let source = local_dir.path().join("source");
    std::fs::write(&source, &content)?;
    let source = source.to_str().expect("path is UTF-8");
    let is_intact = |file: &str| cluster.ashlar_raw(&["fs", "cat", file]).stdout == content.as_bytes();

    let capture = network.capture()?;
    cluster.ashlar(&["fs", "put", "--block-size", "1MiB", source, &file])?;
    ensure!(is_intact(&file), "the content differs");
    // A client without a key is refused. Its requests also prove that the capture includes plaintext traffic.
    let address = format!("{}:8020", network.address("nn1"));
    check_refused(&network, None, &["fs", "--cluster", &address, "ls", "/"], "requires a key")?;
    check_refused(&network, None, &["admin", "--cluster", &address, "status"], "requires a key")?;
    let frames = capture.end()?;
    ensure!(
        contains_bytes(&frames, b"PRI * HTTP/2.0"),
        "the capture of {} bytes has no plaintext connection",
        frames.len()
    );
    // The content crosses the network three times in the pipeline, and once to the reader.
    ensure!(frames.len() > 4 * content.len(), "the capture is incomplete: {} bytes", frames.len());
    ensure!(
        !contains_bytes(&frames, NAME.as_bytes()) && !contains_bytes(&frames, LINE.trim_end().as_bytes()),
        "the file's name or content was sent in plaintext"
    );
    ensure!(!has_token(&frames)?, "a token was sent in plaintext");

    for host in [cluster.leader().await?, "dn2".to_owned()] {
        network.unplug(&host)?;
        let new_file = format!("/without-{host}");
        cluster.ashlar(&["fs", "put", "--block-size", "1MiB", source, &new_file])?;
        ensure!(is_intact(&file) && is_intact(&new_file), "without {host} the content differs");
        network.plug_in(&host)?;
    }
    // Asymmetric partitions: a host can send but not receive, or it accepts no connections.
    for packets in ["iif eth0", "tcp dport { 8020, 9866 }"] {
        cluster.until_healthy().await?;
        for host in [cluster.leader().await?, "dn1".to_owned()] {
            network.block(&host, packets)?;
            cluster.ashlar(&["fs", "put", "-f", "--block-size", "1MiB", source, "/partitioned"])?;
            ensure!(is_intact(&file) && is_intact("/partitioned"), "while {host} drops {packets} the content differs");
            network.unblock(&host)?;
        }
    }
    for (from, to, port, finding) in [
        ("dn3", "nn2", 8020, "is not reached by datanode"),
        ("nn3", "nn1", 8020, "is not reached by namenode"),
        ("client", "dn3", 9866, "does not answer this machine"),
    ] {
        network.block(to, &format!("ip saddr {} tcp dport {port}", network.address(from)))?;
        let target = format!("{}:{port}", network.address(to));
        until(&format!("the doctor finds that {target} {finding}"), async || {
            let report = String::from_utf8(cluster.ashlar_raw(&["admin", "doctor"]).stdout)?;
            Ok(report.lines().any(|line| line.contains(&target) && line.contains(finding)))
        })
        .await?;
        network.unblock(to)?;
    }
    until("every block is fully replicated", async || Ok(cluster.passes_fsck())).await?;
    cluster.until_healthy().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_of_users_and_datanodes_can_be_revoked() -> Result<()> {
    if skipped("keys on a network", &[no_network_here()]) {
        return Ok(());
    }
    let names = ["nn1", "dn1", "dn2", "client"];
    let network = Arc::new(VirtualNetwork::new(names.map(str::to_owned).to_vec())?);
    let options = ClusterOptions {
        namenodes: 1,
        datanodes: 1,
        hosts: true,
        network: Some(Arc::clone(&network)),
        ..ClusterOptions::default()
    };
    let mut cluster = TestCluster::start(options.fast_repair()).await?;

    let invitation = cluster.ashlar(&["admin", "invite", "dn2"])?;
    join(&mut cluster, &network, "dn2", &invitation)?;
    until("the new datanode is alive", async || {
        Ok(datanode_state(&cluster, "dn2")?.is_some_and(|state| state == "alive"))
    })
    .await?;
    let error = join(&mut cluster, &network, "dn2", &invitation).expect_err("the datanode exists");
    ensure!(error.to_string().contains("already exists"), "{error}");

    let local_dir = tempfile::tempdir()?;
    let file = local_dir.path().join("alice.toml");
    let source = local_dir.path().join("source");
    std::fs::write(&source, LINE)?;
    let text = |path: &Path| path.to_str().expect("path is UTF-8").to_owned();
    cluster.ashlar(&["fs", "mkdir", "/home"])?;
    cluster.ashlar(&["fs", "chmod", "1777", "/home"])?;
    cluster.ashlar(&["admin", "user", "add", "alice", "--uid", "1001"])?;
    let key =
        cluster.ashlar(&["admin", "key", "create", "--user", "alice", "--client-file", &text(&file), "--json"])?;
    let key: Value = serde_json::from_str(&key)?;
    let put = run_as_user(&network, Some(&file), &["fs", "put", &text(&source), "/home/plans"])?;
    ensure!(put.status.success(), "{put:?}");
    let stat: Value = serde_json::from_str(&cluster.ashlar(&["fs", "stat", "--json", "/home/plans"])?)?;
    ensure!(stat[0]["uid"] == 1001, "{stat}");
    check_refused(&network, Some(&file), &["fs", "mkdir", "/other"], "ermission")?;
    check_refused(&network, Some(&file), &["admin", "expel", "dn2"], "not a superuser")?;

    cluster.ashlar(&["admin", "user", "disable", "alice"])?;
    check_refused(&network, Some(&file), &["fs", "ls", "/"], "revoked")?;
    cluster.ashlar(&["admin", "user", "enable", "alice"])?;
    ensure!(run_as_user(&network, Some(&file), &["fs", "ls", "/"])?.status.success());
    cluster.ashlar(&["admin", "key", "rm", key["access_key"].as_str().context("the output has no access_key")?])?;
    check_refused(&network, Some(&file), &["fs", "ls", "/"], "revoked")?;

    // Run the command that the output suggests.
    let output = cluster.ashlar(&["admin", "expel", "--force", "dn2"])?;
    let command = output
        .lines()
        .find(|line| line.trim_start().starts_with("ashlar "))
        .context("the output suggests no command")?;
    until("the datanode is dead", async || Ok(datanode_state(&cluster, "dn2")?.is_some_and(|state| state == "dead")))
        .await?;
    cluster.kill("dn2")?;
    cluster.shell(command)?;
    ensure!(datanode_state(&cluster, "dn2")?.is_none(), "dn2 is still listed");
    cluster.finish(&[]).await
}
