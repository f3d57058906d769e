//! A structured error message, whose parts callers can use without parsing text.

use std::fmt;

use super::{Code, ErrorClass};

/// The refusal of an operation. It is displayed as `place: problem; remedy`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rejection {
    pub class: ErrorClass,
    pub place: Option<RejectedPlace>,
    pub problem: String,
    pub remedy: Option<String>,
}

/// The file or object that a [`Rejection`] refers to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RejectedPlace {
    /// The displayed name, such as `/a/b`, `ino_42`, `ino_42:/b` or `bucket/key`.
    pub name: String,
    /// Whether the problem continues the sentence, as in `/a is a directory`, instead of following a colon.
    pub is_subject: bool,
}

impl Rejection {
    /// Creates a rejection without a place and a remedy.
    pub fn new(class: impl Into<ErrorClass>, problem: impl fmt::Display) -> Self {
        Self { class: class.into(), place: None, problem: problem.to_string(), remedy: None }
    }

    /// Begins the message with `place: `.
    pub fn at(self, place: impl fmt::Display) -> Self {
        Self { place: Some(RejectedPlace { name: place.to_string(), is_subject: false }), ..self }
    }

    /// Begins the message with a place that is the subject of the problem.
    pub fn of(self, place: impl fmt::Display) -> Self {
        Self { place: Some(RejectedPlace { name: place.to_string(), is_subject: true }), ..self }
    }

    /// Ends the message with `; remedy`.
    pub fn remedy(self, remedy: impl fmt::Display) -> Self {
        Self { remedy: Some(remedy.to_string()), ..self }
    }

    pub const fn code(&self) -> Code {
        self.class.code()
    }
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(RejectedPlace { name, is_subject }) = &self.place {
            write!(f, "{name}{}", if *is_subject { " " } else { ": " })?;
        }
        f.write_str(&self.problem)?;
        self.remedy.iter().try_for_each(|remedy| write!(f, "; {remedy}"))
    }
}
