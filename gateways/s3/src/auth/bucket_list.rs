//! Decides which buckets a caller sees in `ListBuckets`, and whether it may treat an existing one as its own.

use client::objects::Bucket;
use s3s::{S3Error, S3ErrorCode, S3Result};

use crate::auth::access::S3Caller;
use crate::auth::policy::{ActionModifiers, PolicyDecision, actions};

impl S3Caller {
    /// Returns the caller's own buckets, and those that its policies let it list. The policy of a key narrows the result.
    ///
    /// Fails with `AccessDenied` if policies alone decide, and none allows either a bucket or the listing of all.
    pub(crate) fn visible_buckets(&self, mut buckets: Vec<Bucket>) -> S3Result<Vec<Bucket>> {
        let access = &self.access;
        let facts = &access.facts;
        let [list_all, list, locate] =
            ["ListBuckets", "HeadBucket", "GetBucketLocation"].map(|name| actions(name, ActionModifiers::default()));
        let is_allowed =
            |actions: &[String], name: &str| access.decide_for_account(actions, name, facts) == PolicyDecision::Allowed;
        let is_permitted = |actions: &[String], name: &str| access.permit(actions, name, facts).is_ok();
        let user_sees_all = self.user.uid == 0 || is_allowed(&list_all, "");
        let key_sees_all = is_permitted(&list_all, "");
        buckets.retain(|Bucket { name, attributes, .. }| {
            let is_own = attributes.uid == self.user.uid && !access.is_s3_only();
            (user_sees_all || is_own || is_allowed(&list, name) || is_allowed(&locate, name))
                && (key_sees_all || is_permitted(&list, name) || is_permitted(&locate, name))
        });
        if buckets.is_empty() && (!key_sees_all || (access.is_s3_only() && !user_sees_all)) {
            return Err(S3Error::new(S3ErrorCode::AccessDenied));
        }
        Ok(buckets)
    }

    /// Returns whether a policy of the user or its groups allows the creation of a bucket.
    pub(crate) fn is_granted_bucket(&self, name: &str) -> bool {
        let actions = actions("CreateBucket", ActionModifiers::default());
        self.access.decide_for_account(&actions, name, &self.access.facts) == PolicyDecision::Allowed
    }
}
