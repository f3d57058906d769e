//! Authorization: decides whether a request runs as its signer, runs as the bucket's owner, or is denied.
//!
//! 1. A denial in a policy applies to every user, except that the owner can always read, change and remove the policy
//!    itself.
//! 2. An anonymous request runs only if a policy or an ACL allows it.
//! 3. A request that a policy or an ACL allows runs with the permissions of the bucket's owner. Any other request runs
//!    with the permissions of its signer.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use client::User;
use client::objects::{Found, Objects};
use http_listener::HttpPeer;
use s3s::access::{S3Access, S3AccessContext};
use s3s::dto::{
    CopyObjectInput, CopySource, PostObjectInput, PutObjectTaggingInput, RenameObjectInput, UploadPartCopyInput,
};
use s3s::{S3Error, S3ErrorCode, S3Request, S3Result};
use types::{Code, InodeId};

use crate::auth::acl::{self, CannedAcl};
use crate::auth::buckets::{BucketPolicy, Buckets, CachedBucket};
use crate::auth::identity::{Identities, KeyIdentity};
use crate::auth::policy::{ActionModifiers, PolicyDecision, PolicyRequester, RequestFacts, actions};
use crate::auth::signature::VerifiedSigner;
use crate::auth::{signature, snapshot};
use crate::protocol::failure::{self, invalid, not_implemented};
use crate::protocol::form::FormFields;
use crate::protocol::key;
use crate::protocol::request_details::RequestDetails;
use crate::protocol::{event_hold, tagging, version, xml};

const EXPECTED_OWNER: &str = "x-amz-expected-bucket-owner";
const VERSION_ID: &str = "versionId";
/// The actions that a policy cannot deny to the bucket's owner. Otherwise a policy that denies everything could not be
/// repaired.
const POLICY_ADMIN_ACTIONS: [&str; 4] =
    ["GetBucketPolicy", "PutBucketPolicy", "DeleteBucketPolicy", "GetBucketPolicyStatus"];
/// The actions that the READ permission of a bucket's ACL grants.
const BUCKET_READ_ACTIONS: [&str; 3] = ["s3:ListBucket", "s3:ListBucketVersions", "s3:ListBucketMultipartUploads"];
/// The actions that the READ permission of an object's ACL grants.
const OBJECT_READ_ACTIONS: [&str; 2] = ["s3:GetObject", "s3:GetObjectVersion"];
/// The uid and gid under which mode bits are checked for an anonymous request.
const ANONYMOUS_ID: u32 = 65534;

/// The principal on whose behalf an authorized operation runs.
#[derive(Debug, Clone)]
pub(crate) struct S3Caller {
    pub(crate) user: User,
    pub(crate) objects: Objects,
    /// Whether the requester may learn that a key does not exist, which requires permission to list the bucket.
    may_see_missing_keys: bool,
    /// The object whose tags or ACL were used to authorize the request. An object that replaces it may be private.
    authorized_inode: Option<InodeId>,
    access: Arc<AccessRequest>,
}

/// The principal on whose behalf the source of a copy is read.
#[derive(Debug, Clone)]
pub(crate) struct SourceReader(pub(crate) S3Caller);

/// The inputs of an authorization decision.
#[derive(Debug, Clone)]
struct AccessRequest {
    buckets: Buckets,
    identity: Option<KeyIdentity>,
    facts: RequestFacts,
}

impl S3Caller {
    /// Authorizes further actions of the same request on `key`, and returns the principal that performs them.
    pub(crate) async fn authorize(&self, actions: &[String], bucket: &str, key: &str) -> S3Result<Self> {
        let cached_bucket = self.access.buckets.find(bucket).await?;
        AccessRequest::caller(&self.access, &cached_bucket, actions, (bucket, Some(key))).await
    }

    /// Returns a caller whose further decisions concern a version other than the one in the request's query.
    pub(crate) fn for_version(&self, version: Option<&str>) -> Self {
        self.with_facts(|facts| {
            facts.query.retain(|(name, _)| name != VERSION_ID);
            facts.query.extend(version.map(|version| (VERSION_ID.to_owned(), version.to_owned())));
        })
    }

