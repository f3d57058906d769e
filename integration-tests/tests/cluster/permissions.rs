//! Permissions isolate the users of a cluster in every interface, and errors explain each denial.

use std::process::Output;

use anyhow::{Result, ensure};
use client::{AttrChange, Client, Config, CreateOptions, MkdirOptions, User};
use integration_tests::{ClusterOptions, TestCluster};
use types::{Code, Path};

fn run(cluster: &TestCluster, uid: u32, arguments: &[&str]) -> Output {
    let mut command = cluster.command();
    command.env("ASHLAR_CLIENT__USER__UID", uid.to_string()).env("ASHLAR_CLIENT__USER__GID", "100");
    command.args(arguments).output().expect("failed to run ashlar")
}

fn run_ok(cluster: &TestCluster, uid: u32, arguments: &[&str]) -> Result<String> {
    let output = run(cluster, uid, arguments);
    ensure!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

fn check_refused(cluster: &TestCluster, uid: u32, arguments: &[&str], reason: &str) -> Result<()> {
    let output = run(cluster, uid, arguments);
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.code() == Some(1) && stderr.contains(reason), "{arguments:?} printed {stderr:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn users_are_isolated_with_clear_errors() -> Result<()> {
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let root = 0;
    let alice = 1000;
    let bob = 1001;
    // The root directory belongs to the user who runs the test, who may have the uid of bob.
    run_ok(&cluster, root, &["fs", "chown", "0", "/"])?;
    run_ok(&cluster, root, &["fs", "chmod", "1777", "/"])?;
    let file = cluster.root().join("local");
    std::fs::write(&file, b"contents")?;
    let local_path = file.to_str().expect("path is UTF-8");

    run_ok(&cluster, alice, &["fs", "mkdir", "-p", "/alice/sub"])?;
    run_ok(&cluster, alice, &["fs", "put", local_path, "/alice/sub/f"])?;
    let stat = run_ok(&cluster, bob, &["fs", "stat", "--json", "/alice/sub/f"])?;
    ensure!(stat.contains("\"uid\":1000") && stat.contains("\"gid\":100"), "{stat}");
    ensure!(run_ok(&cluster, bob, &["fs", "cat", "/alice/sub/f"])? == "contents");

    check_refused(
        &cluster,
        bob,
        &["fs", "put", local_path, "/alice/mine"],
        "/alice: permission denied: uid 1001 has no write",
    )?;
    check_refused(&cluster, bob, &["fs", "rm", "-r", "-y", "/alice"], "/alice: operation not permitted")?;
    check_refused(&cluster, bob, &["fs", "chmod", "777", "/alice/sub/f"], "neither its owner nor the superuser")?;
    check_refused(
        &cluster,
        alice,
        &["fs", "chown", "1001", "/alice/sub/f"],
        "only the superuser can change the owner",
    )?;

    run_ok(&cluster, alice, &["fs", "chmod", "-R", "go-rwx", "/alice"])?;
    check_refused(&cluster, bob, &["fs", "cat", "/alice/sub/f"], "/alice: permission denied: uid 1001 has no search")?;
    check_refused(&cluster, bob, &["fs", "ls", "/alice"], "/alice: permission denied: uid 1001 has no read")?;
    run_ok(&cluster, root, &["fs", "chown", "-R", "1001:100", "/alice"])?;
    ensure!(run_ok(&cluster, bob, &["fs", "cat", "/alice/sub/f"])? == "contents");
    check_refused(&cluster, alice, &["fs", "touch", "/alice/new"], "/alice: permission denied")?;
    run_ok(&cluster, bob, &["fs", "touch", "/alice/new", "/alice/sub/f"])?;
    ensure!(run_ok(&cluster, bob, &["fs", "ls", "/alice"])? == "new\nsub/\n");

    run_ok(&cluster, bob, &["fs", "mv", "--exchange", "/alice/new", "/alice/sub"])?;
    ensure!(run_ok(&cluster, bob, &["fs", "cat", "/alice/new/f"])? == "contents");
    check_refused(
        &cluster,
        alice,
        &["fs", "mv", "--exchange", "/alice/new", "/alice/sub"],
        "/alice: permission denied",
    )?;

    run_ok(&cluster, bob, &["fs", "setfattr", "-n", "user.colour", "-v", "red", "/alice/sub"])?;
    ensure!(run_ok(&cluster, bob, &["fs", "getfattr", "-n", "user.colour", "/alice/sub"])? == "red");
    let dump = run_ok(&cluster, bob, &["fs", "getfattr", "-d", "/alice/sub"])?;
    ensure!(dump == "# file: /alice/sub\nuser.colour=\"red\"\n\n", "{dump}");
    check_refused(
        &cluster,
        bob,
        &["fs", "setfattr", "-n", "trusted.x", "/alice/sub"],
        "only the superuser can do this",
    )?;
    run_ok(&cluster, bob, &["fs", "setfattr", "-x", "user.colour", "/alice/sub"])?;
    check_refused(
        &cluster,
        bob,
        &["fs", "getfattr", "-n", "user.colour", "/alice/sub"],
        "has no attribute user.colour",
    )?;

    // The library reports the same denials as error codes.
    let namenodes = vec![namenode_address(&cluster)?];
    let user = User { uid: alice, gid: 100, groups: Vec::new() };
    let client = Client::connect(Config { namenodes, user, ..Config::default() }).await?;
    let path = |text: &str| Path::parse(text.as_bytes());
    let attributes = client.mkdir(&path("/m")?, MkdirOptions::default()).await?;
    ensure!((attributes.uid, attributes.gid) == (alice, 100));
    let error =
        client.create(&path("/alice/x")?, CreateOptions::default()).await.expect_err("the directory belongs to bob");
    ensure!(error.code() == Code::Denied, "{error}");
    let change = AttrChange { uid: Some(bob), ..AttrChange::default() };
    let error = client.set_attr(&path("/m")?, change).await.expect_err("only root may change the owner");
    ensure!(error.code() == Code::NotPermitted, "{error}");
    client.close().await?;
    cluster.finish(&[]).await
}

fn namenode_address(cluster: &TestCluster) -> Result<String> {
    let json: serde_json::Value = serde_json::from_str(&cluster.ashlar(&["admin", "status", "--json"])?)?;
    Ok(json["members"][0]["address"].as_str().expect("the member has an address").to_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn acls_and_supergroup_grant_access() -> Result<()> {
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let root = 0;
    let alice = 4000;
    let bob = 4001;
    run_ok(&cluster, root, &["fs", "chmod", "1777", "/"])?;
    run_ok(&cluster, alice, &["fs", "mkdir", "-m", "700", "/alice"])?;
    run_ok(&cluster, alice, &["fs", "touch", "/alice/f"])?;
    check_refused(&cluster, bob, &["fs", "stat", "/alice/f"], "/alice: permission denied: uid 4001 has no search")?;

    run_ok(&cluster, alice, &["fs", "setfacl", "-m", "u:4001:rX,d:u:4001:rwX,d:o::-", "/alice"])?;
    run_ok(&cluster, bob, &["fs", "cat", "/alice/f"])?;
    let acl = run_ok(&cluster, bob, &["fs", "getfacl", "/alice"])?;
    let (_, entries) = acl.split_once("user::").expect("the ACL has an owner entry");
    let expected = "rwx\nuser:4001:r-x\ngroup::---\nmask::r-x\nother::---\ndefault:user::rwx\ndefault:user:4001:rwx\n\
                  default:group::---\ndefault:mask::rwx\ndefault:other::---\n\n";
    ensure!(entries == expected, "{acl}");
    let listing = run_ok(&cluster, root, &["fs", "ls", "-ld", "/alice", "/"])?;
    ensure!(listing.contains("drwxr-x---+ ") && !listing.contains("drwxrwxrwt+"), "{listing}");
    run_ok(&cluster, alice, &["fs", "mkdir", "/alice/new"])?;
    run_ok(&cluster, bob, &["fs", "touch", "/alice/new/of-bob"])?;
    check_refused(&cluster, bob, &["fs", "setfacl", "-b", "/alice"], "neither its owner nor the superuser")?;
    check_refused(
        &cluster,
        alice,
        &["fs", "setfacl", "-m", "d:u:4001:r", "/alice/f"],
        "only a directory has a default list",
    )?;
    check_refused(&cluster, alice, &["fs", "setfacl", "-x", "m", "/alice"], "names users or groups and has no mask")?;

    run_ok(&cluster, root, &["fs", "cp", "-rp", "/alice", "/copy"])?;
    let to_copy = |text: String| text.replace("/alice", "/copy");
    for path in ["/alice", "/alice/new", "/alice/new/of-bob"] {
        let [original, copy] = [path.to_owned(), to_copy(path.to_owned())]
            .map(|path| run_ok(&cluster, root, &["fs", "getfacl", path.as_str()]));
        let original = to_copy(original?);
        let copy = copy?;
        ensure!(original == copy, "{original}\nis not\n{copy}");
    }
    // Another user's file is left unchanged.
    check_refused(
        &cluster,
        alice,
        &["fs", "setfacl", "-R", "-b", "/alice"],
        "/alice/new/of-bob: operation not permitted",
    )?;
    check_refused(&cluster, bob, &["fs", "cat", "/alice/f"], "/alice: permission denied")?;

    ensure!(run_ok(&cluster, bob, &["admin", "supergroup"])? == "none\n");
    check_refused(&cluster, bob, &["admin", "supergroup", "100"], "only the superuser can do this")?;
    run_ok(&cluster, root, &["admin", "supergroup", "100"])?;
    run_ok(&cluster, bob, &["fs", "rm", "-r", "-y", "/alice"])?;
    run_ok(&cluster, bob, &["admin", "supergroup", "--none"])?;
    check_refused(&cluster, bob, &["fs", "mkdir", "/copy/x"], "/copy: permission denied")?;
    cluster.finish(&[]).await
}
