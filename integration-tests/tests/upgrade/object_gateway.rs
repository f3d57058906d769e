//! Buckets, objects and uploads, as an S3 client sees them.

use std::net::SocketAddr;

use anyhow::{Context, Result, bail, ensure};
use integration_tests::http::{self, HttpTestResponse};
use quick_xml::Reader;
use quick_xml::escape::resolve_predefined_entity;
use quick_xml::events::Event;
use s3s_sigv4::{AmzDate, Payload, calculate_signature, create_canonical_request, create_string_to_sign};
use serde_json::{Map, Value, json};

use crate::inventory::{ClusterObserver, hash, insert};
use crate::manifest::Manifest;

/// The subresources of a bucket that are compared.
const SETTINGS: [&str; 9] = [
    "acl",
    "cors",
    "location",
    "ownershipControls",
    "policy",
    "policyStatus",
    "publicAccessBlock",
    "tagging",
    "versioning",
];

/// The response headers of an object that are compared.
const HEADERS: [&str; 14] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-length",
    "content-type",
    "etag",
    "expires",
    "last-modified",
    "x-amz-expiration",
    "x-amz-mp-parts-count",
    "x-amz-storage-class",
    "x-amz-tagging-count",
    "x-amz-version-id",
];
const HEADER_PREFIXES: [&str; 4] =
    ["x-amz-checksum-", "x-amz-meta-", "x-amz-object-lock-", "x-amz-server-side-encryption"];

/// The SSE-C key of the archived objects whose names begin with `customer`.
const CUSTOMER_KEY: [(&str, &str); 3] = [
    ("x-amz-server-side-encryption-customer-algorithm", "AES256"),
    ("x-amz-server-side-encryption-customer-key", "Z29sZGVuIGN1c3RvbWVyIGtleSBvZiAzMiBieXRlcy4="),
    ("x-amz-server-side-encryption-customer-key-md5", "ktknsEFeYzah4oKDNy4brg=="),
];

/// A client of a gateway.
#[derive(Debug)]
pub(crate) struct S3Client {
    pub(crate) gateway: SocketAddr,
    pub(crate) access_key: String,
    pub(crate) secret_key: String,
}

impl S3Client {
    /// Returns all buckets, objects and uploads. Uploads are listed with the command line.
    pub(crate) async fn objects(&self, observer: &ClusterObserver<'_>) -> Result<Manifest> {
        let mut manifest = Manifest::new();
        for bucket in self.buckets().await? {
            let bucket = bucket.as_str();
            let mut settings = Map::new();
            for setting in SETTINGS {
                settings
                    .insert(setting.to_owned(), self.get_subresource(&format!("/{bucket}"), &[(setting, "")]).await?);
            }
            insert(&mut manifest, "bucket", &bucket.into(), settings);
            for upload in as_list(&observer.json(&["object", "multipart", "ls", bucket])?) {
                let key = upload["key"].as_str().context("an upload has no key")?;
                let id = upload["id"].as_str().context("an upload has no id")?;
                let name = format!("{bucket}/{key}");
                let mut upload = upload.as_object().context("expected an object")?.clone();
                upload.insert("parts".to_owned(), observer.json(&["object", "multipart", "parts", &name, id])?);
                insert(&mut manifest, "upload", &name.into(), upload);
            }
            let objects = parse_xml(&self.get(&format!("/{bucket}"), &[("list-type", "2")]).await?.text())?;
            for object in as_list(&objects["Contents"]) {
                let path = format!("/{bucket}/{}", object["Key"].as_str().context("an object has no key")?);
                let object = self.object(&path, &[]).await?;
                insert(&mut manifest, "object", &path.into(), object);
            }
        }
        Ok(manifest)
    }

