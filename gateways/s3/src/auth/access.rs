//! On whose behalf a request is done: its signer's, or that of the bucket's owner where a policy allows it; or not at all.
//!
//! 1. What a policy denies is done for nobody, but that the owner can always see, change and remove the policy itself.
//! 2. A request that nobody has signed is done only where a policy allows it.
//! 3. Where a policy or an access control list allows a request, it is done with the rights of the bucket's owner. Else the
//!    signer's own decide.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use client::User;
use client::objects::{Found, Objects};
use http_listener::Peer;
use s3s::access::{S3Access, S3AccessContext};
use s3s::dto::{
    CopyObjectInput, CopySource, PostObjectInput, PutObjectTaggingInput, RenameObjectInput, UploadPartCopyInput,
};
use s3s::{S3Error, S3ErrorCode, S3Request, S3Result};
use types::{Code, InodeId};

use crate::auth::acl::{self, Readers};
use crate::auth::buckets::{Bucket, BucketPolicy, Buckets};
use crate::auth::identity::{Identities, Identity};
use crate::auth::policy::{Decision, Extras, Facts, Requester, actions};
use crate::auth::signature::Verified;
use crate::auth::{signature, snapshot};
use crate::protocol::failure::{self, invalid, not_implemented};
use crate::protocol::form::FormFields;
use crate::protocol::key;
use crate::protocol::request_details::RequestDetails;
use crate::protocol::{event_hold, tagging, version, xml};

const EXPECTED_OWNER: &str = "x-amz-expected-bucket-owner";
const VERSION_ID: &str = "versionId";
/// What the owner of a bucket can do whatever its policy says: else nobody could mend one that denies everything.
const ADMINISTRATION: [&str; 4] = ["GetBucketPolicy", "PutBucketPolicy", "DeleteBucketPolicy", "GetBucketPolicyStatus"];
/// What the right to read is, of an access control list.
const READ_BUCKET: [&str; 3] = ["s3:ListBucket", "s3:ListBucketVersions", "s3:ListBucketMultipartUploads"];
const READ_OBJECT: [&str; 2] = ["s3:GetObject", "s3:GetObjectVersion"];
/// Who has signed nothing, as far as mode bits are concerned.
const NOBODY: u32 = 65534;

/// On whose behalf an operation is done.
#[derive(Debug, Clone)]
pub(crate) struct Caller {
    pub(crate) user: User,
    pub(crate) objects: Objects,
    /// Whether it may learn that there is nothing at a key. Who may not list the bucket may not.
    sees_absence: bool,
    /// The object that was looked at to decide. Another one that takes its place may be secret.
    only: Option<InodeId>,
    asked: Arc<AccessRequest>,
}

/// On whose behalf the source of a copy is read.
#[derive(Debug, Clone)]
pub(crate) struct SourceReader(pub(crate) Caller);

/// What decides over a request.
#[derive(Debug, Clone)]
struct AccessRequest {
    buckets: Buckets,
    identity: Option<Identity>,
    facts: Facts,
}

impl Caller {
    /// On whose behalf one of several things that a request asks for is done.
    pub(crate) async fn to_do(&self, actions: &[String], bucket: &str, key: &str) -> S3Result<Self> {
        let found = self.asked.buckets.find(bucket).await?;
        AccessRequest::caller(&self.asked, &found, actions, (bucket, Some(key))).await
    }

    /// Returns a caller whose further decisions concern a version other than the one in the request's query.
    pub(crate) fn for_version(&self, version: Option<&str>) -> Self {
        self.with_facts(|facts| {
            facts.query.retain(|(name, _)| name != VERSION_ID);
            facts.query.extend(version.map(|version| (VERSION_ID.to_owned(), version.to_owned())));
        })
    }

    /// Returns whether another operation on an object would be done on behalf of the same user.
    pub(crate) async fn may_also(&self, operation: &str, bucket: &str, key: &str) -> bool {
        let other = self.to_do(&actions(operation, Extras::default()), bucket, key).await;
        other.is_ok_and(|other| other.user.uid == self.user.uid)
    }

    /// The same with what only the body of the request says.
    fn with_facts(&self, add: impl FnOnce(&mut Facts)) -> Self {
        let mut asked = (*self.asked).clone();
        add(&mut asked.facts);
        Self { asked: Arc::new(asked), ..self.clone() }
    }

    pub(crate) fn buckets(&self) -> &Buckets {
        &self.asked.buckets
    }