    /// Returns whether another operation on an object would be authorized as the same user.
    pub(crate) async fn is_also_authorized(&self, operation: &str, bucket: &str, key: &str) -> bool {
        let caller = self.authorize(&actions(operation, ActionModifiers::default()), bucket, key).await;
        caller.is_ok_and(|caller| caller.user.uid == self.user.uid)
    }

    /// Returns a copy with additional facts, such as those that are known only from the request body.
    fn with_facts(&self, update: impl FnOnce(&mut RequestFacts)) -> Self {
        let mut access = (*self.access).clone();
        update(&mut access.facts);
        Self { access: Arc::new(access), ..self.clone() }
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
        let canned_acl = requested_acl.check(bucket.ownership)?;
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
    fn requester(&self) -> PolicyRequester {
        self.identity.as_ref().map_or(PolicyRequester::Anonymous, |identity| PolicyRequester::User(identity.user.uid))
    }

    fn is_owner(&self, bucket: &CachedBucket) -> bool {
        self.identity.as_ref().is_some_and(|identity| [0, bucket.owner.uid].contains(&identity.user.uid))
    }

    /// Returns a caller with the signer's own permissions. Fails with `AccessDenied` for an anonymous request.
    fn signer(access: &Arc<Self>) -> S3Result<S3Caller> {
        let identity = access.identity.clone().ok_or_else(|| S3Error::new(S3ErrorCode::AccessDenied))?;
        let KeyIdentity { user, objects, .. } = identity;
        Ok(S3Caller { user, objects, may_see_missing_keys: true, authorized_inode: None, access: Arc::clone(access) })
    }

    /// Evaluates the bucket's policy and then its ACLs, and returns the principal that performs `actions`.
    async fn caller(
        access: &Arc<Self>,
        bucket: &CachedBucket,
        actions: &[String],
        (name, key): (&str, Option<&str>),
    ) -> S3Result<S3Caller> {
        let resource = key.map_or_else(|| name.to_owned(), |key| format!("{name}/{key}"));
        let is_owner = access.is_owner(bucket);
        let needs_tags = matches!(&bucket.policy, BucketPolicy::Known { policy, .. } if policy.needs_tags());
        let is_read = actions.iter().all(|action| OBJECT_READ_ACTIONS.contains(&action.as_str()));
        let object = match key {
            Some(key) if needs_tags || (is_read && !is_owner && bucket.acls_enabled()) => {
                access.find_object(name, key).await?
            }
            Some(_) | None => None,
        };
        let tags = object.as_ref().map(|object| tagging::pairs(&String::from_utf8_lossy(&object.tags)));
        // As in S3, existing tags are ignored for actions that replace or delete the object.
        let write_actions = ["s3:PutObject", "s3:DeleteObject", "s3:DeleteObjectVersion"];
        let tags = tags.filter(|_| !actions.iter().any(|action| write_actions.contains(&action.as_str())));
        let facts = RequestFacts { tags: tags.unwrap_or_default(), ..access.facts.clone() };
        let object = object.map(|object| object.attributes.inode);
        let decision = access.decide(bucket, actions, &resource, &facts);
        if decision == PolicyDecision::Denied {
            return Err(S3Error::new(S3ErrorCode::AccessDenied));
        }
        snapshot::check_writable(&access.buckets, bucket, actions, key.unwrap_or_default()).await?;
        if is_owner {
            return Ok(S3Caller { authorized_inode: object, ..Self::signer(access)? });
        }
        let list_actions = ["s3:ListBucket".to_owned()];
        let mut is_allowed = decision == PolicyDecision::Allowed && !bucket.is_restricted();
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
            return Ok(S3Caller { authorized_inode: object, ..Self::signer(access)? });
        }
        // As in S3, the permission to list is evaluated with the key as the prefix.
        let prefix = key.map(|key| ("prefix".to_owned(), key.to_owned()));
        let facts = RequestFacts { query: prefix.into_iter().collect(), ..facts };
        let may_see_missing_keys = match access.decide(bucket, &list_actions, name, &facts) {
            PolicyDecision::Allowed => true,
            PolicyDecision::Denied => false,
            PolicyDecision::NoMatch => access.may_list(bucket, &list_actions),
        };
        let user = bucket.owner.clone();
        let objects = bucket.objects.clone();
        let access = Arc::clone(access);
        Ok(S3Caller { user, objects, may_see_missing_keys, authorized_inode: object, access })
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

    fn decide(
        &self,
        bucket: &CachedBucket,
        actions: &[String],
        resource: &str,
        facts: &RequestFacts,
    ) -> PolicyDecision {
        let is_policy_admin =
            |action: &String| POLICY_ADMIN_ACTIONS.iter().any(|name| action.strip_prefix("s3:") == Some(name));
        if self.is_owner(bucket) && actions.iter().all(is_policy_admin) {
            return PolicyDecision::NoMatch;
        }
        match &bucket.policy {
            BucketPolicy::Absent => PolicyDecision::NoMatch,
            BucketPolicy::Known { policy, .. } => snapshot::decide(policy, self.requester(), actions, resource, facts),
            BucketPolicy::Unreadable => PolicyDecision::Denied,
        }
    }
}

/// Authorizes each request before its operation runs.
#[derive(Debug, Clone)]
pub(crate) struct S3Authorizer {
    pub(crate) identities: Identities,
    pub(crate) buckets: Buckets,
}

#[async_trait::async_trait]
impl S3Access for S3Authorizer {
    async fn check(&self, context: &mut S3AccessContext<'_>) -> S3Result<()> {
        let caller = self.caller(context).await?;
        event_hold::refuse(context.headers().keys().any(|name| event_hold::is_field(name.as_str())))?;
        context.extensions_mut().insert(caller);
        Ok(())
    }

