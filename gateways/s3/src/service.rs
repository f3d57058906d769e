//! The `s3s` service, which dispatches each operation to its module. All other operations fail with `NotImplemented`
//! (invariant 5).

use std::sync::Arc;

use client::objects::BucketSetting;
use http::StatusCode;
use s3s::dto::{
    AbortMultipartUploadInput, AbortMultipartUploadOutput, CompleteMultipartUploadInput, CompleteMultipartUploadOutput,
    CopyObjectInput, CopyObjectOutput, CreateBucketInput, CreateBucketOutput, CreateMultipartUploadInput,
    CreateMultipartUploadOutput, DeleteBucketCorsInput, DeleteBucketCorsOutput, DeleteBucketEncryptionInput,
    DeleteBucketEncryptionOutput, DeleteBucketInput, DeleteBucketLifecycleInput, DeleteBucketLifecycleOutput,
    DeleteBucketOutput, DeleteBucketOwnershipControlsInput, DeleteBucketOwnershipControlsOutput,
    DeleteBucketPolicyInput, DeleteBucketPolicyOutput, DeleteBucketReplicationInput, DeleteBucketReplicationOutput,
    DeleteBucketTaggingInput, DeleteBucketTaggingOutput, DeleteBucketWebsiteInput, DeleteBucketWebsiteOutput,
    DeleteObjectInput, DeleteObjectOutput, DeleteObjectTaggingInput, DeleteObjectTaggingOutput, DeleteObjectsInput,
    DeleteObjectsOutput, DeletePublicAccessBlockInput, DeletePublicAccessBlockOutput,
    GetBucketAccelerateConfigurationInput, GetBucketAccelerateConfigurationOutput, GetBucketAclInput,
    GetBucketAclOutput, GetBucketCorsInput, GetBucketCorsOutput, GetBucketEncryptionInput, GetBucketEncryptionOutput,
    GetBucketLifecycleConfigurationInput, GetBucketLifecycleConfigurationOutput, GetBucketLocationInput,
    GetBucketLocationOutput, GetBucketLoggingInput, GetBucketLoggingOutput, GetBucketNotificationConfigurationInput,
    GetBucketNotificationConfigurationOutput, GetBucketOwnershipControlsInput, GetBucketOwnershipControlsOutput,
    GetBucketPolicyInput, GetBucketPolicyOutput, GetBucketPolicyStatusInput, GetBucketPolicyStatusOutput,
    GetBucketReplicationInput, GetBucketReplicationOutput, GetBucketRequestPaymentInput, GetBucketRequestPaymentOutput,
    GetBucketTaggingInput, GetBucketTaggingOutput, GetBucketVersioningInput, GetBucketVersioningOutput,
    GetBucketWebsiteInput, GetBucketWebsiteOutput, GetObjectAclInput, GetObjectAclOutput, GetObjectAttributesInput,
    GetObjectAttributesOutput, GetObjectInput, GetObjectLegalHoldInput, GetObjectLegalHoldOutput,
    GetObjectLockConfigurationInput, GetObjectLockConfigurationOutput, GetObjectOutput, GetObjectRetentionInput,
    GetObjectRetentionOutput, GetObjectTaggingInput, GetObjectTaggingOutput, GetPublicAccessBlockInput,
    GetPublicAccessBlockOutput, HeadBucketInput, HeadBucketOutput, HeadObjectInput, HeadObjectOutput, ListBucketsInput,
    ListBucketsOutput, ListMultipartUploadsInput, ListMultipartUploadsOutput, ListObjectVersionsInput,
    ListObjectVersionsOutput, ListObjectsInput, ListObjectsOutput, ListObjectsV2Input, ListObjectsV2Output,
    ListPartsInput, ListPartsOutput, Payer, PutBucketAclInput, PutBucketAclOutput, PutBucketCorsInput,
    PutBucketCorsOutput, PutBucketEncryptionInput, PutBucketEncryptionOutput, PutBucketLifecycleConfigurationInput,
    PutBucketLifecycleConfigurationOutput, PutBucketNotificationConfigurationInput,
    PutBucketNotificationConfigurationOutput, PutBucketOwnershipControlsInput, PutBucketOwnershipControlsOutput,
    PutBucketPolicyInput, PutBucketPolicyOutput, PutBucketRequestPaymentInput, PutBucketRequestPaymentOutput,
    PutBucketTaggingInput, PutBucketTaggingOutput, PutBucketVersioningInput, PutBucketVersioningOutput,
    PutObjectAclInput, PutObjectAclOutput, PutObjectInput, PutObjectLegalHoldInput, PutObjectLegalHoldOutput,
    PutObjectLockConfigurationInput, PutObjectLockConfigurationOutput, PutObjectOutput, PutObjectRetentionInput,
    PutObjectRetentionOutput, PutObjectTaggingInput, PutObjectTaggingOutput, PutPublicAccessBlockInput,
    PutPublicAccessBlockOutput, RenameObjectInput, RenameObjectOutput, UploadPartCopyInput, UploadPartCopyOutput,
    UploadPartInput, UploadPartOutput,
};
use s3s::{S3, S3Error, S3ErrorCode, S3Request, S3Response, S3Result};
use tokio::sync::Notify;
use types::Path;

