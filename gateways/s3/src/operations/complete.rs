//! The `CompleteMultipartUpload` operation, which assembles an object from its parts.

use client::objects::{Completion, ObjectLock, Part, Stored, UploadName, Versioned, customer_key_attributes};
use md5::{Digest as _, Md5};
use s3s::dto::{ChecksumType, CompleteMultipartUploadInput, CompleteMultipartUploadOutput, CompletedPart, ETag};
use s3s::{S3Error, S3ErrorCode, S3Result};
use types::Code;

use super::content_reader::ReadableObject;
use super::lookup::RequestedObject;
use super::{lifecycle, put, upload};
use crate::auth::access::S3Caller;
use crate::auth::acl::CannedAcl;
use crate::protocol::failure;
use crate::protocol::parts::{ChecksumKind, PartList, PartMetadata, UploadMetadata, multipart_checksum};
use crate::protocol::properties::{Algorithm, Checksum, Properties, declared_checksums, set_checksum};
use crate::protocol::sse::customer_key::{self, CustomerKey, KeyVerifier, customer_key_of, random_salt};
use crate::protocol::sse::object::{ObjectEncryption, set_managed_encryption};
use crate::protocol::sse::record::{CustomerKeyRecord, CustomerSegment};
use crate::protocol::stored::StoredMetadata as _;
use crate::protocol::{condition, version};

/// The minimum size in bytes of every part except the last.
const MIN_PART_SIZE: u64 = 5 << 20;
const MAX_PARTS: usize = types::limits::MAX_PARTS as usize;
/// The number of parts fetched from the namenode per query.
const PAGE_SIZE: u32 = 1000;

/// A part as the request lists it.
struct RequestedPart {
    number: u16,
    etag: String,
    checksum: Option<Checksum>,
}

/// An uploaded part that matches the request.
struct SelectedPart {
    part: Part,
    segment: Option<CustomerSegment>,
    checksum: Option<Checksum>,
}

pub(crate) async fn complete(
    caller: &S3Caller,
    input: CompleteMultipartUploadInput,
) -> S3Result<CompleteMultipartUploadOutput> {
    let customer_key = customer_key_of!(input)?;
    let upload = upload::name(&input.bucket, &input.key, &input.upload_id)?;
    let condition = condition::for_write(input.if_match.as_ref(), input.if_none_match.as_ref())?;
    let requested_parts = parse_parts(input.multipart_upload.as_ref().and_then(|upload| upload.parts.as_deref()))?;
    let etag = multipart_etag(&requested_parts)?;
    let (metadata_bytes, named_key, uploaded_parts) = match load_upload(caller, &upload).await {
        Ok(state) => state,
        // This may be a retry of a completed upload, which the namenode recognizes by the etag.
        Err(error) if error.code() == Code::NoSuchUpload => {
            return repeat_completion(caller, &input, &upload, etag, customer_key.as_ref()).await;
        }
        Err(error) => return Err(failure::to_s3(error)),
    };
    let metadata = UploadMetadata::from_bytes(&metadata_bytes)?;
    // As in S3, only checksums need the customer key.
    if customer_key.is_some() || metadata.algorithm.is_some() || declares_checksums(&input, &requested_parts) {
        customer_key::verify(customer_key.as_ref(), metadata.verifier.as_ref())?;
    }
    let encryption = upload::upload_encryption(caller, &input.bucket, &metadata, named_key, customer_key).await?;
    let customer_key = encryption.customer_key.as_ref();
    let selected = select_parts(&requested_parts, uploaded_parts, customer_key)?;
    let lengths: Vec<u64> = selected.iter().map(|selected| selected.part.length).collect();
    check_lengths(&lengths, input.mpu_object_size)?;
    let checksum = combine_checksums(&metadata, &selected);
    verify_declared_checksum(&input, checksum.as_ref())?;
    let mut attributes = put::tags(metadata.tags.as_deref())?;
    let part_list = match metadata.verifier {
        Some(verifier) => {
            let record = build_record(verifier, &selected, customer_key.zip(checksum.as_ref()))?;
            attributes.extend(customer_key_attributes(&record.to_bytes()));
            PartList { lengths, ..PartList::default() }
        }
        None => PartList::new(lengths, selected.iter().map(|selected| selected.checksum.clone())),
    };
    let properties = Properties { checksum: checksum.clone(), ..metadata.properties };
    let completion = Completion {
        parts: selected.iter().map(|selected| (selected.part.number, selected.part.inode)).collect(),
        etag,
        properties: encryption.encode_properties(properties),
        attributes,
        condition,
        part_list: part_list.to_bytes(),
    };
    let tags = put::stored_tags(&completion.attributes);
    let new_object = caller
        .objects
        .complete_version(&upload, completion, metadata.lock.unwrap_or_default())
        .await
        .map_err(failure::to_s3)?;
    let canned_acl = metadata.acl.as_deref().and_then(CannedAcl::from_name).unwrap_or(CannedAcl::Owner);
    caller.set_new_acl(canned_acl, new_object.value.attributes.inode).await?;
    // minio-java 8.5 cannot parse a result with a checksum that it has not requested.
    let is_requested = metadata.algorithm.is_some() || declares_checksums(&input, &requested_parts);
    let checksum = checksum.filter(|_| is_requested || !caller.buckets().compatibility().is_minio());
    Ok(build_output(caller, &input, new_object, checksum, &tags, &encryption).await)
}

