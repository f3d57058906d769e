//! The storage classes of copies, uploads and versions.

use types::versioning::{ObjectLock, Versioning};

use super::*;
use crate::rules::key_listing::KeyQuery;
use crate::version::{self, VersionItem};

fn bucket() -> String {
    "bucket".to_owned()
}

/// Returns a cluster with a bucket at `/b`, whose object `source` has one block without a class.
fn with_source() -> (TestNamespace, SessionId) {
    let (mut cluster, session) = with_classes();
    let ownership = OwnerAndMode { mode: 0o755, ..OWNER };
    cluster.run(CreateBucket { bucket: bucket(), place: at("/b"), ownership }).expect("created");
    put_file(&mut cluster, session, "/b/source", None, 1);
    (cluster, session)
}

fn source(cluster: &TestNamespace, key: &str) -> SourceObjectRef {
    let object =
        query::open_key(&cluster.state, AccessContext::SYSTEM, &bucket(), key.as_bytes(), 0, 1, false).expect("found");
    let inode = object.opened.attributes.inode;
    let etag = object.etag;
    SourceObjectRef { bucket: bucket(), key: key.into(), inode, etag, snapshot: None }
}

fn copy(cluster: &TestNamespace, key: &str, inherited: Option<ClassId>, class: Option<ClassId>) -> Publish {
    let layout = FileLayout { class: inherited, ..LAYOUT };
    let source = source(cluster, "source");
    let content = PublishedContent::Copied { ownership: OWNER, layout, source, class };
    let etag = Some("tag".to_owned());
    let properties = Vec::new();
    let attributes = Vec::new();
    let bucket = bucket();
    let key = key.into();
    Publish {
        publication: Publication {
            bucket,
            key,
            content,
            etag,
            properties,
            attributes,
            condition: None,
            lock: None,
            origin: None,
        },
    }
}

/// Begins the upload of `/b/k`, and returns its completion from one written and one shared part.
fn upload(cluster: &mut TestNamespace, session: SessionId, class: Option<ClassId>) -> Completion {
    let begun = cluster.run(CreateUpload { bucket: bucket(), key: "k".into(), properties: Vec::new(), class });
    let Ok(Reply::Upload { id, .. }) = begun else { panic!("{begun:?}") };
    let upload = UploadName { bucket: bucket(), key: "k".into(), id };
    let (inode, new) = cluster.create(session, None);
    let contents = [
        PartContent::Written { inode, last: Some(block_done(new.block, 5, &[1, 2, 3])), min_replicas: 1 },
        PartContent::Shared { source: source(cluster, "source"), offset: 0, length: 2, replication: 3, spread: None },
    ];
    let put = |(number, content)| {
        let part = NewPart { content, etag: String::new(), properties: Vec::new() };
        let reply = cluster.run_in(session, PutPart { upload: upload.clone(), number, part });
        let Ok(Reply::Part { inode, .. }) = reply else { panic!("{reply:?}") };
        PartName { number, inode }
    };
    let parts = (1..).zip(contents).map(put).collect();
    let (etag, properties, attributes, part_list) = Default::default();
    let ownership = OWNER;
    let layout = LAYOUT;
    Completion {
        upload,
        parts,
        ownership,
        layout,
        etag,
        properties,
        attributes,
        condition: None,
        part_list,
        lock: None,
        class: None,
        origin: None,
    }
}

#[test]
fn copy_changes_shared_blocks_only_if_it_names_a_class() {
    let (mut cluster, _) = with_source();
    assert_eq!(Command::from(copy(&cluster, "k", None, None)).since().get(), 1);
    for (key, inherited, named, file, block) in [
        ("inherited", WARM, None, WARM, None),
        ("named", WARM, INFREQUENT, INFREQUENT, INFREQUENT),
        ("source", None, WARM, WARM, WARM),
    ] {
        let command = Command::from(copy(&cluster, key, inherited, named));
        let path = format!("/b/{key}");
        assert_eq!(command.since().get(), 3);
        cluster.run(command).expect("copied");
        assert_eq!((cluster.stat(&path).class, block_classes(&cluster, &path)), (file, vec![block]), "{key}");
    }
}

