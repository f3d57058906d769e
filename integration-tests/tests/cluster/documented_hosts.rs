//! Runs the documentation of multi-host clusters on a virtual network. Its hosts share one file system and have no
//! systemd; `testing/install/test_guide.py` covers the units and the data disks.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, bail, ensure};
use integration_tests::manual::{blocks, fill};
use integration_tests::{VirtualNetwork, binary, no_network_here, skipped, until};
use tempfile::TempDir;

/// The node names and example addresses of the documentation.
const HOSTS: [(&str, &str); 9] = [
    ("nn1", "10.0.0.1"),
    ("nn2", "10.0.0.2"),
    ("nn3", "10.0.0.3"),
    ("nn4", "10.0.0.4"),
    ("dn1", "10.0.1.1"),
    ("dn2", "10.0.1.2"),
    ("dn3", "10.0.1.3"),
    ("dn4", "10.0.1.4"),
    ("dn5", "10.0.1.5"),
];
/// The prelude of every command. It emulates `scp` with a local directory for each host address.
const SCP: &str = r#"set -e
scp() { for to; do :; done; to=${to#root@}; to=hosts/${to%%:*}; shift; while [ $# -gt 1 ]; do cp -a "$1" "$to"; shift; done; }"#;
/// Signs the certificate of nn1 again, as one that is years old and expires in 20 days.
const NEAR_EXPIRY: &str = r"printf '[ca]\ndefault_ca=c\n[c]\ndatabase=index\nserial=serial\npolicy=p\ncopy_extensions=copy\n[p]\nCN=supplied\n' >ca.cnf
: >index; openssl x509 -x509toreq -copy_extensions copy -in nn1.pem -key nn1.key -out nn1.csr
openssl ca -batch -notext -config ca.cnf -cert ca.pem -keyfile ca.key -md sha256 -outdir . -rand_serial \
  -startdate 20200101000000Z -days 20 -in nn1.csr -out nn1.pem";

/// The hosts of a cluster and the operator's machine `client`, whose directory contains the hosts' directories.
struct DocumentedHosts {
    network: VirtualNetwork,
    directory: TempDir,
    /// The `export` commands that the operator has run.
    exports: Vec<String>,
    servers: BTreeMap<String, Child>,
}

impl DocumentedHosts {
    fn start() -> Result<Self> {
        let names = HOSTS.iter().map(|(name, _)| *name).chain(["client"]);
        let network = VirtualNetwork::new(names.map(str::to_owned).collect())?;
        let directory = tempfile::tempdir()?;
        for (name, _) in HOSTS {
            std::fs::create_dir_all(directory.path().join(format!("hosts/{}", network.address(name))))?;
        }
        std::fs::create_dir(directory.path().join("bin"))?;
        std::os::unix::fs::symlink(binary(), directory.path().join("bin/ashlar"))?;
        Ok(Self { network, directory, exports: Vec::new(), servers: BTreeMap::new() })
    }

    /// Returns the commands under a heading of `first-cluster.md`, with this network's addresses and continuation lines
    /// joined.
    fn commands(&self, heading: &str) -> Result<Vec<String>> {
        self.lines("first-cluster.md", heading, "sh")
    }

    /// Returns the commands under a heading of `grow-and-repair.md` that need no systemd.
    fn later_commands(&self, heading: &str) -> Result<Vec<String>> {
        let mut commands = self.lines("grow-and-repair.md", heading, "sh")?;
        commands.retain(|command| command.starts_with("ashlar ") || command.starts_with("scp "));
        Ok(commands)
    }

    fn lines(&self, page: &str, heading: &str, language: &str) -> Result<Vec<String>> {
        let section_blocks = blocks(&format!("docs/operations/{page}"))?;
        let section_blocks =
            section_blocks.iter().filter(|block| block.heading == heading && block.language == language);
        let text =
            section_blocks.map(|block| block.lines.join("\n")).collect::<Vec<_>>().join("\n").replace(" \\\n ", "");
        ensure!(!text.is_empty(), "no code block under {heading:?}");
        let addresses = HOSTS.map(|(name, address)| (address, self.network.address(name).to_string()));
        let mut values: Vec<(&str, &str)> =
            addresses.iter().map(|(example, actual)| (*example, actual.as_str())).collect();
        values.extend([("FILE", "file"), ("10.0.0.0/16", "10.77.0.0/24")]);
        Ok(text.lines().map(|line| fill(line, &values)).collect())
    }

    fn shell(&self, host: &str, command: &str) -> Result<Command> {
        let host_dir = format!("{}/hosts/{}", self.directory.path().display(), self.network.address(host));
        let script = [&[SCP.to_owned()], &self.exports[..], &[fill(command, &[("/var/lib/ashlar", &host_dir)])]]
            .concat()
            .join("\n");
        let mut shell = self.network.command(host, Path::new("sh"));
        shell.args(["-c", &script]).current_dir(self.directory.path()).stdin(Stdio::null());
        let path = format!("{}/bin:{}", self.directory.path().display(), std::env::var("PATH")?);
        shell.env("PATH", path).env_remove("ASHLAR_CONFIG").env_remove("ASHLAR_CLUSTER");
        Ok(shell)
    }

    /// Runs a command on a host and returns its stdout. Fails if the command does.
    fn run_on(&self, host: &str, command: &str) -> Result<String> {
        let output = self.shell(host, command)?.output()?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{command}: {}: {stderr}", output.status);
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Runs a command on the operator's machine and returns its stdout.
    fn run(&mut self, command: &str) -> Result<String> {
        if command.starts_with("export ") {
            self.exports.push(command.to_owned());
            return Ok(String::new());
        }
        self.run_on("client", command)
    }

    /// Starts a node on its host, and waits for its ready line.
    fn serve(&mut self, host: &str, command: &str) -> Result<()> {
        let mut server = self.shell(host, &format!("exec {command}"))?;
        let mut server = server.stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
        let mut line = String::new();
        BufReader::new(server.stdout.take().context("stdout is not piped")?).read_line(&mut line)?;
        self.servers.insert(node_name(command).unwrap_or(host).to_owned(), server);
        ensure!(line.contains(" is ready on "), "{command}: {line:?}");
        Ok(())
    }

    fn stop(&mut self, host: &str) -> Result<()> {
        let mut server = self.servers.remove(host).context("the server is not running")?;
        server.kill()?;
        server.wait()?;
        Ok(())
    }

    /// Repeats a command on the operator's machine until its output contains `expected`.
    async fn until(&self, command: &str, expected: &str) -> Result<()> {
        let is_printed = async || Ok(self.run_on("client", command).is_ok_and(|text| text.contains(expected)));
        until(&format!("{command} prints {expected:?}"), is_printed).await
    }
}

/// Returns the command that the unit of a node runs.
fn start_command(name: &str) -> String {
    let role = if name.starts_with("nn") { "namenode" } else { "datanode" };
    format!("ashlar {role} -c /var/lib/ashlar/node-{name}.toml")
}

/// Returns the name of the node that a command starts.
fn node_name(command: &str) -> Option<&str> {
    command.rsplit_once("node-")?.1.strip_suffix(".toml")
}

impl Drop for DocumentedHosts {
    fn drop(&mut self) {
        for server in self.servers.values_mut() {
            let _ = server.kill();
            let _ = server.wait();
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn first_cluster_guide_works() -> Result<()> {
    if skipped("first_cluster_guide_works", &[no_network_here()]) {
        return Ok(());
    }
    let mut hosts = DocumentedHosts::start()?;
    std::fs::write(hosts.directory.path().join("file"), "beyond the horizon\n".repeat(200_000))?;
    let [init] = &hosts.commands("Create the configuration")?[..] else { bail!("expected one init command") };
    hosts.run(init)?;

    let mut start_commands = Vec::new();
    for (name, _) in HOSTS.iter().filter(|(name, _)| !["nn4", "dn5"].contains(name)) {
        hosts.run(&format!("scp -rp C/{name}/* root@{}:", hosts.network.address(name)))?;
        start_commands.push((*name, start_command(name)));
    }
    for (name, serve) in &start_commands {
        hosts.run_on(name, &hosts.commands("Open the ports")?.join("\n"))?;
        hosts.serve(name, serve)?;
    }
    let steps = hosts.commands("Check the cluster")?;
    let [export, wait, put, cat] = &steps[..] else { bail!("{steps:?}") };
    hosts.run(export)?;
    hosts.run(wait)?;
    hosts.run(put)?;
    let content = std::fs::read_to_string(hosts.directory.path().join("file"))?;
    ensure!(hosts.run(cat)? == content);

    for command in hosts.commands("Let users in")? {
        hosts.run(&command)?;
    }
    hosts.run_on("client", "ASHLAR_CONFIG=alice.toml ashlar fs put file /home/alice")?;

    rotate_cluster_key(&mut hosts, &start_commands).await?;
    ensure!(hosts.run(cat)? == content);

    let steps = hosts.later_commands("Add a datanode")?;
    let [invite, init, balance @ ..] = &steps[..] else { bail!("{steps:?}") };
    let invitation = hosts.run(invite)?;
    let line = invitation.lines().next().context("no invitation in the output")?;
    hosts.run_on("dn5", &format!("echo '{line}' | {}", init.replace(" /disk", " /var/lib/ashlar/disk")))?;
    hosts.serve("dn5", &start_command("dn5"))?;
    hosts.until("ashlar admin report", "dn5").await?;
    for command in balance {
        hosts.run(command)?;
    }

    let [decommission] = &hosts.later_commands("Remove a datanode")?[..] else {
        bail!("expected one decommission command")
    };
    ensure!(hosts.run(decommission)?.contains("is decommissioned, and may be stopped"));
    hosts.stop("dn2")?;

    hosts.stop("nn2")?;
    let steps = hosts.later_commands("Replace a dead namenode")?;
    let [init, copy, add, remove] = &steps[..] else { bail!("{steps:?}") };
    hosts.run(init)?;
    hosts.run(copy)?;
    hosts.serve("nn4", &start_command("nn4"))?;
    hosts.run(add)?;
    hosts.run(remove)?;
    hosts.run_on("nn4", "ashlar admin --config /var/lib/ashlar/client.toml key create --user alice")?;

    for heading in ["Find and repair damage", "View past operations"] {
        for command in hosts.later_commands(heading)? {
            hosts.run(&command)?;
        }
    }
    hosts.run(wait)?;
    ensure!(hosts.run(cat)? == content);
    Ok(())
}

/// Follows `cluster-key.md`. After each restart, a user writes a file.
async fn rotate_cluster_key(hosts: &mut DocumentedHosts, nodes: &[(&str, String)]) -> Result<()> {
    let steps = hosts.lines("cluster-key.md", "Steps", "sh")?;
    let [create, on_namenode, for_operator, on_datanode, for_user, status, retire, retire_own] = &steps[..] else {
        bail!("{steps:?}")
    };
    let public_key = hosts.run(create)?;
    hosts.run("mkdir old; cp -p C/client.toml C/cluster.key old; ashlar fs mkdir /tmp; ashlar fs chmod 1777 /tmp")?;
    let on_each = async |hosts: &mut DocumentedHosts, role: &str, command: &str| {
        for (name, serve) in nodes.iter().filter(|(name, _)| name.starts_with(role)) {
            hosts.run_on(name, &command.replace(&format!("{role}1"), name).replace("PUBLIC", public_key.trim()))?;
            hosts.stop(name)?;
            hosts.serve(name, serve)?;
            hosts.run("ASHLAR_CONFIG=alice.toml ashlar fs put -f file /tmp/file")?;
            hosts.until("ashlar admin status", "healthy").await?;
        }
        anyhow::Ok(())
    };
    on_each(hosts, "nn", on_namenode).await?;
    hosts.run(for_operator)?;
    let status_output = hosts.run(&format!("! {status}"))?;
    let datanode = format!("datanode dn3 on {} is connected with the old key", hosts.network.address("dn3"));
    ensure!(status_output.contains(&datanode) && status_output.contains("(uid 1001)"), "{status_output}");
    on_each(hosts, "dn", on_datanode).await?;
    hosts.run(&for_user.replace("PUBLIC", public_key.trim()))?;
    hosts.until(status, "accepts the old key").await?;
    on_each(hosts, "nn", retire).await?;
    hosts.run(retire_own)?;

    let output = hosts.run("! ashlar fs --config old/client.toml ls / 2>&1")?;
    ensure!(output.contains("its key has been replaced"), "{output}");
    hosts.run(&format!("sed -i 's/^cluster_key.*/cluster_key = \"{}\"/' old/client.toml", public_key.trim()))?;
    let output = hosts.run("! ashlar fs --config old/client.toml ls / 2>&1")?;
    ensure!(output.contains("does not know the key"), "{output}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn host_names_ipv6_and_address_changes_work() -> Result<()> {
    if skipped("host_names_ipv6_and_address_changes_work", &[no_network_here()]) {
        return Ok(());
    }
    let mut hosts = DocumentedHosts::start()?;
    let datanode = hosts.network.address("dn1");
    let names = |namenode: &dyn std::fmt::Display| format!("{namenode} nn1.example.com\n{datanode} dn1.example.com\n");
    hosts.network.set_names(&names(&hosts.network.address("nn1")))?;
    hosts
        .run(&hosts.commands("Host names and IPv6")?[0].replace("fd00::12", &hosts.network.ipv6("dn2").to_string()))?;
    let namenode = "ashlar namenode -c C/nn1/node-nn1.toml";
    hosts.serve("nn1", namenode)?;
    hosts.serve("dn1", "ashlar datanode -c C/dn1/node-dn1.toml")?;
    // This datanode listens on the wildcard address.
    let wildcard =
        format!("--set 'datanode.listen=[::]:9866' --set 'datanode.advertise=[{}]:9866'", hosts.network.ipv6("dn2"));
    hosts.serve("dn2", &format!("ashlar datanode {wildcard} -c C/dn2/node-dn2.toml"))?;
    hosts.run("export ASHLAR_CONFIG=C/client.toml")?;
    hosts.until("ashlar admin report | grep -c alive", "2").await?;
    hosts.run("seq 500000 >file; ashlar fs put file /before")?;

    hosts.stop("nn1")?;
    hosts.network.set_names(&names(&hosts.network.ipv6("nn2")))?;
    hosts.serve("nn2", namenode)?;
    hosts.run("ashlar fs put file /after; for name in before after; do ashlar fs cat /$name | cmp - file; done")?;
    hosts.until("ashlar admin doctor", "nothing is wrong").await
}

#[tokio::test(flavor = "multi_thread")]
async fn local_cluster_gains_keys_and_certificate() -> Result<()> {
    if skipped("local_cluster_gains_keys_and_certificate", &[no_network_here()]) {
        return Ok(());
    }
    let mut hosts = DocumentedHosts::start()?;
    hosts.run_on("nn1", "ashlar init C --ports 8020 --datanodes 2")?;
    let nodes =
        [("namenode", "nn1"), ("namenode", "nn2"), ("namenode", "nn3"), ("datanode", "dn1"), ("datanode", "dn2")];
    let start = |hosts: &mut DocumentedHosts| {
        nodes.iter().try_for_each(|(role, name)| hosts.serve("nn1", &format!("ashlar {role} -c C/node-{name}.toml")))
    };
    start(&mut hosts)?;
    hosts.run("export ASHLAR_CONFIG=C/client.toml")?;
    let has_datanodes = "[ $(ashlar admin report | grep -c alive) = 2 ]";
    until("the datanodes have registered", async || Ok(hosts.run_on("nn1", has_datanodes).is_ok())).await?;
    hosts.run_on("nn1", "seq 500000 >file; ashlar fs put file /before; cp C/client.toml unchanged.toml")?;

    let add_keys = hosts.commands("Begin with a cluster on one machine")?.join("\n");
    hosts.run_on("nn1", &add_keys)?;
    // Simulate a run that was interrupted before it wrote its last file.
    hosts.run_on("nn1", &format!("cp unchanged.toml C/client.toml; {add_keys}"))?;

    let steps = hosts.lines("certificates.md", "A private network", "sh")?;
    let [authority, certificate] = &steps[..] else { bail!("{steps:?}") };
    hosts.run(&format!("cd C; {authority}; {certificate}; {NEAR_EXPIRY}"))?;
    let file = hosts.directory.path().join("C/node-nn1.toml");
    let text = std::fs::read_to_string(&file)?;
    let section = text
        .split("\n\n")
        .find(|section| section.starts_with("[http]"))
        .context("the configuration has no [http] section")?;
    std::fs::write(&file, text.replace(section, &hosts.lines("certificates.md", "Configuration", "toml")?.join("\n")))?;

    nodes.iter().try_for_each(|(_, name)| hosts.stop(name))?;
    start(&mut hosts)?;
    hosts
        .until(&format!("ashlar admin report --json | grep -o {}: | wc -l", hosts.network.address("nn1")), "2")
        .await?;
    hosts.run("ashlar fs put file /after; for name in before after; do ashlar fs cat /$name | cmp - file; done")?;

    let curl = format!("cd C; no_proxy='*' {}", hosts.lines("certificates.md", "Configuration", "sh")?[0]);
    ensure!(hosts.run(&curl)? == "alive\n");
    ensure!(hosts.run(&curl.replace("livez", "metrics"))?.contains("metrics_from"));
    hosts.until("! ashlar admin doctor", "nn1.pem expires at").await?;
    hosts.run(&format!("cd C; {certificate}"))?;
    hosts.until("ashlar admin doctor", "nothing is wrong").await
}
