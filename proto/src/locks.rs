//! Converts locks to and from their wire form.

use types::lock::{HeldLock, LockFamily, LockKind, LockRange, LockRequest};

use crate::convert::WireError;
use crate::v1;

impl TryFrom<v1::LockWish> for LockRequest {
    type Error = WireError;

    fn try_from(wire: v1::LockWish) -> Result<Self, WireError> {
        let family = match v1::LockFamily::try_from(wire.family) {
            Ok(v1::LockFamily::Ranges) => LockFamily::Ranges,
            Ok(v1::LockFamily::Whole) => LockFamily::Whole,
            Err(_) => return Err(WireError { field: "LockWish.family", problem: "is unknown" }),
        };
        let kind = match v1::LockKind::try_from(wire.kind) {
            Ok(v1::LockKind::None) => None,
            Ok(v1::LockKind::Read) => Some(LockKind::Read),
            Ok(v1::LockKind::Write) => Some(LockKind::Write),
            Err(_) => return Err(WireError { field: "LockWish.kind", problem: "is unknown" }),
        };
        let range = match family {
            LockFamily::Ranges => LockRange { first: wire.first, last: wire.last },
            LockFamily::Whole => LockRange::ALL,
        };
        Ok(Self { owner: wire.owner, family, range, kind, pid: wire.pid })
    }
}

impl From<LockRequest> for v1::LockWish {
    fn from(request: LockRequest) -> Self {
        let family = match request.family {
            LockFamily::Ranges => v1::LockFamily::Ranges,
            LockFamily::Whole => v1::LockFamily::Whole,
        };
        let kind = request.kind.map_or(v1::LockKind::None, Into::into);
        let LockRange { first, last } = request.range;
        Self { owner: request.owner, family: family.into(), first, last, kind: kind.into(), pid: request.pid }
    }
}

impl From<LockKind> for v1::LockKind {
    fn from(kind: LockKind) -> Self {
        match kind {
            LockKind::Read => Self::Read,
            LockKind::Write => Self::Write,
        }
    }
}

impl From<HeldLock> for v1::HeldLock {
    fn from(lock: HeldLock) -> Self {
        let LockRange { first, last } = lock.range;
        let kind = v1::LockKind::from(lock.kind).into();
        Self { session: lock.owner.session.get(), owner: lock.owner.owner, first, last, kind, pid: lock.pid }
    }
}