use crate::auth::access::S3Caller;
use crate::auth::authorizer::pending_access_of;
use crate::auth::buckets::Buckets;
use crate::operations::lookup::requested_object;
use crate::operations::unsupported::acl_headers;
use crate::operations::{
    acl, attributes, bucket, bucket_encryption, complete, copy, copy_part, defaults, delete, get, lifecycle, list,
    list_versions, lock, notification, ownership, put, rename, settings, tags, upload, uploads, versioning,
};
use crate::protocol::object_url::{ObjectUrl, RequestOrigin};
use crate::protocol::utf8_headers::{Utf8Headers, header_fields, override_fields};
use crate::protocol::{raw_document, xml};

/// The state and settings that operations share.
#[derive(Clone)]
pub(crate) struct OperationContext {
    pub(crate) buckets: Buckets,
    /// The directory of new buckets.
    pub(crate) root: Path,
    pub(crate) region: String,
    /// Whether the etag of a new object is the MD5 of its content.
    pub(crate) md5_etags: bool,
    /// Notified when this gateway has set notification rules.
    pub(crate) rules_changed: Arc<Notify>,
}

/// Returns the caller that [`crate::auth::access`] has authorized for a request.
fn caller_of<T>(request: &S3Request<T>) -> S3Result<S3Caller> {
    request.extensions.get().cloned().ok_or_else(|| S3Error::new(S3ErrorCode::InternalError))
}

/// Returns a request with the trailer of its first pass through `s3s`, if it had two.
fn with_trailer<T>(mut request: S3Request<T>) -> S3Request<T> {
    request.trailing_headers = request.extensions.remove().or(request.trailing_headers);
    request
}

/// Returns the URL of the object of a `POST`, and `None` for other methods.
fn url_of<T>(request: &S3Request<T>, bucket: &str, key: &str) -> Option<ObjectUrl> {
    request.extensions.get::<RequestOrigin>().map(|origin| origin.url_of(bucket, key))
}

#[async_trait::async_trait]
impl S3 for OperationContext {
    async fn create_bucket(&self, request: S3Request<CreateBucketInput>) -> S3Result<S3Response<CreateBucketOutput>> {
        let result = bucket::create(&caller_of(&request)?, &self.root, &self.region, &request.input).await;
        self.buckets.invalidate(&request.input.bucket);
        result.map(S3Response::new)
    }

    async fn delete_bucket(&self, request: S3Request<DeleteBucketInput>) -> S3Result<S3Response<DeleteBucketOutput>> {
        let result = bucket::delete(&caller_of(&request)?, &request.input).await;
        self.buckets.invalidate(&request.input.bucket);
        result?;
        Ok(S3Response::new(DeleteBucketOutput {}))
    }

    async fn head_bucket(&self, request: S3Request<HeadBucketInput>) -> S3Result<S3Response<HeadBucketOutput>> {
        bucket::head(&caller_of(&request)?, &self.region, &request.input.bucket).await.map(S3Response::new)
    }

    async fn get_bucket_location(
        &self,
        request: S3Request<GetBucketLocationInput>,
    ) -> S3Result<S3Response<GetBucketLocationOutput>> {
        bucket::location(&caller_of(&request)?, &self.region, &request.input.bucket).await.map(S3Response::new)
    }

