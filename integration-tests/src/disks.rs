//! Small and frozen file systems under the volumes of datanodes. Both need root.

use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::cluster::TestCluster;

/// Small tmpfs file systems for datanodes, which are unmounted on drop.
#[derive(Debug)]
pub struct SmallDisks {
    directory: tempfile::TempDir,
    mounted: Vec<String>,
}

impl SmallDisks {
    /// Moves the volumes of running datanodes onto file systems of this size, such as `96m`, and starts them again.
    pub async fn mount_for(cluster: &mut TestCluster, names: &[&str], size: &str) -> Result<Self> {
        let mut disks = Self { directory: tempfile::tempdir()?, mounted: Vec::new() };
        for name in names {
            let disk = disks.mount(name, size)?;
            cluster.stop(name).await?;
            let volume = cluster.root().join(name);
            let target = format!("{disk}/volume");
            let copied = Command::new("cp").arg("-a").arg(&volume).arg(&target).status()?;
            ensure!(copied.success(), "cp failed");
            std::fs::remove_dir_all(&volume)?;
            std::os::unix::fs::symlink(&target, &volume)?;
            cluster.spawn(name)?;
        }
        cluster.until_healthy().await?;
        Ok(disks)
    }

    fn mount(&mut self, name: &str, size: &str) -> Result<String> {
        let path = self.directory.path().join(name);
        std::fs::create_dir(&path)?;
        let path = path.to_str().context("path is not UTF-8")?.to_owned();
        let options = format!("size={size}");
        let status = Command::new("mount").args(["-t", "tmpfs", "-o", &options, "ashlar-test", &path]).status()?;
        ensure!(status.success(), "mounting {path} failed");
        self.mounted.push(path.clone());
        Ok(path)
    }
}

impl Drop for SmallDisks {
    fn drop(&mut self) {
        for path in &self.mounted {
            let _ = Command::new("umount").args(["-l", path]).status();
        }
    }
}

/// A file system on which all writes hang, until this is dropped.
#[derive(Debug)]
pub struct FrozenDisk(PathBuf);

impl FrozenDisk {
    /// Freezes the volume of a datanode, which must be on a dedicated disk.
    pub fn freeze(cluster: &TestCluster, datanode: &str) -> Result<Self> {
        let frozen = Self(cluster.root().join(datanode));
        ensure!(frozen.0.metadata()?.dev() != cluster.root().metadata()?.dev(), "{datanode} has no dedicated disk");
        ensure!(Command::new("fsfreeze").arg("--freeze").arg(&frozen.0).status()?.success(), "fsfreeze failed");
        Ok(frozen)
    }
}

impl Drop for FrozenDisk {
    fn drop(&mut self) {
        let _ = Command::new("fsfreeze").arg("--unfreeze").arg(&self.0).status();
    }
}
