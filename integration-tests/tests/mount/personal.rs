//! A mount with the client file of a user whose uid in the cluster differs from the local one.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};

use anyhow::{Result, ensure};
use integration_tests::{ClusterOptions, TestCluster, TestMount};

#[tokio::test(flavor = "multi_thread")]
async fn mount_acts_as_owner_of_client_key() -> Result<()> {
    if crate::skipped("mount_acts_as_owner_of_client_key") {
        return Ok(());
    }
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    for (directory, owner) in [("/home", "4242:4243"), ("/others", "5000:5000")] {
        cluster.ashlar(&["fs", "mkdir", directory])?;
        cluster.ashlar(&["fs", "chown", owner, directory])?;
    }
    let config_file = cluster.root().join("ann.toml");
    let base_config = fs::read_to_string(cluster.root().join("client.toml"))?;
    fs::write(&config_file, format!("{base_config}\n[client.user]\nuid = 4242\ngid = 4243\n"))?;
    let mount = TestMount::start(&cluster, &["--config", config_file.to_str().expect("path is UTF-8")])?;

    let process = fs::metadata("/proc/self")?;
    let home = mount.path().join("home");
    let owner = |path: &std::path::Path| fs::metadata(path).map(|metadata| (metadata.uid(), metadata.gid()));
    ensure!(owner(&home)? == (process.uid(), process.gid()), "{:?}", owner(&home)?);
    ensure!(owner(&mount.path().join("others"))? == (5000, 5000));

    let new_file = home.join("letter");
    fs::write(&new_file, "dear cluster")?;
    fs::set_permissions(&new_file, fs::Permissions::from_mode(0o600))?;
    // Changing the owner to the local user is a no-op.
    chown(&new_file, Some(process.uid()), Some(process.gid()))?;
    fs::create_dir(home.join("drawer"))?;
    ensure!(
        owner(&new_file)? == (process.uid(), process.gid())
            && owner(&home.join("drawer"))? == (process.uid(), process.gid())
    );
    ensure!(fs::read_to_string(&new_file)? == "dear cluster");
    ensure!(
        fs::write(mount.path().join("others/letter"), "").is_err(),
        "the permissions of the cluster user must apply"
    );
    mount.finish().await?;

    let stat = cluster.ashlar(&["fs", "stat", "--json", "/home/letter"])?;
    let stat: serde_json::Value = serde_json::from_str(&stat)?;
    ensure!(stat[0]["uid"] == 4242 && stat[0]["gid"] == 4243, "{stat}");
    cluster.finish(&[]).await
}