async fn build_output(
    caller: &S3Caller,
    input: &CompleteMultipartUploadInput,
    Versioned { value: new_object, version, .. }: Versioned<Stored>,
    checksum: Option<Checksum>,
    tags: &[u8],
    encryption: &ObjectEncryption,
) -> CompleteMultipartUploadOutput {
    let expiration = lifecycle::expiration(caller, (&input.bucket, &input.key), &new_object.attributes, tags).await;
    let mut output = CompleteMultipartUploadOutput {
        bucket: Some(input.bucket.clone()),
        key: Some(input.key.clone()),
        e_tag: Some(ETag::Strong(new_object.etag)),
        version_id: version::header(version),
        expiration,
        ..Default::default()
    };
    if let Some(checksum) = checksum {
        output.checksum_type = Some(checksum_type(&checksum));
        set_checksum!(output, checksum);
    }
    set_managed_encryption!(output, encryption);
    output
}

/// Returns whether a stored checksum is `COMPOSITE` or `FULL_OBJECT`.
pub(crate) fn checksum_type(checksum: &Checksum) -> ChecksumType {
    let kind = if checksum.is_composite() { ChecksumKind::Composite } else { ChecksumKind::FullObject };
    ChecksumType::from_static(kind.name())
}

/// Repeats the response for an upload that was already completed with the same parts.
async fn repeat_completion(
    caller: &S3Caller,
    input: &CompleteMultipartUploadInput,
    upload: &UploadName,
    etag: String,
    customer_key: Option<&CustomerKey>,
) -> S3Result<CompleteMultipartUploadOutput> {
    let parts = Vec::new();
    let properties = Vec::new();
    let attributes = Vec::new();
    let part_list = Vec::new();
    let completion = Completion { parts, etag, properties, attributes, condition: None, part_list };
    let new_object =
        caller.objects.complete_version(upload, completion, ObjectLock::default()).await.map_err(failure::to_s3)?;
    let name = RequestedObject::new(&input.bucket, &input.key, None)?;
    let (object, encryption) = match name.head_with_details(caller, false).await? {
        (object, details) if details.has_customer_key && customer_key.is_none() => {
            (object, ObjectEncryption::default())
        }
        _ => ReadableObject::head(caller, name, customer_key, false)
            .await
            .map(|object| (object.found, object.encryption))?,
    };
    let checksum = Properties::decode(&object.properties).checksum.filter(|_| object.as_given);
    Ok(build_output(caller, input, new_object, checksum, &object.tags, &encryption).await)
}

fn declares_checksums(input: &CompleteMultipartUploadInput, parts: &[RequestedPart]) -> bool {
    declared_checksums!(input).iter().any(|(_, value)| value.is_some())
        || parts.iter().any(|part| part.checksum.is_some())
}

