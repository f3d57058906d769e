//! Lists objects by fetching consecutive pages from the namenode.

use async_trait::async_trait;
use client::objects::{KeyItem, KeyPage, ListKeys, MAX_KEYS};
use futures::stream::{self, BoxStream, StreamExt as _, TryStreamExt as _};
use object_store::list::{PaginatedListOptions, PaginatedListResult, PaginatedListStore};
use object_store::path::Path;
use object_store::{ListResult, ObjectMeta, Result};

use crate::error::{generic, store_error};
use crate::{AshlarStore, object_meta};

/// The separator of path components.
const DELIMITER: &str = "/";

/// Returns the key prefix of the objects below a path. It does not match the path itself.
fn key_prefix(prefix: Option<&Path>) -> Vec<u8> {
    match prefix.map(AsRef::as_ref) {
        None | Some("") => Vec::new(),
        Some(path) => [path.as_bytes(), DELIMITER.as_bytes()].concat(),
    }
}

/// Fetches one page, and returns it with the request for the next page, if any.
async fn fetch_page(store: &AshlarStore, request: ListKeys) -> Result<(KeyPage, Option<ListKeys>)> {
    let prefix = Path::from(String::from_utf8_lossy(&request.prefix).into_owned());
    let page = store.objects.list(&store.bucket, request.clone()).await.map_err(|error| store_error(&prefix, error))?;
    let next_request =
        page.items.last().filter(|_| page.more).map(|last| ListKeys { after: last.name().to_vec(), ..request });
    Ok((page, next_request))
}

/// Converts a key or prefix to a location.
///
/// Returns `None` for keys such as `a//b` or `/a` and for invalid UTF-8, so that a listing skips them instead of
/// failing.
fn key_to_location(key: &[u8]) -> Option<Path> {
    let text = std::str::from_utf8(key).ok()?;
    let text = text.strip_suffix(DELIMITER).unwrap_or(text);
    Path::parse(text).ok().filter(|path| path.as_ref() == text)
}

/// Returns the metadata of a listed object. Returns `None` for a prefix, and for a directory object, whose location
/// would denote a file.
fn item_meta(item: KeyItem) -> Option<ObjectMeta> {
    match item {
        KeyItem::Object { key, attributes, etag } if !key.ends_with(b"/") => {
            Some(object_meta(key_to_location(&key)?, &attributes, &etag))
        }
        KeyItem::Object { .. } | KeyItem::Prefix(_) => None,
    }
}

/// Streams the objects below `prefix` whose locations follow `offset`, in byte order.
pub(crate) fn objects(
    store: AshlarStore,
    prefix: Option<&Path>,
    offset: Option<&Path>,
) -> BoxStream<'static, Result<ObjectMeta>> {
    let after = offset.map(|offset| offset.as_ref().as_bytes().to_vec()).unwrap_or_default();
    let first_request = ListKeys { prefix: key_prefix(prefix), after, max: MAX_KEYS, ..ListKeys::default() };
    let pages = stream::try_unfold((store, Some(first_request)), |(store, next_request)| async move {
        let Some(request) = next_request else { return Ok(None) };
        let (page, next_request) = fetch_page(&store, request).await?;
        let objects = stream::iter(page.items.into_iter().filter_map(item_meta).map(Ok).collect::<Vec<_>>());
        Ok::<_, object_store::Error>(Some((objects, (store, next_request))))
    });
    pages.try_flatten().boxed()
}

/// Lists the objects and common prefixes directly below `prefix`.
pub(crate) async fn directory(store: &AshlarStore, prefix: Option<&Path>) -> Result<ListResult> {
    let mut result = ListResult { common_prefixes: Vec::new(), objects: Vec::new() };
    let prefix = key_prefix(prefix);
    let delimiter = DELIMITER.into();
    let mut next = Some(ListKeys { prefix, delimiter, max: MAX_KEYS, ..ListKeys::default() });
    while let Some(request) = next {
        let (page, next_request) = fetch_page(store, request).await?;
        next = next_request;
        append_page(&mut result, page);
    }
    Ok(result)
}

fn append_page(result: &mut ListResult, page: KeyPage) {
    for item in page.items {
        match item {
            KeyItem::Prefix(prefix) => result.common_prefixes.extend(key_to_location(&prefix)),
            item @ KeyItem::Object { .. } => result.objects.extend(item_meta(item)),
        }
    }
}

/// Lists objects in pages. A page token is the hex-encoded cursor, so another process can continue a listing.
#[async_trait]
impl PaginatedListStore for AshlarStore {
    async fn list_paginated(&self, prefix: Option<&str>, options: PaginatedListOptions) -> Result<PaginatedListResult> {
        let PaginatedListOptions { offset, delimiter, max_keys, page_token, .. } = options;
        let after = match page_token {
            Some(token) => hex::decode(token).map_err(generic)?,
            None => offset.unwrap_or_default().into_bytes(),
        };
        let max = max_keys.and_then(|max| u32::try_from(max).ok()).unwrap_or(MAX_KEYS).clamp(1, MAX_KEYS);
        let prefix = prefix.unwrap_or_default().into();
        let delimiter = delimiter.unwrap_or_default().as_bytes().to_vec();
        let (page, next_request) = fetch_page(self, ListKeys { prefix, delimiter, after, max }).await?;
        let mut result = ListResult { common_prefixes: Vec::new(), objects: Vec::new() };
        append_page(&mut result, page);
        Ok(PaginatedListResult { result, page_token: next_request.map(|next_request| hex::encode(next_request.after)) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_paths_have_no_location() {
        let has_location = |key: &str| key_to_location(key.as_bytes()).is_some();
        assert!(["a/b", "a/", "a b"].into_iter().all(has_location));
        assert!(!["a//b", "/a", "a//", "a/./b", "a/../b"].into_iter().any(has_location));
        assert_eq!(key_to_location(b"\xFF"), None);
    }

    #[test]
    fn prefix_matches_whole_components() {
        assert_eq!(key_prefix(None), b"");
        assert_eq!(key_prefix(Some(&Path::from(""))), b"");
        assert_eq!(key_prefix(Some(&Path::from("a/b"))), b"a/b/");
    }
}
