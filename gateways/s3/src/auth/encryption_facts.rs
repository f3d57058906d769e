//! The encryption of a request as policies see it, and the connections on which customer keys are accepted.

use client::Client;
use client::objects::{Objects, UploadName};
use http::Extensions;
use http_listener::HttpPeer;
use s3s::S3Result;
use types::Code;

use crate::auth::policy::RequestFacts;
use crate::protocol::failure::{self, invalid};
use crate::protocol::parts::UploadMetadata;
use crate::protocol::sse::customer_key::CUSTOMER_ALGORITHM;
use crate::protocol::sse::managed::{ManagedEncryption, key_arn, key_name};
use crate::protocol::sse::request::{
    CUSTOMER_ALGORITHM_HEADER, KEY_ID_HEADER, RequestedEncryption, SSE_HEADER, is_secret,
};
use crate::protocol::stored::StoredMetadata as _;

/// Refuses a request with a customer key unless it came by TLS or from this machine.
pub(super) fn require_secure_transport(extensions: &Extensions) -> S3Result<()> {
    if extensions.get::<HttpPeer>().is_some_and(|peer| peer.tls.is_some() || peer.is_on_this_machine()) {
        return Ok(());
    }
    Err(invalid(
        "Requests specifying Server Side Encryption with Customer provided keys must be made over a secure connection.",
    ))
}

/// Removes customer keys and empty encryption headers, which operations ignore, and replaces a key id with its ARN.
pub(super) fn normalize(headers: &mut Vec<(String, String)>) {
    headers.retain(|(name, value)| !(is_secret(name) || name.starts_with(SSE_HEADER) && value.is_empty()));
    for (_, id) in headers.iter_mut().filter(|(name, _)| name == KEY_ID_HEADER) {
        *id = key_arn(key_name(id));
    }
}

/// Adds the other names of the key that a request names.
pub(super) async fn add_aliases(facts: &mut RequestFacts, superuser: &Client) -> S3Result<()> {
    let Some((_, id)) = facts.headers.iter().find(|(name, _)| name == KEY_ID_HEADER) else { return Ok(()) };
    let names = superuser.encryption_key_names(key_name(id)).await.map_err(failure::to_s3)?;
    facts.key_arns = names.iter().map(|name| key_arn(name)).collect();
    Ok(())
}

/// Adds the encryption fields of a form.
pub(super) fn add_form(facts: &mut RequestFacts, form: &RequestedEncryption) {
    facts.headers.extend(form.condition_headers());
    if form.customer_key.is_some() {
        facts.headers.push((CUSTOMER_ALGORITHM_HEADER.to_owned(), CUSTOMER_ALGORITHM.to_owned()));
    }
}

/// Gives a request for an upload the headers with which the upload was created, because clients send them only once.
pub(super) async fn add_upload(facts: &mut RequestFacts, superuser: &Objects, bucket: &str, key: &str) -> S3Result<()> {
    facts.headers.retain(|(name, _)| name != SSE_HEADER && name != KEY_ID_HEADER);
    let id = facts.query.iter().find(|(name, _)| name == "uploadId").and_then(|(_, id)| id.parse().ok());
    let Some(id) = id else { return Ok(()) };
    let upload = UploadName { bucket: bucket.to_owned(), key: key.as_bytes().to_vec(), id };
    let headers = match superuser.parts(&upload, 0, 0).await {
        Ok(page) => UploadMetadata::from_bytes(&page.upload.properties)?.condition_headers,
        Err(error) if error.code() == Code::NoSuchUpload => of_completed_upload(superuser, &upload).await,
        Err(error) => return Err(failure::to_s3(error)),
    };
    facts.headers.extend(headers.into_iter().flatten());
    Ok(())
}

/// Returns the headers that describe the current object, for a repeated completion. Such a request changes nothing.
async fn of_completed_upload(superuser: &Objects, upload: &UploadName) -> Option<Vec<(String, String)>> {
    let object = superuser.head_version(&upload.bucket, &upload.key, None, false).await.ok()?;
    let managed = ManagedEncryption::after_properties(&object.value?.properties)?;
    let key = object.encryption_key.filter(|_| managed.is_kms);
    Some(RequestedEncryption { managed: Some(managed), key, ..RequestedEncryption::default() }.condition_headers())
}