    async fn get_bucket_versioning(
        &self,
        request: S3Request<GetBucketVersioningInput>,
    ) -> S3Result<S3Response<GetBucketVersioningOutput>> {
        versioning::get(&caller_of(&request)?, &request.input.bucket).await.map(S3Response::new)
    }

    async fn put_bucket_policy(
        &self,
        request: S3Request<PutBucketPolicyInput>,
    ) -> S3Result<S3Response<PutBucketPolicyOutput>> {
        settings::put_policy(&caller_of(&request)?, &self.buckets, request.input).await?;
        Ok(S3Response::with_status(PutBucketPolicyOutput {}, StatusCode::NO_CONTENT))
    }

    async fn get_bucket_policy(
        &self,
        request: S3Request<GetBucketPolicyInput>,
    ) -> S3Result<S3Response<GetBucketPolicyOutput>> {
        settings::get_policy(&caller_of(&request)?, &self.buckets, &request.input.bucket).await.map(S3Response::new)
    }

    async fn get_bucket_policy_status(
        &self,
        request: S3Request<GetBucketPolicyStatusInput>,
    ) -> S3Result<S3Response<GetBucketPolicyStatusOutput>> {
        settings::policy_status(&caller_of(&request)?, &self.buckets, &request.input.bucket).await.map(S3Response::new)
    }

    async fn delete_bucket_policy(
        &self,
        request: S3Request<DeleteBucketPolicyInput>,
    ) -> S3Result<S3Response<DeleteBucketPolicyOutput>> {
        settings::remove(&caller_of(&request)?, &self.buckets, &request.input.bucket, BucketSetting::Policy).await?;
        Ok(S3Response::new(DeleteBucketPolicyOutput {}))
    }

    async fn put_public_access_block(
        &self,
        request: S3Request<PutPublicAccessBlockInput>,
    ) -> S3Result<S3Response<PutPublicAccessBlockOutput>> {
        let request = raw_document::with_whole_document(request)?;
        settings::put_block(&caller_of(&request)?, &self.buckets, &request.input).await?;
        Ok(S3Response::new(PutPublicAccessBlockOutput {}))
    }

    async fn get_public_access_block(
        &self,
        request: S3Request<GetPublicAccessBlockInput>,
    ) -> S3Result<S3Response<GetPublicAccessBlockOutput>> {
        settings::get_block(&caller_of(&request)?, &self.buckets, &request.input.bucket).await.map(S3Response::new)
    }

    async fn delete_public_access_block(
        &self,
        request: S3Request<DeletePublicAccessBlockInput>,
    ) -> S3Result<S3Response<DeletePublicAccessBlockOutput>> {
        let caller = caller_of(&request)?;
        settings::remove(&caller, &self.buckets, &request.input.bucket, BucketSetting::PublicAccessBlock).await?;
        Ok(S3Response::new(DeletePublicAccessBlockOutput {}))
    }

    async fn put_bucket_cors(
        &self,
        request: S3Request<PutBucketCorsInput>,
    ) -> S3Result<S3Response<PutBucketCorsOutput>> {
        let request = raw_document::with_whole_document(request)?;
        settings::put_cors(&caller_of(&request)?, &self.buckets, request.input).await?;
        Ok(S3Response::new(PutBucketCorsOutput {}))
    }

    async fn get_bucket_cors(
        &self,
        request: S3Request<GetBucketCorsInput>,
    ) -> S3Result<S3Response<GetBucketCorsOutput>> {
        let output = settings::get_cors(&caller_of(&request)?, &self.buckets, &request.input.bucket).await?;
        xml::build_response(&output, GetBucketCorsOutput::default())
    }

    async fn delete_bucket_cors(
        &self,
        request: S3Request<DeleteBucketCorsInput>,
    ) -> S3Result<S3Response<DeleteBucketCorsOutput>> {
        settings::remove(&caller_of(&request)?, &self.buckets, &request.input.bucket, BucketSetting::Cors).await?;
        Ok(S3Response::new(DeleteBucketCorsOutput {}))
    }

