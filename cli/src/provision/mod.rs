//! Makes the accounts and buckets of a cluster match a declaration.
//!
//! 1. Nothing changes unless the whole declaration is valid, in itself and against the cluster.
//! 2. The plan is a pure function of the declaration and the state. It is empty after it has run, so an interrupted run can be repeated.
//! 3. Policies, groups, users, buckets and keys change in this order: no key works before its restrictions.
//! 4. Nothing is deleted, and no secret is printed.

mod change;
mod declaration;
mod execute;
mod file;
mod plan;
mod state;

pub(crate) use declaration::Declaration;
#[cfg(feature = "servers")]
pub(crate) use declaration::{BucketSpec, KeySpec, ROOT, Secret};
pub(crate) use execute::Provisioner;
pub(crate) use state::replacement;
