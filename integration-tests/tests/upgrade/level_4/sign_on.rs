//! Groups, trusted subjects, sign-outs, a stored login, temporary credentials and delegation tokens.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use integration_tests::http::post;
use integration_tests::{DEADLINE, ReservedPort, TestCluster, binary};
use serde_json::{Map, Value};

use crate::archive::Archive;
use crate::hdfs;
use crate::inventory::{ClusterObserver, insert, json_lines, select};
use crate::manifest::Manifest;
use crate::object_gateway::{S3Client, parse_xml};
use crate::peers::ArchivePeers;
use crate::server::ServerProcess;

/// Each provider and subject that the cluster trusts or has trusted.
const SUBJECTS: [(&str, &str); 7] = [
    ("corp", "id-of-alice"),
    ("corp", "id-of-disabled"),
    ("corp", "id-of-dora"),
    ("corp", "id-of-signed-out"),
    ("pods", "system:serviceaccount:home:alice"),
    ("pods", "system:serviceaccount:jobs:etl"),
    ("pods", "system:serviceaccount:jobs:former"),
];
/// A time in Unix seconds before all sign-outs in the archive.
const BEFORE_SIGN_OUTS: i64 = 1_700_000_000;

pub(super) fn groups(observer: &ClusterObserver<'_>) -> Result<Manifest> {
    let mut manifest = Manifest::new();
    for account in json_lines(&observer.run(&["admin", "user", "export"])?)? {
        if account["kind"] == "group" {
            insert(&mut manifest, "group", &account["name"], select(&account, &["gid", "source", "provider"]));
        }
    }
    Ok(manifest)
}

/// Returns the user as which each subject signs in, after a new and after an old authentication.
pub(super) fn sign_ins(observer: &ClusterObserver<'_>, peers: &ArchivePeers) -> Result<Manifest> {
    let root = observer.cluster.root();
    let config = root.join("workload.toml");
    fs::write(&config, fs::read_to_string(root.join("people.toml"))? + "credentials.token_file = 'workload.token'\n")?;
    let mut manifest = Manifest::new();
    for (provider, subject) in SUBJECTS {
        let mut entry = Map::new();
        for (age, auth_time) in [("new", None), ("old", Some(BEFORE_SIGN_OUTS))] {
            fs::write(root.join("workload.token"), peers.token(provider, subject, auth_time)?)?;
            let output = observer.command().env("ASHLAR_CONFIG", &config).args(["whoami", "--json"]).output()?;
            let user = if output.status.success() {
                select(&serde_json::from_slice(&output.stdout)?, &["name", "uid", "gid", "groups"]).into()
            } else {
                "refused".into()
            };
            entry.insert(age.to_owned(), user);
        }
        insert(&mut manifest, "sign-in", &subject.into(), entry);
    }
    Ok(manifest)
}

/// Lists the buckets with temporary credentials, and returns the document of the response.
async fn list_buckets(gateway: SocketAddr, [access_key, secret_key, token]: [&str; 3]) -> Result<Value> {
    let client = S3Client { gateway, access_key: access_key.to_owned(), secret_key: secret_key.to_owned() };
    parse_xml(&client.send_with("GET", "/", &[], &[("x-amz-security-token", token)], b"").await?.text())
}

/// Returns the error for each of the saved credentials. A gateway reports their expiry only if it can decode them.
pub(super) async fn expired_credentials(observer: &ClusterObserver<'_>, s3: &S3Client) -> Result<Manifest> {
    let mut manifest = Manifest::new();
    let text = fs::read_to_string(observer.cluster.root().join("expired-credentials"))?;
    for (number, line) in text.lines().enumerate() {
        let credentials = line.split_whitespace().collect::<Vec<_>>()[..].try_into()?;
        let error = list_buckets(s3.gateway, credentials).await?;
        insert(&mut manifest, "temporary credentials", &number.into(), select(&error, &["Code"]));
    }
    Ok(manifest)
}

