//! The hooks through which `s3s` authorizes a request: they determine its actions and resources, and `access` decides.

use std::sync::Arc;

use http_listener::HttpPeer;
use s3s::access::{S3Access, S3AccessContext};
use s3s::dto::{
    CopyObjectInput, CopySource, CreateBucketInput, GetObjectInput, PostObjectInput, PutObjectTaggingInput,
    RenameObjectInput, UploadPartCopyInput,
};
use s3s::{S3Error, S3ErrorCode, S3Request, S3Result};

use crate::auth::access::{AccessRequest, PendingAccess, S3Caller, SourceReader};
use crate::auth::acl::OwnershipMode;
use crate::auth::buckets::{BucketPolicy, Buckets, CachedBucket};
use crate::auth::encryption_facts;
use crate::auth::identity::Identities;
use crate::auth::policy::{ActionModifiers, actions};
use crate::auth::request_facts::{facts, modifiers};
use crate::auth::signature::{self, VerifiedSigner};
use crate::protocol::failure::{invalid, not_implemented};
use crate::protocol::form::FormFields;
use crate::protocol::presented_token::PresentedToken;
use crate::protocol::request_details::RequestDetails;
use crate::protocol::sse::request::{SSE_HEADER, encryption_of, is_secret};
use crate::protocol::utf8_headers::{Utf8Headers, override_fields};
use crate::protocol::{event_hold, key, tagging, xml};
use crate::sharing::admission::RequestAdmission;

const EXPECTED_OWNER: &str = "x-amz-expected-bucket-owner";

/// Authorizes each request before its operation runs.
#[derive(Debug, Clone)]
pub(crate) struct S3Authorizer {
    pub(crate) identities: Identities,
    pub(crate) buckets: Buckets,
    pub(crate) admission: Arc<RequestAdmission>,
}

#[async_trait::async_trait]
impl S3Access for S3Authorizer {
    async fn check(&self, context: &mut S3AccessContext<'_>) -> S3Result<()> {
        self.authorize(context).await?;
        if context.headers().keys().any(|name| is_secret(name.as_str())) {
            encryption_facts::require_secure_transport(context.extensions_mut())?;
        }
        event_hold::refuse(context.headers().keys().any(|name| event_hold::is_field(name.as_str())))
    }

    /// Requires that the policies of the signer also allow the settings that are requested for the new bucket.
    async fn create_bucket(&self, request: &mut S3Request<CreateBucketInput>) -> S3Result<()> {
        let input = &request.input;
        let ignores_acl = self.buckets.compatibility().is_minio() && input.object_ownership.is_none();
        let has_acl = input.acl.as_ref().is_some_and(|acl| acl.as_str() != "private") && !ignores_acl;
        let has_lock = input.object_lock_enabled_for_bucket == Some(true);
        let tags = input.create_bucket_configuration.as_ref().and_then(|configuration| configuration.tags.as_ref());
        let settings = [
            ("s3:PutBucketAcl", has_acl),
            ("s3:PutBucketOwnershipControls", input.object_ownership.is_some()),
            ("s3:PutBucketObjectLockConfiguration", has_lock),
            ("s3:PutBucketVersioning", has_lock),
            ("s3:PutBucketTagging", tags.is_some_and(|tags| !tags.is_empty())),
        ];
        let actions: Vec<_> =
            settings.iter().filter(|(_, is_set)| *is_set).map(|(name, _)| (*name).to_owned()).collect();
        if actions.is_empty() {
            return Ok(());
        }
        AccessRequest::creator(&caller_of(request)?.access, &actions, &input.bucket).map(drop)
    }

