//! Names that users choose cannot control the terminal of an operator.

use anyhow::{Result, ensure};
use integration_tests::{ClusterOptions, TestCluster, until};

/// Sets the title of a terminal, begins a control sequence, and reverses the line.
const NAME: &str = "/home/d\x1b]0;title\x07\u{9b}\u{202e}";
const UNSAFE: [char; 4] = ['\x1b', '\x07', '\u{9b}', '\u{202e}'];

#[tokio::test(flavor = "multi_thread")]
async fn names_are_escaped_on_terminals_and_in_logs() -> Result<()> {
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    cluster.ashlar(&["fs", "mkdir", "-p", NAME])?;
    for command in ["ls /home", "ls --json /home", "du /home", "quota '/home/*'", "stat '/home/*'", "cat '/home/*'"] {
        let output = cluster.shell(&format!("script -qc \"ashlar fs {command}\" /dev/null </dev/null"))?;
        ensure!(output.contains("title") && !output.contains(UNSAFE), "fs {command} prints {output:?}");
    }
    ensure!(
        cluster.ashlar(&["fs", "ls", "/home"])?.contains(&NAME["/home/".len()..]),
        "piped output must not be escaped"
    );
    let json = cluster.ashlar(&["fs", "ls", "--json", "/home"])?;
    ensure!(!json.contains(UNSAFE) && serde_json::from_str::<serde_json::Value>(&json)?[0]["path"] == NAME, "{json:?}");

    let audit = || std::fs::read_to_string(cluster.root().join("nn1/audit.log"));
    until("the audit log has the name", async || Ok(audit()?.contains("title"))).await?;
    ensure!(!audit()?.contains(UNSAFE));
    cluster.finish(&[]).await
}
