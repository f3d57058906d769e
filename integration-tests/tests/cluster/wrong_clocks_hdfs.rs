//! Hadoop's delegation tokens, while the time of the cluster is ahead and after it is set back.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration_tests::{ClusterOptions, ReservedPort, ShiftedClock, TestCluster, TestProvider, until};
use serde_json::Value;

use crate::operator::until_finding;
use crate::wrong_clocks::{TEN_YEARS, lead_of_new_file, restart_with};

const MAKE_CERTIFICATE: &str = "umask 077; openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1 \
                                -subj /CN=gateway -addext subjectAltName=IP:127.0.0.1";

/// A person who uses WebHDFS with a bearer token.
struct WebHdfsUser {
    /// The start of a command line, up to the name of the operation.
    curl: String,
    bearer: String,
}

impl WebHdfsUser {
    fn call(&self, cluster: &TestCluster, operation: &str, options: &str) -> Result<String> {
        cluster.shell(&format!("{}'{operation}' {options}", self.curl))
    }

    fn new_token(&self, cluster: &TestCluster) -> Result<String> {
        let reply = self.call(cluster, "GETDELEGATIONTOKEN", &format!("--oauth2-bearer {}", self.bearer))?;
        let reply: Value = serde_json::from_str(&reply)?;
        Ok(reply["Token"]["urlString"].as_str().with_context(|| format!("no token: {reply}"))?.to_owned())
    }

    fn cancel(&self, cluster: &TestCluster, token: &str) -> Result<()> {
        let options = format!("--fail --request PUT --oauth2-bearer {}", self.bearer);
        self.call(cluster, &format!("CANCELDELEGATIONTOKEN&token={token}"), &options).map(drop)
    }

    /// Checks that the reply to a request with a token contains `expected`.
    fn check(&self, cluster: &TestCluster, token: &str, expected: &str) -> Result<()> {
        let reply = self.call(cluster, &format!("GETHOMEDIRECTORY&delegation={token}"), "")?;
        ensure!(reply.contains(expected), "expected `{expected}`, but got {reply}");
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cancelled_token_stays_invalid_when_the_time_passes_its_expiry_and_returns() -> Result<()> {
    let (provider, port, secrets) = (TestProvider::new()?, ReservedPort::new()?, tempfile::tempdir()?);
    let pem = secrets.path().join("tls.pem").display().to_string();
    let namenode_sections = provider.section();
    let options = ClusterOptions {
        namenodes: 1,
        datanodes: 1,
        init: vec!["--keys"],
        namenode_sections,
        ..ClusterOptions::default()
    };
    let settings = [
        format!("hdfs.listen={}", port.address),
        "hdfs.sign_on=true".to_owned(),
        format!("hdfs.tls.certificate={pem}"),
        format!("hdfs.tls.key={pem}"),
    ];
    let mut cluster = TestCluster::start(settings.into_iter().fold(options, |all, one| all.set("hdfs", one))).await?;
    cluster.shell(&format!("{MAKE_CERTIFICATE} -keyout {pem} -out {pem}"))?;
    cluster.spawn("hdfs")?;
    let curl =
        format!("curl --silent --show-error --noproxy '*' --cacert {pem} 'https://{}/webhdfs/v1/?op='", port.address);
    let ann = WebHdfsUser { curl, bearer: provider.new_token("ann").await? };
    let cancelled = ann.new_token(&cluster)?;
    ann.cancel(&cluster, &cancelled)?;
    ann.check(&cluster, &cancelled, "was cancelled")?;

    let clock = ShiftedClock::build(&cluster.root())?;
    for name in ["nn1", "dn1"] {
        restart_with(&mut cluster, name, &clock).await?;
    }
    clock.set_ahead(TEN_YEARS)?;
    until("the state is ahead", async || Ok(!lead_of_new_file(&cluster).await?.is_zero())).await?;
    ann.check(&cluster, &cancelled, "InvalidToken")?;
    clock.set_ahead(Duration::ZERO)?;
    until_finding(&cluster, "time-ahead").await?;
    cluster.shell("ashlar admin rewind-time --yes")?;
    ann.check(&cluster, &cancelled, "InvalidToken")?;

    let later = ann.new_token(&cluster)?;
    ann.check(&cluster, &later, "/user/ann")?;
    ann.cancel(&cluster, &later)?;
    ann.check(&cluster, &later, "was cancelled")?;
    cluster.finish(&[]).await
}
