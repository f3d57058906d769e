//! Applies the lifecycle rules of buckets.
//!
//! The leader walks each bucket in bounded steps. The command checks rule, tags, age and lock again with the same function, so an object
//! that has changed since the walk is not removed.

use std::time::Duration;

use types::lifecycle::{self, Expiration, LifecycleRule, ObjectFacts};
use types::{InodeId, Timestamp, VersionId, object_key};

use crate::model::limits::{MAX_EXPIRED, MAX_RECLASSIFIED};
use crate::model::{
    BucketRow, ExpiredObject, LifecycleRow, Outcome, QueryError, Rows, UploadRow, View, ViewError, codec, key,
};
use crate::rules::access::AccessContext;
use crate::rules::bucket::{self, ObjectKey};
use crate::rules::key_listing::KeyQuery;
use crate::rules::transaction::Transaction;
use crate::rules::versions::listing::{self, VersionItem};
use crate::rules::versions::transition::DueTransition;
use crate::rules::versions::{KeyVersions, StoredVersion, changes, lock};
use crate::rules::{open_for_writing, standby, upload, xattr};

/// Uploads in one step of a walk. Each can have 10,000 parts, which the command frees.
const UPLOAD_PAGE: usize = 8;

/// The action that the rules request for a version.
enum DueAction {
    Removal(Box<(KeyVersions, StoredVersion)>),
    Transition(DueTransition),
}

/// The rules of one bucket.
pub(crate) struct BucketRules {
    name: String,
    pub(crate) bucket: BucketRow,
    pub(crate) rules: Vec<LifecycleRule>,
}

impl BucketRules {
    pub(crate) fn load(view: &dyn View, name: &str) -> Result<Option<Self>, ViewError> {
        let Some(row) = view.row::<LifecycleRow>(&key::lifecycle(name))? else { return Ok(None) };
        let bucket = bucket::find(view, name)?.filter(|bucket| bucket.inode == row.directory);
        Ok(bucket.map(|bucket| Self { name: name.to_owned(), bucket, rules: row.rules }))
    }

    /// Returns the rules of a bucket unless it is the target of a mirror.
    pub(crate) fn load_active(view: &dyn View, name: &str) -> Result<Option<Self>, ViewError> {
        match Self::load(view, name)? {
            Some(rules) if !standby::contains(view, rules.bucket.inode)? => Ok(Some(rules)),
            Some(_) | None => Ok(None),
        }
    }

    /// Returns the action that is due for a version. A removal takes precedence.
    fn due_action(
        &self,
        view: &dyn View,
        key: &ObjectKey,
        id: VersionId,
        now: Timestamp,
    ) -> Outcome<Option<DueAction>> {
        let all = KeyVersions::load(view, AccessContext::SYSTEM, &self.bucket, key)?;
        let Some(found) = all.find(view, id)? else { return Ok(None) };
        let mut length = 0;
        let mut tags = Vec::new();
        if let Some((_, row)) = &found.file {
            let attributes = row.attributes(view.directory_of(row)?.as_ref());
            if open_for_writing::writing_session(view, row)?.is_some()
                || attributes.usage.is_some_and(|usage| usage.entries > 0)
            {
                return Ok(None);
            }
            length = attributes.length.get();
            tags =
                xattr::stored(view, row, bucket::TAGS)?.and_then(|tags| types::tags::parse(&tags)).unwrap_or_default();
        }
        let object = ObjectFacts { key: &object_key::from_path(&all.key), length, tags: &tags };
        let is_expired = match found.history {
            None => {
                lifecycle::expiration(&self.rules, &object, found.version.modified).is_some_and(|(due, _)| due <= now)
            }
            Some(_) if found.version.is_latest && found.version.is_marker => {
                all.history(view, 2)?.len() == 1 && self.expires_marker(object.key, found.version.modified, now)
            }
            Some(_) if lock::is_locked(found.version.lock, now) => false,
            Some((id, row)) => self.expires_noncurrent(view, &all, &object, (id, row.since), now)?,
        };
        if is_expired {
            return Ok(Some(DueAction::Removal(Box::new((all, found)))));
        }
        Ok(DueTransition::find(view, &self.rules, (&all, &found), &object, now)?.map(DueAction::Transition))
    }

    fn expires_marker(&self, key: &[u8], created: Timestamp, now: Timestamp) -> bool {
        let expires = |rule: &LifecycleRule| match rule.expiration {
            Some(Expiration::DeleteMarkers(is_on)) => is_on,
            Some(Expiration::Days(days)) => lifecycle::due_after(created, days) <= now,
            Some(Expiration::Date(_)) | None => false,
        };
        self.rules.iter().any(|rule| rule.covers(key) && !rule.filters_objects() && expires(rule))
    }

