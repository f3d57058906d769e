//! SSE-S3, SSE-KMS and SSE-C: settings of buckets and unfinished uploads. The common inventory reads the objects.

use anyhow::{Context, Result, ensure};
use serde_json::json;

use crate::archive::archived_content;
use crate::inventory::ClusterObserver;
use crate::level_3::versions::overwrite_keeps_the_version;
use crate::manifest::Manifest;
use crate::object_gateway::{S3Client, parse_xml};

pub(super) async fn inventory(s3: &S3Client) -> Result<Manifest> {
    let mut manifest = Manifest::new();
    for bucket in s3.buckets().await? {
        for setting in ["encryption", "notification"] {
            let entry = s3.get_subresource(&format!("/{bucket}"), &[(setting, "")]).await?;
            manifest.insert(("bucket setting".to_owned(), format!("{bucket}?{setting}")), entry);
        }
    }
    for path in ["/sse/customer", "/sse/customer-inline", "/sse/customer-parts", "/by-kms/customer"] {
        let status = s3.send_with("GET", path, &[], &[], b"").await?.status;
        manifest.insert(("without customer key".to_owned(), path.to_owned()), json!({"status": status}));
    }
    Ok(manifest)
}

/// Completes both uploads with the part that the release has encrypted.
pub(super) async fn complete_uploads(observer: &ClusterObserver<'_>, s3: &S3Client) -> Result<()> {
    let uploads = observer.list(&["object", "multipart", "ls", "sse"])?;
    for (key, header, value) in [
        ("kms-unfinished", "x-amz-meta-colour", "green"),
        ("customer-unfinished", "x-amz-server-side-encryption-customer-algorithm", "AES256"),
    ] {
        let path = format!("/sse/{key}");
        let id = uploads.iter().find(|upload| upload["key"] == key).and_then(|upload| upload["id"].as_str());
        let query = [("uploadId", id.with_context(|| format!("{path} has no upload"))?)];
        let parts = parse_xml(&s3.get(&path, &query).await?.text())?;
        let etag = parts["Part"]["ETag"].as_str().with_context(|| format!("{path}: {parts}"))?;
        let part = format!("<Part><ETag>{etag}</ETag><PartNumber>1</PartNumber></Part>");
        let document = format!("<CompleteMultipartUpload>{part}</CompleteMultipartUpload>");
        let completion = s3.send("POST", &path, &query, document.as_bytes()).await?;
        let object = s3.get(&path, &[]).await?;
        ensure!(object.body == archived_content(&path, 20_000), "{path} differs after {}", completion.text());
        ensure!(object.header(header) == Some(value), "{path} has lost {header}");
    }
    Ok(())
}

/// Checks that the stored encryption, policy and versioning of buckets apply to new objects.
pub(super) async fn use_bucket_settings(s3: &S3Client) -> Result<()> {
    for (path, expected) in [("/by-default/new", "AES256"), ("/by-kms/new", "aws:kms")] {
        s3.put(path, b"new").await?;
        let object = s3.get(path, &[]).await?;
        ensure!(object.header("x-amz-server-side-encryption") == Some(expected), "{path}: {object:?}");
    }
    let refused = s3.send("PUT", "/sse/strict/plaintext", &[], b"new").await?;
    ensure!(refused.status == 403, "the policy does not require encryption: {refused:?}");
    for path in ["/versions/key", "/by-kms/key", "/by-kms/customer", "/sealed/last"] {
        overwrite_keeps_the_version(s3, path).await.context(path)?;
    }
    Ok(())
}