    /// `s3s` converts the overrides to headers directly after this hook.
    async fn get_object(&self, request: &mut S3Request<GetObjectInput>) -> S3Result<()> {
        request.extensions.insert(Utf8Headers::take(override_fields(&mut request.input)));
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
        request.input.key = self.buckets.compatibility().key(&request.input.key).to_owned();
        request.input.tagging = fields.tags.or(request.input.tagging.take());
        request.input.acl = fields.acl.map(Into::into).or(request.input.acl.take());
        let PostObjectInput { bucket, key, tagging, acl, success_action_status, .. } = &request.input;
        if *success_action_status == Some(201) && !xml::is_valid_text(key) {
            return Err(invalid(
                "the key contains characters that cannot be represented in the XML response; request status 204",
            ));
        }
        // Such headers would satisfy a policy without encrypting the object.
        if request.headers.keys().any(|name| name.as_str().starts_with(SSE_HEADER)) {
            return Err(invalid("a form must request encryption in its fields, not in headers"));
        }
        let encryption = encryption_of!(request.input)?;
        if encryption.customer_key.is_some() {
            encryption_facts::require_secure_transport(&request.extensions)?;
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
        let modifiers = self.required(modifiers, &*self.buckets.find(bucket).await?);
        let tags = tagging::new_tags(tagging.as_deref())?;
        let access = pending_access_of(request)?.with_facts(|facts| {
            facts.new_tags = tags;
            encryption_facts::add_form(facts, &encryption);
            facts.headers.retain(|(name, _)| name != "x-amz-acl");
            facts.headers.extend(acl.as_ref().map(|acl| ("x-amz-acl".to_owned(), acl.as_str().to_owned())));
            match &mut facts.signature {
                Some(signature) if fields.has_v2_signature => signature.version = "AWS",
                Some(signature) => signature.age = signature::age(fields.date.as_deref(), facts.now),
                None => {}
            }
        });
        let caller = access.authorize(&actions("PutObject", modifiers), bucket, key).await?;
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
        let access = pending_access_of(request)?.with_facts(|facts| facts.new_tags = tags.collect());
        let caller = access.authorize(&actions, bucket, key).await?;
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
        let access = caller.further_access().for_version(None);
        require_same_user(caller, &access.authorize(&source_actions, bucket, &source).await?)
    }
}

fn caller_of<T>(request: &S3Request<T>) -> S3Result<&S3Caller> {
    request.extensions.get().ok_or_else(|| S3Error::new(S3ErrorCode::InternalError))
}

/// Returns the request of an operation whose authorization depends on its body.
pub(crate) fn pending_access_of<T>(request: &S3Request<T>) -> S3Result<&PendingAccess> {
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
        check_owner(&*caller.buckets().find(bucket).await?, expected_owner)?;
    }
    let version = version.as_deref().filter(|version| !version.is_empty());
    let modifiers = ActionModifiers { version: version.is_some(), ..ActionModifiers::default() };
    let access = caller.further_access().for_version(version);
    access.authorize(&actions("GetObject", modifiers), bucket, key).await.map(SourceReader)
}

fn check_owner(bucket: &CachedBucket, expected_owner: &str) -> S3Result<()> {
    if expected_owner.parse() == Ok(bucket.owner.uid) { Ok(()) } else { Err(S3Error::new(S3ErrorCode::AccessDenied)) }
}

impl S3Authorizer {
    /// Returns the modifiers that need an action of their own. MinIO requires none for the tags of a new object, and has no ACLs.
    fn required(&self, modifiers: ActionModifiers, bucket: &CachedBucket) -> ActionModifiers {
        if !self.buckets.compatibility().is_minio() {
            return modifiers;
        }
        ActionModifiers { tags: false, acl: modifiers.acl && bucket.ownership != OwnershipMode::Enforced, ..modifiers }
    }

