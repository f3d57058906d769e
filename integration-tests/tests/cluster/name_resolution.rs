//! Clusters with host names and an unresponsive or stale name server.

use anyhow::{Result, ensure};
use integration_tests::{Machine, no_machine_here, skipped, until};

/// Each lookup waits for the name server longer than any connection attempt lasts, and then finds the name in `/etc/hosts`.
const SLOW_LOOKUPS: [&str; 4] = [
    "ip address add 10.9.0.1/32 dev lo",
    "rm -f /etc/hosts /etc/resolv.conf; echo '10.9.0.1 nn1.example.test' >/etc/hosts",
    "printf 'nameserver 127.0.0.2\\nsearch .\\noptions timeout:3 attempts:1\\n' >/etc/resolv.conf",
    "sed -i 's/^hosts:.*/hosts: dns files/' /etc/nsswitch.conf",
];
const SILENT_SERVER: &str = "python3 -c \"import signal, socket; server = socket.socket(type=socket.SOCK_DGRAM); \
                             server.bind(('127.0.0.2', 53)); print('bound', flush=True); signal.pause()\"";

#[test]
fn cluster_works_while_every_lookup_is_slow() -> Result<()> {
    if skipped("cluster_works_while_every_lookup_is_slow", &[no_machine_here()]) {
        return Ok(());
    }
    let machine = Machine::start()?;
    let mut terminal = machine.terminal()?;
    for command in SLOW_LOOKUPS {
        terminal.run(command)?;
    }
    terminal.run("ashlar init /tmp/c --namenode-at nn1.example.test --datanode-at 10.9.0.1")?;
    let mut servers = Vec::new();
    for (command, ready) in [
        (SILENT_SERVER, "bound"),
        ("ashlar namenode -c /tmp/c/nn1/node-nn1.toml", "ashlar namenode"),
        ("ashlar datanode -c /tmp/c/dn1/node-dn1.toml", "ashlar datanode"),
    ] {
        let mut server = machine.terminal()?;
        server.start(command, ready)?;
        servers.push(server);
    }
    terminal.run("export ASHLAR_CONFIG=/tmp/c/client.toml; head -c 100000 /dev/urandom >/tmp/file")?;
    terminal.run("ashlar admin wait --timeout 1min")?;
    terminal.run("ashlar fs put /tmp/file /file")?;
    let notices = terminal.run("ashlar fs cat /file | cmp - /tmp/file")?;
    ensure!(!notices.contains("there is no leader yet"), "{notices}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn datanode_follows_a_name_that_was_outdated_at_its_start() -> Result<()> {
    if skipped("datanode_follows_a_name_that_was_outdated_at_its_start", &[no_machine_here()]) {
        return Ok(());
    }
    let machine = Machine::start()?;
    let mut terminal = machine.terminal()?;
    terminal.run("for host in 1 2 3; do ip address add 10.9.0.$host/32 dev lo; done")?;
    terminal.run("rm -f /etc/hosts; echo '10.9.0.2 dn1.example.test' >/etc/hosts")?;
    terminal.run("ashlar init /tmp/c --namenode-at 10.9.0.1 --datanode-at dn1.example.test")?;
    let mut namenode = machine.terminal()?;
    let mut datanode = machine.terminal()?;
    namenode.start("ashlar namenode -c /tmp/c/nn1/node-nn1.toml", "ashlar namenode")?;
    let addresses = "--set datanode.listen=0.0.0.0:9866 --set datanode.advertise=dn1.example.test:9866";
    datanode.start(&format!("ashlar datanode -c /tmp/c/dn1/node-dn1.toml {addresses}"), "ashlar datanode")?;
    terminal.run("export ASHLAR_CONFIG=/tmp/c/client.toml; head -c 100000 /dev/urandom >/tmp/file")?;
    terminal.run("ashlar fs put /tmp/file /file")?;

    terminal.run("ip address delete 10.9.0.2/32 dev lo; echo '10.9.0.3 dn1.example.test' >/etc/hosts")?;
    until("the datanode advertises the new address", async || {
        Ok(terminal.run("ashlar admin report")?.contains("10.9.0.3:9866"))
    })
    .await?;
    ensure!(terminal.run("ashlar fs cat /file | cmp - /tmp/file")?.is_empty());
    Ok(())
}

#[test]
fn node_binds_every_local_address_of_its_name() -> Result<()> {
    if skipped("node_binds_every_local_address_of_its_name", &[no_machine_here()]) {
        return Ok(());
    }
    let machine = Machine::start()?;
    let mut terminal = machine.terminal()?;
    let mut namenode = machine.terminal()?;
    terminal.run("ip address add 10.9.0.1/32 dev lo; ip address add fd00::1/128 dev lo nodad")?;
    terminal.run("rm -f /etc/hosts; printf '%s nn1.example.test\\n' fd00::1 10.9.0.1 10.9.0.7 >/etc/hosts")?;
    terminal.run("ashlar init /tmp/c --namenode-at nn1.example.test --datanode-at 10.9.0.1")?;
    namenode.start("ashlar namenode -c /tmp/c/nn1/node-nn1.toml", "ashlar namenode")?;
    for address in ["10.9.0.1:8020", "[fd00::1]:8020"] {
        terminal.run(&format!("ashlar fs --config /tmp/c/client.toml --cluster '{address}' ls /"))?;
    }
    Ok(())
}
