//! Converts the headers and documents of object lock to and from the types of the store.

use client::objects::{DefaultRetention, ObjectLock, Retention, RetentionMode, RetentionPeriod};
use s3s::S3Result;
use s3s::dto::{self, ObjectLockConfiguration, ObjectLockEnabled, ObjectLockRetention, ObjectLockRule, Timestamp};

use crate::protocol::dto::{stored_time, timestamp};
use crate::protocol::failure::{invalid, malformed};

const GOVERNANCE: &str = "GOVERNANCE";
const COMPLIANCE: &str = "COMPLIANCE";
/// The precision of dates in S3, in nanoseconds.
const MILLISECOND: u64 = 1_000_000;

/// Extracts the object lock from the headers of a write. The input types have the same fields but no common trait.
macro_rules! lock_of {
    ($input:expr) => {
        $crate::protocol::lock::from_headers(
            $input.object_lock_mode.as_ref().map(|mode| mode.as_str()),
            $input.object_lock_retain_until_date.as_ref(),
            $input.object_lock_legal_hold_status.as_ref().map(|status| status.as_str()),
        )
    };
}
pub(crate) use lock_of;

pub(crate) fn from_headers(mode: Option<&str>, until: Option<&Timestamp>, hold: Option<&str>) -> S3Result<ObjectLock> {
    let retention = match (mode, until) {
        (None, None) => None,
        (Some(mode), Some(until)) => {
            let mode = parse_mode(mode).ok_or_else(|| invalid("the lock mode must be GOVERNANCE or COMPLIANCE"))?;
            Some(retention(mode, until)?)
        }
        (Some(_), None) | (None, Some(_)) => {
            return Err(invalid(
                "x-amz-object-lock-retain-until-date and x-amz-object-lock-mode must both be supplied",
            ));
        }
    };
    let hold = hold.map(|hold| parse_hold(hold).ok_or_else(|| invalid("the legal hold must be ON or OFF")));
    Ok(ObjectLock { retention, legal_hold: hold.transpose()? })
}

/// Parses a retention. An empty document removes the retention.
pub(crate) fn parse_retention(document: &ObjectLockRetention) -> S3Result<Option<Retention>> {
    match (document.mode.as_ref().map(|mode| parse_mode(mode.as_str())), &document.retain_until_date) {
        (None, None) => Ok(None),
        (Some(Some(mode)), Some(until)) => retention(mode, until).map(Some),
        _ => Err(malformed("a retention needs the mode GOVERNANCE or COMPLIANCE, and a date")),
    }
}

fn retention(mode: RetentionMode, until: &Timestamp) -> S3Result<Retention> {
    let nanos = stored_time(until)?.nanos();
    Ok(Retention { mode, until: types::Timestamp::from_nanos(nanos - nanos % MILLISECOND) })
}

/// Returns the end of a retention, rounded up: a client that sends the date back must not shorten the retention.
pub(crate) fn retain_until(retention: Retention) -> Timestamp {
    timestamp(types::Timestamp::from_nanos(retention.until.nanos().next_multiple_of(MILLISECOND)))
}

fn parse_mode(text: &str) -> Option<RetentionMode> {
    [RetentionMode::Governance, RetentionMode::Compliance].into_iter().find(|mode| mode_name(*mode) == text)
}

pub(crate) const fn mode_name(mode: RetentionMode) -> &'static str {
    match mode {
        RetentionMode::Governance => GOVERNANCE,
        RetentionMode::Compliance => COMPLIANCE,
    }
}

pub(crate) fn parse_hold(text: &str) -> Option<bool> {
    [true, false].into_iter().find(|is_on| hold_name(*is_on) == text)
}

pub(crate) const fn hold_name(is_on: bool) -> &'static str {
    if is_on { "ON" } else { "OFF" }
}

/// Returns the default retention of a configuration, if it has one.
pub(crate) fn parse_configuration(document: &ObjectLockConfiguration) -> S3Result<Option<DefaultRetention>> {
    if document.object_lock_enabled.as_ref().map(ObjectLockEnabled::as_str) != Some(ObjectLockEnabled::ENABLED) {
        return Err(malformed("ObjectLockEnabled must be Enabled"));
    }
    let Some(rule) = &document.rule else { return Ok(None) };
    let default = rule.default_retention.as_ref().ok_or_else(|| malformed("the rule needs a DefaultRetention"))?;
    let mode = default.mode.as_ref().and_then(|mode| parse_mode(mode.as_str()));
    let mode = mode.ok_or_else(|| malformed("the mode must be GOVERNANCE or COMPLIANCE"))?;
    let period = match (default.days, default.years) {
        (Some(days), None) => u32::try_from(days).map(RetentionPeriod::Days),
        (None, Some(years)) => u32::try_from(years).map(RetentionPeriod::Years),
        _ => return Err(malformed("a default retention needs either Days or Years")),
    };
    let period = period.ok().filter(|period| period.is_valid());
    let period = period.ok_or_else(|| invalid("a default retention must be between 1 day and 100 years"))?;
    Ok(Some(DefaultRetention { mode, period }))
}

pub(crate) fn configuration(default: Option<DefaultRetention>) -> ObjectLockConfiguration {
    let rule = default.map(|DefaultRetention { mode, period }| {
        let (days, years) = match period {
            RetentionPeriod::Days(days) => (i32::try_from(days).ok(), None),
            RetentionPeriod::Years(years) => (None, i32::try_from(years).ok()),
        };
        let mode = Some(dto::ObjectLockRetentionMode::from_static(mode_name(mode)));
        ObjectLockRule { default_retention: Some(dto::DefaultRetention { days, mode, years }) }
    });
    ObjectLockConfiguration {
        object_lock_enabled: Some(ObjectLockEnabled::from_static(ObjectLockEnabled::ENABLED)),
        rule,
    }
}
