//! Converts lifecycle documents to and from the rules of the store.

use std::collections::BTreeSet;

use client::objects::lifecycle::{self, Expiration, LifecycleRule, NoncurrentExpiration};
use s3s::dto::{
    self, AbortIncompleteMultipartUpload, ExpirationStatus, LifecycleExpiration, LifecycleRuleAndOperator,
    LifecycleRuleFilter, NoncurrentVersionExpiration, Tag,
};
use s3s::{S3Error, S3ErrorCode, S3Result};

use crate::protocol::dto::{stored_time, timestamp};
use crate::protocol::failure::{invalid, malformed};
use crate::protocol::{tagging, transitions};

/// Parses and validates the rules of a bucket. A rule without an id gets one.
pub(crate) fn parse(documents: &[dto::LifecycleRule]) -> S3Result<Vec<LifecycleRule>> {
    if documents.is_empty() {
        return Err(malformed("a lifecycle configuration needs at least one rule"));
    }
    if documents.len() > lifecycle::MAX_RULES {
        return Err(invalid_request("a lifecycle configuration can have at most 1,000 rules"));
    }
    let rules = documents.iter().map(parse_rule).collect::<S3Result<Vec<_>>>()?;
    lifecycle::validate(&rules).map_err(|error| invalid(error.to_string()))?;
    Ok(rules)
}

fn parse_rule(document: &dto::LifecycleRule) -> S3Result<LifecycleRule> {
    let mut rule = LifecycleRule::default();
    rule.id = document.id.clone().filter(|id| !id.is_empty()).map_or_else(random_id, Ok)?;
    rule.is_enabled = match document.status.as_str() {
        ExpirationStatus::ENABLED => true,
        ExpirationStatus::DISABLED => false,
        _ => return Err(malformed("the status of a rule must be Enabled or Disabled")),
    };
    match (&document.prefix, &document.filter) {
        (Some(prefix), None) => (rule.prefix, rule.has_bare_prefix) = (prefix.clone(), true),
        (None, Some(filter)) => parse_filter(filter, &mut rule)?,
        _ => return Err(malformed("a rule needs either a Filter or a Prefix")),
    }
    rule.expiration = document.expiration.as_ref().map(parse_expiration).transpose()?;
    if let Some(noncurrent) = &document.noncurrent_version_expiration {
        let days = noncurrent.noncurrent_days.ok_or_else(|| malformed("NoncurrentDays is missing"))?;
        let newer_versions = noncurrent.newer_noncurrent_versions.map(count).transpose()?;
        rule.noncurrent = Some(NoncurrentExpiration { days: count(days)?, newer_versions });
    }
    if let Some(abort) = &document.abort_incomplete_multipart_upload {
        let days = abort.days_after_initiation.ok_or_else(|| malformed("DaysAfterInitiation is missing"))?;
        rule.abort_uploads_after = Some(count(days)?);
    }
    rule.transitions = transitions::parse(document)?;
    if !rule.has_action() {
        return Err(invalid_request("At least one action needs to be specified in a rule"));
    }
    let removes_markers = matches!(rule.expiration, Some(Expiration::DeleteMarkers(_)));
    if rule.filters_objects() && (removes_markers || rule.abort_uploads_after.is_some()) {
        return Err(invalid_request("uploads and delete markers cannot be selected by tags or size"));
    }
    Ok(rule)
}

fn invalid_request(message: &'static str) -> S3Error {
    S3Error::with_message(S3ErrorCode::InvalidRequest, message)
}

fn random_id() -> S3Result<String> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes)
        .map_err(|error| S3Error::with_message(S3ErrorCode::InternalError, error.to_string()))?;
    Ok(hex::encode(bytes))
}

