//! The rights of a session on the pages for users, keys, buckets and usage.

use anyhow::{Context as _, Result, ensure};
use integration_tests::http::HttpTestResponse;
use integration_tests::{ClusterOptions, TestCluster};
use serde_json::{Value, json};

use crate::web::{Browser, key, text};

async fn start() -> Result<TestCluster> {
    let options = ClusterOptions { namenodes: 1, datanodes: 1, superuser: true, ..ClusterOptions::default() };
    let cluster = TestCluster::start(options).await?;
    cluster.shell("ashlar admin user add ann --uid 1000 && ashlar admin user add bob --uid 1001")?;
    Ok(cluster)
}

async fn sign_in(cluster: &TestCluster, options: &str) -> Result<(Browser, Value)> {
    let key = serde_json::from_str(&cluster.shell(&format!("ashlar admin key create --json {options}"))?)?;
    Ok((Browser::sign_in(cluster.web_address("nn1")?, &key).await?, key))
}

async fn submit(browser: &Browser, path: &str, fields: &str) -> Result<HttpTestResponse> {
    browser.submit(path, &format!("form_token={}&{fields}", browser.token().await?)).await
}

/// Returns the text of the element with an id.
fn element(page: &str, id: &str) -> Result<String> {
    let (_, rest) = page.split_once(&format!("id=\"{id}\">")).with_context(|| format!("no {id} in {page}"))?;
    Ok(rest.split('<').next().unwrap_or_default().to_owned())
}

fn stored_key(cluster: &TestCluster, id: &str) -> Result<Value> {
    let keys: Vec<Value> = serde_json::from_str(&cluster.ashlar(&["admin", "key", "ls", "--json"])?)?;
    Ok(keys.into_iter().find(|key| key["access_key"] == id).unwrap_or_default())
}

#[tokio::test(flavor = "multi_thread")]
async fn new_key_has_the_owner_and_the_expiry_of_the_key_that_signed_in() -> Result<()> {
    let cluster = start().await?;
    let (ann, first) = sign_in(&cluster, "--user ann --expires 1h").await?;
    let limit = stored_key(&cluster, text(&first, "access_key")?)?["expires"].clone();
    ensure!(!limit.is_null());
    for (lifetime, is_capped) in [("", true), ("90d", true), ("10m", false)] {
        let response = submit(&ann, "/keys", &format!("action=create&lifetime={lifetime}")).await?;
        ensure!(response.header("cache-control") == Some("no-store"), "{response:?}");
        let (id, secret) = (element(&response.text(), "access-key")?, element(&response.text(), "secret-key")?);
        let stored = stored_key(&cluster, &id)?;
        ensure!(stored["uid"] == 1000 && !stored["expires"].is_null(), "{stored}");
        ensure!((stored["expires"] == limit) == is_capped, "{stored}");
        let list = ann.get("/keys").await?.text();
        ensure!(list.contains(&id) && !list.contains(&secret), "the secret is shown once");
        Browser::sign_in(cluster.web_address("nn1")?, &json!({"access_key": id, "secret_key": secret})).await?;
    }
    for rubbish in ["lifetime=soon", "lifetime=0s", "lifetime=99999999999999999999d", "policy=%7B%7D", "policy=%00"] {
        let response = submit(&ann, "/keys", &format!("action=create&{rubbish}")).await?;
        ensure!(response.status == 400, "{rubbish}: {}", response.status);
    }
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn user_sees_and_changes_nothing_of_others() -> Result<()> {
    let cluster = start().await?;
    let (root, _) = sign_in(&cluster, "--user 0").await?;
    let (ann, _) = sign_in(&cluster, "--user ann").await?;
    let bobs_key = text(&key(&cluster, "bob")?, "access_key")?.to_owned();
    ensure!(submit(&root, "/buckets", "name=of-bob&owner=bob").await?.status == 303);
    ensure!(submit(&root, "/buckets", "name=of-ann&owner=ann").await?.status == 303);

    for path in ["/users", "/users/bob", "/groups", "/buckets/of-bob"] {
        ensure!(ann.get(path).await?.status == 403 && root.get(path).await?.status == 200, "{path}");
    }
    for (path, foreign) in [("/keys", bobs_key.as_str()), ("/buckets", "of-bob"), ("/usage", "of-bob")] {
        ensure!(!ann.get(path).await?.text().contains(foreign), "{path}");
        ensure!(root.get(path).await?.text().contains(foreign), "{path}");
    }
    let revocation = format!("action=revoke&id={bobs_key}");
    let forms = [
        ("/keys", "action=create&user=bob"),
        ("/keys", &revocation),
        ("/groups", "action=add&name=team"),
        ("/users", "name=eve"),
        ("/users/ann", "action=rights&groups=team"),
        ("/users/eve", "action=disable"),
        ("/buckets", "name=gift&owner=bob"),
        ("/buckets/of-ann", "action=quota&space=1TiB"),
        ("/buckets/of-bob", "action=enable"),
        ("/buckets/gift", "action=remove"),
    ];
    for (path, fields) in forms {
        let refused = submit(&ann, path, fields).await?.status;
        ensure!(refused == 403 || refused == 404 && fields == revocation, "{path} {fields}: {refused}");
        let forged = root.submit(path, &format!("form_token={}&{fields}", ann.token().await?)).await?.status;
        ensure!(forged == 403, "{path} {fields} with the token of another session: {forged}");
        let accepted = submit(&root, path, fields).await?;
        ensure!(accepted.status < 400, "{path} {fields}: {}", accepted.text());
    }
    ensure!(stored_key(&cluster, &bobs_key)?.is_null());
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn restricted_key_cannot_create_a_stronger_one() -> Result<()> {
    let cluster = start().await?;
    let policy = cluster.root().join("policy.json");
    let statement = json!({"Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::logs/*"});
    std::fs::write(&policy, json!({"Version": "2012-10-17", "Statement": [statement]}).to_string())?;
    let refused = sign_in(&cluster, &format!("--user ann --policy {}", policy.display())).await.map(drop);
    ensure!(refused.as_ref().is_err_and(|error| error.to_string().contains("status: 40")), "{refused:?}");

    // A restriction that is added during a session ends it.
    let (ann, _) = sign_in(&cluster, "--user ann").await?;
    let form = format!("form_token={}&action=create", ann.token().await?);
    let (root, _) = sign_in(&cluster, "--user 0").await?;
    ensure!(submit(&root, "/users/ann", "action=rights&s3_only=true").await?.status == 303);
    let response = ann.submit("/keys", &form).await?;
    ensure!(response.status != 200 && !response.text().contains("secret-key"), "{response:?}");
    cluster.finish(&[]).await
}
