//! The notification configuration of a bucket. Module `delivery` acts on it.

use s3s::S3Result;
use s3s::dto::{GetBucketNotificationConfigurationOutput, PutBucketNotificationConfigurationInput};

use crate::auth::access::S3Caller;
use crate::protocol::failure;
use crate::protocol::notification::{check_elements, document, parse};

pub(crate) async fn get(caller: &S3Caller, bucket: &str) -> S3Result<GetBucketNotificationConfigurationOutput> {
    caller.objects.notification_rules(bucket).await.map(document).map_err(failure::to_s3)
}

pub(crate) async fn put(
    caller: &S3Caller,
    input: PutBucketNotificationConfigurationInput,
    body: &[u8],
) -> S3Result<()> {
    let rules = parse(input.notification_configuration)?;
    check_elements(body)?;
    caller.objects.set_notification_rules(&input.bucket, &rules).await.map_err(failure::to_s3)
}
