//! The storage policies of HDFS, through WebHDFS.

use std::net::SocketAddr;

use anyhow::{Result, ensure};
use integration_tests::{TestCluster, host_address, http};
use serde_json::{Value, json};

use crate::storage_classes::{classes, options, put, run};

struct WebHdfs(SocketAddr);

impl WebHdfs {
    /// Sends an operation as the superuser, and returns the status and the document.
    async fn call(&self, path: &str, operation: &str) -> Result<(u16, Value)> {
        let target = format!("/webhdfs/v1{path}?op={operation}&user.name=root");
        let response = match operation {
            "UNSETSTORAGEPOLICY" => http::post(self.0, &target, &[], b"").await?,
            _ if operation.starts_with('S') => http::put(self.0, &target, &[], b"").await?,
            _ => http::get(self.0, &target, &[]).await?,
        };
        Ok((response.status, serde_json::from_slice(&response.body).unwrap_or_default()))
    }

    async fn call_ok(&self, path: &str, operation: &str) -> Result<Value> {
        let (status, document) = self.call(path, operation).await?;
        ensure!(status == 200, "{operation} {path}: {status} {document}");
        Ok(document)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn storage_policies_are_classes_and_reach_inheriting_files() -> Result<()> {
    let web = WebHdfs(format!("{}:9820", host_address(131)).parse()?);
    let mut cluster = TestCluster::start(options().set("hdfs", format!("hdfs.listen={}", web.0))).await?;
    cluster.spawn("hdfs")?;
    run(&cluster, "fs mkdir -p /d/below /d/own")?;
    ["/d/f", "/d/below/f", "/d/own/f", "/d/named --class STANDARD_IA", "/moved"]
        .iter()
        .try_for_each(|to| put(&cluster, to))?;
    let (status, refusal) = web.call("/d", "SETSTORAGEPOLICY&storagepolicy=COLD").await?;
    ensure!(status == 400 && refusal.to_string().contains("name COLD; use one of HOT, STANDARD_IA"), "{refusal}");

    run(&cluster, "admin class set COLD archive")?;
    run(&cluster, "admin class set ALL_SSD ssd")?;
    let all = web.call_ok("/", "GETALLSTORAGEPOLICY").await?;
    let cold = &all["BlockStoragePolicies"]["BlockStoragePolicy"][2];
    ensure!(cold["name"] == "COLD" && cold["id"] == 2 && cold["storageTypes"] == json!(["ARCHIVE"]), "{all}");
    let files = "/d/f /d/below/f /d/own/f /d/named";
    for (path, operation, expected) in [
        ("/d/own", "SETSTORAGEPOLICY&storagepolicy=HOT", "- - STANDARD STANDARD_IA"),
        ("/d", "SETSTORAGEPOLICY&storagepolicy=ALL_SSD", "ALL_SSD ALL_SSD STANDARD STANDARD_IA"),
        ("/d", "SETSTORAGEPOLICY&storagepolicy=cold", "COLD COLD STANDARD STANDARD_IA"),
        ("/d/own", "UNSETSTORAGEPOLICY", "COLD COLD COLD STANDARD_IA"),
        ("/d/named", "UNSETSTORAGEPOLICY", "COLD COLD COLD COLD"),
        ("/d/f", "SETSTORAGEPOLICY&storagepolicy=ALL_SSD", "ALL_SSD COLD COLD COLD"),
    ] {
        web.call_ok(path, operation).await?;
        ensure!(classes(&cluster, files)? == expected, "{operation} {path}: {}", classes(&cluster, files)?);
    }
    for (path, name) in [("/", "HOT"), ("/d/below", "COLD"), ("/d/f", "ALL_SSD")] {
        ensure!(web.call_ok(path, "GETSTORAGEPOLICY").await?["BlockStoragePolicy"]["name"] == name, "{path}");
    }
    ensure!(web.call_ok("/d/f", "GETFILESTATUS").await?["FileStatus"]["storagePolicy"] == 12);
    ensure!(web.call_ok("/d/below", "LISTSTATUS").await?["FileStatuses"]["FileStatus"][0]["storagePolicy"] == 2);

    run(&cluster, "fs mv /moved /d/below/moved")?;
    web.call_ok("/", "SATISFYSTORAGEPOLICY").await?;
    ensure!(classes(&cluster, "/d/below/moved /d/f")? == "COLD ALL_SSD");
    ensure!(web.call("/none", "SATISFYSTORAGEPOLICY").await?.0 == 404);
    cluster.finish(&[]).await
}