fn parse_filter(filter: &LifecycleRuleFilter, rule: &mut LifecycleRule) -> S3Result<()> {
    let LifecycleRuleFilter { and, object_size_greater_than: larger, object_size_less_than: smaller, prefix, tag } =
        filter;
    let present = [and.is_some(), larger.is_some(), smaller.is_some(), prefix.is_some(), tag.is_some()];
    if present.into_iter().filter(|is_present| *is_present).count() > 1 {
        return Err(malformed("a filter with several conditions must put them into an And element"));
    }
    let (prefix, tags, larger, smaller) = match and {
        Some(and) => (
            &and.prefix,
            and.tags.as_deref().unwrap_or_default(),
            and.object_size_greater_than,
            and.object_size_less_than,
        ),
        None => (prefix, tag.as_slice(), *larger, *smaller),
    };
    if tags.iter().map(|tag| &tag.key).collect::<BTreeSet<_>>().len() < tags.len() {
        return Err(invalid_request("a filter cannot have the same tag key twice"));
    }
    tagging::check(tags, tagging::TagLimits::OBJECT)?;
    let size = |size: i64| u64::try_from(size).map_err(|_| invalid("an object size must not be negative"));
    rule.prefix = prefix.clone().unwrap_or_default();
    rule.tags =
        tags.iter().map(|tag| (tag.key.clone().unwrap_or_default(), tag.value.clone().unwrap_or_default())).collect();
    rule.larger_than = larger.map(size).transpose()?;
    rule.smaller_than = smaller.map(size).transpose()?;
    Ok(())
}

fn parse_expiration(document: &LifecycleExpiration) -> S3Result<Expiration> {
    match (document.days, &document.date, document.expired_object_delete_marker) {
        // Some clients always send the flag, with the value false.
        (Some(days), None, None | Some(false)) => count(days).map(Expiration::Days),
        (None, Some(date), None | Some(false)) => stored_time(date).map(Expiration::Date),
        (None, None, Some(removes)) => Ok(Expiration::DeleteMarkers(removes)),
        _ => Err(malformed("an expiration needs exactly one of Days, Date and ExpiredObjectDeleteMarker")),
    }
}

fn count(number: i32) -> S3Result<u32> {
    u32::try_from(number).map_err(|_| invalid(format!("{number} is not a positive integer")))
}

pub(crate) fn document(rule: &LifecycleRule) -> dto::LifecycleRule {
    let number = |number: u32| i32::try_from(number).unwrap_or(i32::MAX);
    let status = if rule.is_enabled { ExpirationStatus::ENABLED } else { ExpirationStatus::DISABLED };
    let (current, noncurrent) = transitions::documents(&rule.transitions);
    dto::LifecycleRule {
        id: Some(rule.id.clone()),
        status: ExpirationStatus::from_static(status),
        prefix: rule.has_bare_prefix.then(|| rule.prefix.clone()),
        filter: (!rule.has_bare_prefix).then(|| filter(rule)),
        expiration: rule.expiration.map(|expiration| match expiration {
            Expiration::Days(days) => LifecycleExpiration { days: Some(number(days)), ..Default::default() },
            Expiration::Date(date) => LifecycleExpiration { date: Some(timestamp(date)), ..Default::default() },
            Expiration::DeleteMarkers(removes) => {
                LifecycleExpiration { expired_object_delete_marker: Some(removes), ..Default::default() }
            }
        }),
        noncurrent_version_expiration: rule.noncurrent.map(|noncurrent| NoncurrentVersionExpiration {
            noncurrent_days: Some(number(noncurrent.days)),
            newer_noncurrent_versions: noncurrent.newer_versions.map(number),
        }),
        abort_incomplete_multipart_upload: rule
            .abort_uploads_after
            .map(|days| AbortIncompleteMultipartUpload { days_after_initiation: Some(number(days)) }),
        transitions: (!current.is_empty()).then_some(current),
        noncurrent_version_transitions: (!noncurrent.is_empty()).then_some(noncurrent),
    }
}

fn filter(rule: &LifecycleRule) -> LifecycleRuleFilter {
    let size = |size: u64| i64::try_from(size).unwrap_or(i64::MAX);
    let object_size_greater_than = rule.larger_than.map(size);
    let object_size_less_than = rule.smaller_than.map(size);
    let prefix = (!rule.prefix.is_empty() || !rule.filters_objects()).then(|| rule.prefix.clone());
    let mut tags: Vec<Tag> =
        rule.tags.iter().cloned().map(|(key, value)| Tag { key: Some(key), value: Some(value) }).collect();
    if tags.len() + prefix.iter().count() + rule.larger_than.iter().chain(&rule.smaller_than).count() == 1 {
        return LifecycleRuleFilter {
            and: None,
            object_size_greater_than,
            object_size_less_than,
            prefix,
            tag: tags.pop(),
        };
    }
    let and = LifecycleRuleAndOperator { object_size_greater_than, object_size_less_than, prefix, tags: Some(tags) };
    LifecycleRuleFilter { and: Some(and), ..Default::default() }
}
