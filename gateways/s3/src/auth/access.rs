//! Authorization: decides whether a request runs as its signer, runs as the bucket's owner, or is denied.
//!
//! 1. A denial in the policy of the bucket, the user or its groups applies to every user, except that the policy of a bucket never keeps
//!    its owner from reading, changing and removing it.
//! 2. An anonymous request, and one of a user that is limited to S3, runs only if these policies or an ACL allow it.
//! 3. A request that they allow runs with the permissions of the bucket's owner. Any other request runs with those of its signer.
//! 4. The policy of a key or a session only restricts: it is evaluated first, and must allow every action. Operations reach the cluster
//!    through an [`S3Caller`], which cannot be created without a [`SignerPermit`].

use std::sync::Arc;

use client::User;
use client::objects::{Found, Objects};
use s3s::{S3Error, S3ErrorCode, S3Result};
use types::{Code, InodeId};

use crate::auth::acl::{self, CannedAcl};
use crate::auth::buckets::{BucketPolicy, Buckets, CachedBucket};
use crate::auth::identity::KeyIdentity;
use crate::auth::policy::{ActionModifiers, Policy, PolicyDecision, PolicyRequester, RequestFacts, actions};
use crate::auth::request_facts::VERSION_ID;
use crate::auth::{encryption_facts, snapshot};
use crate::protocol::{failure, tagging, version};

/// The actions that a policy cannot deny to the bucket's owner. Otherwise a policy that denies everything could not be
/// repaired.
const POLICY_ADMIN_ACTIONS: [&str; 4] =
    ["GetBucketPolicy", "PutBucketPolicy", "DeleteBucketPolicy", "GetBucketPolicyStatus"];
/// The actions that the READ permission of a bucket's ACL grants.
const BUCKET_READ_ACTIONS: [&str; 3] = ["s3:ListBucket", "s3:ListBucketVersions", "s3:ListBucketMultipartUploads"];
/// The actions that the READ permission of an object's ACL grants.
const OBJECT_READ_ACTIONS: [&str; 2] = ["s3:GetObject", "s3:GetObjectVersion"];

/// The principal on whose behalf an authorized operation runs.
#[derive(Debug, Clone)]
pub(crate) struct S3Caller {
    pub(crate) user: User,
    pub(crate) objects: Objects,
    /// Whether the requester may learn that a key does not exist, which requires permission to list the bucket.
    may_see_missing_keys: bool,
    /// The object whose tags or ACL were used to authorize the request. An object that replaces it may be private.
    authorized_inode: Option<InodeId>,
    pub(super) access: Arc<AccessRequest>,
    _permit: SignerPermit,
}

/// The proof that neither the policy of the key nor that of the session forbids a request.
#[derive(Debug, Clone)]
pub(super) struct SignerPermit(());

/// An authenticated request with actions that are not authorized yet, for example because its body names their keys.
#[derive(Debug, Clone)]
pub(crate) struct PendingAccess(pub(super) Arc<AccessRequest>);

/// The principal on whose behalf the source of a copy is read.
#[derive(Debug, Clone)]
pub(crate) struct SourceReader(pub(crate) S3Caller);

/// The inputs of an authorization decision.
#[derive(Debug, Clone)]
pub(super) struct AccessRequest {
    pub(super) buckets: Buckets,
    pub(super) identity: Option<KeyIdentity>,
    pub(super) facts: RequestFacts,
}

impl PendingAccess {
    /// Authorizes actions on `key`, and returns the principal that performs them.
    pub(crate) async fn authorize(&self, actions: &[String], bucket: &str, key: &str) -> S3Result<S3Caller> {
        let cached_bucket = self.0.buckets.find(bucket).await?;
        AccessRequest::caller(&self.0, &cached_bucket, actions, (bucket, Some(key))).await
    }

    pub(crate) fn buckets(&self) -> &Buckets {
        &self.0.buckets
    }

    /// Returns a copy whose decisions concern a version other than the one in the request's query.
    pub(crate) fn for_version(&self, version: Option<&str>) -> Self {
        self.with_facts(|facts| {
            facts.query.retain(|(name, _)| name != VERSION_ID);
            facts.query.extend(version.map(|version| (VERSION_ID.to_owned(), version.to_owned())));
        })
    }

    /// Returns a copy with additional facts, such as those that are known only from the request body.
    pub(super) fn with_facts(&self, update: impl FnOnce(&mut RequestFacts)) -> Self {
        let mut access = (*self.0).clone();
        update(&mut access.facts);
        Self(Arc::new(access))
    }
}

impl S3Caller {
    /// Returns the request, in order to authorize further actions.
    pub(super) fn further_access(&self) -> PendingAccess {
        PendingAccess(Arc::clone(&self.access))
    }

