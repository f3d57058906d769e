//! Lists all versions of a bucket: keys in byte order, and the versions of a key newest first.
//!
//! It merges one page of the current objects with the rows of noncurrent versions and delete markers.

use std::collections::VecDeque;

use types::storage_class::ClassId;
use types::versioning::ObjectLock;
use types::{ByteSize, InodeId, VersionId};

use crate::model::key::KeyRange;
use crate::model::{BucketRow, ObjectVersion, Outcome, QueryError, Row, Rows, View, ViewError, codec, key};
use crate::rules::access::AccessContext;
use crate::rules::bucket::{self, ObjectKey};
use crate::rules::key_listing::{self, KeyItem, KeyQuery, MAX_KEYS};
use crate::rules::versions::{self, KeyVersions};

/// The number of version rows in one read. A common prefix wastes the rest of a page.
const PAGE: usize = 128;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum VersionItem {
    Version { key: Vec<u8>, version: ObjectVersion, length: ByteSize, etag: String, class: Option<ClassId> },
    Prefix(Vec<u8>),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VersionPage {
    pub items: Vec<VersionItem>,
    /// The key and version after which the next page begins, if there may be one.
    pub resume: Option<(Vec<u8>, Option<VersionId>)>,
}

/// Returns one page of versions. With `after_version`, it begins with the older versions of the key `query.after`.
pub fn list(
    view: &dyn View,
    caller: AccessContext<'_>,
    name: &str,
    query: &KeyQuery<'_>,
    after_version: Option<VersionId>,
) -> Result<VersionPage, QueryError> {
    let bucket = bucket::open(view, caller, name)?;
    if versions::versioning(view, bucket.inode)?.is_some() {
        versions::check_bucket_owner(view, caller, bucket.inode, name)?;
    }
    let max = query.max.min(MAX_KEYS);
    if max == 0 || query.prefix.contains(&0) {
        return Ok(VersionPage { items: Vec::new(), resume: None });
    }
    let current = key_listing::list(view, caller, name, &KeyQuery { max, ..*query })?;
    let mut range = key::versions_with(bucket.inode, query.prefix);
    range.from = range.from.max(key::versions(bucket.inode, query.after).to);
    let mut merge =
        VersionMerge { view, bucket: bucket.inode, query, range, rows: VecDeque::new(), items: Vec::new(), max };
    if let Some(after) = after_version {
        merge.resume_key(caller, (&bucket, name), after)?;
    }
    let mut objects = current.items.into_iter().peekable();
    while !merge.is_full() {
        let history = merge.next_key()?.filter(|key| current.resume.as_ref().is_none_or(|end| key <= end));
        let object = objects.next_if(|object| history.as_ref().is_none_or(|key| object.key() <= key.as_slice()));
        match (object, history) {
            (Some(object), _) => merge.add_object(object)?,
            (None, Some(key)) => merge.add_history(key)?,
            (None, None) => {
                return Ok(VersionPage { items: merge.items, resume: current.resume.map(|key| (key, None)) });
            }
        }
    }
    let mut items = merge.items;
    items.truncate(max);
    let resume = items.last().map(|item| match item {
        VersionItem::Version { key, version, .. } => (key.clone(), Some(version.id)),
        VersionItem::Prefix(prefix) => (prefix.clone(), None),
    });
    Ok(VersionPage { items, resume })
}

struct VersionMerge<'a> {
    view: &'a dyn View,
    bucket: InodeId,
    query: &'a KeyQuery<'a>,
    /// The version rows that are not in `rows` yet.
    range: KeyRange,
    rows: VecDeque<Row>,
    items: Vec<VersionItem>,
    max: usize,
}