    async fn list_buckets(&self, request: S3Request<ListBucketsInput>) -> S3Result<S3Response<ListBucketsOutput>> {
        let caller = caller_of(&request)?;
        xml::build_response(&bucket::list(&caller, &self.region, request.input).await?, ListBucketsOutput::default())
    }

    async fn put_object(&self, mut request: S3Request<PutObjectInput>) -> S3Result<S3Response<PutObjectOutput>> {
        Utf8Headers::restore(&mut request.extensions, header_fields!(request.input));
        let request = with_trailer(request);
        let form_url = url_of(&request, &request.input.bucket, &request.input.key);
        let mut response = S3Response::new(put::object(&caller_of(&request)?, request, self.md5_etags).await?);
        if let Some(url) = form_url {
            response.headers = put::form_headers(&response.output);
            response.extensions.insert(url);
        }
        Ok(response)
    }

    async fn get_object(&self, mut request: S3Request<GetObjectInput>) -> S3Result<S3Response<GetObjectOutput>> {
        let caller = caller_of(&request)?;
        Utf8Headers::restore(&mut request.extensions, override_fields(&mut request.input));
        let mut output = get::get(&caller, &request.input, &request.headers)
            .await
            .map_err(|error| caller.hide_missing_key(error))?;
        let headers = Utf8Headers::take(header_fields!(output)).into_headers()?;
        Ok(S3Response::with_headers(output, headers))
    }

    async fn head_object(&self, request: S3Request<HeadObjectInput>) -> S3Result<S3Response<HeadObjectOutput>> {
        let caller = caller_of(&request)?;
        let mut output = get::head(&caller, &request.input, &request.headers)
            .await
            .map_err(|error| caller.hide_missing_key(error))?;
        let headers = Utf8Headers::take(header_fields!(output)).into_headers()?;
        Ok(S3Response::with_headers(output, headers))
    }

    async fn delete_object(&self, request: S3Request<DeleteObjectInput>) -> S3Result<S3Response<DeleteObjectOutput>> {
        delete::object(&caller_of(&request)?, request.input).await.map(S3Response::new)
    }

    async fn delete_objects(
        &self,
        request: S3Request<DeleteObjectsInput>,
    ) -> S3Result<S3Response<DeleteObjectsOutput>> {
        let request = raw_document::with_whole_document(request)?;
        delete::check_digest(&request.headers)?;
        let access = pending_access_of(&request)?.clone();
        xml::build_response(&delete::objects(&access, request.input).await?, DeleteObjectsOutput::default())
    }

    async fn list_objects(&self, request: S3Request<ListObjectsInput>) -> S3Result<S3Response<ListObjectsOutput>> {
        xml::build_response(&list::v1(&caller_of(&request)?, request.input).await?, ListObjectsOutput::default())
    }

    async fn list_objects_v2(
        &self,
        request: S3Request<ListObjectsV2Input>,
    ) -> S3Result<S3Response<ListObjectsV2Output>> {
        xml::build_response(&list::v2(&caller_of(&request)?, request.input).await?, ListObjectsV2Output::default())
    }

    async fn list_object_versions(
        &self,
        request: S3Request<ListObjectVersionsInput>,
    ) -> S3Result<S3Response<ListObjectVersionsOutput>> {
        let listing = list_versions::list(&caller_of(&request)?, request.input).await?;
        xml::build_response(&listing, ListObjectVersionsOutput::default())
    }

    async fn create_multipart_upload(
        &self,
        mut request: S3Request<CreateMultipartUploadInput>,
    ) -> S3Result<S3Response<CreateMultipartUploadOutput>> {
        Utf8Headers::restore(&mut request.extensions, header_fields!(request.input));
        let output = upload::create(&caller_of(&request)?, &request.input).await?;
        let header_output = CreateMultipartUploadOutput { key: None, ..output.clone() };
        xml::build_response(&output, header_output)
    }

    async fn upload_part(&self, request: S3Request<UploadPartInput>) -> S3Result<S3Response<UploadPartOutput>> {
        upload::part(&caller_of(&request)?, with_trailer(request)).await.map(S3Response::new)
    }

    async fn upload_part_copy(
        &self,
        request: S3Request<UploadPartCopyInput>,
    ) -> S3Result<S3Response<UploadPartCopyOutput>> {
        copy_part::copy(&caller_of(&request)?, copy::reader(&request.extensions)?, request.input)
            .await
            .map(S3Response::new)
    }

