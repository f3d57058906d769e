//! Authentication and authorization: signatures, identities, temporary credentials, ACLs and policies.

pub(crate) mod access;
pub(crate) mod acl;
pub(crate) mod authorizer;
pub(crate) mod bucket_encryption;
mod bucket_list;
pub(crate) mod buckets;
mod encryption_facts;
pub(crate) mod identity;
pub(crate) mod policy;
pub(crate) mod presign;
pub(crate) mod public_access;
mod request_facts;
mod rights;
pub(crate) mod session;
pub(crate) mod session_token;
pub(crate) mod signature;
pub(crate) mod signature_v2;
mod snapshot;
pub(crate) mod sts_signature;
pub(crate) mod token_service;
pub(crate) mod users;
