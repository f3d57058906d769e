//! A cluster with host names whose name server does not answer.

use anyhow::{Result, ensure};
use integration_tests::{Machine, no_machine_here, skipped};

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
    terminal.run("ashlar fs put /tmp/file /file")?;
    ensure!(terminal.run("ashlar fs cat /file | cmp - /tmp/file")?.is_empty());
    Ok(())
}