    /// Refuses an object that has taken the place of the one that was decided on.
    pub(crate) fn check_found(&self, found: &Found) -> S3Result<()> {
        match self.only {
            // Clients try again after this one.
            Some(inode) if inode != found.attributes.inode => Err(S3Error::new(S3ErrorCode::ServiceUnavailable)),
            Some(_) | None => Ok(()),
        }
    }

    /// Who may read what is about to be stored, as the request wants it.
    pub(crate) async fn readers(&self, bucket: &str, wanted: acl::Wanted<'_>) -> S3Result<Readers> {
        if wanted == acl::Wanted::default() {
            return Ok(Readers::Owner);
        }
        let bucket = self.asked.buckets.find(bucket).await?;
        let readers = wanted.check(bucket.ownership)?;
        bucket.check_list(readers)?;
        Ok(readers)
    }

    /// Gives what was stored its access control list. Until then it is the owner's alone.
    pub(crate) async fn let_read(&self, readers: Readers, stored: InodeId) -> S3Result<()> {
        match readers {
            Readers::Owner => Ok(()),
            Readers::Users | Readers::Everybody => {
                readers.store(&self.asked.buckets.superuser().objects(), stored).await
            }
        }
    }

    pub(crate) fn is_anonymous(&self) -> bool {
        self.asked.identity.is_none()
    }

    /// The answer for a key where nothing is, which says so only to those who may know.
    pub(crate) fn absence(&self, error: S3Error) -> S3Error {
        match error.code() {
            S3ErrorCode::NoSuchKey | S3ErrorCode::NoSuchVersion if !self.sees_absence => {
                S3Error::new(S3ErrorCode::AccessDenied)
            }
            _ => error,
        }
    }
}

impl AccessRequest {
    fn requester(&self) -> Requester {
        self.identity.as_ref().map_or(Requester::Anonymous, |identity| Requester::User(identity.user.uid))
    }

    fn is_owner(&self, bucket: &Bucket) -> bool {
        self.identity.as_ref().is_some_and(|identity| [0, bucket.owner.uid].contains(&identity.user.uid))
    }

    /// The signer, and nobody else.
    fn signer(asked: &Arc<Self>) -> S3Result<Caller> {
        let identity = asked.identity.clone().ok_or_else(|| S3Error::new(S3ErrorCode::AccessDenied))?;
        let Identity { user, objects, .. } = identity;
        Ok(Caller { user, objects, sees_absence: true, only: None, asked: Arc::clone(asked) })
    }

    async fn caller(
        asked: &Arc<Self>,
        bucket: &Bucket,
        actions: &[String],
        (name, key): (&str, Option<&str>),
    ) -> S3Result<Caller> {
        let resource = key.map_or_else(|| name.to_owned(), |key| format!("{name}/{key}"));
        let is_owner = asked.is_owner(bucket);
        let needs_tags = matches!(&bucket.policy, BucketPolicy::Known { policy, .. } if policy.needs_tags());
        let reads = actions.iter().all(|action| READ_OBJECT.contains(&action.as_str()));
        let object = match key {
            Some(key) if needs_tags || (reads && !is_owner && bucket.has_lists()) => asked.look(name, key).await?,
            Some(_) | None => None,
        };
        let tags = object.as_ref().map(|found| tagging::pairs(&String::from_utf8_lossy(&found.tags)));
        // As for S3, they do not decide over what replaces or removes the object.
        let changes = ["s3:PutObject", "s3:DeleteObject", "s3:DeleteObjectVersion"];
        let tags = tags.filter(|_| !actions.iter().any(|action| changes.contains(&action.as_str())));
        let facts = Facts { tags: tags.unwrap_or_default(), ..asked.facts.clone() };
        let object = object.map(|found| found.attributes.inode);
        let decision = asked.decide(bucket, actions, &resource, &facts);
        if decision == Decision::Denied {
            return Err(S3Error::new(S3ErrorCode::AccessDenied));
        }
        snapshot::check_writable(&asked.buckets, bucket, actions, key.unwrap_or_default()).await?;
        if is_owner {
            return Ok(Caller { only: object, ..Self::signer(asked)? });
        }
        let listing = ["s3:ListBucket".to_owned()];
        let mut is_allowed = decision == Decision::Allowed && !bucket.is_restricted();
        if !is_allowed && key.is_none() {
            is_allowed = asked.may_list(bucket, actions);
        } else if let Some(object) = object.filter(|_| !is_allowed && reads && bucket.has_lists()) {
            let readers = Readers::load(&asked.buckets.superuser().objects(), object).await?;
            is_allowed = readers.include(asked.identity.is_some());
        } else if !is_allowed && reads && asked.may_list(bucket, &listing) {
            // Whoever may list the bucket may know that nothing is there.
            return Err(S3Error::new(S3ErrorCode::NoSuchKey));
        }
        if !is_allowed {
            return Ok(Caller { only: object, ..Self::signer(asked)? });
        }
        // As for S3, the key counts as the prefix of a listing that would show it.
        let prefix = key.map(|key| ("prefix".to_owned(), key.to_owned()));
        let facts = Facts { query: prefix.into_iter().collect(), ..facts };
        let sees_absence = match asked.decide(bucket, &listing, name, &facts) {
            Decision::Allowed => true,
            Decision::Denied => false,
            Decision::Unsaid => asked.may_list(bucket, &listing),
        };
        let user = bucket.owner.clone();
        let objects = bucket.objects.clone();
        let asked = Arc::clone(asked);
        Ok(Caller { user, objects, sees_absence, only: object, asked })
    }