/// Parses the parts that a request lists, and validates their count, numbers and order.
fn parse_parts(parts: Option<&[CompletedPart]>) -> S3Result<Vec<RequestedPart>> {
    let malformed = || S3Error::new(S3ErrorCode::MalformedXML);
    let parts = parts.filter(|parts| !parts.is_empty() && parts.len() <= MAX_PARTS).ok_or_else(malformed)?;
    let mut requested_parts: Vec<RequestedPart> = Vec::with_capacity(parts.len());
    for part in parts {
        let number = upload::number(part.part_number.ok_or_else(malformed)?)?;
        let etag = part.e_tag.as_ref().ok_or_else(malformed)?.value().to_owned();
        let mut checksums =
            declared_checksums!(part).into_iter().filter_map(|(algorithm, value)| Some((algorithm, value.clone()?)));
        let checksum = checksums.next().map(|(algorithm, value)| Checksum { algorithm, value });
        if requested_parts.last().is_some_and(|last| last.number >= number) {
            return Err(S3Error::new(S3ErrorCode::InvalidPartOrder));
        }
        requested_parts.push(RequestedPart { number, etag, checksum });
    }
    Ok(requested_parts)
}

/// Returns the multipart etag: the MD5 of the parts' MD5s, followed by the number of parts.
fn multipart_etag(requested_parts: &[RequestedPart]) -> S3Result<String> {
    let mut md5 = Md5::new();
    for part in requested_parts {
        // The etag of every part has the form of an MD5, so any other value matches no part.
        let raw = hex::decode(&part.etag).ok().filter(|raw| raw.len() == 16);
        md5.update(raw.ok_or_else(|| invalid_part(part.number))?);
    }
    Ok(format!("{}-{}", hex::encode(md5.finalize()), requested_parts.len()))
}

fn invalid_part(number: u16) -> S3Error {
    let message =
        format!("part {number} could not be found: it was not uploaded, or its entity tag or checksum does not match");
    S3Error::with_message(S3ErrorCode::InvalidPart, message)
}

/// Returns the encoded metadata of an upload, its named key, and all of its parts.
async fn load_upload(
    caller: &S3Caller,
    upload: &UploadName,
) -> Result<(Vec<u8>, Option<String>, Vec<Part>), client::Error> {
    let mut parts: Vec<Part> = Vec::new();
    loop {
        let after = parts.last().map_or(0, |part| part.number);
        let (page, named_key) = caller.objects.parts_with_key(upload, after, PAGE_SIZE).await?;
        parts.extend(page.parts);
        if !page.more {
            return Ok((page.upload.properties, named_key, parts));
        }
    }
}

/// Matches each requested part with an uploaded one. Fails with `InvalidPart` if one is missing or has a different etag
/// or checksum.
fn select_parts(
    requested_parts: &[RequestedPart],
    uploaded_parts: Vec<Part>,
    customer_key: Option<&CustomerKey>,
) -> S3Result<Vec<SelectedPart>> {
    let mut uploaded_parts = uploaded_parts.into_iter();
    let mut selected = Vec::with_capacity(requested_parts.len());
    for RequestedPart { number, etag, checksum } in requested_parts {
        let part = uploaded_parts.by_ref().find(|part| part.number >= *number).filter(|part| part.number == *number);
        let part = part.filter(|part| part.etag == *etag).ok_or_else(|| invalid_part(*number))?;
        let metadata = PartMetadata::from_bytes(&part.properties)?;
        let stored_checksum = metadata.plaintext_checksum(customer_key);
        if checksum.as_ref().is_some_and(|checksum| Some(checksum) != stored_checksum.as_ref()) {
            return Err(invalid_part(*number));
        }
        selected.push(SelectedPart { part, segment: metadata.segment, checksum: stored_checksum });
    }
    Ok(selected)
}