    /// Identifies the signer of a request, and collects the facts for policies.
    async fn authenticate(
        &self,
        context: &mut S3AccessContext<'_>,
        details: &RequestDetails,
    ) -> S3Result<AccessRequest> {
        let verified_key =
            context.extensions_mut().get::<VerifiedSigner>().and_then(|signer| signer.access_key.clone());
        let access_key = context.credentials().map(|credentials| credentials.access_key.clone()).or(verified_key);
        let token = context.extensions_mut().remove::<PresentedToken>();
        let identity = match access_key {
            Some(access_key) => Some(self.identities.find(&access_key, token.as_ref(), details).await?),
            None => None,
        };
        details.lock().requester = identity.as_ref().map(|identity| identity.user.uid);
        let signer = identity.as_ref().map(|identity| (identity.user.uid, identity.name.as_deref()));
        self.admission.admit_user(context.extensions_mut(), signer).await?;
        let peer = context.extensions_mut().get::<HttpPeer>().copied();
        let mut facts = facts(context, peer.ok_or_else(|| S3Error::new(S3ErrorCode::InternalError))?);
        facts.user = identity.as_ref().and_then(|identity| identity.name.clone());
        facts.groups = identity
            .iter()
            .flat_map(|identity| identity.user.groups.iter().chain([&identity.user.gid]))
            .copied()
            .collect();
        if identity.is_some() {
            let verified_signature =
                context.extensions_mut().get::<VerifiedSigner>().and_then(|signer| signer.signature.clone());
            let from_request = || signature::signature(context.headers(), context.uri(), facts.now);
            facts.signature = Some(verified_signature.unwrap_or_else(from_request));
        }
        Ok(AccessRequest { buckets: self.buckets.clone(), identity, facts })
    }

    /// Adds an [`S3Caller`] to the request, or a [`PendingAccess`] if the decision depends on the body.
    async fn authorize(&self, context: &mut S3AccessContext<'_>) -> S3Result<()> {
        let details = context.extensions_mut().get::<RequestDetails>().cloned().unwrap_or_default();
        details.record(context.s3_op().name(), context.s3_path());
        let mut access = Arc::new(self.authenticate(context, &details).await?);
        let operation = context.s3_op().name();
        let modifiers = modifiers(context, &access.facts);
        let (name, key) = match (operation, context.s3_path().get_bucket_name()) {
            ("CreateBucket", name) | (_, name @ None) => {
                let actions = actions(operation, modifiers);
                let caller = match operation {
                    "ListBuckets" => AccessRequest::lister(&access, &actions)?,
                    _ => AccessRequest::creator(&access, &actions, name.unwrap_or_default())?,
                };
                context.extensions_mut().insert(caller);
                return Ok(());
            }
            (_, Some(name)) => (name, context.s3_path().get_object_key()),
        };
        let bucket = self.buckets.find(name).await?;
        details.lock().owner = Some(bucket.owner.uid);
        if let Some(expected_owner) = context.headers().get(EXPECTED_OWNER) {
            check_owner(&bucket, &String::from_utf8_lossy(expected_owner.as_bytes()))?;
        }
        if matches!(operation, "UploadPart" | "UploadPartCopy" | "CompleteMultipartUpload")
            && access.needs_encryption(&bucket)
        {
            let facts = &mut Arc::make_mut(&mut access).facts;
            let superuser = self.buckets.superuser().objects();
            Box::pin(encryption_facts::add_upload(facts, &superuser, name, key.unwrap_or_default())).await?;
        }
        let is_anonymous_without_policy = access.identity.is_none() && matches!(bucket.policy, BucketPolicy::Absent);
        match operation {
            // Only a policy can allow such a request, so its body is not read.
            "DeleteObjects" | "PutObjectTagging" if is_anonymous_without_policy => {
                return Err(S3Error::new(S3ErrorCode::AccessDenied));
            }
            "DeleteObjects" | "PostObject" | "PutObjectTagging" => {
                context.extensions_mut().insert(PendingAccess(access));
            }
            _ => {
                let actions = actions(operation, self.required(modifiers, &bucket));
                let caller = AccessRequest::caller(&access, &bucket, &actions, (name, key)).await?;
                context.extensions_mut().insert(caller);
            }
        }
        let name = context.s3_path().get_bucket_name().unwrap_or_default().to_owned();
        self.admission.admit_to_bucket(context.extensions_mut(), &name)
    }
}