    async fn complete_multipart_upload(
        &self,
        request: S3Request<CompleteMultipartUploadInput>,
    ) -> S3Result<S3Response<CompleteMultipartUploadOutput>> {
        let request = raw_document::with_whole_document(request)?;
        let location = url_of(&request, &request.input.bucket, &request.input.key).map(|ObjectUrl(url)| url);
        let output = complete::complete(&caller_of(&request)?, request.input).await?;
        let output = CompleteMultipartUploadOutput { location, ..output };
        let header_output = CompleteMultipartUploadOutput {
            version_id: output.version_id.clone(),
            expiration: output.expiration.clone(),
            server_side_encryption: output.server_side_encryption.clone(),
            ssekms_key_id: output.ssekms_key_id.clone(),
            bucket_key_enabled: output.bucket_key_enabled,
            ..Default::default()
        };
        xml::build_response(&output, header_output)
    }

    async fn abort_multipart_upload(
        &self,
        request: S3Request<AbortMultipartUploadInput>,
    ) -> S3Result<S3Response<AbortMultipartUploadOutput>> {
        upload::abort(&caller_of(&request)?, &request.input).await.map(S3Response::new)
    }

    async fn list_parts(&self, request: S3Request<ListPartsInput>) -> S3Result<S3Response<ListPartsOutput>> {
        xml::build_response(&uploads::parts(&caller_of(&request)?, request.input).await?, ListPartsOutput::default())
    }

    async fn list_multipart_uploads(
        &self,
        request: S3Request<ListMultipartUploadsInput>,
    ) -> S3Result<S3Response<ListMultipartUploadsOutput>> {
        let caller = caller_of(&request)?;
        xml::build_response(&uploads::uploads(&caller, request.input).await?, ListMultipartUploadsOutput::default())
    }

    async fn copy_object(&self, mut request: S3Request<CopyObjectInput>) -> S3Result<S3Response<CopyObjectOutput>> {
        Utf8Headers::restore(&mut request.extensions, header_fields!(request.input));
        let caller = caller_of(&request)?;
        copy::object(&caller, copy::reader(&request.extensions)?, request.input).await.map(S3Response::new)
    }

    async fn get_object_attributes(
        &self,
        request: S3Request<GetObjectAttributesInput>,
    ) -> S3Result<S3Response<GetObjectAttributesOutput>> {
        let caller = caller_of(&request)?;
        let output = attributes::get(&caller, &request.input).await.map_err(|error| caller.hide_missing_key(error))?;
        Ok(S3Response::new(output))
    }

    async fn get_object_tagging(
        &self,
        request: S3Request<GetObjectTaggingInput>,
    ) -> S3Result<S3Response<GetObjectTaggingOutput>> {
        let output = tags::get_for_object(&caller_of(&request)?, requested_object!(request.input)?).await?;
        xml::build_response(&output, GetObjectTaggingOutput { tag_set: Vec::new(), ..output.clone() })
    }

    async fn put_object_tagging(
        &self,
        request: S3Request<PutObjectTaggingInput>,
    ) -> S3Result<S3Response<PutObjectTaggingOutput>> {
        let request = raw_document::with_whole_document(request)?;
        let name = requested_object!(request.input)?;
        let tag_set = &request.input.tagging.tag_set;
        let version_id = tags::set_for_object(&caller_of(&request)?, name, tag_set).await?;
        Ok(S3Response::new(PutObjectTaggingOutput { version_id }))
    }

    async fn delete_object_tagging(
        &self,
        request: S3Request<DeleteObjectTaggingInput>,
    ) -> S3Result<S3Response<DeleteObjectTaggingOutput>> {
        let version_id = tags::set_for_object(&caller_of(&request)?, requested_object!(request.input)?, &[]).await?;
        Ok(S3Response::new(DeleteObjectTaggingOutput { version_id }))
    }

    async fn get_bucket_tagging(
        &self,
        request: S3Request<GetBucketTaggingInput>,
    ) -> S3Result<S3Response<GetBucketTaggingOutput>> {
        let tag_set = tags::get_for_bucket(&caller_of(&request)?, &request.input.bucket).await?;
        xml::build_response(&GetBucketTaggingOutput { tag_set }, GetBucketTaggingOutput::default())
    }