impl VersionMerge<'_> {
    /// Returns whether there are more items than fit in a page, which proves that another page follows.
    fn is_full(&self) -> bool {
        self.items.len() > self.max
    }

    fn peek(&mut self) -> Result<Option<&Row>, ViewError> {
        if self.rows.is_empty() {
            self.rows = self.view.page(&self.range, PAGE)?.into();
            self.range.from = match self.rows.back() {
                Some((last, _)) if self.rows.len() == PAGE => key::successor(last),
                _ => self.range.to.clone(),
            };
        }
        Ok(self.rows.front())
    }

    /// Returns the next key that has version rows, or the common prefix that stands for it.
    fn next_key(&mut self) -> Result<Option<Vec<u8>>, ViewError> {
        let query = self.query;
        let Some((row_key, _)) = self.peek()? else { return Ok(None) };
        let (key, _) = key::version_of(row_key)?;
        Ok(Some(query.common_prefix(key).unwrap_or(key).to_vec()))
    }

    fn add_object(&mut self, object: KeyItem) -> Result<(), ViewError> {
        match object {
            KeyItem::Prefix(prefix) => self.add_prefix(prefix),
            KeyItem::Object { key, attributes, etag, version } => {
                let id = version.unwrap_or(VersionId::NULL);
                let lock = ObjectLock::default();
                let modified = attributes.mtime;
                let uid = attributes.uid;
                let version = ObjectVersion { id, is_marker: false, is_latest: true, lock, modified, uid };
                let length = attributes.length;
                let class = attributes.class;
                self.items.push(VersionItem::Version { key: key.clone(), version, length, etag, class });
                self.add_rows(&key, Some(id))?;
            }
        }
        Ok(())
    }

    fn add_history(&mut self, key: Vec<u8>) -> Result<(), ViewError> {
        match self.query.common_prefix(&key) {
            Some(_) => self.add_prefix(key),
            None => self.add_rows(&key, None)?,
        }
        Ok(())
    }

    fn add_prefix(&mut self, prefix: Vec<u8>) {
        let end = key::versions_with(self.bucket, &prefix).to;
        self.rows.retain(|(key, _)| *key >= end);
        self.range.from = end.max(std::mem::take(&mut self.range.from));
        if prefix.as_slice() > self.query.after {
            self.items.push(VersionItem::Prefix(prefix));
        }
    }

    /// Adds the rows of a key whose current file has the id `current`.
    fn add_rows(&mut self, key: &[u8], current: Option<VersionId>) -> Result<(), ViewError> {
        let mut null = None;
        let mut is_latest = current.is_none();
        while !self.is_full() {
            let Some((row_key, value)) = self.peek()?.cloned() else { break };
            if key::version_of(&row_key)?.0 != key {
                break;
            }
            self.rows.pop_front();
            let Some((id, row)) = versions::history_row(&row_key, &value)? else {
                null = (current != Some(VersionId::NULL)).then_some(codec::decode(&row_key, &value)?);
                continue;
            };
            let listed_id = if null == Some(id) { VersionId::NULL } else { id };
            let found = versions::from_history(self.view, self.bucket, (id, row), listed_id, is_latest)?;
            self.add_version(key, &found)?;
            is_latest = false;
        }
        Ok(())
    }

    fn add_version(&mut self, key: &[u8], found: &versions::StoredVersion) -> Result<(), ViewError> {
        let (length, class, etag) = match &found.file {
            Some((_, row)) => {
                let attributes = row.attributes(None);
                (attributes.length, attributes.class, bucket::etag(row)?)
            }
            None => Default::default(),
        };
        self.items.push(VersionItem::Version { key: key.to_vec(), version: found.version, length, etag, class });
        Ok(())
    }

    /// Adds the versions of the key `query.after` that are older than `after`, which may have been deleted since.
    ///
    /// Must run before the merge, which starts after this key. Items are appended, so the steps go from newest to oldest.
    fn resume_key(
        &mut self,
        caller: AccessContext<'_>,
        (bucket, name): (&BucketRow, &str),
        after: VersionId,
    ) -> Outcome<()> {
        let query = self.query;
        // 1. A marker that is invalid, outside the prefix or inside a common prefix has no versions in this listing.
        let is_listed = query.after.starts_with(query.prefix) && query.common_prefix(query.after).is_none();
        let Some(key) = ObjectKey::parse(name, query.after).ok().filter(|_| is_listed) else { return Ok(()) };
        let all = KeyVersions::load(self.view, caller, bucket, &key)?;
        let own_id =
            |found: &versions::StoredVersion| found.file.as_ref()?.1.version.as_ref().map(|version| version.id);
        // 2. Translate `after` into the id that orders it. A deleted id is still a valid bound. A deleted null version has
        //    no known position, so the key starts over: repeating versions is better than omitting some.
        let bound = match all.find(self.view, after)? {
            Some(found) => found.history.map(|(id, _)| id).or_else(|| own_id(&found)),
            None => Some(after).filter(|after| *after != VersionId::NULL),
        };
        let mut range = key::versions(self.bucket, &all.key);
        if let Some(bound) = bound {
            range = range.after(key::version(self.bucket, &all.key, bound));
        }
        // 3. If newer versions were deleted since the last page, a version that was not listed yet may have become
        //    current. It has no history row any more, and it is newer than all that do, so it is added before them.
        let latest = all.latest(self.view)?;
        if let Some(promoted) = latest.as_ref().filter(|latest| latest.history.is_none())
            && own_id(promoted).is_some_and(|id| bound.is_none_or(|bound| id < bound))
        {
            self.add_version(&all.key, promoted)?;
        }
        // 4. Add the history below the bound. The extra row lets `is_full` detect that another page follows.
        let newest = latest.and_then(|latest| latest.history).map(|(id, _)| id);
        for (row_key, value) in self.view.page(&range, self.max + 1)? {
            if let Some((id, row)) = versions::history_row(&row_key, &value)? {
                let found = all.stored(self.view, id, row, newest == Some(id))?;
                self.add_version(&all.key, &found)?;
            }
        }
        Ok(())
    }
}