    /// The object whose tags or whose access control list decide.
    async fn look(&self, bucket: &str, key: &str) -> S3Result<Option<Found>> {
        let named = self.facts.query.iter().find(|(name, _)| name == VERSION_ID);
        let Ok(version) = version::parse(named.map(|(_, version)| version.as_str())) else { return Ok(None) };
        match self.buckets.superuser().objects().head_version(bucket, key.as_bytes(), version, false).await {
            Ok(found) => Ok(found.value),
            Err(error) if matches!(error.code(), Code::NotFound | Code::InvalidArgument) => Ok(None),
            Err(error) => Err(failure::of(error)),
        }
    }

    /// Whether the access control list of the bucket lets the requester do this.
    fn may_list(&self, bucket: &Bucket, actions: &[String]) -> bool {
        let lists = actions.iter().all(|action| READ_BUCKET.contains(&action.as_str()));
        lists && bucket.has_lists() && bucket.readers.include(self.identity.is_some())
    }

    fn decide(&self, bucket: &Bucket, actions: &[String], resource: &str, facts: &Facts) -> Decision {
        let administers = |action: &String| ADMINISTRATION.iter().any(|name| action.strip_prefix("s3:") == Some(name));
        if self.is_owner(bucket) && actions.iter().all(administers) {
            return Decision::Unsaid;
        }
        match &bucket.policy {
            BucketPolicy::Absent => Decision::Unsaid,
            BucketPolicy::Known { policy, .. } => snapshot::decide(policy, self.requester(), actions, resource, facts),
            BucketPolicy::Unreadable => Decision::Denied,
        }
    }
}

/// Decides over each request before anything is done.
#[derive(Debug, Clone)]
pub(crate) struct Access {
    pub(crate) identities: Identities,
    pub(crate) buckets: Buckets,
}

#[async_trait::async_trait]
impl S3Access for Access {
    async fn check(&self, context: &mut S3AccessContext<'_>) -> S3Result<()> {
        let caller = self.caller(context).await?;
        event_hold::refuse(context.headers().keys().any(|name| event_hold::is_field(name.as_str())))?;
        context.extensions_mut().insert(caller);
        Ok(())
    }

    async fn copy_object(&self, request: &mut S3Request<CopyObjectInput>) -> S3Result<()> {
        let expected = request.input.expected_source_bucket_owner.clone();
        let source = request.input.copy_source.clone();
        let reader = source_reader(request, &source, expected.as_deref()).await?;
        request.extensions.insert(reader);
        Ok(())
    }

    async fn upload_part_copy(&self, request: &mut S3Request<UploadPartCopyInput>) -> S3Result<()> {
        let expected = request.input.expected_source_bucket_owner.clone();
        let source = request.input.copy_source.clone();
        let reader = source_reader(request, &source, expected.as_deref()).await?;
        request.extensions.insert(reader);
        Ok(())
    }