    async fn put_bucket_tagging(
        &self,
        request: S3Request<PutBucketTaggingInput>,
    ) -> S3Result<S3Response<PutBucketTaggingOutput>> {
        let request = raw_document::with_whole_document(request)?;
        tags::set_for_bucket(&caller_of(&request)?, &request.input.bucket, &request.input.tagging.tag_set).await?;
        Ok(S3Response::new(PutBucketTaggingOutput {}))
    }

    async fn delete_bucket_tagging(
        &self,
        request: S3Request<DeleteBucketTaggingInput>,
    ) -> S3Result<S3Response<DeleteBucketTaggingOutput>> {
        tags::set_for_bucket(&caller_of(&request)?, &request.input.bucket, &[]).await?;
        Ok(S3Response::new(DeleteBucketTaggingOutput {}))
    }

    async fn get_bucket_acl(&self, request: S3Request<GetBucketAclInput>) -> S3Result<S3Response<GetBucketAclOutput>> {
        acl::get_for_bucket(&caller_of(&request)?, &request.input.bucket).await.map(S3Response::new)
    }

    async fn get_object_acl(&self, request: S3Request<GetObjectAclInput>) -> S3Result<S3Response<GetObjectAclOutput>> {
        let caller = caller_of(&request)?;
        let output = acl::get_for_object(&caller, requested_object!(request.input)?).await;
        output.map(S3Response::new).map_err(|error| caller.hide_missing_key(error))
    }

    async fn put_bucket_acl(&self, request: S3Request<PutBucketAclInput>) -> S3Result<S3Response<PutBucketAclOutput>> {
        let request = raw_document::with_whole_document(request)?;
        let input = &request.input;
        let requested_acl = (acl_headers!(input), input.access_control_policy.as_ref());
        acl::put_for_bucket(&caller_of(&request)?, &self.buckets, &input.bucket, requested_acl).await?;
        Ok(S3Response::new(PutBucketAclOutput {}))
    }

    async fn put_object_acl(&self, request: S3Request<PutObjectAclInput>) -> S3Result<S3Response<PutObjectAclOutput>> {
        let request = raw_document::with_whole_document(request)?;
        let input = &request.input;
        let requested_acl = (acl_headers!(input), input.access_control_policy.as_ref());
        acl::put_for_object(&caller_of(&request)?, requested_object!(input)?, requested_acl).await?;
        Ok(S3Response::new(PutObjectAclOutput::default()))
    }

    async fn rename_object(&self, request: S3Request<RenameObjectInput>) -> S3Result<S3Response<RenameObjectOutput>> {
        rename::rename(&caller_of(&request)?, &request.input).await?;
        Ok(S3Response::new(RenameObjectOutput {}))
    }

    async fn get_bucket_ownership_controls(
        &self,
        request: S3Request<GetBucketOwnershipControlsInput>,
    ) -> S3Result<S3Response<GetBucketOwnershipControlsOutput>> {
        let ownership_controls = Some(ownership::get(&caller_of(&request)?, &request.input.bucket).await?);
        Ok(S3Response::new(GetBucketOwnershipControlsOutput { ownership_controls }))
    }

    async fn put_bucket_ownership_controls(
        &self,
        request: S3Request<PutBucketOwnershipControlsInput>,
    ) -> S3Result<S3Response<PutBucketOwnershipControlsOutput>> {
        let request = raw_document::with_whole_document(request)?;
        ownership::put(&caller_of(&request)?, &self.buckets, &request.input).await?;
        Ok(S3Response::new(PutBucketOwnershipControlsOutput {}))
    }

    async fn delete_bucket_ownership_controls(
        &self,
        request: S3Request<DeleteBucketOwnershipControlsInput>,
    ) -> S3Result<S3Response<DeleteBucketOwnershipControlsOutput>> {
        ownership::delete(&caller_of(&request)?, &self.buckets, &request.input.bucket).await?;
        Ok(S3Response::new(DeleteBucketOwnershipControlsOutput {}))
    }

