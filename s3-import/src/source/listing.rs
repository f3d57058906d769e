//! Lists the buckets of a source, and the versions of their keys.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

use http::header::SERVER;
use types::Timestamp;

use super::connection::{S3Source, SourceError};
use super::xml::XmlElement;

/// The maximum number of versions of one key, which are held in memory.
const MAX_KEY_VERSIONS: usize = 1_000_000;
/// The maximum number of buckets. MinIO supports half of that.
const MAX_BUCKETS: usize = 1_000_000;
const NULL: &str = "null";

/// A version or a delete marker, in either store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ListedVersion {
    /// `None` in a bucket without versioning.
    pub(crate) id: Option<String>,
    pub(crate) modified: Timestamp,
    /// The length and the etag; `None` for a delete marker.
    pub(crate) content: Option<(u64, String)>,
}

impl ListedVersion {
    pub(crate) fn is_null(&self) -> bool {
        self.id.as_deref().is_none_or(|id| id == NULL)
    }

    pub(crate) fn length(&self) -> u64 {
        self.content.as_ref().map_or(0, |(length, _)| *length)
    }

    /// Returns whether a listing shows no difference, apart from the ids.
    pub(crate) fn matches(&self, other: &Self) -> bool {
        (self.modified, &self.content, self.is_null()) == (other.modified, &other.content, other.is_null())
    }
}

/// The versions of a key, oldest first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct KeyHistory {
    pub(crate) key: String,
    pub(crate) versions: Vec<ListedVersion>,
}

/// One response to `ListObjectVersions` or `ListObjectsV2`.
#[derive(Debug)]
pub(crate) struct ListingPage {
    /// The keys and versions in the order of the response, each with whether it is the latest.
    entries: Vec<(String, ListedVersion, bool)>,
    /// The parameters of the next request; `None` after the last page.
    next: Option<Vec<(&'static str, String)>>,
}

impl ListingPage {
    pub(crate) fn parse(root: &XmlElement) -> Result<Self, String> {
        // Any other document would look like an empty bucket.
        if !matches!(root.name.as_str(), "ListVersionsResult" | "ListBucketResult" | "ListObjectVersionsResult") {
            return Err("it is not a listing".to_owned());
        }
        let is_encoded = root.field("EncodingType") == Some("url");
        let decode = |text: &str| match is_encoded {
            true => {
                String::from_utf8_lossy(&urlencoding::decode_binary(text.replace('+', " ").as_bytes())).into_owned()
            }
            false => text.to_owned(),
        };
        let mut entries = Vec::new();
        for item in
            root.children.iter().filter(|item| matches!(item.name.as_str(), "Version" | "DeleteMarker" | "Contents"))
        {
            let field = |name| item.field(name).ok_or_else(|| format!("an entry lacks its {name}"));
            let modified =
                humantime::parse_rfc3339_weak(field("LastModified")?).map_err(|_| "a time is invalid")?.into();
            let content = match item.name.as_str() {
                "DeleteMarker" => None,
                _ => Some((
                    field("Size")?.parse().map_err(|_| "a size is invalid")?,
                    unquote(item.field("ETag").unwrap_or_default()),
                )),
            };
            let id = (item.name != "Contents")
                .then(|| item.field("VersionId").filter(|id| !id.is_empty()).unwrap_or(NULL).to_owned());
            entries.push((
                decode(field("Key")?),
                ListedVersion { id, modified, content },
                item.field("IsLatest") == Some("true"),
            ));
        }
        let markers = [
            ("key-marker", root.field("NextKeyMarker").map(decode)),
            ("version-id-marker", root.field("NextVersionIdMarker").map(str::to_owned)),
            ("continuation-token", root.field("NextContinuationToken").map(str::to_owned)),
        ];
        let next =
            markers.into_iter().filter_map(|(name, value)| Some((name, value.filter(|value| !value.is_empty())?)));
        Ok(Self { entries, next: (root.field("IsTruncated") == Some("true")).then(|| next.collect()) })
    }
}

pub(crate) fn unquote(etag: &str) -> String {
    etag.trim_matches('"').to_owned()
}

/// Groups the entries of pages by key. This part has no IO.
#[derive(Debug, Default)]
pub(crate) struct PageMerger {
    complete: VecDeque<KeyHistory>,
    /// The key that may continue on the next page.
    open: Option<(String, Vec<(ListedVersion, bool)>)>,
    position: Vec<(&'static str, String)>,
    is_done: bool,
}

impl PageMerger {
    pub(crate) fn add(&mut self, page: ListingPage) -> Result<(), String> {
        if page.next.as_ref().is_some_and(|next| next.is_empty() || *next == self.position) {
            return Err("the listing does not advance".to_owned());
        }
        // Some stores list the delete markers of a page after its versions, and some walk directories instead of sorting keys.
        let mut keys: BTreeMap<_, _> = self.open.take().into_iter().collect();
        for (key, version, is_latest) in page.entries {
            keys.entry(key).or_default().push((version, is_latest));
        }
        if keys.values().any(|versions| versions.len() > MAX_KEY_VERSIONS) {
            return Err(format!("a key has more than {MAX_KEY_VERSIONS} versions"));
        }
        self.is_done = page.next.is_none();
        self.position = page.next.unwrap_or_default();
        if let Some((_, marker)) = self.position.iter().find(|(name, _)| *name == "key-marker") {
            // MinIO appends the id of its cache to the key.
            let marker = marker.rsplit_once("[minio_cache:").map_or(marker.as_str(), |(key, _)| key);
            self.open = keys.remove_entry(marker).or_else(|| keys.pop_last());
        }
        self.complete.extend(keys.into_iter().map(|(key, mut versions)| {
            if versions.iter().any(|(version, _)| version.content.is_none()) {
                versions.sort_by_key(|(version, _)| Reverse(version.modified));
            }
            versions.sort_by_key(|(_, is_latest)| !is_latest);
            KeyHistory { key, versions: versions.into_iter().rev().map(|(version, _)| version).collect() }
        }));
        Ok(())
    }
}

/// Reads the keys of a bucket, in the order of the source. That is usually, but not always, the order of their bytes.
pub(crate) struct SourceCursor<'a> {
    source: &'a S3Source,
    path: String,
    query: Vec<(&'static str, &'a str)>,
    merger: PageMerger,
}

impl<'a> SourceCursor<'a> {
    pub(crate) fn new(source: &'a S3Source, bucket: &str, is_versioned: bool, prefix: &'a str) -> Self {
        let kind = if is_versioned { ("versions", "") } else { ("list-type", "2") };
        let query = vec![kind, ("encoding-type", "url"), ("prefix", prefix)];
        Self { source, path: format!("/{bucket}"), query, merger: PageMerger::default() }
    }

