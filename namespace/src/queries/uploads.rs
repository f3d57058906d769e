//! Queries about multipart uploads.

use encryption::{Cipher, KeyId};
use types::storage_class::ClassId;
use types::{ByteSize, InodeId, Timestamp};

use crate::model::{
    PartRow, QueryError, Right, Rows, StoredValue, StreamPosition, StreamSection, UploadName, UploadRow, View,
    ViewError, codec, key,
};
use crate::rules::access::{self, AccessContext};
use crate::rules::key_access::Decryptor;
use crate::rules::{bucket, resolve, upload};

/// The maximum number of uploads and prefixes, or of parts, in one page.
pub const MAX_UPLOADS: usize = 1000;
/// The total size of rows, in bytes, at which a page ends early. Properties of uploads and parts can be large.
const MAX_BYTES: usize = 1 << 20;
/// The number of rows in one read.
const PAGE: usize = 128;

/// The filter and position for listing uploads. Empty fields are ignored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UploadQuery<'a> {
    pub prefix: &'a [u8],
    /// The delimiter. Keys that contain it after the prefix are grouped into a common prefix that ends with it.
    pub delimiter: &'a [u8],
    /// The key marker. Uploads to keys up to and including it are skipped.
    pub after: &'a [u8],
    /// The id marker. If set, uploads to the key `after` with a greater id are included.
    pub after_id: Option<InodeId>,
    pub max: usize,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct UploadPage {
    /// The items, sorted by key and then by creation order.
    pub items: Vec<UploadItem>,
    pub more: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum UploadItem {
    Upload(UploadSummary),
    Prefix(Vec<u8>),
}

/// A multipart upload in progress.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UploadSummary {
    pub key: Vec<u8>,
    pub id: InodeId,
    pub initiated: Timestamp,
    /// The user who created the upload.
    pub uid: u32,
    pub gid: u32,
    /// The opaque metadata that was supplied at creation.
    pub properties: Vec<u8>,
    /// The class of the object, if the upload names one.
    pub class: Option<ClassId>,
    pub encryption_key: Option<KeyId>,
}

/// An upload with one page of its parts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UploadPartPage {
    pub upload: UploadSummary,
    /// The parts, sorted by number.
    pub parts: Vec<PartSummary>,
    pub more: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartSummary {
    pub number: u16,
    pub inode: InodeId,
    pub length: ByteSize,
    pub modified: Timestamp,
    pub etag: String,
    pub properties: Vec<u8>,
}

/// Returns one page of the uploads of a bucket.
pub fn uploads(
    view: &dyn View,
    caller: AccessContext<'_>,
    bucket: &str,
    query: &UploadQuery<'_>,
) -> Result<UploadPage, QueryError> {
    let bucket_row = bucket::open(view, caller, bucket)?;
    let (directory, _) = access::directory_entry(view, bucket_row.inode)?;
    caller.check(&directory, Right::Read, || bucket.to_owned())?;
    let max = query.max.min(MAX_UPLOADS);
    let mut page = UploadPage::default();
    if max == 0 {
        return Ok(page);
    }
    let mut range = key::uploads(bucket_row.inode, query.prefix);
    if let Some(start) = start_key(bucket_row.inode, query) {
        range.from = range.from.max(start);
    }
    let mut bytes = 0;
    let mut decryptor = Decryptor::new(view, caller);
    'pages: loop {
        let rows = view.page(&range, PAGE)?;
        let is_last_page = rows.len() < PAGE;
        for (row_key, value) in rows {
            let (_, name, id) = key::upload_of(&row_key)?;
            range.from = key::successor(&row_key);
            let common = common_prefix(name, query).map(<[u8]>::to_vec);
            let item = match common {
                Some(prefix) => {
                    // Skip the remaining keys with this prefix.
                    range.from = key::uploads(bucket_row.inode, &prefix).to;
                    (prefix.as_slice() > query.after).then_some(UploadItem::Prefix(prefix))
                }
                None => {
                    let row: UploadRow = codec::decode(&row_key, &value)?;
                    let properties = match decryptor.value(stored_properties(&row.properties, row.cipher)) {
                        // An upload under an unusable key is still listed, so that it can be aborted.
                        Err(QueryError::Refused(_)) => Vec::new(),
                        result => result?,
                    };
                    Some(UploadItem::Upload(upload_of(name, id, &row, properties)))
                }
            };
            let is_prefix = !matches!(item, Some(UploadItem::Upload(_)));
            if let Some(item) = item {
                if page.items.len() == max {
                    page.more = true;
                    return Ok(page);
                }
                bytes += value.len();
                page.items.push(item);
                if bytes > MAX_BYTES {
                    page.more = true;
                    return Ok(page);
                }
            }
            if is_prefix {
                continue 'pages;
            }
        }
        if is_last_page {
            return Ok(page);
        }
    }
}