fn check_lengths(lengths: &[u64], declared_size: Option<i64>) -> S3Result<()> {
    let all_but_last = lengths.split_last().map_or(&[][..], |(_, others)| others);
    if all_but_last.iter().any(|length| *length < MIN_PART_SIZE) {
        return Err(S3Error::new(S3ErrorCode::EntityTooSmall));
    }
    let total: u64 = lengths.iter().sum();
    if declared_size.is_some_and(|declared_size| u64::try_from(declared_size) != Ok(total)) {
        let message = format!("the parts have {total} bytes, which does not match x-amz-mp-object-size");
        return Err(S3Error::with_message(S3ErrorCode::InvalidRequest, message));
    }
    Ok(())
}

/// Combines the checksums of the parts, using the algorithm of the upload or else of the parts. Returns `None` if
/// a part has no checksum of that algorithm.
fn combine_checksums(metadata: &UploadMetadata, selected: &[SelectedPart]) -> Option<Checksum> {
    let checksums: Option<Vec<_>> =
        selected.iter().map(|selected| Some((selected.checksum.clone()?, selected.part.length))).collect();
    let checksums = checksums?;
    let algorithm = metadata.algorithm.or_else(|| checksums.first().map(|(checksum, _)| checksum.algorithm))?;
    let default_kind = match algorithm {
        Algorithm::Crc32 | Algorithm::Crc32c | Algorithm::Crc64Nvme => ChecksumKind::FullObject,
        Algorithm::Sha1 | Algorithm::Sha256 => ChecksumKind::Composite,
    };
    multipart_checksum(metadata.kind.unwrap_or(default_kind), algorithm, &checksums)
}

/// Verifies the checksum and checksum type that the request declares against the computed ones.
fn verify_declared_checksum(input: &CompleteMultipartUploadInput, computed: Option<&Checksum>) -> S3Result<()> {
    let kind = input.checksum_type.as_ref();
    if let (Some(kind), Some(computed)) = (kind, computed)
        && *kind != checksum_type(computed)
    {
        let message = "the checksum type does not match that of the upload";
        return Err(S3Error::with_message(S3ErrorCode::InvalidRequest, message));
    }
    for (algorithm, value) in declared_checksums!(input) {
        let Some(value) = value else { continue };
        // The number of parts may be left out.
        let matches = computed.is_some_and(|computed| {
            let without_count = computed.value.split('-').next().unwrap_or_default();
            computed.algorithm == algorithm && (*value == computed.value || value == without_count)
        });
        if !matches {
            let message = format!("the object does not match its {} checksum", algorithm.name());
            return Err(S3Error::with_message(S3ErrorCode::BadDigest, message));
        }
    }
    Ok(())
}

/// Builds the record of an object with a customer key. Fails with `InvalidPart` if another program has added a part
/// without that key.
fn build_record(
    verifier: KeyVerifier,
    selected: &[SelectedPart],
    checksum: Option<(&CustomerKey, &Checksum)>,
) -> S3Result<CustomerKeyRecord> {
    let segments =
        selected.iter().map(|selected| selected.segment.clone().ok_or_else(|| invalid_part(selected.part.number)));
    let mut record = CustomerKeyRecord::new(verifier, segments.collect::<S3Result<_>>()?);
    if let Some((key, checksum)) = checksum {
        record.set_checksum(key, random_salt()?, checksum);
    }
    Ok(record)
}

#[cfg(test)]
mod tests {
    use types::{InodeId, Timestamp};

    use super::*;
    use crate::protocol::digest;

    fn completed_part(number: i32, etag: &str) -> CompletedPart {
        let e_tag = Some(ETag::Strong(etag.to_owned()));
        CompletedPart { part_number: Some(number), e_tag, ..Default::default() }
    }

    fn part(number: u16, etag: &str, length: u64) -> Part {
        let checksum = Checksum { algorithm: Algorithm::Crc32, value: digest::text(&[0, 0, 0, 1]) };
        Part {
            number,
            inode: InodeId::new(u64::from(number) + 40),
            length,
            modified: Timestamp::EPOCH,
            etag: etag.to_owned(),
            properties: PartMetadata { checksum: Some(checksum), segment: None }.to_bytes(),
        }
    }

    const A: &str = "0cc175b9c0f1b6a831c399e269772661";
    const B: &str = "92eb5ffee6ae2fec3ad71c777531578f";

