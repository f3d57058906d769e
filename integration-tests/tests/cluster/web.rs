//! The HTTP endpoints and the web page.

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use integration_tests::http::{HttpTestResponse, get, post};
use integration_tests::{ClusterOptions, TestCluster, manual, until};
use serde_json::Value;

fn status(cluster: &TestCluster) -> Result<Value> {
    Ok(serde_json::from_slice(&cluster.ashlar_raw(&["admin", "status", "--json"]).stdout)?)
}

fn has_line(text: &str, line: &str) -> bool {
    text.lines().any(|actual| actual == line)
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_serve_metrics_and_consistent_health() -> Result<()> {
    let mut cluster = TestCluster::start(ClusterOptions::default().fast_repair()).await?;
    cluster.ashlar(&["fs", "mkdir", "/d"])?;
    let content = cluster.root().join("content");
    std::fs::write(&content, vec![7; 1 << 20])?;
    cluster.ashlar(&["fs", "put", content.to_str().context("path is not UTF-8")?, "/f"])?;
    ensure!(cluster.ashlar_raw(&["fs", "cat", "/f"]).stdout == vec![7; 1 << 20]);
    let mut local_opens = 0;
    for name in cluster.names() {
        let web = cluster.web_address(&name)?;
        ensure!(get(web, "/livez", &[]).await?.text() == "alive\n", "{name}");
        let metrics = get(web, "/metrics", &[]).await?.text();
        ensure!(metrics.ends_with("# EOF\n"), "{name}: {metrics}");
        local_opens += u64::from(has_line(&metrics, "ashlar_datanode_local_opens_total{result=\"ok\"} 1"));
    }
    ensure!(local_opens == 1, "expected exactly one local open: {local_opens}");
    let leader = cluster.web_address(&cluster.leader().await?)?;
    let metrics = get(leader, "/metrics", &[]).await?.text();
    for line in [
        "ashlar_namenode_operations_total{operation=\"Mkdir\",result=\"ok\"} 1",
        "ashlar_namenode_leads 1",
        "ashlar_cluster_health{verdict=\"healthy\"} 1",
        "ashlar_namenode_datanodes{state=\"alive\"} 3",
    ] {
        ensure!(has_line(&metrics, line), "{line} in {metrics}");
    }

    cluster.kill("dn2")?;
    for name in ["nn1", "nn2", "nn3"] {
        let web = cluster.web_address(name)?;
        until(&format!("{name} agrees with the command line"), async || {
            let actual = get(web, "/healthz", &[]).await?;
            let expected = status(&cluster)?;
            let actual: Value = serde_json::from_slice(&actual.body)?;
            let is_dead = expected["reasons"]
                .as_array()
                .is_some_and(|reasons| reasons.iter().any(|reason| reason.to_string().contains("(dn2) is dead")));
            Ok(is_dead && actual["health"] == "degraded" && actual["reasons"] == expected["reasons"])
        })
        .await?;
    }
    cluster.finish(&[]).await
}

pub(crate) struct Browser {
    web: SocketAddr,
    cookie: String,
}

impl Browser {
    pub(crate) async fn sign_in(web: SocketAddr, key: &Value) -> Result<Self> {
        let response = submit(web, text(key, "access_key")?, text(key, "secret_key")?).await?;
        ensure!(response.status == 303, "{response:?}");
        let cookie = response.header("set-cookie").context("the response sets no cookie")?;
        Ok(Self { web, cookie: cookie.split(';').next().context("the cookie is empty")?.to_owned() })
    }

    pub(crate) async fn get(&self, path: &str) -> Result<HttpTestResponse> {
        get(self.web, path, &[("cookie", &self.cookie)]).await
    }

    pub(crate) async fn submit(&self, path: &str, form: &str) -> Result<HttpTestResponse> {
        let headers = [("cookie", self.cookie.as_str()), ("content-type", "application/x-www-form-urlencoded")];
        post(self.web, path, &headers, form.as_bytes()).await
    }

    pub(crate) async fn token(&self) -> Result<String> {
        let page = self.get("/").await?.text();
        let (_, rest) = page.split_once("name=\"form_token\" value=\"").context("the page has no form token")?;
        Ok(rest.split('"').next().context("the form token has no value")?.to_owned())
    }

    async fn upload(&self, token: &str, directory: &str, name: &[u8], content: &[u8]) -> Result<HttpTestResponse> {
        let field = |name: &str, value: &str| {
            format!("--xyz\r\ncontent-disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n")
        };
        let mut body = (field("form_token", token) + &field("directory", directory)).into_bytes();
        body.extend_from_slice(b"--xyz\r\ncontent-disposition: form-data; name=\"file\"; filename=\"");
        body.extend_from_slice(name);
        body.extend_from_slice(b"\"\r\ncontent-type: application/octet-stream\r\n\r\n");
        body.extend_from_slice(content);
        body.extend_from_slice(b"\r\n--xyz--\r\n");
        let kind = "multipart/form-data; boundary=xyz";
        post(self.web, "/upload", &[("cookie", &self.cookie), ("content-type", kind)], &body).await
    }
}

pub(crate) fn text<'a>(value: &'a Value, key: &str) -> Result<&'a str> {
    value[key].as_str().with_context(|| format!("{key} in {value}"))
}