    fn expires_noncurrent(
        &self,
        view: &dyn View,
        all: &KeyVersions,
        object: &ObjectFacts<'_>,
        (id, since): (VersionId, Timestamp),
        now: Timestamp,
    ) -> Result<bool, ViewError> {
        for rule in self.rules.iter().filter(|rule| rule.selects(object)) {
            let Some(noncurrent) = rule.noncurrent.filter(|rule| lifecycle::due_after(since, rule.days) <= now) else {
                continue;
            };
            // Without a current file, the newest row is the latest version.
            let kept = noncurrent.newer_versions.unwrap_or(0) as usize + usize::from(all.current.is_none());
            if all.history(view, kept)?.iter().all(|(newer, _)| *newer != id) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn expires_upload(&self, key: &[u8], upload: &UploadRow, now: Timestamp) -> bool {
        let key = object_key::from_path(key);
        let is_due = |days| lifecycle::due_after(upload.initiated, days) <= now;
        self.rules.iter().any(|rule| rule.covers(&key) && rule.abort_uploads_after.is_some_and(is_due))
    }

    /// Removes an object or changes its class, if that is still due. Returns whether the action is complete.
    pub(crate) fn expire(&self, txn: &mut Transaction<'_>, object: &ExpiredObject, keep: Duration) -> Outcome<bool> {
        match object {
            ExpiredObject::Upload { key, id } => {
                let row_key = key::upload(self.bucket.inode, key, *id);
                if !txn.rows.row(&row_key)?.is_some_and(|row| self.expires_upload(key, &row, txn.now)) {
                    return Ok(false);
                }
                upload::end(txn, row_key, *id)?;
            }
            ExpiredObject::Version { key, version } => {
                let key = ObjectKey::parse(&self.name, key)?;
                let Some(DueAction::Removal(expired)) = self.due_action(&txn.rows, &key, *version, txn.now)? else {
                    return Ok(false);
                };
                let (all, found) = *expired;
                match found.history {
                    None => drop(changes::delete_current(txn, &self.bucket, &key, found.file, keep, None)?),
                    Some(_) => changes::delete_version(txn, &self.bucket, &key, (all, found), false)?,
                }
            }
            ExpiredObject::Class { key, version, offset } => {
                let due = self.due_action(&txn.rows, &ObjectKey::parse(&self.name, key)?, *version, txn.now)?;
                let Some(DueAction::Transition(transition)) = due else { return Ok(false) };
                return Ok(transition.apply(txn, *offset)?);
            }
        }
        Ok(true)
    }

    /// Returns the longest prefix that all enabled rules share, up to its last slash.
    fn common_prefix(&self) -> Option<Vec<u8>> {
        let prefixes = self.rules.iter().filter(|rule| rule.is_enabled).map(|rule| rule.prefix.as_bytes());
        let common = prefixes.reduce(|one, other| &one[..one.iter().zip(other).take_while(|(a, b)| a == b).count()])?;
        Some(object_key::to_path(&common[..common.iter().rposition(|byte| *byte == b'/').map_or(0, |slash| slash + 1)]))
    }
}

/// A walk over all buckets with lifecycle rules. It may be dropped at any time.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LifecycleWalk {
    /// The bucket that is being walked, or was walked last.
    bucket: String,
    position: WalkPosition,
    /// The key, version and offset of the last step of a transition that needs further steps.
    unfinished: Option<(Vec<u8>, VersionId, u64)>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
enum WalkPosition {
    #[default]
    NextBucket,
    Versions(Vec<u8>, Option<VersionId>),
    Uploads(Option<(Vec<u8>, InodeId)>),
}

impl LifecycleWalk {
    /// Returns a bucket and the expired objects in its next page, or `None` at the end of the walk.
    pub fn step(&mut self, view: &dyn View, now: Timestamp) -> Result<Option<(String, Vec<ExpiredObject>)>, ViewError> {
        if let Some(last) = self.unfinished.take() {
            return match self.continue_transition(view, last, now) {
                Ok(step) => Ok(Some((self.bucket.clone(), step.into_iter().collect()))),
                Err(QueryError::Refused(_)) => Ok(Some((self.bucket.clone(), Vec::new()))),
                Err(QueryError::View(error)) => Err(error),
            };
        }
        if self.position == WalkPosition::NextBucket {
            let next = view.page(&key::lifecycles().after(key::lifecycle(&self.bucket)), 1)?.pop();
            let Some((key, _)) = next else { return Ok(None) };
            (self.bucket, self.position) = (key::text_of(&key)?, WalkPosition::Versions(Vec::new(), None));
        }
        let position = std::mem::take(&mut self.position);
        let expired = match (BucketRules::load_active(view, &self.bucket)?, position) {
            (Some(rules), WalkPosition::Versions(after, version)) => {
                self.versions(view, &rules, (&after, version), now)
            }
            (Some(rules), WalkPosition::Uploads(after)) => self.uploads(view, &rules, after, now),
            (None, _) | (_, WalkPosition::NextBucket) => Ok(Vec::new()),
        };
        match expired {
            Ok(expired) => Ok(Some((self.bucket.clone(), expired))),
            Err(QueryError::Refused(_)) => Ok(Some((self.bucket.clone(), Vec::new()))),
            Err(QueryError::View(error)) => Err(error),
        }
    }

    /// Returns the next step of a transition, unless the last one had no effect.
    fn continue_transition(
        &mut self,
        view: &dyn View,
        (key, version, last): (Vec<u8>, VersionId, u64),
        now: Timestamp,
    ) -> Outcome<Option<ExpiredObject>> {
        let Some(rules) = BucketRules::load_active(view, &self.bucket)? else { return Ok(None) };
        let due = rules.due_action(view, &ObjectKey::parse(&rules.name, &key)?, version, now)?;
        let Some(DueAction::Transition(transition)) = due else { return Ok(None) };
        let page = transition.next_page(view, last)?;
        if page.offset == last {
            return Ok(None);
        }
        self.unfinished = (!page.is_last).then(|| (key.clone(), version, page.offset));
        Ok(Some(ExpiredObject::Class { key, version, offset: page.offset }))
    }

    fn versions(
        &mut self,
        view: &dyn View,
        rules: &BucketRules,
        (after, after_version): (&[u8], Option<VersionId>),
        now: Timestamp,
    ) -> Outcome<Vec<ExpiredObject>> {
        let Some(prefix) = rules.common_prefix() else { return Ok(Vec::new()) };
        let query = KeyQuery { prefix: &prefix, delimiter: b"", after, max: MAX_EXPIRED };
        let page = listing::list(view, AccessContext::SYSTEM, &rules.name, &query, after_version)?;
        self.position = page.resume.map_or(WalkPosition::Uploads(None), |(key, id)| WalkPosition::Versions(key, id));
        let mut expired = Vec::new();
        let mut extents = 0;
        for item in page.items {
            let VersionItem::Version { key, version, .. } = item else { continue };
            // A path can be too long for a key.
            let Ok(parsed) = ObjectKey::parse(&rules.name, &key) else { continue };
            match rules.due_action(view, &parsed, version.id, now)? {
                None => {}
                Some(DueAction::Removal(_)) => expired.push(ExpiredObject::Version { key, version: version.id }),
                Some(DueAction::Transition(transition)) => {
                    let page = transition.next_page(view, 0)?;
                    let version = version.id;
                    expired.push(ExpiredObject::Class { key: key.clone(), version, offset: page.offset });
                    extents += page.extents;
                    // One command visits a bounded number of extents.
                    if extents >= MAX_RECLASSIFIED || !page.is_last {
                        self.unfinished = (!page.is_last).then(|| (key.clone(), version, page.offset));
                        self.position = WalkPosition::Versions(key, Some(version));
                        break;
                    }
                }
            }
        }
        Ok(expired)
    }

    fn uploads(
        &mut self,
        view: &dyn View,
        rules: &BucketRules,
        after: Option<(Vec<u8>, InodeId)>,
        now: Timestamp,
    ) -> Outcome<Vec<ExpiredObject>> {
        let mut range = key::uploads(rules.bucket.inode, b"");
        if let Some((key, id)) = after {
            range = range.after(key::upload(rules.bucket.inode, &key, id));
        }
        let mut expired = Vec::new();
        for (row_key, value) in view.page(&range, UPLOAD_PAGE)? {
            let (_, key, id) = key::upload_of(&row_key)?;
            self.position = WalkPosition::Uploads(Some((key.to_vec(), id)));
            if rules.expires_upload(key, &codec::decode(&row_key, &value)?, now) {
                expired.push(ExpiredObject::Upload { key: key.to_vec(), id });
            }
        }
        Ok(expired)
    }
}
