//! Resolution of users from a directory service, and of names defined both in the cluster and on the host.

use anyhow::{Result, ensure};
use integration_tests::{Machine, no_machine_here, skipped};
use serde_json::{Value, json};

/// Adds a source to the name service. Like LDAP, it is in neither `/etc/passwd` nor `/etc/group`.
const DIRECTORY_SERVICE: &str = r"mount -t tmpfs directory /var/lib/extrausers &&
    echo carol:x:5001:5001::/:/bin/sh >/var/lib/extrausers/passwd &&
    printf 'carol:x:5001:\nanalysts:x:5002:carol\n' >/var/lib/extrausers/group &&
    printf 'passwd: files extrausers\ngroup: files extrausers\n' >/etc/nsswitch.conf";

#[test]
fn commands_resolve_directory_and_cluster_users() -> Result<()> {
    if skipped("commands_resolve_directory_and_cluster_users", &[no_machine_here()]) {
        return Ok(());
    }
    let machine = Machine::start()?;
    let mut server = machine.terminal()?;
    let mut terminal = machine.terminal()?;
    terminal.run(DIRECTORY_SERVICE)?;
    server.start("ashlar quickstart --dir /tmp/cluster --s3 127.0.0.1:9000", "ashlar is ready")?;
    terminal.run("export ASHLAR_CONFIG=/tmp/cluster/client.toml")?;
    terminal.run("ashlar admin user add dave --uid 6001 && ashlar admin user add bob --uid 6002")?;
    terminal.run("ashlar fs mkdir /data")?;

    // The machine has a bob, too, with uid 1001.
    for (name, uid) in [("carol", 5001), ("dave", 6001), ("bob", 1001)] {
        terminal.run(&format!("ashlar fs chown {name}:analysts /data && ashlar fs trash ls --user {name}"))?;
        let stat: Value = serde_json::from_str(&terminal.run("ashlar fs stat --json /data")?)?;
        ensure!(stat[0]["uid"] == uid && stat[0]["gid"] == 5002, "{name}: {stat}");
    }
    let acl = terminal.run("ashlar fs setfacl -m u:carol:r,u:dave:w,g:analysts:x /data && ashlar fs getfacl /data")?;
    for entry in ["user:carol:r--", "user:6001:-w-", "group:analysts:--x"] {
        ensure!(acl.contains(entry), "{acl}");
    }
    for (name, uid, groups) in [("carol", 5001, json!([5002])), ("bob", 6002, json!([]))] {
        terminal.run(&format!("ashlar admin key create --user {name}"))?;
        let keys: Vec<Value> = serde_json::from_str(&terminal.run("ashlar admin key ls --json")?)?;
        ensure!(keys.iter().any(|key| key["uid"] == uid && key["groups"] == groups), "{name}: {keys:?}");
    }
    for command in ["fs chown eve /data", "fs setfacl -m u:eve:r /data", "admin key create --user eve"] {
        let (code, output) = terminal.try_run(&format!("ashlar {command}"))?;
        ensure!(code == 2 && output.contains("unknown user \"eve\""), "{command}: {code}: {output}");
    }
    server.interrupt()
}