async fn submit(web: SocketAddr, id: &str, secret: &str) -> Result<HttpTestResponse> {
    // These are the only characters of a key or secret that need escaping.
    let encode = |text: &str| text.replace('+', "%2B").replace('/', "%2F");
    let form = format!("access_key={}&secret_key={}&next=/files/", encode(id), encode(secret));
    post(web, "/sign-in", &[("content-type", "application/x-www-form-urlencoded")], form.as_bytes()).await
}

pub(crate) fn key(cluster: &TestCluster, user: &str) -> Result<Value> {
    let secrets = cluster.root().join("secrets.key");
    let secrets = secrets.to_str().context("path is not UTF-8")?;
    let arguments = ["admin", "key", "create", "--user", user, "--secrets-key", secrets, "--json"];
    Ok(serde_json::from_str(&cluster.ashlar(&arguments)?)?)
}

#[tokio::test(flavor = "multi_thread")]
async fn web_page_acts_with_permissions_of_signed_in_user() -> Result<()> {
    let cluster = TestCluster::start(ClusterOptions { superuser: true, ..ClusterOptions::default() }).await?;
    let root = key(&cluster, "0")?;
    let ann = key(&cluster, "1000")?;
    // Every namenode serves the page.
    let web = cluster.web_address("nn3")?;
    let response = submit(web, text(&root, "access_key")?, "wrong").await?;
    ensure!(response.status == 401 && response.header("set-cookie").is_none(), "{response:?}");
    let browser = Browser::sign_in(web, &root).await?;
    let overview = browser.get("/").await?.text();
    ensure!(overview.contains("healthy") && overview.contains("3<small> alive"), "{overview}");
    ensure!(browser.get("/datanodes").await?.text().contains("dn3"));
    ensure!(browser.get("/namenodes").await?.text().contains(">leader<"));

    // Upload a file that is too large to be inline. The markup in its name must be escaped, and its content must
    // round-trip.
    let token = browser.token().await?;
    let content: Vec<u8> = (0..200_000_u32).flat_map(u32::to_le_bytes).collect();
    let name = "<script>alert(1)<\u{2215}script>'&.bin";
    let response = browser.upload(&token, "", name.as_bytes(), &content).await?;
    ensure!(response.status == 303, "{response:?}");
    let listing = browser.get("/files/").await?.text();
    ensure!(!listing.contains("<script>alert") && listing.contains("&#60;script&#62;alert(1)"), "{listing}");
    let href = listing
        .split('"')
        .find(|part| part.starts_with("/files/%3Cscript"))
        .context("the listing has no link to the file")?
        .to_owned();
    let page = browser.get(&href).await?.text();
    ensure!(page.contains("3 replicas") && page.contains("blk_"), "the block map: {page}");
    let file = browser.get(&href.replace("/files/", "/download/")).await?;
    ensure!(
        file.body == content && file.header("content-disposition").is_some_and(|value| value.starts_with("attachment"))
    );
    let response = browser.upload("00", "", b"forged", b"x").await?;
    ensure!(response.status == 403 && !browser.get("/files/").await?.text().contains("forged"));

    // A rejected upload reports its reason, and the runbook's commands resolve it.
    cluster.ashlar(&["fs", "mkdir", "/team"])?;
    cluster.ashlar(&["fs", "quota", "--space", "1KiB", "/team"])?;
    let response = browser.upload(&token, "team", b"large", &content).await?;
    ensure!(response.status >= 400 && response.text().contains("/team: quota exceeded"), "{response:?}");
    for command in manual::commands("runbook.md", "Full quota", &[("SIZE", "1GiB"), ("PATH", "/team")])? {
        cluster.shell(&command)?;
    }
    let response = browser.upload(&token, "team", b"large", &content).await?;
    ensure!(
        response.status == 303 && cluster.ashlar_raw(&["fs", "cat", "/team/large"]).stdout == content,
        "{response:?}"
    );

    // The JSON API agrees with the command line.
    let user = format!(
        "AWS_ACCESS_KEY_ID={}; AWS_SECRET_ACCESS_KEY={}",
        text(&root, "access_key")?,
        text(&root, "secret_key")?
    );
    let [command] = &manual::commands("web.md", "JSON", &[("127.0.0.1:8030", &web.to_string())])?[..] else {
        anyhow::bail!("expected one command");
    };
    // The API may be a few seconds stale.
    until("the JSON agrees with the command line", async || {
        let actual = cluster.shell(&format!("{user}; {command}"))?;
        let actual: Value = serde_json::from_str(&actual)?;
        let expected: Value = status(&cluster)?;
        Ok(["health", "leader", "files", "blocks", "cluster"].iter().all(|key| actual[key] == expected[key]))
    })
    .await?;
    ensure!(get(web, "/api/v1/status", &[]).await?.status == 401);

    // Another user's upload is denied, and the audit log records the attempt.
    let ann_browser = Browser::sign_in(web, &ann).await?;
    let token = ann_browser.token().await?;
    let response = ann_browser.upload(&token, "", b"hers", b"x").await?;
    ensure!(response.status == 403, "{response:?}");
    ensure!(ann_browser.get("/audit").await?.status == 403);
    until("the audit page shows the denied upload", async || {
        let page = browser.get("/audit").await?.text();
        Ok(page.contains("/hers") && page.contains("permission denied") && page.contains("uid 1000"))
    })
    .await?;
    let log_path = cluster.root().join(cluster.leader().await?).join("audit.log");
    // The page shows an entry before it is written to the file.
    until("the audit log has the denied upload", async || Ok(std::fs::read_to_string(&log_path)?.contains("/hers")))
        .await?;
    let log = std::fs::read_to_string(&log_path)?;
    let entries = log.lines().map(serde_json::from_str::<Value>).filter_map(Result::ok);
    let entries: Vec<Value> = entries.filter(|line| line["path"] == "/hers").collect();
    ensure!(
        entries.iter().all(|line| line["result"] == "Denied" && line["uid"] == 1000) && !entries.is_empty(),
        "{log}"
    );

    // Repeated wrong secrets throttle all sign-ins with that key.
    let mut last_status = 0;
    for _ in 0..12 {
        last_status = submit(web, text(&ann, "access_key")?, "guess").await?.status;
    }
    ensure!(last_status == 429, "{last_status}");
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn web_session_ends_when_key_or_user_is_revoked() -> Result<()> {
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, superuser: true, ..ClusterOptions::default() })
            .await?;
    cluster.ashlar(&["admin", "user", "add", "alice", "--uid", "1001"])?;
    for revoke in ["ashlar admin key rm ID", "ashlar admin user disable alice"] {
        let key: Value = serde_json::from_str(&cluster.shell("ashlar admin key create --user alice --json")?)?;
        let browser = Browser::sign_in(cluster.web_address("nn1")?, &key).await?;
        ensure!(browser.get("/api/v1/files").await?.status == 200);
        cluster.shell(&revoke.replace("ID", text(&key, "access_key")?))?;
        ensure!(browser.get("/api/v1/files").await?.status == 401, "after {revoke}");
    }
    cluster.finish(&[]).await
}