    async fn delete_bucket_lifecycle(
        &self,
        request: S3Request<DeleteBucketLifecycleInput>,
    ) -> S3Result<S3Response<DeleteBucketLifecycleOutput>> {
        lifecycle::delete(&caller_of(&request)?, &request.input.bucket).await?;
        Ok(S3Response::new(DeleteBucketLifecycleOutput {}))
    }

    async fn delete_bucket_encryption(
        &self,
        request: S3Request<DeleteBucketEncryptionInput>,
    ) -> S3Result<S3Response<DeleteBucketEncryptionOutput>> {
        bucket_encryption::delete(&caller_of(&request)?, &request.input.bucket).await?;
        Ok(S3Response::new(DeleteBucketEncryptionOutput {}))
    }

    async fn delete_bucket_website(
        &self,
        request: S3Request<DeleteBucketWebsiteInput>,
    ) -> S3Result<S3Response<DeleteBucketWebsiteOutput>> {
        defaults::check_owner(&caller_of(&request)?, &self.buckets, &request.input.bucket).await?;
        Ok(S3Response::new(DeleteBucketWebsiteOutput {}))
    }

    async fn delete_bucket_replication(
        &self,
        request: S3Request<DeleteBucketReplicationInput>,
    ) -> S3Result<S3Response<DeleteBucketReplicationOutput>> {
        defaults::check_owner(&caller_of(&request)?, &self.buckets, &request.input.bucket).await?;
        Ok(S3Response::new(DeleteBucketReplicationOutput {}))
    }

    async fn get_bucket_request_payment(
        &self,
        request: S3Request<GetBucketRequestPaymentInput>,
    ) -> S3Result<S3Response<GetBucketRequestPaymentOutput>> {
        defaults::check(&caller_of(&request)?, &request.input.bucket).await?;
        let payer = Some(Payer::from_static(Payer::BUCKET_OWNER));
        Ok(S3Response::new(GetBucketRequestPaymentOutput { payer }))
    }

    async fn put_bucket_request_payment(
        &self,
        request: S3Request<PutBucketRequestPaymentInput>,
    ) -> S3Result<S3Response<PutBucketRequestPaymentOutput>> {
        let request = raw_document::with_whole_document(request)?;
        defaults::check_payer(&request.input.request_payment_configuration.payer)?;
        defaults::check(&caller_of(&request)?, &request.input.bucket).await?;
        Ok(S3Response::new(PutBucketRequestPaymentOutput {}))
    }

    async fn get_bucket_logging(
        &self,
        request: S3Request<GetBucketLoggingInput>,
    ) -> S3Result<S3Response<GetBucketLoggingOutput>> {
        defaults::check(&caller_of(&request)?, &request.input.bucket).await?;
        Ok(S3Response::new(GetBucketLoggingOutput::default()))
    }

    async fn get_bucket_notification_configuration(
        &self,
        request: S3Request<GetBucketNotificationConfigurationInput>,
    ) -> S3Result<S3Response<GetBucketNotificationConfigurationOutput>> {
        notification::get(&caller_of(&request)?, &request.input.bucket).await.map(S3Response::new)
    }

    async fn put_bucket_notification_configuration(
        &self,
        request: S3Request<PutBucketNotificationConfigurationInput>,
    ) -> S3Result<S3Response<PutBucketNotificationConfigurationOutput>> {
        let request = raw_document::with_whole_document(request)?;
        notification::put(&caller_of(&request)?, request.input, &raw_document::bytes(&request.extensions)).await?;
        self.rules_changed.notify_one();
        Ok(S3Response::new(PutBucketNotificationConfigurationOutput {}))
    }

    async fn get_bucket_accelerate_configuration(
        &self,
        request: S3Request<GetBucketAccelerateConfigurationInput>,
    ) -> S3Result<S3Response<GetBucketAccelerateConfigurationOutput>> {
        defaults::check(&caller_of(&request)?, &request.input.bucket).await?;
        Ok(S3Response::new(GetBucketAccelerateConfigurationOutput::default()))
    }

    async fn get_bucket_lifecycle_configuration(
        &self,
        request: S3Request<GetBucketLifecycleConfigurationInput>,
    ) -> S3Result<S3Response<GetBucketLifecycleConfigurationOutput>> {
        let output = lifecycle::get(&caller_of(&request)?, &request.input.bucket).await?;
        xml::build_response(&output, GetBucketLifecycleConfigurationOutput::default())
    }

