//! The policies of buckets, users, groups, keys and sessions, in the AWS policy language. This module has no IO: it maps a policy and the facts
//! of a request to a decision.
//!
//! 1. A `Deny` statement overrides every `Allow` statement.
//! 2. A policy with any unsupported element is rejected when it is set. No part of a policy is ever ignored,
//!    except those of a session policy that cannot apply to a request of the gateway.
//! 3. Names of users and groups are resolved once, when the policy is set. Afterwards a name always refers to the same id.

mod action;
mod condition;
mod document;
mod facts;
mod json;
pub(crate) mod malformed;
mod pattern;
mod record;

pub(crate) use action::{ActionModifiers, KNOWN_ACTIONS, LIST_ALL_BUCKETS, actions};
pub(crate) use document::Policy;
pub(crate) use facts::{RequestFacts, Signature};
pub(crate) use malformed::PolicyError;
pub(crate) use pattern::WildcardPattern;
pub(crate) use record::PolicyRecord;

/// The start of a group in an ARN, and among the resolved names. No user name contains a slash.
pub(crate) const GROUP_PREFIX: &str = "group/";

/// The sender of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PolicyRequester {
    /// The request is unsigned.
    Anonymous,
    User(u32),
}

/// The result of evaluating a policy for a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PolicyDecision {
    Denied,
    Allowed,
    /// No statement denies the request, and at least one of its actions is not allowed.
    NoMatch,
}

impl PolicyDecision {
    /// Returns the decision of two policies about one action: either can deny it, and otherwise either can allow it.
    pub(crate) const fn or(self, other: Self) -> Self {
        match (self, other) {
            (Self::Denied, _) | (_, Self::Denied) => Self::Denied,
            (Self::Allowed, _) | (_, Self::Allowed) => Self::Allowed,
            (Self::NoMatch, Self::NoMatch) => Self::NoMatch,
        }
    }

    /// Returns the decision about a request that needs two things to be allowed.
    pub(crate) const fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::Denied, _) | (_, Self::Denied) => Self::Denied,
            (Self::Allowed, Self::Allowed) => Self::Allowed,
            (Self::NoMatch, _) | (_, Self::NoMatch) => Self::NoMatch,
        }
    }
}

#[cfg(test)]
mod session_tests;
#[cfg(test)]
mod tests;