    /// Returns the versions and delete markers of all buckets, and the rules that retain or expire them.
    pub(crate) async fn versions(&self) -> Result<Manifest> {
        let mut manifest = Manifest::new();
        for bucket in self.buckets().await? {
            let path = format!("/{bucket}");
            let mut rules = Map::new();
            for setting in ["lifecycle", "object-lock"] {
                rules.insert(setting.to_owned(), self.get_subresource(&path, &[(setting, "")]).await?);
            }
            insert(&mut manifest, "bucket rules", &bucket.into(), rules);
            let listing = parse_xml(&self.get(&path, &[("versions", "")]).await?.text())?;
            for (kind, element) in [("version", "Version"), ("delete marker", "DeleteMarker")] {
                for version in as_list(&listing[element]) {
                    let path = format!("{path}/{}", version["Key"].as_str().context("a version has no key")?);
                    let id = version["VersionId"].as_str().context("a version has no id")?;
                    let mut entry = version.as_object().context("expected an object")?.clone();
                    if kind == "version" {
                        entry.extend(self.object(&path, &[("versionId", id)]).await?);
                    }
                    insert(&mut manifest, kind, &format!("{path}?versionId={id}").into(), entry);
                }
            }
        }
        Ok(manifest)
    }

    pub(crate) async fn buckets(&self) -> Result<Vec<String>> {
        let listing = parse_xml(&self.get("/", &[]).await?.text())?;
        let name = |bucket: &Value| Some(bucket["Name"].as_str()?.to_owned());
        as_list(&listing["Buckets"]["Bucket"])
            .iter()
            .map(|bucket| name(bucket).context("a bucket has no name"))
            .collect()
    }

    /// Returns the headers, content and tags of an object, or of the version that `query` selects.
    async fn object(&self, path: &str, query: &[(&str, &str)]) -> Result<Map<String, Value>> {
        let head = self.send("HEAD", path, query, b"").await?;
        let is_compared =
            |name: &str| HEADERS.contains(&name) || HEADER_PREFIXES.iter().any(|prefix| name.starts_with(prefix));
        let headers: Map<_, _> = head
            .headers()
            .filter(|(name, _)| head.status == 200 && is_compared(name))
            .map(|(name, value)| (name.to_owned(), value.into()))
            .collect();
        let response = self.get(path, query).await?;
        // Of an error, only the code is stable.
        let content = if response.status == 200 {
            hash(&response.body).into()
        } else {
            parse_xml(&response.text())?["Code"].take()
        };
        let tagging = self.get_subresource(path, &[&[("tagging", "")], query].concat()).await?;
        let object = json!({"status": head.status, "headers": headers, "sha256": content, "tagging": tagging});
        object.as_object().cloned().context("expected an object")
    }

    /// Returns the status and parsed document of a subresource, or its error code if the request fails.
    pub(crate) async fn get_subresource(&self, path: &str, query: &[(&str, &str)]) -> Result<Value> {
        let response = self.get(path, query).await?;
        let text = response.text();
        let body = if text.starts_with('{') { serde_json::from_str(&text)? } else { parse_xml(&text)? };
        let body = if response.status == 200 { body } else { body["Code"].clone() };
        Ok(json!({"status": response.status, "says": body}))
    }

    /// Stores an object, and reads it back.
    pub(crate) async fn put(&self, path: &str, content: &[u8]) -> Result<()> {
        let response = self.send("PUT", path, &[], content).await?;
        ensure!(response.status == 200, "PUT {path}: {} {}", response.status, response.text());
        ensure!(self.get(path, &[]).await?.body == content, "{path} has the wrong content");
        Ok(())
    }

    pub(crate) async fn get(&self, path: &str, query: &[(&str, &str)]) -> Result<HttpTestResponse> {
        self.send("GET", path, query, b"").await
    }

    /// Sends a signed request, with the customer key if the object needs it.
    pub(crate) async fn send(
        &self,
        method: &str,
        path: &str,
        query: &[(&str, &str)],
        body: &[u8],
    ) -> Result<HttpTestResponse> {
        let needs_key = path.contains("/customer") && !query.contains(&("tagging", ""));
        self.send_with(method, path, query, if needs_key { &CUSTOMER_KEY } else { &[] }, body).await
    }