    async fn get_bucket_website(
        &self,
        request: S3Request<GetBucketWebsiteInput>,
    ) -> S3Result<S3Response<GetBucketWebsiteOutput>> {
        let caller = caller_of(&request)?;
        Err(defaults::not_configured(&caller, &request.input.bucket, S3ErrorCode::NoSuchWebsiteConfiguration).await)
    }

    async fn get_bucket_replication(
        &self,
        request: S3Request<GetBucketReplicationInput>,
    ) -> S3Result<S3Response<GetBucketReplicationOutput>> {
        let code = S3ErrorCode::ReplicationConfigurationNotFoundError;
        Err(defaults::not_configured(&caller_of(&request)?, &request.input.bucket, code).await)
    }

    async fn get_bucket_encryption(
        &self,
        request: S3Request<GetBucketEncryptionInput>,
    ) -> S3Result<S3Response<GetBucketEncryptionOutput>> {
        bucket_encryption::get(&caller_of(&request)?, &request.input.bucket).await.map(S3Response::new)
    }

    async fn put_bucket_encryption(
        &self,
        request: S3Request<PutBucketEncryptionInput>,
    ) -> S3Result<S3Response<PutBucketEncryptionOutput>> {
        let request = raw_document::with_whole_document(request)?;
        bucket_encryption::put(&caller_of(&request)?, &request.input).await?;
        Ok(S3Response::new(PutBucketEncryptionOutput {}))
    }

    async fn get_object_lock_configuration(
        &self,
        request: S3Request<GetObjectLockConfigurationInput>,
    ) -> S3Result<S3Response<GetObjectLockConfigurationOutput>> {
        lock::get_configuration(&caller_of(&request)?, &request.input.bucket).await.map(S3Response::new)
    }

    async fn put_bucket_versioning(
        &self,
        request: S3Request<PutBucketVersioningInput>,
    ) -> S3Result<S3Response<PutBucketVersioningOutput>> {
        let request = raw_document::with_whole_document(request)?;
        versioning::put(&caller_of(&request)?, &request.input).await.map(S3Response::new)
    }

    async fn put_bucket_lifecycle_configuration(
        &self,
        request: S3Request<PutBucketLifecycleConfigurationInput>,
    ) -> S3Result<S3Response<PutBucketLifecycleConfigurationOutput>> {
        let request = raw_document::with_whole_document(request)?;
        lifecycle::put(&caller_of(&request)?, &request.input).await.map(S3Response::new)
    }

    async fn put_object_lock_configuration(
        &self,
        request: S3Request<PutObjectLockConfigurationInput>,
    ) -> S3Result<S3Response<PutObjectLockConfigurationOutput>> {
        let request = raw_document::with_whole_document(request)?;
        lock::put_configuration(&caller_of(&request)?, &request.input).await.map(S3Response::new)
    }

    async fn get_object_retention(
        &self,
        request: S3Request<GetObjectRetentionInput>,
    ) -> S3Result<S3Response<GetObjectRetentionOutput>> {
        lock::get_retention(&caller_of(&request)?, &request.input).await.map(S3Response::new)
    }

    async fn get_object_legal_hold(
        &self,
        request: S3Request<GetObjectLegalHoldInput>,
    ) -> S3Result<S3Response<GetObjectLegalHoldOutput>> {
        lock::get_legal_hold(&caller_of(&request)?, &request.input).await.map(S3Response::new)
    }

    async fn put_object_retention(
        &self,
        request: S3Request<PutObjectRetentionInput>,
    ) -> S3Result<S3Response<PutObjectRetentionOutput>> {
        let request = raw_document::with_whole_document(request)?;
        lock::put_retention(&caller_of(&request)?, &request.input).await.map(S3Response::new)
    }

    async fn put_object_legal_hold(
        &self,
        request: S3Request<PutObjectLegalHoldInput>,
    ) -> S3Result<S3Response<PutObjectLegalHoldOutput>> {
        let request = raw_document::with_whole_document(request)?;
        lock::put_legal_hold(&caller_of(&request)?, &request.input).await.map(S3Response::new)
    }
}
