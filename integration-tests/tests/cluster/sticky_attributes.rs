//! The extended attributes of a directory that everyone may write.

use anyhow::{Result, ensure};
use client::{Client, Code, Config, Path, User, XattrMode};
use integration_tests::{ClusterOptions, TestCluster};

#[tokio::test(flavor = "multi_thread")]
async fn only_the_owner_changes_attributes_of_a_sticky_directory() -> Result<()> {
    let options = ClusterOptions { namenodes: 1, datanodes: 1, superuser: true, ..ClusterOptions::default() };
    let cluster = TestCluster::start(options).await?;
    cluster.shell("ashlar fs mkdir /shared && ashlar fs chown 1000 /shared && ashlar fs chmod 1777 /shared")?;
    let connect = async |uid| {
        let user = User { uid, gid: uid, groups: Vec::new() };
        anyhow::Ok(Client::connect(Config { user, ..cluster.client_config()? }).await?)
    };
    let (owner, other, path) = (connect(1000).await?, connect(1001).await?, Path::parse(b"/shared")?);
    owner.set_xattr(&path, b"user.label", b"own", XattrMode::Any).await?;
    let is_refused = |error: client::Error| error.code() == Code::NotPermitted;
    ensure!(other.set_xattr(&path, b"user.label", b"other", XattrMode::Any).await.is_err_and(is_refused));
    ensure!(other.remove_xattr(&path, b"user.label").await.is_err_and(is_refused));

    cluster.shell("ashlar fs chmod 0777 /shared")?;
    other.remove_xattr(&path, b"user.label").await?;
    cluster.finish(&[]).await
}
