//! The `RenameObject` operation. Like the rename of a file, it is one atomic metadata change.

use client::objects::RenameConditions;
use s3s::S3Result;
use s3s::dto::{ETagCondition, RenameObjectInput};

use crate::auth::access::S3Caller;
use crate::protocol::condition;
use crate::protocol::failure::{self, invalid, not_implemented};
use crate::protocol::key::{self, rename_source};

pub(crate) async fn rename(caller: &S3Caller, input: &RenameObjectInput) -> S3Result<()> {
    key::check(&input.key)?;
    let source_key = rename_source(&input.bucket, &input.rename_source)?;
    let has_date_condition = input.source_if_modified_since.is_some()
        || input.source_if_unmodified_since.is_some()
        || input.destination_if_modified_since.is_some()
        || input.destination_if_unmodified_since.is_some();
    if has_date_condition || input.source_if_none_match.is_some() {
        return Err(not_implemented("a rename with a date condition or a source If-None-Match condition"));
    }
    let condition = |text: &String| {
        ETagCondition::parse_http_header(text.as_bytes())
            .map_err(|_| invalid("x-amz-rename-source-if-match is not an ETag"))
    };
    let source_if_match = input.source_if_match.as_ref().map(condition).transpose()?;
    let conditions = RenameConditions {
        from: condition::for_write(source_if_match.as_ref(), None)?,
        to: condition::for_write(input.destination_if_match.as_ref(), input.destination_if_none_match.as_ref())?,
    };
    let result = caller.objects.rename(&input.bucket, source_key.as_bytes(), input.key.as_bytes(), conditions).await;
    result.map_err(|error| caller.hide_missing_key(failure::to_s3(error)))
}
