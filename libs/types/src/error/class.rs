//! The part of an error on which programs branch.

use super::{Code, Reason};

/// The code of an error, and its reason if it has one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct ErrorClass {
    code: Code,
    reason: Option<Reason>,
}

impl ErrorClass {
    /// Combines a code with a reason. A reason that belongs to another code is dropped.
    pub fn new(code: Code, reason: Option<Reason>) -> Self {
        Self { code, reason: reason.filter(|reason| reason.code() == code) }
    }

    /// Returns the code.
    pub const fn code(self) -> Code {
        self.code
    }

    /// Returns the reason, which belongs to the code.
    pub const fn reason(self) -> Option<Reason> {
        self.reason
    }

    /// Returns the POSIX error number (see errno(3)). Every interface that reports one derives it from this.
    pub fn errno(self) -> i32 {
        self.reason.and_then(Reason::own_errno).unwrap_or(self.code.default_errno())
    }
}

impl From<Code> for ErrorClass {
    fn from(code: Code) -> Self {
        Self { code, reason: None }
    }
}

impl From<Reason> for ErrorClass {
    fn from(reason: Reason) -> Self {
        Self { code: reason.code(), reason: Some(reason) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reason_overrides_errno_only_if_it_has_one() {
        assert_eq!(ErrorClass::from(Code::NotPermitted).errno(), libc::EPERM);
        assert_eq!(ErrorClass::from(Reason::NotOwner).errno(), libc::EPERM);
        assert_eq!(ErrorClass::from(Reason::SafeMode).errno(), libc::EROFS);
    }

    #[test]
    fn reason_of_another_code_is_dropped() {
        assert_eq!(ErrorClass::new(Code::NotFound, Some(Reason::SafeMode)), Code::NotFound.into());
    }
}
