//! Random histories of a bucket against a model that is a list of versions for each key.

use std::collections::BTreeMap;

use proptest::prelude::*;
use proptest::sample::Index;
use proptest::test_runner::RngSeed;
use types::versioning::Versioning;
use types::{ClusterLevel, Code, VersionId};

use crate::checks::rows;
use crate::command::*;
use crate::query::{self, OpenedContent as Stored};
use crate::rules::access::AccessContext;
use crate::rules::key_listing::{self, KeyItem, KeyQuery};
use crate::tests::{LAYOUT, OWNER, TestNamespace, at, invariants};
use crate::version::{self, VersionItem};

const BUCKET: &str = "bucket";
/// No key is a directory of another.
const KEYS: [&str; 5] = ["a-", "a/a", "a/b/a", "a0", "b/a"];

#[derive(Debug, Clone)]
enum VersionTestStep {
    Put(usize),
    Delete(usize),
    DeleteVersion(usize, Index),
    Configure(Versioning),
}

fn step() -> impl Strategy<Value = VersionTestStep> {
    let key = || 0..KEYS.len();
    prop_oneof![
        5 => key().prop_map(VersionTestStep::Put),
        3 => key().prop_map(VersionTestStep::Delete),
        4 => (key(), any::<Index>()).prop_map(|(key, index)| VersionTestStep::DeleteVersion(key, index)),
        2 => prop::sample::select(vec![Versioning::Enabled, Versioning::Suspended]).prop_map(VersionTestStep::Configure),
    ]
}

/// A key, an id, whether it is the latest, and the etag unless it is a marker. A common prefix has only the first.
type Listed = (String, Option<(VersionId, bool, Option<String>)>);

struct VersionTestHistory {
    cluster: TestNamespace,
    versioning: Option<Versioning>,
    /// The ids and contents of each key, newest first. A marker has no content.
    keys: BTreeMap<&'static str, Vec<(VersionId, Option<String>)>>,
}

impl VersionTestHistory {
    fn run(&mut self, step: &VersionTestStep) {
        let bucket = BUCKET.to_owned();
        match *step {
            VersionTestStep::Configure(versioning) => {
                assert_eq!(self.cluster.run(SetVersioning { bucket, versioning }), Ok(Reply::Done));
                self.versioning = Some(versioning);
            }
            VersionTestStep::Put(key) => {
                let text = self.cluster.clock.to_string();
                let content =
                    PublishedContent::Inline { ownership: OWNER, layout: LAYOUT, content: text.clone().into_bytes() };
                let (properties, attributes) = Default::default();
                let etag = Some(text.clone());
                let publication = Publication {
                    bucket,
                    key: KEYS[key].into(),
                    content,
                    etag,
                    properties,
                    attributes,
                    condition: None,
                    lock: None,
                    origin: None,
                };
                let Ok(Reply::Object { version, .. }) = self.cluster.run(Publish { publication }) else {
                    panic!("stored")
                };
                self.add(key, version.map(|version| version.id), Some(text));
            }
            VersionTestStep::Delete(key) => {
                match self.cluster.run(DeleteKey { bucket, key: KEYS[key].into(), condition: None }) {
                    Ok(Reply::Version { version }) => self.add(key, Some(version.id), None),
                    reply => {
                        assert_eq!((reply, self.versioning), (Ok(Reply::Done), None));
                        self.keys.remove(KEYS[key]);
                    }
                }
            }
            VersionTestStep::DeleteVersion(key, index) => {
                let Some(versions) = self.keys.get_mut(KEYS[key]).filter(|versions| !versions.is_empty()) else {
                    return;
                };
                let (version, _) = versions.remove(index.index(versions.len()));
                self.delete_version(KEYS[key], version);
            }
        }
    }

    fn delete_version(&mut self, key: &str, version: VersionId) {
        let bucket = BUCKET.to_owned();
        let key = key.into();
        let reply = self.cluster.run(DeleteVersion {
            bucket,
            key,
            version,
            condition: None,
            bypass_governance: false,
            keep_nanos: 0,
        });
        assert!(matches!(reply, Ok(Reply::Version { version: deleted }) if deleted.id == version), "{reply:?}");
    }

    fn add(&mut self, key: usize, id: Option<VersionId>, content: Option<String>) {
        assert_eq!(id.is_some(), self.versioning.is_some());
        let id = id.unwrap_or(VersionId::NULL);
        assert_eq!(id != VersionId::NULL, self.versioning == Some(Versioning::Enabled));
        let versions = self.keys.entry(KEYS[key]).or_default();
        versions.retain(|(other, _)| *other != id);
        versions.insert(0, (id, content));
    }

