//! Storage classes and lifecycle transitions, as an S3 client sees them.

use std::net::SocketAddr;

use anyhow::{Context, Result, bail, ensure};
use integration_tests::http::{self, HttpTestResponse};
use integration_tests::{TestCluster, host_address, until};
use s3s_sigv4::{AmzDate, Payload, calculate_signature, create_canonical_request, create_string_to_sign};
use serde_json::Value;

use crate::storage_classes::{LENGTH, classes, options, run};

const CLASS: &str = "x-amz-storage-class";

pub(crate) struct S3Session {
    gateway: SocketAddr,
    key: Value,
}

impl S3Session {
    /// Starts a cluster with the class `WARM`, and a gateway with the bucket `lake`.
    async fn start(host: usize) -> Result<(TestCluster, Self)> {
        let gateway = format!("{}:9000", host_address(host));
        let options = options().with("ASHLAR_NAMENODE__TTL_INTERVAL", "1s").set("s3", format!("s3.listen={gateway}"));
        let mut cluster = TestCluster::start(options).await?;
        run(&cluster, "admin class set WARM hdd")?;
        let session = Self::for_user(&cluster, gateway.parse()?, 0)?;
        cluster.spawn("s3")?;
        session.send_ok("PUT /lake", &[], b"").await?;
        Ok((cluster, session))
    }

    /// Creates an access key for a user.
    pub(crate) fn for_user(cluster: &TestCluster, gateway: SocketAddr, uid: u32) -> Result<Self> {
        let secrets = cluster.root().join("secrets.key");
        let create = format!("admin key create --user {uid} --json --secrets-key {}", secrets.display());
        Ok(Self { gateway, key: serde_json::from_str(&run(cluster, &create)?)? })
    }

    /// Sends a signed request such as `GET /lake?uploads=`, which needs no escapes.
    pub(crate) async fn send(
        &self,
        request: &str,
        extra_headers: &[(&str, &str)],
        body: &[u8],
    ) -> Result<HttpTestResponse> {
        let (method, target) = request.split_once(' ').context("a method")?;
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let query: Vec<_> = query.split('&').filter_map(|pair| pair.split_once('=')).collect();
        let host = self.gateway.to_string();
        let date = jiff::Timestamp::now().strftime("%Y%m%dT%H%M%SZ").to_string();
        let Ok(parsed) = AmzDate::parse(&date) else { bail!("{date} is not a date") };
        let mut headers = vec![("host", &*host), ("x-amz-content-sha256", "UNSIGNED-PAYLOAD"), ("x-amz-date", &date)];
        headers.extend(extra_headers);
        headers.sort_unstable();
        let canonical = create_canonical_request(method, path, &query, &headers, Payload::Unsigned);
        let text = create_string_to_sign(&canonical, &parsed, "us-east-1", "s3");
        let [id, secret] = ["access_key", "secret_key"].map(|field| self.key[field].as_str().unwrap_or_default());
        let authorization = format!(
            "AWS4-HMAC-SHA256 Credential={id}/{}/us-east-1/s3/aws4_request, SignedHeaders={}, Signature={}",
            &date[..8],
            headers.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(";"),
            calculate_signature(&text, secret, &parsed, "us-east-1", "s3"),
        );
        headers.retain(|(name, _)| *name != "host");
        headers.push(("authorization", &authorization));
        http::send(self.gateway, method, target, &headers, body).await
    }

    async fn send_ok(&self, request: &str, headers: &[(&str, &str)], body: &[u8]) -> Result<HttpTestResponse> {
        let response = self.send(request, headers, body).await?;
        ensure!(response.status == 200, "{request}: {} {}", response.status, response.text());
        Ok(response)
    }

    /// Returns the storage classes in a document, separated by spaces.
    async fn listed_classes(&self, request: &str) -> Result<String> {
        Ok(elements(&self.send_ok(request, &[], b"").await?.text(), "StorageClass").join(" "))
    }
}

pub(crate) fn elements<'a>(document: &'a str, name: &str) -> Vec<&'a str> {
    document.split(&format!("<{name}>")).skip(1).filter_map(|rest| rest.split('<').next()).collect()
}

fn lifecycle(actions: &str) -> Vec<u8> {
    format!("<LifecycleConfiguration><Rule><Filter/><Status>Enabled</Status>{actions}</Rule></LifecycleConfiguration>")
        .into_bytes()
}

