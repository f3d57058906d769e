//! The `GetObjectAttributes` operation.

use client::objects::Found;
use s3s::S3Result;
use s3s::dto::{
    Checksum as ChecksumDto, GetObjectAttributesInput, GetObjectAttributesOutput, GetObjectAttributesParts,
    ObjectAttributes, ObjectPart,
};

use super::complete::checksum_type;
use super::content_reader::ReadableObject;
use super::lookup::requested_object;
use super::storage_class::ClassNames;
use crate::auth::access::S3Caller;
use crate::protocol::dto::timestamp;
use crate::protocol::failure::invalid;
use crate::protocol::parts::PartList;
use crate::protocol::properties::{Properties, set_checksum};
use crate::protocol::sse::customer_key::customer_key_of;
use crate::protocol::stored::StoredMetadata as _;
use crate::protocol::version;

/// The maximum number of parts in one response.
const MAX_PARTS: usize = 1000;

pub(crate) async fn get(caller: &S3Caller, input: &GetObjectAttributesInput) -> S3Result<GetObjectAttributesOutput> {
    let customer_key = customer_key_of!(input)?;
    let name = requested_object!(input)?;
    // Attribute names may be comma-separated, or spread over several headers.
    let headers = input.object_attributes.iter().map(ObjectAttributes::as_str);
    let requested_names: Vec<&str> = headers.flat_map(|names| names.split(',')).map(str::trim).collect();
    let supported_names = ["ETag", "Checksum", "ObjectParts", "StorageClass", "ObjectSize"];
    if requested_names.is_empty() || requested_names.iter().any(|name| !supported_names.contains(name)) {
        return Err(invalid("Invalid attribute name specified."));
    }
    let ReadableObject { found: object, version, class, .. } =
        ReadableObject::head(caller, name, customer_key.as_ref(), true).await?;
    let classes = ClassNames::load(caller).await?;
    let is_requested = |name: &str| requested_names.contains(&name);
    let mut output = GetObjectAttributesOutput {
        version_id: version::header(version),
        last_modified: Some(timestamp(object.attributes.mtime)),
        e_tag: is_requested("ETag").then(|| s3s::dto::ETag::Strong(object.etag.clone())),
        object_size: is_requested("ObjectSize")
            .then(|| i64::try_from(object.attributes.length.get()).unwrap_or(i64::MAX)),
        storage_class: is_requested("StorageClass").then(|| classes.or_default(class)),
        ..Default::default()
    };
    let checksum =
        Properties::decode(&object.properties).checksum.filter(|_| is_requested("Checksum") && object.as_given);
    if let Some(checksum) = checksum {
        let mut dto = ChecksumDto { checksum_type: Some(checksum_type(&checksum)), ..Default::default() };
        set_checksum!(dto, checksum);
        output.checksum = Some(dto);
    }
    if is_requested("ObjectParts") {
        output.object_parts = parts_page(&object, input.max_parts, input.part_number_marker)?;
    }
    Ok(output)
}

/// Returns one page of the parts of an object, or `None` if it was not created by a multipart upload.
fn parts_page(object: &Found, max: Option<i32>, marker: Option<i32>) -> S3Result<Option<GetObjectAttributesParts>> {
    let part_list = PartList::from_bytes(&object.part_list)?;
    if part_list.lengths.is_empty() {
        return Ok(None);
    }
    let negative_error = |_| invalid("max-parts and part-number-marker must not be negative");
    let max = max.map_or(Ok(MAX_PARTS), usize::try_from).map_err(negative_error)?.min(MAX_PARTS);
    let after = marker.map_or(Ok(0), usize::try_from).map_err(negative_error)?;
    let total = part_list.lengths.len();
    let mut parts = GetObjectAttributesParts { total_parts_count: i32::try_from(total).ok(), ..Default::default() };
    let numbers = (after + 1..=total).take(max);
    let last_number = numbers.clone().last().unwrap_or(after);
    let part = |number: usize| {
        let (start, end) = part_list.range(number)?;
        let mut part = ObjectPart {
            part_number: i32::try_from(number).ok(),
            size: i64::try_from(end - start).ok(),
            ..Default::default()
        };
        if let Some(checksum) = part_list.checksum(number) {
            set_checksum!(part, checksum);
        }
        Some(part)
    };
    parts.parts = Some(numbers.filter_map(part).collect());
    parts.max_parts = i32::try_from(max).ok();
    parts.part_number_marker = i32::try_from(after).ok();
    parts.is_truncated = Some(last_number < total && max > 0);
    parts.next_part_number_marker = i32::try_from(last_number).ok();
    Ok(Some(parts))
}
