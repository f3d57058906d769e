//! Bucket policies: who may do what to a bucket and its objects, as Amazon's policy language says it. Pure: a policy and
//! the facts of a request in, a decision out.
//!
//! 1. A statement that denies goes before any that allows.
//! 2. A policy that is not understood to the last word is refused when it is put; nothing in one is ever passed over.
//! 3. The names of users are looked up once, when the policy is put: later no name can come to mean another user, and
//!    none can stop to mean its own.

mod action;
mod condition;
mod document;
mod facts;
pub(crate) mod malformed;
mod pattern;
mod record;

pub(crate) use action::{Extras, actions};
pub(crate) use document::Policy;
pub(crate) use facts::{Facts, Signature};
pub(crate) use malformed::Malformed;
pub(crate) use record::Record;

/// Who sent a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Requester {
    /// Nobody has signed it.
    Anonymous,
    User(u32),
}

/// What a policy has to say of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Decision {
    Denied,
    Allowed,
    /// No statement is about it.
    Unsaid,
}

#[cfg(test)]
mod tests;
