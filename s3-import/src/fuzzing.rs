//! Fuzz targets for the parsers of what a source controls, run by the crate `fuzz`. Each returns whether the input was accepted.

use s3_gateway::documents;

use crate::minio::{self, AccountFiles, policy};
use crate::source::listing::{ListingPage, PageMerger};
use crate::source::xml::XmlElement;

/// Fuzzes a page of a listing.
pub fn listing(input: &[u8]) -> bool {
    XmlElement::parse(input).and_then(|root| PageMerger::default().add(ListingPage::parse(&root)?)).is_ok()
}

/// Fuzzes the two archives of MinIO.
pub fn archive(input: &[u8]) -> bool {
    minio::read_quotas(input).is_ok() | AccountFiles::translate(input, Some("root")).is_ok()
}

/// Fuzzes the translation of policies, whose results a gateway must be able to read.
pub fn policy(input: &[u8]) -> bool {
    if let Some(document) = policy::translate_for_bucket(input, "bucket", true).document {
        assert_eq!(documents::check_bucket_policy(&document, "bucket", |_| false), Ok(()));
    }
    let Ok(value) = serde_json::from_slice(input) else { return false };
    let document = policy::translate_for_account(&value).document.expect("an account's policy has a document");
    assert_eq!(documents::check_policy(&document), Ok(()));
    true
}

/// Fuzzes the settings of a bucket, in XML or in the JSON of the AWS CLI.
pub fn settings(input: &[u8]) -> bool {
    let Ok(text) = str::from_utf8(input) else { return false };
    let text = XmlElement::parse(input).map_or_else(|_| text.to_owned(), |root| root.to_xml());
    documents::parse_lifecycle(&text).is_ok()
        | documents::encode_cors(&text).is_ok()
        | documents::parse_object_lock(&text).is_ok()
        | documents::parse_notifications(&text).is_ok()
}