    /// A form says its key in a field. What the one who signed it lets others put is in a policy of its own, which the library
    /// has held the form against.
    async fn post_object(&self, request: &mut S3Request<PostObjectInput>) -> S3Result<()> {
        let fields: FormFields = request.extensions.remove().unwrap_or_default();
        event_hold::refuse(fields.has_event_hold)?;
        request.input.tagging = fields.tags.or(request.input.tagging.take());
        request.input.acl = fields.acl.map(Into::into).or(request.input.acl.take());
        let PostObjectInput { bucket, key, tagging, acl, success_action_status, .. } = &request.input;
        if *success_action_status == Some(201) && !xml::is_plain(key) {
            return Err(invalid(
                "the key contains characters that cannot be represented in the XML response; request status 204",
            ));
        }
        let retention = request.input.object_lock_mode.is_some();
        let legal_hold = request.input.object_lock_legal_hold_status.is_some();
        let extras = Extras { tags: tagging.is_some(), acl: acl.is_some(), retention, legal_hold, ..Extras::default() };
        let tags = tagging::new_tags(tagging.as_deref())?;
        let caller = caller_of(request)?.with_facts(|facts| {
            facts.new_tags = tags;
            facts.headers.retain(|(name, _)| name != "x-amz-acl");
            facts.headers.extend(acl.as_ref().map(|acl| ("x-amz-acl".to_owned(), acl.as_str().to_owned())));
            match &mut facts.signature {
                Some(signature) if fields.has_old_signature => signature.version = "AWS",
                Some(signature) => signature.age = signature::age(fields.date.as_deref(), facts.now),
                None => {}
            }
        });
        let caller = caller.to_do(&actions("PutObject", extras), bucket, key).await?;
        if let Some(findings) = request.extensions.get::<RequestDetails>() {
            findings.known().key = Some(key.clone());
        }
        request.extensions.insert(caller);
        Ok(())
    }

    /// Which tags there will be stands in the document.
    async fn put_object_tagging(&self, request: &mut S3Request<PutObjectTaggingInput>) -> S3Result<()> {
        let PutObjectTaggingInput { bucket, key, tagging, version_id, .. } = &request.input;
        let text = |text: &Option<String>| text.clone().unwrap_or_default();
        let tags = tagging.tag_set.iter().map(|tag| (text(&tag.key), text(&tag.value)));
        let version = version_id.as_ref().is_some_and(|version| !version.is_empty());
        let actions = actions("PutObjectTagging", Extras { version, ..Extras::default() });
        let caller = caller_of(request)?.with_facts(|facts| facts.new_tags = tags.collect());
        let caller = caller.to_do(&actions, bucket, key).await?;
        request.extensions.insert(caller);
        Ok(())
    }

    /// What is renamed is gone from where it was.
    async fn rename_object(&self, request: &mut S3Request<RenameObjectInput>) -> S3Result<()> {
        let caller = caller_of(request)?;
        let RenameObjectInput { bucket, rename_source, .. } = &request.input;
        let source = key::rename_source(bucket, rename_source)?;
        let taken = [actions("GetObject", Extras::default()), actions("DeleteObject", Extras::default())].concat();
        same_user(caller, &caller.for_version(None).to_do(&taken, bucket, &source).await?)
    }
}

fn caller_of<T>(request: &S3Request<T>) -> S3Result<&Caller> {
    request.extensions.get().ok_or_else(|| S3Error::new(S3ErrorCode::InternalError))
}

/// What is renamed in one step is so on behalf of one user.
fn same_user(one: &Caller, other: &Caller) -> S3Result<()> {
    if one.user.uid == other.user.uid {
        Ok(())
    } else {
        Err(not_implemented("a rename whose source and destination are authorized on behalf of different owners"))
    }
}

/// The source of a copy is read with the right to read it, not with the right to write the copy.
async fn source_reader<T>(
    request: &S3Request<T>,
    source: &CopySource,
    expected: Option<&str>,
) -> S3Result<SourceReader> {
    let caller = caller_of(request)?;
    let (bucket, key, version) = match source {
        CopySource::Bucket { bucket, key, version_id } => (bucket, key, version_id),
        CopySource::AccessPoint { .. } => return Err(not_implemented("an access point")),
        CopySource::Outpost { .. } => return Err(not_implemented("an outpost")),
    };
    if let Some(expected) = expected {
        check_owner(&*caller.asked.buckets.find(bucket).await?, expected)?;
    }
    let version = version.as_deref().filter(|version| !version.is_empty());
    let extras = Extras { version: version.is_some(), ..Extras::default() };
    caller.for_version(version).to_do(&actions("GetObject", extras), bucket, key).await.map(SourceReader)
}

fn check_owner(bucket: &Bucket, expected: &str) -> S3Result<()> {
    if expected.parse() == Ok(bucket.owner.uid) { Ok(()) } else { Err(S3Error::new(S3ErrorCode::AccessDenied)) }
}

