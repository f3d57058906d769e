//! Copies, compares and checks the keys of one bucket.

mod check;
mod compare;
mod copy;
mod job;
mod key;
mod plan;
mod round;
mod target;

pub(crate) use check::check_objects;
pub(crate) use job::{BucketJob, PassKind, SharedResources};
pub(crate) use round::run_pass;