    async fn copy_object(&self, request: &mut S3Request<CopyObjectInput>) -> S3Result<()> {
        let expected_owner = request.input.expected_source_bucket_owner.clone();
        let source = request.input.copy_source.clone();
        let reader = source_reader(request, &source, expected_owner.as_deref()).await?;
        request.extensions.insert(reader);
        Ok(())
    }

    async fn upload_part_copy(&self, request: &mut S3Request<UploadPartCopyInput>) -> S3Result<()> {
        let expected_owner = request.input.expected_source_bucket_owner.clone();
        let source = request.input.copy_source.clone();
        let reader = source_reader(request, &source, expected_owner.as_deref()).await?;
        request.extensions.insert(reader);
        Ok(())
    }

    /// Authorizes a form upload, whose key is in a form field. `s3s` has already checked the form against its signed
    /// POST policy.
    async fn post_object(&self, request: &mut S3Request<PostObjectInput>) -> S3Result<()> {
        let fields: FormFields = request.extensions.remove().unwrap_or_default();
        event_hold::refuse(fields.has_event_hold)?;
        request.input.tagging = fields.tags.or(request.input.tagging.take());
        request.input.acl = fields.acl.map(Into::into).or(request.input.acl.take());
        let PostObjectInput { bucket, key, tagging, acl, success_action_status, .. } = &request.input;
        if *success_action_status == Some(201) && !xml::is_valid_text(key) {
            return Err(invalid(
                "the key contains characters that cannot be represented in the XML response; request status 204",
            ));
        }
        let retention = request.input.object_lock_mode.is_some();
        let legal_hold = request.input.object_lock_legal_hold_status.is_some();
        let modifiers = ActionModifiers {
            tags: tagging.is_some(),
            acl: acl.is_some(),
            retention,
            legal_hold,
            ..ActionModifiers::default()
        };
        let tags = tagging::new_tags(tagging.as_deref())?;
        let caller = caller_of(request)?.with_facts(|facts| {
            facts.new_tags = tags;
            facts.headers.retain(|(name, _)| name != "x-amz-acl");
            facts.headers.extend(acl.as_ref().map(|acl| ("x-amz-acl".to_owned(), acl.as_str().to_owned())));
            match &mut facts.signature {
                Some(signature) if fields.has_v2_signature => signature.version = "AWS",
                Some(signature) => signature.age = signature::age(fields.date.as_deref(), facts.now),
                None => {}
            }
        });
        let caller = caller.authorize(&actions("PutObject", modifiers), bucket, key).await?;
        if let Some(details) = request.extensions.get::<RequestDetails>() {
            details.lock().key = Some(key.clone());
        }
        request.extensions.insert(caller);
        Ok(())
    }

