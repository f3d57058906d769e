//! Wire conversions of versioning and object lock, shared by clients and servers.

use types::Timestamp;
use types::versioning::{DefaultRetention, ObjectLock, Retention, RetentionMode, RetentionPeriod, Versioning};

use crate::v1::default_retention::Period;
use crate::v1::versioning::State;
use crate::{WireError, v1};

fn mode(wire: v1::RetentionMode) -> Result<RetentionMode, WireError> {
    match wire {
        v1::RetentionMode::Governance => Ok(RetentionMode::Governance),
        v1::RetentionMode::Compliance => Ok(RetentionMode::Compliance),
        v1::RetentionMode::Unspecified => Err(WireError { field: "Retention.mode", problem: "is missing or unknown" }),
    }
}

const fn wire_mode(mode: RetentionMode) -> i32 {
    match mode {
        RetentionMode::Governance => v1::RetentionMode::Governance as i32,
        RetentionMode::Compliance => v1::RetentionMode::Compliance as i32,
    }
}

impl From<Retention> for v1::Retention {
    fn from(retention: Retention) -> Self {
        Self { mode: wire_mode(retention.mode), until: retention.until.nanos() }
    }
}

impl TryFrom<v1::Retention> for Retention {
    type Error = WireError;

    fn try_from(wire: v1::Retention) -> Result<Self, WireError> {
        let until = i64::try_from(wire.until)
            .map_err(|_| WireError { field: "Retention.until", problem: "is out of range" })?;
        Ok(Self { mode: mode(wire.mode())?, until: Timestamp::from_signed_nanos(until) })
    }
}

impl From<ObjectLock> for v1::ObjectLock {
    fn from(lock: ObjectLock) -> Self {
        Self { retention: lock.retention.map(Into::into), legal_hold: lock.legal_hold }
    }
}

impl TryFrom<v1::ObjectLock> for ObjectLock {
    type Error = WireError;

    fn try_from(wire: v1::ObjectLock) -> Result<Self, WireError> {
        Ok(Self { retention: wire.retention.map(TryInto::try_into).transpose()?, legal_hold: wire.legal_hold })
    }
}

impl From<Versioning> for v1::Versioning {
    fn from(versioning: Versioning) -> Self {
        let (state, default) = match versioning {
            Versioning::Enabled => (State::Enabled, None),
            Versioning::Suspended => (State::Suspended, None),
            Versioning::Locking { default } => (State::Locking, default),
        };
        let default_retention = default.map(|DefaultRetention { mode, period }| {
            let period = match period {
                RetentionPeriod::Days(days) => Period::Days(days),
                RetentionPeriod::Years(years) => Period::Years(years),
            };
            v1::DefaultRetention { mode: wire_mode(mode), period: Some(period) }
        });
        Self { state: state.into(), default_retention }
    }
}

impl TryFrom<v1::Versioning> for Versioning {
    type Error = WireError;

    fn try_from(wire: v1::Versioning) -> Result<Self, WireError> {
        let default = |wire: v1::DefaultRetention| {
            let period =
                match wire.period.ok_or(WireError { field: "DefaultRetention.period", problem: "is missing" })? {
                    Period::Days(days) => RetentionPeriod::Days(days),
                    Period::Years(years) => RetentionPeriod::Years(years),
                };
            Ok(DefaultRetention { mode: mode(wire.mode())?, period })
        };
        match wire.state() {
            State::Enabled => Ok(Self::Enabled),
            State::Suspended => Ok(Self::Suspended),
            State::Locking => Ok(Self::Locking { default: wire.default_retention.map(default).transpose()? }),
            State::Unspecified => Err(WireError { field: "Versioning.state", problem: "is missing or unknown" }),
        }
    }
}
