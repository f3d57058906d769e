//! Lists the versions that a bucket has in the cluster.

use std::collections::VecDeque;

use client::objects::{ListKeys, MAX_KEYS, Objects, VersionItem};
use types::VersionId;

use crate::source::listing::{KeyHistory, ListedVersion};

/// The size of the first page for a single key, which usually has few versions.
const FIRST_PAGE: u32 = 8;

/// Reads the keys of a bucket in the order of their bytes.
pub(super) struct TargetCursor<'a> {
    objects: &'a Objects,
    bucket: &'a str,
    request: ListKeys,
    after_version: Option<VersionId>,
    items: VecDeque<VersionItem>,
    has_more: bool,
}

impl<'a> TargetCursor<'a> {
    pub(super) fn new(objects: &'a Objects, bucket: &'a str) -> Self {
        let request = ListKeys { max: MAX_KEYS, ..ListKeys::default() };
        Self { objects, bucket, request, after_version: None, items: VecDeque::new(), has_more: true }
    }

    /// Returns the versions of one key, oldest first.
    pub(super) async fn versions_of(
        objects: &Objects,
        bucket: &str,
        key: &str,
    ) -> Result<Vec<ListedVersion>, client::Error> {
        let mut cursor = TargetCursor::new(objects, bucket);
        (cursor.request.prefix, cursor.request.max) = (key.into(), FIRST_PAGE);
        Ok(cursor.next_if(|next| next == key.as_bytes()).await?.map(|history| history.versions).unwrap_or_default())
    }

    /// Returns the next key, if it satisfies the condition. The key after it has then been read too, so the cursor never meets one
    /// that its caller stores later.
    pub(super) async fn next_if(
        &mut self,
        condition: impl Fn(&[u8]) -> bool,
    ) -> Result<Option<KeyHistory>, client::Error> {
        self.fill().await?;
        let Some(key) = self.items.front().map(|item| item.key.clone()).filter(|key| condition(key)) else {
            return Ok(None);
        };
        let mut versions = Vec::new();
        while let Some(VersionItem { version, length, etag, .. }) = self.items.pop_front_if(|item| item.key == key) {
            versions.extend(version.map(|version| ListedVersion {
                id: Some(version.id.label()),
                modified: version.modified,
                content: (!version.is_delete_marker).then(|| (length.get(), etag)),
            }));
            self.fill().await?;
        }
        versions.reverse();
        Ok(Some(KeyHistory { key: String::from_utf8_lossy(&key).into_owned(), versions }))
    }

    async fn fill(&mut self) -> Result<(), client::Error> {
        while self.items.is_empty() && self.has_more {
            let page = self.objects.list_versions(self.bucket, self.request.clone(), self.after_version).await?;
            self.has_more = page.more && !page.items.is_empty();
            if let Some(last) = page.items.last() {
                (self.request.after, self.after_version) = (last.key.clone(), last.version.map(|version| version.id));
            }
            self.request.max = MAX_KEYS;
            self.items = page.items.into();
        }
        Ok(())
    }
}

/// Returns the id of a version that [`TargetCursor`] has listed.
pub(super) fn id_of(copy: &ListedVersion) -> VersionId {
    copy.id.as_deref().and_then(VersionId::from_label).expect("the cursor has formatted the id")
}