    /// Returns whether another operation on an object would be authorized as the same user.
    pub(crate) async fn is_also_authorized(&self, operation: &str, bucket: &str, key: &str) -> bool {
        let actions = actions(operation, ActionModifiers::default());
        let caller = self.further_access().authorize(&actions, bucket, key).await;
        caller.is_ok_and(|caller| caller.user.uid == self.user.uid)
    }

    pub(crate) fn buckets(&self) -> &Buckets {
        &self.access.buckets
    }

    /// Fails with `ServiceUnavailable` if the object was replaced after the request was authorized.
    pub(crate) fn check_not_replaced(&self, object: &Found) -> S3Result<()> {
        match self.authorized_inode {
            // Clients retry on this error.
            Some(inode) if inode != object.attributes.inode => Err(S3Error::new(S3ErrorCode::ServiceUnavailable)),
            Some(_) | None => Ok(()),
        }
    }

    /// Validates the ACL requested for a new object against the bucket's settings, and returns it.
    pub(crate) async fn check_acl(&self, bucket: &str, requested_acl: acl::RequestedAcl<'_>) -> S3Result<CannedAcl> {
        if requested_acl == acl::RequestedAcl::default() {
            return Ok(CannedAcl::Owner);
        }
        let bucket = self.access.buckets.find(bucket).await?;
        let canned_acl =
            requested_acl.under(self.buckets().compatibility(), bucket.ownership).check(bucket.ownership)?;
        bucket.check_acl_allowed(canned_acl)?;
        Ok(canned_acl)
    }

    /// Sets the ACL of a newly stored object, which is private until then.
    pub(crate) async fn set_new_acl(&self, canned_acl: CannedAcl, inode: InodeId) -> S3Result<()> {
        match canned_acl {
            CannedAcl::Owner => Ok(()),
            CannedAcl::Users | CannedAcl::Everyone => {
                canned_acl.store(&self.access.buckets.superuser().objects(), inode).await
            }
        }
    }

    pub(crate) fn is_anonymous(&self) -> bool {
        self.access.identity.is_none()
    }

    /// Replaces `NoSuchKey` and `NoSuchVersion` with `AccessDenied` if the requester may not list the bucket.
    pub(crate) fn hide_missing_key(&self, error: S3Error) -> S3Error {
        match error.code() {
            S3ErrorCode::NoSuchKey | S3ErrorCode::NoSuchVersion if !self.may_see_missing_keys => {
                S3Error::new(S3ErrorCode::AccessDenied)
            }
            _ => error,
        }
    }
}

impl AccessRequest {
    pub(super) fn requester(&self) -> PolicyRequester {
        self.identity.as_ref().map_or(PolicyRequester::Anonymous, |identity| PolicyRequester::User(identity.user.uid))
    }

    fn is_owner(&self, bucket: &CachedBucket) -> bool {
        self.identity.as_ref().is_some_and(|identity| [0, bucket.owner.uid].contains(&identity.user.uid))
    }

    pub(super) fn is_s3_only(&self) -> bool {
        self.identity.as_ref().is_some_and(|identity| identity.rights.s3_only)
    }

    fn account_policy(&self) -> Option<&Policy> {
        self.identity.as_ref()?.rights.account.as_ref()
    }

    /// Returns all policies that take part in a decision about a bucket.
    fn policies<'a>(&'a self, bucket: &'a CachedBucket) -> impl Iterator<Item = &'a Policy> {
        let of_bucket = match &bucket.policy {
            BucketPolicy::Known { policy, .. } => Some(policy),
            BucketPolicy::Absent | BucketPolicy::Unreadable => None,
        };
        let restrictions = self.identity.iter().flat_map(KeyIdentity::restrictions).map(|(_, policy)| policy);
        of_bucket.into_iter().chain(self.account_policy()).chain(restrictions)
    }

    /// Returns whether a policy for this request tests the headers of SSE-S3 or SSE-KMS.
    pub(super) fn needs_encryption(&self, bucket: &CachedBucket) -> bool {
        self.policies(bucket).any(Policy::needs_encryption)
    }

    /// Fails with `AccessDenied` if the key or the session has a policy that does not allow all of `actions` on `resource`.
    pub(super) fn permit(&self, actions: &[String], resource: &str, facts: &RequestFacts) -> S3Result<SignerPermit> {
        for (kind, policy) in self.identity.iter().flat_map(KeyIdentity::restrictions) {
            if snapshot::decide(policy, self.requester(), actions, resource, facts) != PolicyDecision::Allowed {
                return Err(denied(format!("The {kind} does not allow {} on this resource.", actions.join(" and "))));
            }
        }
        Ok(SignerPermit(()))
    }