impl Access {
    async fn caller(&self, context: &mut S3AccessContext<'_>) -> S3Result<Caller> {
        let verified = context.extensions_mut().get::<Verified>().and_then(|verified| verified.access_key.clone());
        let access_key = context.credentials().map(|credentials| credentials.access_key.clone()).or(verified);
        let identity = match access_key {
            Some(access_key) => Some(self.identities.find(&access_key).await?),
            None => None,
        };
        let peer = context.extensions_mut().get::<Peer>().copied();
        let findings = context.extensions_mut().get::<RequestDetails>().cloned().unwrap_or_default();
        findings.found(context.s3_op().name(), identity.as_ref().map(|identity| identity.user.uid), context.s3_path());
        let mut facts = facts(context, peer.ok_or_else(|| S3Error::new(S3ErrorCode::InternalError))?);
        facts.user = identity.as_ref().and_then(|identity| identity.name.clone());
        if identity.is_some() {
            let verified = context.extensions_mut().get::<Verified>().and_then(|verified| verified.signature.clone());
            let seen = || signature::signature(context.headers(), context.uri(), facts.now);
            facts.signature = Some(verified.unwrap_or_else(seen));
        }
        let asked = Arc::new(AccessRequest { buckets: self.buckets.clone(), identity, facts });
        let operation = context.s3_op().name();
        let (name, key) = match (operation, context.s3_path().get_bucket_name()) {
            ("CreateBucket", _) | (_, None) => return AccessRequest::signer(&asked),
            (_, Some(name)) => (name, context.s3_path().get_object_key()),
        };
        let bucket = self.buckets.find(name).await?;
        findings.known().owner = Some(bucket.owner.uid);
        if let Some(expected) = context.headers().get(EXPECTED_OWNER) {
            check_owner(&bucket, &String::from_utf8_lossy(expected.as_bytes()))?;
        }
        if matches!(operation, "DeleteObjects" | "PutObjectTagging") && matches!(bucket.policy, BucketPolicy::Absent) {
            // Only a policy could admit a request without a signature.
            return AccessRequest::signer(&asked);
        }
        if matches!(operation, "DeleteObjects" | "PostObject" | "PutObjectTagging") {
            // What decides stands in the body, and is looked at once that is read.
            return AccessRequest::signer(&asked).or_else(|_| {
                let user = User { uid: NOBODY, gid: NOBODY, groups: Vec::new() };
                let objects = self.buckets.objects_of(user.clone());
                Ok(Caller { user, objects, sees_absence: false, only: None, asked })
            });
        }
        AccessRequest::caller(&asked, &bucket, &actions(operation, extras(context, &asked.facts)), (name, key)).await
    }
}

fn extras(context: &S3AccessContext<'_>, facts: &Facts) -> Extras {
    let grants = |name: &str| name == "x-amz-acl" || name.starts_with("x-amz-grant-");
    Extras {
        version: facts.query.iter().any(|(name, value)| name == VERSION_ID && !value.is_empty()),
        tags: context.headers().get("x-amz-tagging").is_some_and(|value| !value.is_empty()),
        acl: context.headers().keys().any(|name| grants(name.as_str())),
        retention: context.headers().contains_key("x-amz-object-lock-mode"),
        legal_hold: context.headers().contains_key("x-amz-object-lock-legal-hold"),
        bypass_governance: context
            .headers()
            .get_all("x-amz-bypass-governance-retention")
            .iter()
            .any(|value| !value.as_bytes().eq_ignore_ascii_case(b"false")),
    }
}

fn facts(context: &S3AccessContext<'_>, peer: Peer) -> Facts {
    let query = context.uri().query().unwrap_or_default().as_bytes();
    let query = form_urlencoded::parse(query).into_owned().collect();
    let asked_about = |name: &str| {
        name.starts_with("x-amz-") || matches!(name, "referer" | "user-agent" | "if-match" | "if-none-match")
    };
    let names = context.headers().keys().filter(|name| asked_about(name.as_str()));
    let header = |name: &http::HeaderName| {
        let values = context.headers().get_all(name).iter().map(|value| String::from_utf8_lossy(value.as_bytes()));
        (name.as_str().to_owned(), values.collect::<Vec<_>>().join(","))
    };
    let headers: Vec<_> = names.map(header).collect();
    let tags = headers.iter().find(|(name, _)| name == "x-amz-tagging");
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Facts {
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
        ..Facts::default()
    }
}
