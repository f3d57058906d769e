//! Error messages for user mistakes. Each names the problem and the remedy, and has the exit code that scripts expect.

use std::process::Command;

use anyhow::Result;
use integration_tests::{ClusterOptions, TestCluster, binary};

struct UsageErrorCase {
    arguments: &'static [&'static str],
    code: i32,
    expected: &'static [&'static str],
}

#[tokio::test(flavor = "multi_thread")]
async fn command_errors_name_their_cause() -> Result<()> {
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    cluster.ashlar(&["fs", "mkdir", "-p", "/dir/sub"])?;
    let cases = [
        UsageErrorCase { arguments: &["fs", "cat", "/nope"], code: 1, expected: &["/nope", "no such file"] },
        UsageErrorCase { arguments: &["fs", "cat", "/dir"], code: 1, expected: &["/dir", "is a directory"] },
        UsageErrorCase { arguments: &["fs", "get", "/dir", "/tmp/x"], code: 1, expected: &["/dir", "-r"] },
        UsageErrorCase { arguments: &["fs", "rm", "/dir"], code: 1, expected: &["/dir", "-r"] },
        UsageErrorCase { arguments: &["fs", "mkdir", "/a/b"], code: 1, expected: &["/a", "no such file"] },
        UsageErrorCase { arguments: &["fs", "mkdir", "/dir"], code: 1, expected: &["/dir", "exists"] },
        UsageErrorCase {
            arguments: &["fs", "mv", "/dir", "/dir/sub/x"],
            code: 1,
            expected: &["/dir/sub/x", "inside it"],
        },
        UsageErrorCase { arguments: &["fs", "put", "/no/such/local", "/x"], code: 1, expected: &["/no/such/local"] },
        UsageErrorCase { arguments: &["fs", "frobnicate"], code: 2, expected: &["frobnicate"] },
    ];
    for UsageErrorCase { arguments, code, expected } in cases {
        let output = cluster.ashlar_raw(arguments);
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(code), "{arguments:?} printed {stderr:?}");
        for text in expected {
            assert!(stderr.contains(text), "{arguments:?} printed {stderr:?}, not {text:?}");
        }
    }
    cluster.finish(&[]).await
}

#[test]
fn configuration_errors_name_their_cause() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let run = |config: &str, arguments: &[&str]| -> Result<(Option<i32>, String)> {
        let mut command = Command::new(binary());
        command.env_remove("ASHLAR_CLUSTER").env("ASHLAR_CONFIG", config).args(arguments);
        let output = command.output()?;
        Ok((output.status.code(), String::from_utf8(output.stderr)?))
    };
    let write_config = |name: &str, text: &str| -> Result<String> {
        let path = dir.path().join(name);
        std::fs::write(&path, text)?;
        Ok(path.display().to_string())
    };

    let missing_config = dir.path().join("none.toml").display().to_string();
    let (code, stderr) = run(&missing_config, &["fs", "ls", "/"])?;
    assert!(code != Some(0) && stderr.contains(&missing_config), "{stderr}");

    let malformed_config = write_config("malformed.toml", "namenodes = [")?;
    let (code, stderr) = run(&malformed_config, &["fs", "ls", "/"])?;
    assert!(code != Some(0) && stderr.contains(&malformed_config), "{stderr}");

    let misspelled_config =
        write_config("unknown.toml", "namenodes = [\"127.0.0.1:1\"]\n[client]\nop_timeuot = \"1s\"\n")?;
    let (code, stderr) = run(&misspelled_config, &["fs", "ls", "/"])?;
    assert!(code != Some(0) && stderr.contains("op_timeuot") && stderr.contains("op_timeout"), "{stderr}");

    let unreachable_config =
        write_config("dead.toml", "namenodes = [\"127.0.0.1:1\"]\n[client]\nop_timeout = \"1s\"\n")?;
    let (code, stderr) = run(&unreachable_config, &["fs", "ls", "/"])?;
    assert!(code == Some(1) && stderr.contains("127.0.0.1:1"), "{stderr}");

    let keyless_config = write_config(
        "open.toml",
        "cluster = \"00112233445566778899aabbccddeeff\"\nnamenodes = [\"0.0.0.0:8020\"]\n[namenode]\n",
    )?;
    let (code, stderr) = run(&keyless_config, &["namenode", "-c", &keyless_config])?;
    assert!(code != Some(0) && stderr.contains("ashlar init DIR --add-keys"), "{stderr}");
    Ok(())
}