/// Uses the expired login of alice, which must be renewed with its refresh token.
pub(crate) fn renew_login(observer: &ClusterObserver<'_>) -> Result<()> {
    let root = observer.cluster.root();
    let mut command = observer.command();
    command.env("ASHLAR_CONFIG", root.join("people.toml")).env("XDG_STATE_HOME", root.join("home"));
    let output = command.args(["whoami", "--json"]).output()?;
    ensure!(output.status.success(), "renewing the stored login: {output:?}");
    let user: Value = serde_json::from_slice(&output.stdout)?;
    ensure!(user["name"] == "alice" && user["login"]["subject"] == "id-of-alice", "{user}");
    Ok(())
}

/// An S3 and an HDFS gateway of one program. They listen on 127.0.0.1, the name in the archive's certificate.
struct GatewayPair {
    _servers: [ServerProcess; 2],
    s3: ReservedPort,
    hdfs: ReservedPort,
}

impl GatewayPair {
    async fn start(observer: &ClusterObserver<'_>) -> Result<Self> {
        let (s3, hdfs) = (ReservedPort::new()?, ReservedPort::new()?);
        let listen = format!("s3.listen={}", s3.address);
        let servers = [
            ServerProcess::start(observer, &["s3", "-c", "node-s3.toml", "--set", &listen]).await?,
            hdfs::start_gateway(observer, hdfs.address).await?,
        ];
        Ok(Self { _servers: servers, s3, hdfs })
    }

    fn webhdfs(&self, cluster: &TestCluster, method: &str, operation: &str, bearer: Option<&str>) -> Result<Value> {
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--show-error", "--fail-with-body", "--noproxy", "*", "--request", method]);
        curl.args(["--max-time", &DEADLINE.as_secs().to_string(), "--cacert"]).arg(cluster.root().join("tls.crt"));
        curl.args(bearer.into_iter().flat_map(|token| ["--oauth2-bearer", token]));
        let output = curl.arg(format!("https://{}/webhdfs/v1/?op={operation}", self.hdfs.address)).output()?;
        ensure!(output.status.success(), "{operation}: {output:?}");
        Ok(serde_json::from_slice(&output.stdout)?)
    }

    /// Exchanges an ID token for temporary credentials and a delegation token, and uses both at the other gateways.
    async fn hand_over(&self, other: &Self, cluster: &TestCluster, identity: &str) -> Result<()> {
        let form = format!(
            "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&WebIdentityToken={identity}\
             &RoleSessionName=upgrade&RoleArn=arn:aws:iam::000000000000:role/upgrade"
        );
        let headers = [("content-type", "application/x-www-form-urlencoded")];
        let reply = parse_xml(&post(self.s3.address, "/", &headers, form.as_bytes()).await?.text())?;
        let field = |name| reply["AssumeRoleWithWebIdentityResult"]["Credentials"][name].as_str();
        let [Some(key), Some(secret), Some(token)] = ["AccessKeyId", "SecretAccessKey", "SessionToken"].map(field)
        else {
            bail!("no credentials: {reply}");
        };
        let listing = list_buckets(other.s3.address, [key, secret, token]).await?;
        ensure!(listing["Owner"]["ID"] == "1000000", "{listing}");

        let reply = self.webhdfs(cluster, "GET", "GETDELEGATIONTOKEN", Some(identity))?;
        let token = reply["Token"]["urlString"].as_str().with_context(|| format!("no token: {reply}"))?;
        other.webhdfs(cluster, "PUT", &format!("RENEWDELEGATIONTOKEN&token={token}"), Some(identity))?;
        let home = other.webhdfs(cluster, "GET", &format!("GETHOMEDIRECTORY&delegation={token}"), None)?;
        ensure!(home["Path"] == "/user/dora", "{home}");
        Ok(())
    }
}

/// Checks that gateways of this version and of a release accept each other's credentials, which expire too soon to
/// be archived.
pub(super) async fn exchange_credentials(archive: &Archive, cluster: &TestCluster, released: &Path) -> Result<()> {
    let old = GatewayPair::start(&ClusterObserver::new(cluster, released)).await?;
    let new = GatewayPair::start(&ClusterObserver::new(cluster, binary())).await?;
    let identity = archive.peers()?.token("corp", "id-of-dora", None)?;
    old.hand_over(&new, cluster, &identity).await.context("from the release to this version")?;
    new.hand_over(&old, cluster, &identity).await.context("from this version to the release")
}