    fn code<T>(result: S3Result<T>) -> S3ErrorCode {
        result.err().expect("must be refused").code().clone()
    }

    #[test]
    fn listed_parts_must_be_ordered_and_uploaded() {
        assert_eq!(code(parse_parts(None)), S3ErrorCode::MalformedXML);
        assert_eq!(code(parse_parts(Some(&[]))), S3ErrorCode::MalformedXML);
        assert_eq!(code(parse_parts(Some(&[CompletedPart::default()]))), S3ErrorCode::MalformedXML);
        assert_eq!(
            code(parse_parts(Some(&[completed_part(2, A), completed_part(1, B)]))),
            S3ErrorCode::InvalidPartOrder
        );
        assert_eq!(
            code(parse_parts(Some(&[completed_part(1, A), completed_part(1, A)]))),
            S3ErrorCode::InvalidPartOrder
        );
        assert_eq!(code(parse_parts(Some(&[completed_part(0, A)]))), S3ErrorCode::InvalidArgument);
        let uploaded = || vec![part(1, A, 5), part(2, B, 6), part(4, A, 7)];
        let select = |parts: &[CompletedPart]| select_parts(&parse_parts(Some(parts))?, uploaded(), None);
        let selected_parts = select(&[completed_part(1, A), completed_part(4, A)]).expect("both parts exist");
        let numbers: Vec<u16> = selected_parts.iter().map(|selected| selected.part.number).collect();
        assert_eq!(numbers, vec![1, 4]);
        assert_eq!(code(select(&[completed_part(1, B)])), S3ErrorCode::InvalidPart);
        assert_eq!(code(select(&[completed_part(3, A)])), S3ErrorCode::InvalidPart);
        assert_eq!(code(select(&[completed_part(1, A), completed_part(9, A)])), S3ErrorCode::InvalidPart);
        let wrong_checksum = CompletedPart { checksum_crc32: Some("AAAAAA==".to_owned()), ..completed_part(1, A) };
        assert_eq!(code(select(&[wrong_checksum])), S3ErrorCode::InvalidPart);
        let correct_checksum = CompletedPart { checksum_crc32: Some("AAAAAQ==".to_owned()), ..completed_part(1, A) };
        assert!(select(&[correct_checksum]).is_ok());
    }

    #[test]
    fn plaintext_part_cannot_join_an_upload_with_a_customer_key() {
        let verifier = CustomerKey::from_bytes([7; 32]).verifier(random_salt().expect("randomness"));
        let selected = [SelectedPart { part: part(1, A, 5), segment: None, checksum: None }];
        assert_eq!(code(build_record(verifier, &selected, None)), S3ErrorCode::InvalidPart);
    }

    /// The expected value is `md5(unhex(A) + unhex(B))`.
    #[test]
    fn etag_is_md5_of_part_md5s_and_count() {
        let parts = parse_parts(Some(&[completed_part(1, A), completed_part(2, B)])).expect("valid");
        let part_md5s = [hex::decode(A).expect("hex"), hex::decode(B).expect("hex")].concat();
        assert_eq!(multipart_etag(&parts).expect("valid"), format!("{}-2", hex::encode(Md5::digest(&part_md5s))));
        let invalid_parts = parse_parts(Some(&[completed_part(1, "rubbish")])).expect("valid");
        assert_eq!(code(multipart_etag(&invalid_parts)), S3ErrorCode::InvalidPart);
    }

    #[test]
    fn part_sizes_and_declared_size_are_checked() {
        assert!(check_lengths(&[MIN_PART_SIZE, 1], None).is_ok() && check_lengths(&[0], Some(0)).is_ok());
        assert_eq!(code(check_lengths(&[MIN_PART_SIZE - 1, MIN_PART_SIZE], None)), S3ErrorCode::EntityTooSmall);
        assert!(check_lengths(&[MIN_PART_SIZE, 3], Some((5 << 20) + 3)).is_ok());
        assert_eq!(code(check_lengths(&[3], Some(4))), S3ErrorCode::InvalidRequest);
        assert_eq!(code(check_lengths(&[3], Some(-3))), S3ErrorCode::InvalidRequest);
    }
}
