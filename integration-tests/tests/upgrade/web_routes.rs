//! The HTTP routes of the nodes, with the status, content type and keys of their responses.

use std::net::SocketAddr;

use anyhow::{Context, Result};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use integration_tests::Release;
use integration_tests::http::{HttpTestResponse, get, post};
use serde_json::{Map, Value, json};

use crate::inventory::insert;
use crate::manifest::{Manifest, keys};

const PROBES: [&str; 3] = ["/healthz", "/livez", "/metrics"];
const GATEWAY: [&str; 2] = ["/-/health", "/-/metrics"];

/// The routes of a namenode, in addition to its probes.
const SITE: [&str; 19] = [
    "/",
    "/api/v1/audit",
    "/api/v1/datanodes",
    "/api/v1/files",
    "/api/v1/files/blocks/plain",
    "/api/v1/jobs",
    "/api/v1/namenodes",
    "/api/v1/status",
    "/assets/mark.svg",
    "/assets/page.js",
    "/assets/style.css",
    "/audit",
    "/datanodes",
    "/download/blocks/plain",
    "/files",
    "/files/",
    "/jobs",
    "/namenodes",
    "/sign-in",
];

const WEBHDFS_OF_0_3: [&str; 11] = [
    "/?op=GETALLSTORAGEPOLICY",
    "/?op=GETHOMEDIRECTORY",
    "/absent?op=GETFILESTATUS",
    "/blocks/plain?op=GETFILECHECKSUM",
    "/blocks/plain?op=GETFILESTATUS",
    "/blocks/plain?op=OPEN",
    "/bounded?op=GETCONTENTSUMMARY",
    "/classes/fast?op=GETSTORAGEPOLICY",
    "/snap/attributes?op=GETACLSTATUS",
    "/snap/attributes?op=GETXATTRS",
    "/snap?op=LISTSTATUS",
];
const WEBHDFS_OF_0_4: [&str; 12] = [
    "/?op=GETSERVERDEFAULTS",
    "/?op=GETSNAPSHOTTABLEDIRECTORYLIST",
    "/?op=GETSTATUS",
    "/feed/inner/renamed?op=GETXATTRS",
    "/feed/private?op=GETACLSTATUS",
    "/s3/outgoing?op=GETCONTENTSUMMARY",
    "/s3/outgoing?op=GETQUOTAUSAGE",
    "/secret/blocks?op=GETFILEBLOCKLOCATIONS",
    "/secret/blocks?op=OPEN",
    "/secret?op=GETSNAPSHOTLIST",
    "/secret?op=GETTRASHROOT",
    "/secret?op=LISTSTATUS",
];

/// The routes of forms, which reject an empty body.
const FORMS: [&str; 4] = ["/jobs", "/make-directory", "/upload", "/sign-out"];

/// The HTTP address of each role.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Servers {
    pub(crate) namenode: SocketAddr,
    pub(crate) datanode: SocketAddr,
    pub(crate) gateway: SocketAddr,
}

/// Requests each route, signed in with this access key.
pub(crate) async fn routes(servers: Servers, access_key: &str, secret_key: &str) -> Result<Manifest> {
    let Servers { namenode, datanode, gateway } = servers;
    let form = [("content-type", "application/x-www-form-urlencoded")];
    let body = format!("access_key={access_key}&secret_key={secret_key}&next=/files/");
    let sign_in = post(namenode, "/sign-in", &form, body.as_bytes()).await?;
    let cookie = sign_in.header("set-cookie").with_context(|| format!("signing in: {sign_in:?}"))?;
    let cookie = cookie.split(';').next().unwrap_or_default().to_owned();
    let basic_auth = format!("Basic {}", BASE64_STANDARD.encode(format!("{access_key}:{secret_key}")));

    let mut manifest = Manifest::new();
    for (role, server, paths) in [("datanode", datanode, &PROBES[..]), ("gateway", gateway, &GATEWAY)] {
        for path in paths {
            record_route(&mut manifest, &format!("{role} GET {path}"), &get(server, path, &[]).await?)?;
        }
    }
    for path in PROBES.into_iter().chain(SITE) {
        // Programs send their key with each request, browsers have a cookie.
        let credentials = if path.starts_with("/api/") {
            ("authorization", basic_auth.as_str())
        } else {
            ("cookie", cookie.as_str())
        };
        record_route(&mut manifest, &format!("namenode GET {path}"), &get(namenode, path, &[credentials]).await?)?;
    }
    for path in FORMS {
        let response = post(namenode, path, &[form[0], ("cookie", &cookie)], b"").await?;
        record_route(&mut manifest, &format!("namenode POST {path}"), &response)?;
    }
    Ok(manifest)
}

/// Requests the routes of an HDFS gateway.
pub(crate) async fn hdfs_routes(gateway: SocketAddr, release: Release) -> Result<Manifest> {
    let mut manifest = Manifest::new();
    for path in GATEWAY {
        record_route(&mut manifest, &format!("hdfs GET {path}"), &get(gateway, path, &[]).await?)?;
    }
    let operations: &[_] = if release == Release::V0_3 { &WEBHDFS_OF_0_3 } else { &WEBHDFS_OF_0_4 };
    for operation in operations {
        let path = format!("/webhdfs/v1{operation}");
        let response = get(gateway, &format!("{path}&user.name=root"), &[]).await?;
        record_route(&mut manifest, &format!("hdfs GET {path}"), &response)?;
    }
    Ok(manifest)
}

fn record_route(manifest: &mut Manifest, route: &str, response: &HttpTestResponse) -> Result<()> {
    let content_type = response.header("content-type").unwrap_or_default();
    let mut entry =
        Map::from_iter([("status".to_owned(), response.status.into()), ("type".to_owned(), content_type.into())]);
    if content_type.starts_with("application/json") {
        entry.insert("keys".to_owned(), keys(&serde_json::from_slice(&response.body)?));
    } else if content_type.starts_with("application/openmetrics-text") {
        entry.insert("keys".to_owned(), metric_names(&response.text()));
    }
    insert(manifest, "route", &route.into(), entry);
    Ok(())
}

/// Returns the names of the metrics without labels. Labeled ones appear only after their first event.
fn metric_names(text: &str) -> Value {
    let names = text.lines().filter_map(|line| line.split_once(' ').map(|(name, _)| name));
    let names = names.filter(|name| !name.contains(['{', '#']));
    Value::Object(names.map(|name| (name.to_owned(), json!({}))).collect())
}
