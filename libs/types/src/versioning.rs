//! The versioning of buckets and the locks of object versions.

use std::time::Duration;

use minicbor::{Decode, Encode};

use crate::{Timestamp, VersionId};

/// The length of a day in retention periods and lifecycle rules.
pub const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// The longest default retention, as in Amazon S3.
pub const MAX_RETENTION_YEARS: u32 = 100;
const DAYS_IN_YEAR: u32 = 365;

impl VersionId {
    /// The version that was written while versioning was off or suspended, or through another interface than the object API.
    pub const NULL: Self = Self::new(0);

    /// Returns the id as users see it: `null`, or a text such as `ver_17`.
    pub fn label(self) -> String {
        if self == Self::NULL { "null".to_owned() } else { self.to_string() }
    }

    /// Parses the result of [`Self::label`], and no other spelling.
    pub fn from_label(text: &str) -> Option<Self> {
        Some(text.parse().unwrap_or(Self::NULL)).filter(|id| id.label() == text)
    }
}

/// The versioning state of a bucket in which versioning has been configured.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum Versioning {
    /// Every write creates a version.
    #[n(0)]
    Enabled,
    /// Every write replaces the null version. Other versions remain.
    #[n(1)]
    Suspended,
    /// Every write creates a version, and versions can be locked. A bucket cannot leave this state.
    #[n(2)]
    Locking {
        /// The retention of new versions that specify none.
        #[n(0)]
        default: Option<DefaultRetention>,
    },
}

/// The strictness of a retention.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum RetentionMode {
    /// The owner of the bucket and the superuser can bypass the retention explicitly.
    #[n(0)]
    Governance,
    /// No user can shorten or bypass the retention.
    #[n(1)]
    Compliance,
}

/// The retention that a bucket gives to new versions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct DefaultRetention {
    #[n(0)]
    pub mode: RetentionMode,
    #[n(1)]
    pub period: RetentionPeriod,
}

/// A retention period in the unit in which it was specified.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum RetentionPeriod {
    #[n(0)]
    Days(#[n(0)] u32),
    /// Years of 365 days, plus one leap day for every four years or part of them.
    #[n(1)]
    Years(#[n(0)] u32),
}

impl RetentionPeriod {
    /// Returns whether the period is between one day and [`MAX_RETENTION_YEARS`].
    pub fn is_valid(self) -> bool {
        match self {
            Self::Days(days) => (1..=MAX_RETENTION_YEARS * DAYS_IN_YEAR).contains(&days),
            Self::Years(years) => (1..=MAX_RETENTION_YEARS).contains(&years),
        }
    }

    /// Returns the length of the period. It is never shorter than the same number of calendar years.
    pub fn duration(self) -> Duration {
        match self {
            Self::Days(days) => DAY * days,
            Self::Years(years) => DAY * years.saturating_mul(DAYS_IN_YEAR).saturating_add(years.div_ceil(4)),
        }
    }
}

/// The time until which a version cannot be deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct Retention {
    #[n(0)]
    pub mode: RetentionMode,
    #[n(1)]
    pub until: Timestamp,
}

/// The protection of one version against deletion.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Encode, Decode)]
pub struct ObjectLock {
    #[n(0)]
    pub retention: Option<Retention>,
    /// Whether a legal hold is in force, or `None` if one was never set.
    #[n(1)]
    pub legal_hold: Option<bool>,
}