    /// Returns the decision of the policies of the user and its groups.
    pub(super) fn decide_for_account(
        &self,
        actions: &[String],
        resource: &str,
        facts: &RequestFacts,
    ) -> PolicyDecision {
        let decide = |policy| snapshot::decide(policy, self.requester(), actions, resource, facts);
        self.account_policy().map_or(PolicyDecision::NoMatch, decide)
    }

    /// Authorizes actions on a bucket that does not exist yet, and returns the signer, who will own it.
    pub(super) fn creator(access: &Arc<Self>, actions: &[String], name: &str) -> S3Result<S3Caller> {
        let permit = access.permit(actions, name, &access.facts)?;
        match access.decide_for_account(actions, name, &access.facts) {
            PolicyDecision::Denied => Err(S3Error::new(S3ErrorCode::AccessDenied)),
            PolicyDecision::Allowed => Self::signer(access, permit),
            PolicyDecision::NoMatch => Self::fall_back(access, permit, actions),
        }
    }

    /// Returns the signer for a listing of buckets, which [`S3Caller::visible_buckets`] then filters.
    pub(super) fn lister(access: &Arc<Self>, actions: &[String]) -> S3Result<S3Caller> {
        let facts = &access.facts;
        let is_denied =
            |policy| snapshot::decide(policy, access.requester(), actions, "", facts) == PolicyDecision::Denied;
        let identity = access.identity.as_ref().ok_or_else(|| S3Error::new(S3ErrorCode::AccessDenied))?;
        if identity.rights.key.iter().chain(&identity.rights.account).any(is_denied) {
            return Err(S3Error::new(S3ErrorCode::AccessDenied));
        }
        // A key without this action still sees the buckets that it may list. It has no session.
        let permit = if identity.is_restricted() { SignerPermit(()) } else { access.permit(actions, "", facts)? };
        Self::signer(access, permit)
    }

    /// Returns the signer for actions that no policy has allowed, so that file permissions decide (invariant 2).
    fn fall_back(access: &Arc<Self>, permit: SignerPermit, actions: &[String]) -> S3Result<S3Caller> {
        if access.is_s3_only() {
            return Err(denied(format!("No policy allows {} on this resource.", actions.join(" and "))));
        }
        Self::signer(access, permit)
    }

    /// Returns a caller with the signer's own permissions. Fails with `AccessDenied` for an anonymous request.
    fn signer(access: &Arc<Self>, permit: SignerPermit) -> S3Result<S3Caller> {
        let identity = access.identity.clone().ok_or_else(|| S3Error::new(S3ErrorCode::AccessDenied))?;
        let KeyIdentity { user, objects, .. } = identity;
        let access = Arc::clone(access);
        Ok(S3Caller { user, objects, may_see_missing_keys: true, authorized_inode: None, access, _permit: permit })
    }

    /// Evaluates all policies and the ACLs of the bucket, and returns the principal that performs `actions`.
    pub(super) async fn caller(
        access: &Arc<Self>,
        bucket: &CachedBucket,
        actions: &[String],
        (name, key): (&str, Option<&str>),
    ) -> S3Result<S3Caller> {
        let resource = key.map_or_else(|| name.to_owned(), |key| format!("{name}/{key}"));
        let is_owner = access.is_owner(bucket) && !access.is_s3_only();
        let needs_tags = access.policies(bucket).any(Policy::needs_tags);
        let is_read = actions.iter().all(|action| OBJECT_READ_ACTIONS.contains(&action.as_str()));
        // As in S3, existing tags are ignored for actions that replace or delete the object.
        let write_actions = ["s3:PutObject", "s3:DeleteObject", "s3:DeleteObjectVersion"];
        let needs_tags = needs_tags && !actions.iter().any(|action| write_actions.contains(&action.as_str()));
        let object = match key {
            Some(key) if needs_tags || (is_read && !is_owner && bucket.acls_enabled()) => {
                access.find_object(name, key).await?
            }
            Some(_) | None => None,
        };
        let tags = object.as_ref().map(|object| tagging::pairs(&String::from_utf8_lossy(&object.tags)));
        let mut facts = RequestFacts { tags: tags.unwrap_or_default(), ..access.facts.clone() };
        if access.needs_encryption(bucket) {
            Box::pin(encryption_facts::add_aliases(&mut facts, access.buckets.superuser())).await?;
        }
        let object = object.map(|object| object.attributes.inode);
        let permit = access.permit(actions, &resource, &facts)?;
        let decision = access.decide(bucket, actions, &resource, &facts);
        if decision == PolicyDecision::Denied {
            return Err(S3Error::new(S3ErrorCode::AccessDenied));
        }
        snapshot::check_writable(&access.buckets, bucket, actions, key.unwrap_or_default()).await?;
        if is_owner {
            let mut caller = S3Caller { authorized_inode: object, ..Self::signer(access, permit)? };
            // Requests that a policy allows could not write to the directories that the superuser creates in its own name.
            if caller.user.uid != bucket.owner.uid && key.is_some() && access.buckets.compatibility().is_minio() {
                (caller.user, caller.objects) = (bucket.owner.clone(), access.as_owner_of(bucket));
            }
            return Ok(caller);
        }
        let list_actions = ["s3:ListBucket".to_owned()];
        let mut is_allowed = decision == PolicyDecision::Allowed;
        if !is_allowed && key.is_none() {
            is_allowed = access.may_list(bucket, actions);
        } else if let Some(object) = object.filter(|_| !is_allowed && is_read && bucket.acls_enabled()) {
            let canned_acl = CannedAcl::load(&access.buckets.superuser().objects(), object).await?;
            is_allowed = canned_acl.allows_read(access.identity.is_some());
        } else if !is_allowed && is_read && access.may_list(bucket, &list_actions) {
            // A requester who may list the bucket may learn that the key does not exist.
            return Err(S3Error::new(S3ErrorCode::NoSuchKey));
        }
        if !is_allowed {
            return Ok(S3Caller { authorized_inode: object, ..Self::fall_back(access, permit, actions)? });
        }
        // As in S3, the permission to list is evaluated with the key as the prefix.
        let prefix = key.map(|key| ("prefix".to_owned(), key.to_owned()));
        let facts = RequestFacts { query: prefix.into_iter().collect(), ..facts };
        let may_see_missing_keys = access.buckets.compatibility().is_minio()
            || match access.decide(bucket, &list_actions, name, &facts) {
                PolicyDecision::Allowed => true,
                PolicyDecision::Denied => false,
                PolicyDecision::NoMatch => access.may_list(bucket, &list_actions),
            };
        let user = bucket.owner.clone();
        let objects = access.as_owner_of(bucket);
        let access = Arc::clone(access);
        Ok(S3Caller { user, objects, may_see_missing_keys, authorized_inode: object, access, _permit: permit })
    }

