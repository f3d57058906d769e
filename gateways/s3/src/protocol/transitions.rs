//! Converts the transitions of a lifecycle rule to and from their documents.

use client::objects::lifecycle::{Transition, TransitionTime};
use s3s::S3Result;
use s3s::dto::{self, NoncurrentVersionTransition, TransitionStorageClass};

use crate::protocol::dto::{stored_time, timestamp};
use crate::protocol::failure::{invalid, malformed};

/// Parses the transitions of current and noncurrent versions. It does not check that their classes exist.
pub(super) fn parse(rule: &dto::LifecycleRule) -> S3Result<Vec<Transition>> {
    let current = rule.transitions.iter().flatten().map(|document| {
        let time = match (document.days, &document.date) {
            (Some(days), None) => TransitionTime::Days(count(days)?),
            (None, Some(date)) => TransitionTime::Date(stored_time(date)?),
            _ => return Err(malformed("a transition needs exactly one of Days and Date")),
        };
        transition(time, document.storage_class.as_ref())
    });
    let noncurrent = rule.noncurrent_version_transitions.iter().flatten().map(|document| {
        let days = count(document.noncurrent_days.ok_or_else(|| malformed("NoncurrentDays is missing"))?)?;
        let newer_versions = document.newer_noncurrent_versions.map(count).transpose()?;
        transition(TransitionTime::Noncurrent { days, newer_versions }, document.storage_class.as_ref())
    });
    current.chain(noncurrent).collect()
}

fn transition(time: TransitionTime, class: Option<&TransitionStorageClass>) -> S3Result<Transition> {
    let class = class.ok_or_else(|| malformed("a transition needs a StorageClass"))?;
    Ok(Transition { time, class: class.as_str().to_ascii_uppercase() })
}

fn count(number: i32) -> S3Result<u32> {
    u32::try_from(number).map_err(|_| invalid(format!("{number} is not a nonnegative integer")))
}

/// Returns the documents for current versions, and those for noncurrent ones.
pub(super) fn documents(transitions: &[Transition]) -> (Vec<dto::Transition>, Vec<NoncurrentVersionTransition>) {
    let number = |number: u32| i32::try_from(number).unwrap_or(i32::MAX);
    let mut current = Vec::new();
    let mut noncurrent = Vec::new();
    for Transition { time, class } in transitions {
        let storage_class = Some(class.clone().into());
        match *time {
            TransitionTime::Days(days) => {
                current.push(dto::Transition { date: None, days: Some(number(days)), storage_class });
            }
            TransitionTime::Date(date) => {
                current.push(dto::Transition { date: Some(timestamp(date)), days: None, storage_class });
            }
            TransitionTime::Noncurrent { days, newer_versions } => noncurrent.push(NoncurrentVersionTransition {
                noncurrent_days: Some(number(days)),
                newer_noncurrent_versions: newer_versions.map(number),
                storage_class,
            }),
        }
    }
    (current, noncurrent)
}