/// Returns the first row key after the markers of the query, or `None` if it has no key marker.
fn start_key(directory: InodeId, query: &UploadQuery<'_>) -> Option<Vec<u8>> {
    match (query.after, query.after_id) {
        (b"", _) => None,
        (after, Some(id)) => Some(key::successor(&key::upload(directory, after, id))),
        (after, None) => Some(key::after_uploads(directory, after)),
    }
}

/// Returns the common prefix into which a key is grouped, if any.
fn common_prefix<'k>(name: &'k [u8], query: &UploadQuery<'_>) -> Option<&'k [u8]> {
    let UploadQuery { prefix, delimiter, .. } = *query;
    if delimiter.is_empty() {
        return None;
    }
    let index = name[prefix.len()..].windows(delimiter.len()).position(|window| window == delimiter)?;
    Some(&name[..prefix.len() + index + delimiter.len()])
}

fn upload_of(name: &[u8], id: InodeId, row: &UploadRow, properties: Vec<u8>) -> UploadSummary {
    let UploadRow { initiated, uid, gid, class, cipher, .. } = *row;
    let encryption_key = cipher.map(|cipher| cipher.key);
    UploadSummary { key: name.to_vec(), id, initiated, uid, gid, properties, class, encryption_key }
}

fn stored_properties(bytes: &[u8], cipher: Option<Cipher>) -> StoredValue {
    StoredValue { bytes: bytes.to_vec(), stream: StreamPosition::start_of(StreamSection::Properties, cipher) }
}

/// Returns an upload and at most `limit` of its parts with numbers greater than `after`.
pub fn parts(
    view: &dyn View,
    caller: AccessContext<'_>,
    name: &UploadName,
    after: u16,
    limit: usize,
) -> Result<UploadPartPage, QueryError> {
    let (bucket, key, row) = upload::find(view, caller, name)?;
    upload::check_list_parts(view, caller, &bucket, &key, &row)?;
    let limit = limit.min(MAX_UPLOADS);
    let range = key::parts(name.id).after(key::part(name.id, after));
    let mut rows = view.page(&range, limit + 1)?;
    let mut bytes = 0;
    let fits_in_page = |(_, value): &&(Vec<u8>, Vec<u8>)| {
        let is_first = bytes == 0;
        bytes += value.len();
        is_first || bytes <= MAX_BYTES
    };
    let limit = rows.iter().take(limit).take_while(fits_in_page).count();
    let more = rows.len() > limit;
    rows.truncate(limit);
    let mut decryptor = Decryptor::new(view, caller);
    let properties = decryptor.value(stored_properties(&row.properties, row.cipher))?;
    let decode_part = |(row_key, value): (Vec<u8>, Vec<u8>)| {
        let (_, number) = key::part_of(&row_key)?;
        let PartRow { inode, length, modified, etag, properties, cipher, .. } = codec::decode(&row_key, &value)?;
        let properties = decryptor.value(stored_properties(&properties, cipher))?;
        Ok(PartSummary { number, inode, length, modified, etag, properties })
    };
    let parts = rows.into_iter().map(decode_part).collect::<Result<_, QueryError>>()?;
    Ok(UploadPartPage { upload: upload_of(&name.key, name.id, &row, properties), parts, more })
}

/// The identity of an upload for the leader to expire.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AbandonedUpload {
    /// The directory of the bucket.
    pub directory: InodeId,
    pub key: Vec<u8>,
    pub id: InodeId,
}

/// Scans at most `limit` uploads after `after`. Returns those that were created at or before `before` or whose bucket
/// no longer exists, and the position to resume from, which is `None` at the end.
pub fn abandoned_uploads(
    view: &dyn View,
    after: Option<&AbandonedUpload>,
    before: Timestamp,
    limit: usize,
) -> Result<(Vec<AbandonedUpload>, Option<AbandonedUpload>), ViewError> {
    let mut range = key::all_uploads();
    if let Some(AbandonedUpload { directory, key, id }) = after {
        range = range.after(key::upload(*directory, key, *id));
    }
    let rows = view.page(&range, limit)?;
    let is_full_page = rows.len() == limit;
    let mut abandoned_uploads = Vec::new();
    let mut last_upload = None;
    for (row_key, value) in rows {
        let (directory, name, id) = key::upload_of(&row_key)?;
        let upload = AbandonedUpload { directory, key: name.to_vec(), id };
        let row: UploadRow = codec::decode(&row_key, &value)?;
        if row.initiated <= before || !resolve::is_attached(view, directory)? {
            abandoned_uploads.push(upload.clone());
        }
        last_upload = Some(upload);
    }
    Ok((abandoned_uploads, last_upload.filter(|_| is_full_page)))
}

/// Returns the bytes of all parts of incomplete uploads, with all replicas.
pub fn upload_bytes(view: &dyn View) -> Result<u64, ViewError> {
    upload::raw_bytes(view, key::all_parts())
}