    /// Sends a signed request with further `x-amz-` headers. Only spaces in `path` are escaped.
    pub(crate) async fn send_with(
        &self,
        method: &str,
        path: &str,
        query: &[(&str, &str)],
        extra_headers: &[(&str, &str)],
        body: &[u8],
    ) -> Result<HttpTestResponse> {
        let date = jiff::Timestamp::now().strftime("%Y%m%dT%H%M%SZ").to_string();
        let Ok(amz_date) = AmzDate::parse(&date) else { bail!("{date} is not a date") };
        let host = self.gateway.to_string();
        let checksum = hash(body);
        let mut headers = vec![
            ("host", host.as_str()),
            ("x-amz-checksum-mode", "ENABLED"),
            ("x-amz-content-sha256", checksum.as_str()),
            ("x-amz-date", &date),
        ];
        headers.extend(extra_headers);
        headers.sort_unstable();
        let names = headers.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(";");
        let payload = Payload::SingleChunk(&checksum);
        let request = create_canonical_request(method, path, query, &headers[..], payload);
        let text = create_string_to_sign(&request, &amz_date, "us-east-1", "s3");
        let signature = calculate_signature(&text, &self.secret_key, &amz_date, "us-east-1", "s3");
        let authorization = format!(
            "AWS4-HMAC-SHA256 Credential={}/{}/us-east-1/s3/aws4_request, \
             SignedHeaders={names}, Signature={signature}",
            self.access_key,
            &date[..8]
        );
        let query: Vec<String> = query.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let target = format!("{}?{}", path.replace(' ', "%20"), query.join("&"));
        // The HTTP client adds the `host` header itself.
        let headers: Vec<_> = headers[1..].iter().copied().chain([("authorization", authorization.as_str())]).collect();
        http::send(self.gateway, method, &target, &headers, body).await
    }
}

/// Converts XML to JSON. An element with children becomes an object, one with text a string, and repeated elements an
/// array.
pub(crate) fn parse_xml(xml: &str) -> Result<Value> {
    let mut reader = Reader::from_str(xml);
    loop {
        match reader.read_event()? {
            Event::Start(_) => return parse_element(&mut reader),
            Event::Empty(_) => return Ok("".into()),
            Event::Eof => bail!("no document: {xml:?}"),
            _ => {}
        }
    }
}

fn parse_element(reader: &mut Reader<&[u8]>) -> Result<Value> {
    let mut children = Map::new();
    let mut text = String::new();
    loop {
        let (name, child) = match reader.read_event()? {
            Event::Start(start) => (start.local_name().into_inner().to_owned(), parse_element(reader)?),
            Event::Empty(start) => (start.local_name().into_inner().to_owned(), "".into()),
            Event::Text(part) => {
                text += &part.xml10_content();
                continue;
            }
            Event::GeneralRef(reference) => {
                match reference.resolve_char_ref()? {
                    Some(character) => text.push(character),
                    None => text += resolve_predefined_entity(&reference).context("unknown XML entity")?,
                }
                continue;
            }
            Event::End(_) => break,
            Event::Eof => bail!("unterminated element"),
            _ => continue,
        };
        match children.get_mut(&name) {
            None => {
                children.insert(name, child);
            }
            Some(Value::Array(items)) => items.push(child),
            Some(item) => *item = vec![item.take(), child].into(),
        }
    }
    Ok(if children.is_empty() { text.into() } else { children.into() })
}

fn as_list(value: &Value) -> Vec<Value> {
    match value {
        Value::Array(items) => items.clone(),
        Value::Null => Vec::new(),
        Value::String(text) if text.is_empty() => Vec::new(),
        item => vec![item.clone()],
    }
}

#[test]
fn xml_is_converted_to_json() -> Result<()> {
    let xml = r#"<?xml version="1.0"?><a xmlns="x"><b>1 &amp; &#50;</b><c><d/><d>e</d></c></a>"#;
    ensure!(parse_xml(xml)? == json!({"b": "1 & 2", "c": {"d": ["", "e"]}}), "{}", parse_xml(xml)?);
    ensure!(parse_xml("<a><b>").is_err() && parse_xml("").is_err());
    Ok(())
}