#[test]
fn upload_changes_shared_blocks_only_if_it_names_a_class() {
    for (begun, completed, inherited, blocks) in [
        (None, None, None, [None, None]),
        (None, None, WARM, [WARM, None]),
        (INFREQUENT, None, WARM, [INFREQUENT; 2]),
        (INFREQUENT, WARM, None, [WARM; 2]),
    ] {
        let (mut cluster, session) = with_source();
        let completion = upload(&mut cluster, session, begun);
        let found = query::parts(&cluster.state, AccessContext::SYSTEM, &completion.upload, 0, 1).expect("found");
        assert_eq!((found.upload.class, block_classes(&cluster, "/b/source")), (begun, vec![None]));
        let completion =
            Completion { layout: FileLayout { class: inherited, ..LAYOUT }, class: completed, ..completion };
        let command = Command::from(CompleteUpload { completion });
        assert_eq!(command.since().get(), if completed.or(inherited).is_some() { 3 } else { 1 });
        cluster.run(command).expect("completed");
        assert_eq!((cluster.stat("/b/k").class, block_classes(&cluster, "/b/k")), (blocks[0], blocks.to_vec()));
    }
}

#[test]
fn upload_needs_a_defined_class_and_level_3() {
    let (mut cluster, _) = with_source();
    let begin = CreateUpload { bucket: bucket(), key: "k".into(), properties: Vec::new(), class: UNDEFINED };
    assert_eq!(Command::from(begin.clone()).since().get(), 3);
    assert!(matches!(cluster.run(begin), Err(Error::Class(StorageClassError::Unknown { .. }))));
}

#[test]
fn locked_version_changes_its_class_and_nothing_else() {
    let (mut cluster, _) = with_source();
    for versioning in [Versioning::Enabled, Versioning::Locking { default: None }] {
        cluster.run(SetVersioning { bucket: bucket(), versioning }).expect("enabled");
    }
    cluster.run(copy(&cluster, "k", INFREQUENT, None)).expect("copied");
    let mut locked = copy(&cluster, "k", None, None);
    locked.publication.lock = Some(ObjectLock { retention: None, legal_hold: Some(true) });
    cluster.run(locked).expect("copied");
    let before = cluster.stat("/b/k");
    assert!(cluster.run(Truncate { place: at("/b/k"), length: 0, terms: TERMS }).is_err());

    cluster.run_as_uid(OWNER.uid, set_class("/b/k", WARM, 0)).expect("changed");
    assert_eq!(block_classes(&cluster, "/b/k"), [WARM]);
    assert_eq!((cluster.stat("/b/k").mtime, source(&cluster, "k").etag.as_str()), (before.mtime, "tag"));
    let query = KeyQuery { prefix: b"k", delimiter: b"", after: b"", max: 10 };
    let page = version::list(&cluster.state, AccessContext::SYSTEM, &bucket(), &query, None).expect("listed");
    let class = |item: &VersionItem| if let VersionItem::Version { class, .. } = item { *class } else { None };
    assert_eq!(page.items.iter().map(class).collect::<Vec<_>>(), [WARM, INFREQUENT]);
}

/// Returns a cluster whose object `source` has the class `WARM`, which is coded 6+3 after a day.
fn with_protected_source() -> (TestNamespace, SessionId) {
    let (mut cluster, session) = with_source();
    cluster.run(set_class("/b/source", WARM, 0)).expect("changed");
    (cluster, session)
}

/// Checks invariant 4 of module `classes`.
#[test]
fn copy_cannot_lower_the_margin_of_its_source() {
    type Attempt = fn(&mut TestNamespace, SessionId) -> Command;
    let attempts: [Attempt; 3] = [
        |cluster, _| copy(cluster, "k", None, INFREQUENT).into(),
        |cluster, session| CompleteUpload { completion: upload(cluster, session, INFREQUENT) }.into(),
        |cluster, _| {
            cluster.run(copy(cluster, "k", None, None)).expect("copied");
            set_class("/b/k", INFREQUENT, 0).into()
        },
    ];
    for attempt in attempts {
        let (mut cluster, session) = with_protected_source();
        let command = attempt(&mut cluster, session);
        cluster.run(command).expect("the command succeeds");
        assert_eq!((cluster.stat("/b/k").class, block_classes(&cluster, "/b/source")), (INFREQUENT, vec![WARM]));
    }
}

#[test]
fn copy_onto_itself_lowers_the_margin_unless_the_old_object_stays() {
    let versioning = || SetVersioning { bucket: bucket(), versioning: Versioning::Enabled };
    for (keeps_versions, expected) in [(false, INFREQUENT), (true, WARM)] {
        let (mut cluster, _) = with_protected_source();
        if keeps_versions {
            cluster.run(versioning()).expect("enabled");
        }
        cluster.run(copy(&cluster, "source", None, INFREQUENT)).expect("copied");
        assert_eq!(block_classes(&cluster, "/b/source"), [expected]);
    }
}