    /// Authorizes the request with the new tags, which are in its body.
    async fn put_object_tagging(&self, request: &mut S3Request<PutObjectTaggingInput>) -> S3Result<()> {
        let PutObjectTaggingInput { bucket, key, tagging, version_id, .. } = &request.input;
        let text = |text: &Option<String>| text.clone().unwrap_or_default();
        let tags = tagging.tag_set.iter().map(|tag| (text(&tag.key), text(&tag.value)));
        let version = version_id.as_ref().is_some_and(|version| !version.is_empty());
        let actions = actions("PutObjectTagging", ActionModifiers { version, ..ActionModifiers::default() });
        let caller = caller_of(request)?.with_facts(|facts| facts.new_tags = tags.collect());
        let caller = caller.authorize(&actions, bucket, key).await?;
        request.extensions.insert(caller);
        Ok(())
    }

    /// Requires permission to read and delete the source, because a rename removes it.
    async fn rename_object(&self, request: &mut S3Request<RenameObjectInput>) -> S3Result<()> {
        let caller = caller_of(request)?;
        let RenameObjectInput { bucket, rename_source, .. } = &request.input;
        let source = key::rename_source(bucket, rename_source)?;
        let source_actions =
            [actions("GetObject", ActionModifiers::default()), actions("DeleteObject", ActionModifiers::default())]
                .concat();
        require_same_user(caller, &caller.for_version(None).authorize(&source_actions, bucket, &source).await?)
    }
}

fn caller_of<T>(request: &S3Request<T>) -> S3Result<&S3Caller> {
    request.extensions.get().ok_or_else(|| S3Error::new(S3ErrorCode::InternalError))
}

/// Fails unless both callers are the same user. A rename is one operation and so has one principal.
fn require_same_user(first: &S3Caller, second: &S3Caller) -> S3Result<()> {
    if first.user.uid == second.user.uid {
        Ok(())
    } else {
        Err(not_implemented("a rename whose source and destination are authorized on behalf of different owners"))
    }
}

/// Authorizes reading the source of a copy, independently of the permission to write the destination.
async fn source_reader<T>(
    request: &S3Request<T>,
    source: &CopySource,
    expected_owner: Option<&str>,
) -> S3Result<SourceReader> {
    let caller = caller_of(request)?;
    let (bucket, key, version) = match source {
        CopySource::Bucket { bucket, key, version_id } => (bucket, key, version_id),
        CopySource::AccessPoint { .. } => return Err(not_implemented("an access point")),
        CopySource::Outpost { .. } => return Err(not_implemented("an outpost")),
    };
    if let Some(expected_owner) = expected_owner {
        check_owner(&*caller.access.buckets.find(bucket).await?, expected_owner)?;
    }
    let version = version.as_deref().filter(|version| !version.is_empty());
    let modifiers = ActionModifiers { version: version.is_some(), ..ActionModifiers::default() };
    caller.for_version(version).authorize(&actions("GetObject", modifiers), bucket, key).await.map(SourceReader)
}

fn check_owner(bucket: &CachedBucket, expected_owner: &str) -> S3Result<()> {
    if expected_owner.parse() == Ok(bucket.owner.uid) { Ok(()) } else { Err(S3Error::new(S3ErrorCode::AccessDenied)) }
}

impl S3Authorizer {
    async fn caller(&self, context: &mut S3AccessContext<'_>) -> S3Result<S3Caller> {
        let verified_key =
            context.extensions_mut().get::<VerifiedSigner>().and_then(|signer| signer.access_key.clone());
        let access_key = context.credentials().map(|credentials| credentials.access_key.clone()).or(verified_key);
        let identity = match access_key {
            Some(access_key) => Some(self.identities.find(&access_key).await?),
            None => None,
        };
        let peer = context.extensions_mut().get::<HttpPeer>().copied();
        let details = context.extensions_mut().get::<RequestDetails>().cloned().unwrap_or_default();
        details.record(context.s3_op().name(), identity.as_ref().map(|identity| identity.user.uid), context.s3_path());
        let mut facts = facts(context, peer.ok_or_else(|| S3Error::new(S3ErrorCode::InternalError))?);
        facts.user = identity.as_ref().and_then(|identity| identity.name.clone());
        if identity.is_some() {
            let verified_signature =
                context.extensions_mut().get::<VerifiedSigner>().and_then(|signer| signer.signature.clone());
            let from_request = || signature::signature(context.headers(), context.uri(), facts.now);
            facts.signature = Some(verified_signature.unwrap_or_else(from_request));
        }
        let access = Arc::new(AccessRequest { buckets: self.buckets.clone(), identity, facts });
        let operation = context.s3_op().name();
        let (name, key) = match (operation, context.s3_path().get_bucket_name()) {
            ("CreateBucket", _) | (_, None) => return AccessRequest::signer(&access),
            (_, Some(name)) => (name, context.s3_path().get_object_key()),
        };
        let bucket = self.buckets.find(name).await?;
        details.lock().owner = Some(bucket.owner.uid);
        if let Some(expected_owner) = context.headers().get(EXPECTED_OWNER) {
            check_owner(&bucket, &String::from_utf8_lossy(expected_owner.as_bytes()))?;
        }
        if matches!(operation, "DeleteObjects" | "PutObjectTagging") && matches!(bucket.policy, BucketPolicy::Absent) {
            // Only a policy can allow an anonymous request.
            return AccessRequest::signer(&access);
        }
        if matches!(operation, "DeleteObjects" | "PostObject" | "PutObjectTagging") {
            // The decision depends on the body, so it is deferred until the body has been read.
            return AccessRequest::signer(&access).or_else(|_| {
                let user = User { uid: ANONYMOUS_ID, gid: ANONYMOUS_ID, groups: Vec::new() };
                let objects = self.buckets.objects_of(user.clone());
                Ok(S3Caller { user, objects, may_see_missing_keys: false, authorized_inode: None, access })
            });
        }
        AccessRequest::caller(&access, &bucket, &actions(operation, modifiers(context, &access.facts)), (name, key))
            .await
    }
}

fn modifiers(context: &S3AccessContext<'_>, facts: &RequestFacts) -> ActionModifiers {
    let is_acl_header = |name: &str| name == "x-amz-acl" || name.starts_with("x-amz-grant-");
    ActionModifiers {
        version: facts.query.iter().any(|(name, value)| name == VERSION_ID && !value.is_empty()),
        tags: context.headers().get("x-amz-tagging").is_some_and(|value| !value.is_empty()),
        acl: context.headers().keys().any(|name| is_acl_header(name.as_str())),
        retention: context.headers().contains_key("x-amz-object-lock-mode"),
        legal_hold: context.headers().contains_key("x-amz-object-lock-legal-hold"),
        bypass_governance: context
            .headers()
            .get_all("x-amz-bypass-governance-retention")
            .iter()
            .any(|value| !value.as_bytes().eq_ignore_ascii_case(b"false")),
    }
}

fn facts(context: &S3AccessContext<'_>, peer: HttpPeer) -> RequestFacts {
    let query = context.uri().query().unwrap_or_default().as_bytes();
    let query = form_urlencoded::parse(query).into_owned().collect();
    let is_condition_header = |name: &str| {
        name.starts_with("x-amz-") || matches!(name, "referer" | "user-agent" | "if-match" | "if-none-match")
    };
    let names = context.headers().keys().filter(|name| is_condition_header(name.as_str()));
    let header = |name: &http::HeaderName| {
        let values = context.headers().get_all(name).iter().map(|value| String::from_utf8_lossy(value.as_bytes()));
        (name.as_str().to_owned(), values.collect::<Vec<_>>().join(","))
    };
    let headers: Vec<_> = names.map(header).collect();
    let tags = headers.iter().find(|(name, _)| name == "x-amz-tagging");
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    RequestFacts {
        source: Some(peer.address.ip()),
        tls: peer.tls.map(|tls| tls.version.trim_start_matches("TLSv").parse().unwrap_or(f64::NAN)),
        query,
        new_tags: tags.map(|(_, tags)| tagging::pairs(tags)).unwrap_or_default(),
        headers,
        creates_object: match context.s3_op().name() {
            "PutObject" | "PostObject" | "CopyObject" | "CompleteMultipartUpload" | "RenameObject" => Some(true),
            "CreateMultipartUpload" | "UploadPart" | "UploadPartCopy" => Some(false),
            _ => None,
        },
        now: now.as_secs_f64(),
        ..RequestFacts::default()
    }
}