#[tokio::test(flavor = "multi_thread")]
async fn objects_and_copies_report_their_class() -> Result<()> {
    let (cluster, s3) = S3Session::start(132).await?;
    s3.send_ok("PUT /lake/a", &[(CLASS, "WARM")], &[7; LENGTH]).await?;
    s3.send_ok("PUT /lake/b", &[(CLASS, "STANDARD_IA")], b"inline").await?;
    s3.send_ok("PUT /lake/c", &[("x-amz-copy-source", "/lake/a")], b"").await?;
    s3.send_ok("PUT /lake/d", &[(CLASS, "STANDARD")], b"inline").await?;
    for listing in ["GET /lake", "GET /lake?list-type=2", "GET /lake?versions="] {
        ensure!(s3.listed_classes(listing).await? == "WARM STANDARD_IA STANDARD STANDARD", "{listing}");
    }
    for (request, class) in
        [("HEAD /lake/a", Some("WARM")), ("GET /lake/b", Some("STANDARD_IA")), ("GET /lake/c", None)]
    {
        ensure!(s3.send_ok(request, &[], b"").await?.header(CLASS) == class, "{request}");
    }
    let attributes = s3.send_ok("GET /lake/a?attributes=", &[("x-amz-object-attributes", "StorageClass")], b"").await?;
    ensure!(elements(&attributes.text(), "StorageClass") == ["WARM"]);

    s3.send_ok("PUT /lake/a", &[("x-amz-copy-source", "/lake/a"), (CLASS, "STANDARD_IA")], b"").await?;
    ensure!(classes(&cluster, "/s3/lake/a")? == "STANDARD_IA");
    ensure!(s3.send_ok("GET /lake/a", &[], b"").await?.body == [7; LENGTH]);
    run(&cluster, "admin policy set class WARM")?;
    let expected = "STANDARD_IA STANDARD_IA WARM STANDARD";
    until("the new default applies to the object without a class", async || {
        Ok(s3.listed_classes("GET /lake").await? == expected)
    })
    .await?;

    for (request, class) in [("PUT /lake/x", "GLACIER"), ("PUT /lake/x/", "a b"), ("POST /lake/x?uploads=", "NONE")] {
        let refusal = s3.send(request, &[(CLASS, class)], b"").await?.text();
        ensure!(elements(&refusal, "Code") == ["InvalidStorageClass"], "{request}: {refusal}");
    }
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn upload_passes_its_class_to_the_object() -> Result<()> {
    let (cluster, s3) = S3Session::start(133).await?;
    let created = s3.send_ok("POST /lake/k?uploads=", &[(CLASS, "WARM")], b"").await?.text();
    let upload = format!("/lake/k?uploadId={}", elements(&created, "UploadId").concat());
    let part = s3.send_ok(&format!("PUT {upload}&partNumber=1"), &[], &[7; LENGTH]).await?;
    ensure!(
        s3.listed_classes("GET /lake?uploads=").await? == "WARM"
            && s3.listed_classes(&format!("GET {upload}")).await? == "WARM"
    );
    let etag = part.header("etag").context("an etag")?;
    let parts = format!(
        "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part></CompleteMultipartUpload>"
    );
    s3.send_ok(&format!("POST {upload}"), &[], parts.as_bytes()).await?;
    ensure!(s3.listed_classes("GET /lake").await? == "WARM");
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn lifecycle_transitions_current_and_noncurrent_versions() -> Result<()> {
    let (cluster, s3) = S3Session::start(134).await?;
    let versioning = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    s3.send_ok("PUT /lake?versioning=", &[], versioning).await?;
    for _ in 0..3 {
        s3.send_ok("PUT /lake/k", &[], &[7; LENGTH]).await?;
    }
    for (transition, code) in [
        ("<Days>1</Days><StorageClass>GLACIER</StorageClass>", "InvalidStorageClass"),
        ("<Days>-1</Days><StorageClass>WARM</StorageClass>", "InvalidArgument"),
        ("<StorageClass>WARM</StorageClass>", "MalformedXML"),
        ("<Days>1</Days>", "MalformedXML"),
    ] {
        let rules = lifecycle(&format!("<Transition>{transition}</Transition>"));
        let refusal = s3.send("PUT /lake?lifecycle=", &[], &rules).await?.text();
        ensure!(elements(&refusal, "Code") == [code], "{transition}: {refusal}");
    }
    let rules = lifecycle(
        "<Transition><Days>0</Days><StorageClass>STANDARD_IA</StorageClass></Transition>\
         <Transition><Days>30</Days><StorageClass>WARM</StorageClass></Transition>\
         <NoncurrentVersionTransition><NoncurrentDays>0</NoncurrentDays><StorageClass>WARM</StorageClass>\
         <NewerNoncurrentVersions>1</NewerNoncurrentVersions></NoncurrentVersionTransition>",
    );
    s3.send_ok("PUT /lake?lifecycle=", &[], &rules).await?;
    ensure!(s3.listed_classes("GET /lake?lifecycle=").await? == "WARM STANDARD_IA WARM");
    let expected = "STANDARD_IA STANDARD WARM";
    until("the due transitions are applied", async || Ok(s3.listed_classes("GET /lake?versions=").await? == expected))
        .await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn handwritten_rule_is_read_as_written_or_refused() -> Result<()> {
    let (cluster, s3) = S3Session::start(137).await?;
    let rule = |filter: &str, days: &str| {
        let rule = format!(
            "<ID>a</ID><Status>Enabled</Status><Filter>{filter}</Filter><Expiration><Days>{days}</Days></Expiration>"
        );
        format!("<LifecycleConfiguration><Rule>{rule}</Rule></LifecycleConfiguration>").into_bytes()
    };
    s3.send_ok("PUT /rules", &[], b"").await?;
    s3.send_ok("PUT /rules?lifecycle=", &[], &rule("<Prefix><![CDATA[a&b/]]></Prefix>", "1095")).await?;
    for (document, element) in [(rule("tmp/", "1"), "Filter"), (rule("", "1,095"), "Days")] {
        let refusal = s3.send("PUT /rules?lifecycle=", &[], &document).await?.text();
        ensure!(refusal.contains("MalformedXML") && refusal.contains(element), "{refusal}");
    }
    let stored = s3.send_ok("GET /rules?lifecycle=", &[], b"").await?.text();
    ensure!(elements(&stored, "Prefix") == ["a&amp;b/"] && elements(&stored, "Days") == ["1095"], "{stored}");
    cluster.finish(&[]).await
}
