//! Shares the gateway among its users, and enforces the limits of users and buckets.

pub(crate) mod admission;
pub(crate) mod limits;
pub(crate) mod meter;