    fn expected(&self, prefix: &str, delimiter: &str) -> Vec<Listed> {
        let mut listed: Vec<Listed> = Vec::new();
        for (key, versions) in self.keys.iter().filter(|(key, _)| key.starts_with(prefix)) {
            let common = key[prefix.len()..].find(delimiter).filter(|_| !delimiter.is_empty());
            listed.extend(versions.iter().enumerate().map(|(at, (id, etag))| match common {
                Some(end) => (key[..=prefix.len() + end].to_owned(), None),
                None => ((*key).to_owned(), Some((*id, at == 0, etag.clone()))),
            }));
        }
        listed.dedup();
        listed
    }

    /// Lists page by page, and calls `between` with each page.
    fn list(
        &mut self,
        (prefix, delimiter): (&str, &str),
        max: usize,
        between: impl Fn(&mut Self, &[Listed]),
    ) -> Vec<Listed> {
        let mut listed = Vec::new();
        let mut position = Some((Vec::new(), None));
        while let Some((after, version)) = position {
            let query = KeyQuery { prefix: prefix.as_bytes(), delimiter: delimiter.as_bytes(), after: &after, max };
            let page =
                version::list(&self.cluster.state, AccessContext::SYSTEM, BUCKET, &query, version).expect("a page");
            assert!(page.items.len() <= max && listed.len() < 200, "{listed:?}");
            let text = |key| String::from_utf8(key).expect("valid UTF-8");
            let start = listed.len();
            listed.extend(page.items.into_iter().map(|item| match item {
                VersionItem::Prefix(prefix) => (text(prefix), None),
                VersionItem::Version { key, version, etag, .. } => {
                    (text(key), Some((version.id, version.is_latest, (!version.is_marker).then_some(etag))))
                }
            }));
            between(self, &listed[start..]);
            position = page.resume;
        }
        listed
    }

    fn check(&mut self, max: usize) {
        invariants::check(&self.cluster.state);
        for (prefix, delimiter) in [("", ""), ("", "/"), ("a", "/"), ("a/", ""), ("a/", "/"), ("", "a")] {
            assert_eq!(
                self.list((prefix, delimiter), max, |_, _| {}),
                self.expected(prefix, delimiter),
                "{prefix} {delimiter}"
            );
        }
        let state = &self.cluster.state;
        let everything = KeyQuery { prefix: b"", delimiter: b"", after: b"", max: 99 };
        let objects = key_listing::list(state, AccessContext::SYSTEM, BUCKET, &everything).expect("listed").items;
        let current = self.keys.iter().filter(|(_, versions)| matches!(versions.first(), Some((_, Some(_)))));
        assert!(objects.iter().map(KeyItem::key).eq(current.map(|(key, _)| key.as_bytes())), "{objects:?}");
        for (key, versions) in &self.keys {
            let latest = versions.first().map(|(_, content)| (None, content));
            for (id, content) in versions.iter().map(|(id, content)| (Some(*id), content)).chain(latest) {
                let opened =
                    query::open_version(state, AccessContext::SYSTEM, (BUCKET, key.as_bytes()), id, (0, 99), false);
                let found = opened.expect("the version exists").object.map(|object| object.opened.content);
                assert_eq!(found, content.clone().map(|text| Stored::Inline(text.into_bytes())), "{key} {id:?}");
            }
        }
    }

    /// Empties the bucket as clients do, by deleting each page before they list the next, and deletes it.
    fn finish(mut self, max: usize) {
        rows::check(&self.cluster.state);
        let delete = DeleteBucket { bucket: BUCKET.to_owned() };
        if !self.expected("", "").is_empty() {
            assert_eq!(self.cluster.run(delete.clone()).map_err(|error| error.code()), Err(Code::NotEmpty));
        }
        self.list(("", ""), max, |history, page| {
            page.iter().for_each(|(key, version)| history.delete_version(key, version.as_ref().expect("a version").0));
        });
        assert_eq!(self.cluster.run(delete), Ok(Reply::Done));
        invariants::check(&self.cluster.state);
        // The marks of ids outlive their files.
        assert_eq!(invariants::tags(&self.cluster.state), "5Sdn", "rows leaked");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn versions_match_a_list_for_each_key(steps in prop::collection::vec(step(), 1..40), max in 1_usize..5) {
        let mut cluster = TestNamespace::formatted();
        cluster.run(SetLevel { level: ClusterLevel::HIGHEST }).expect("raised");
        cluster.run(CreateBucket { bucket: BUCKET.to_owned(), place: at("/bucket"), ownership: OWNER }).expect("created");
        let mut history = VersionTestHistory { cluster, versioning: None, keys: BTreeMap::new() };
        for step in &steps {
            history.run(step);
            history.check(max);
        }
        history.finish(max);
    }
}