    /// Returns the object API with the rights of a bucket's owner. The cluster still schedules and counts it for the signer.
    fn as_owner_of(&self, bucket: &CachedBucket) -> Objects {
        bucket.objects.requested_by(self.identity.as_ref().map_or(fair_share::ANONYMOUS, |identity| identity.user.uid))
    }

    /// Looks up the object whose tags or ACL the decision needs. Returns `None` if it does not exist.
    async fn find_object(&self, bucket: &str, key: &str) -> S3Result<Option<Found>> {
        let parameter = self.facts.query.iter().find(|(name, _)| name == VERSION_ID);
        let Ok(version) = version::parse(parameter.map(|(_, version)| version.as_str())) else { return Ok(None) };
        match self.buckets.superuser().objects().head_version(bucket, key.as_bytes(), version, false).await {
            Ok(lookup) => Ok(lookup.value),
            Err(error) if matches!(error.code(), Code::NotFound | Code::InvalidArgument) => Ok(None),
            Err(error) => Err(failure::to_s3(error)),
        }
    }

    /// Returns whether the bucket's ACL grants all of `actions` to the requester.
    fn may_list(&self, bucket: &CachedBucket, actions: &[String]) -> bool {
        let is_listing = actions.iter().all(|action| BUCKET_READ_ACTIONS.contains(&action.as_str()));
        is_listing && bucket.acls_enabled() && bucket.canned_acl.allows_read(self.identity.is_some())
    }

    /// Returns the joint decision of the policies of the bucket and of the account (invariant 1).
    fn decide(
        &self,
        bucket: &CachedBucket,
        actions: &[String],
        resource: &str,
        facts: &RequestFacts,
    ) -> PolicyDecision {
        let is_policy_admin =
            |action: &String| POLICY_ADMIN_ACTIONS.iter().any(|name| action.strip_prefix("s3:") == Some(name));
        let is_exempt = self.is_owner(bucket) && actions.iter().all(is_policy_admin);
        let of_bucket = |action: &[String]| match &bucket.policy {
            _ if is_exempt => PolicyDecision::NoMatch,
            BucketPolicy::Absent => PolicyDecision::NoMatch,
            BucketPolicy::Unreadable => PolicyDecision::Denied,
            BucketPolicy::Known { policy, .. } => {
                match snapshot::decide(policy, self.requester(), action, resource, facts) {
                    PolicyDecision::Allowed if bucket.is_restricted() => PolicyDecision::NoMatch,
                    decision => decision,
                }
            }
        };
        // Each action may be allowed by another policy.
        let decisions =
            actions.chunks(1).map(|action| of_bucket(action).or(self.decide_for_account(action, resource, facts)));
        decisions.reduce(PolicyDecision::and).unwrap_or(PolicyDecision::NoMatch)
    }
}

fn denied(message: String) -> S3Error {
    S3Error::with_message(S3ErrorCode::AccessDenied, message)
}
