//! Converts errors to and from the wire. docs/formats/errors.md describes the format.

use std::fmt::Display;

use types::{Code, ErrorClass, Reason, RejectedPlace, Rejection};

use crate::{legacy, v1};

/// Returns an error for the wire whose message has no place and no separate remedy.
pub fn error(class: impl Into<ErrorClass>, message: impl Display) -> v1::Error {
    Rejection::new(class, message).into()
}

impl From<Rejection> for v1::Error {
    fn from(rejection: Rejection) -> Self {
        let message = rejection.to_string();
        let Rejection { class, place, problem, remedy } = rejection;
        let parts = v1::ErrorParts {
            reason: class.reason().map_or(0, Reason::number),
            place_is_subject: place.as_ref().is_some_and(|place| place.is_subject),
            place: place.map(|place| place.name),
            problem,
            remedy,
        };
        Self { code: class.code().number(), message, parts: Some(Box::new(parts)), ..Self::default() }
    }
}

impl v1::Error {
    /// Returns the code, or [`Code::Incompatible`] for a code that this version does not know.
    pub fn typed_code(&self) -> Code {
        Code::from_number(self.code).unwrap_or(Code::Incompatible)
    }

    /// Decodes the error of a peer of any version. An unknown reason is dropped, which leaves the code and the message.
    pub fn rejection(&self) -> Rejection {
        let Some(parts) = &self.parts else { return legacy::rejection(self) };
        Rejection {
            class: ErrorClass::new(self.typed_code(), Reason::from_number(parts.reason)),
            place: parts.place.clone().map(|name| RejectedPlace { name, is_subject: parts.place_is_subject }),
            problem: parts.problem.clone(),
            remedy: parts.remedy.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;

    #[test]
    fn error_encoding_is_stable() {
        let rejection = Rejection::new(Reason::InodeQuota, "p").of("/a").remedy("r");
        let bytes = b"\x08\x1c\x12\x07/a p; r\x32\x0e\x08\x0c\x12\x02/a\x18\x01\x22\x01p\x2a\x01r";
        assert_eq!(v1::Error::from(rejection.clone()).encode_to_vec(), bytes);
        assert_eq!(v1::Error::decode(&bytes[..]).expect("an error").rejection(), rejection);
    }

    #[test]
    fn message_of_current_peer_is_not_interpreted() {
        let message = "/a: the version of b is under legal hold";
        assert_eq!(error(Code::NotPermitted, message).rejection(), Rejection::new(Code::NotPermitted, message));
    }

    /// Checks invariant 1.
    #[test]
    fn unknown_or_misplaced_reason_leaves_code_and_message() {
        let decode = |code: u32, reason: u32| {
            let parts = v1::ErrorParts { reason, problem: "new".to_owned(), ..Default::default() };
            v1::Error { code, parts: Some(Box::new(parts)), ..Default::default() }.rejection()
        };
        assert_eq!(decode(Code::Denied.number(), u32::MAX), Rejection::new(Code::Denied, "new"));
        assert_eq!(decode(Code::Denied.number(), Reason::SafeMode.number()), Rejection::new(Code::Denied, "new"));
        assert_eq!(decode(9999, Reason::SafeMode.number()), Rejection::new(Code::Incompatible, "new"));
    }
}
