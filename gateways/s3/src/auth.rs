//! Authentication and authorization: signatures, identities, access control lists and bucket policies.

pub(crate) mod access;
pub(crate) mod acl;
pub(crate) mod buckets;
pub(crate) mod identity;
pub(crate) mod policy;
pub(crate) mod presign;
pub(crate) mod public_access;
pub(crate) mod signature;
pub(crate) mod signature_v2;
mod snapshot;
pub(crate) mod users;