    /// Leaves out the keys in directories below the prefix.
    pub(crate) fn without_subdirectories(mut self) -> Self {
        self.query.push(("delimiter", "/"));
        self
    }

    pub(crate) async fn next(&mut self) -> Result<Option<KeyHistory>, SourceError> {
        while self.merger.complete.is_empty() && !self.merger.is_done {
            let position = self.merger.position.iter().map(|(name, value)| (*name, value.as_str()));
            let query: Vec<_> = self.query.iter().copied().chain(position).collect();
            let root = self.source.fetch_xml(&self.path, &query).await?;
            ListingPage::parse(&root).and_then(|page| self.merger.add(page)).map_err(SourceError::Malformed)?;
        }
        Ok(self.merger.complete.pop_front())
    }
}

impl S3Source {
    /// Returns the names of all buckets, and whether the source is MinIO.
    pub(crate) async fn buckets(&self) -> Result<(Vec<String>, bool), SourceError> {
        let (mut names, mut token) = (Vec::new(), None::<String>);
        loop {
            let query = Vec::from_iter(token.as_deref().map(|token| ("continuation-token", token)));
            let (headers, document) = self.fetch("/", &query).await?;
            let root = XmlElement::parse(&document).ok().filter(|root| root.name == "ListAllMyBucketsResult");
            let root = root.ok_or_else(|| {
                SourceError::Malformed("it lists no buckets; is this the port of S3, and not of a console?".to_owned())
            })?;
            let before = names.len();
            names.extend(
                root.all("Buckets")
                    .flat_map(|list| list.all("Bucket"))
                    .filter_map(|bucket| bucket.field("Name"))
                    .map(str::to_owned),
            );
            token = root.field("ContinuationToken").filter(|token| !token.is_empty()).map(str::to_owned);
            if token.is_none() {
                return Ok((names, headers.get(SERVER).is_some_and(|server| server.as_bytes().starts_with(b"MinIO"))));
            }
            if names.len() == before || names.len() > MAX_BUCKETS {
                return Err(SourceError::Malformed("the list of buckets does not end".to_owned()));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(kind: &str, key: &str, second: u8) -> String {
        format!(
            "<{kind}><Key>{key}</Key><VersionId>{second}</VersionId><LastModified>2020-01-01T00:00:0{second}.000Z</LastModified><Size>1</Size><ETag>&#34;e&quot;</ETag></{kind}>"
        )
    }

    fn page(entries: &[String], marker: Option<&str>) -> ListingPage {
        let next =
            marker.map(|marker| format!("<IsTruncated>true</IsTruncated><NextKeyMarker>{marker}</NextKeyMarker>"));
        let text = format!(
            "<ListVersionsResult><EncodingType>url</EncodingType>{}{}</ListVersionsResult>",
            next.unwrap_or_default(),
            entries.concat()
        );
        ListingPage::parse(&XmlElement::parse(text.as_bytes()).expect("well-formed")).expect("valid")
    }

    #[test]
    fn versions_are_grouped_across_pages_in_any_order_of_keys() {
        let mut merger = PageMerger::default();
        let first = [
            entry("Version", "a/b+%2B", 3),
            entry("Version", "a/b+%2B", 1),
            entry("Version", "a.txt", 5),
            entry("DeleteMarker", "a/b+%2B", 2),
        ];
        merger.add(page(&first, Some("a.txt[minio_cache:v2,return:]"))).expect("valid");
        merger.add(page(&[entry("Version", "a.txt", 4)], None)).expect("valid");
        let ids =
            |history: &KeyHistory| history.versions.iter().filter_map(|version| version.id.clone()).collect::<String>();
        let keys: Vec<_> = merger.complete.iter().map(|history| (history.key.as_str(), ids(history))).collect();
        assert_eq!(keys, [("a/b +", "123".to_owned()), ("a.txt", "45".to_owned())]);
        assert_eq!(merger.complete[1].versions[0].content, Some((1, "e".to_owned())));
    }

    #[test]
    fn broken_listing_is_never_taken_for_a_short_one() {
        for text in [
            "",
            "<html></html>",
            "<ListBucketResult><Contents>",
            "<ListBucketResult><Contents/></ListBucketResult>",
            &"<a>".repeat(99),
        ] {
            assert!(XmlElement::parse(text.as_bytes()).and_then(|root| ListingPage::parse(&root)).is_err(), "{text}");
        }
        let mut merger = PageMerger::default();
        assert!(merger.add(page(&[], Some(""))).is_err());
        merger.add(page(&[], Some("a"))).expect("valid");
        assert!(merger.add(page(&[], Some("a"))).is_err());
    }
}
