use types::versioning::Versioning;

use super::*;
use crate::command::{
    CompleteUpload, Create, CreateBucket, CreateUpload, Publish, PutPart, RemoveXattr, SetObjectLock, SetVersioning,
};
use crate::invariants;
use crate::model::ciphertext::CUSTOMER_KEY_MARK;
use crate::model::{
    Attribute, Completion, LockChange, NamedKeyError, NewPart, PartContent, PartName, Publication, PublishedContent,
    SourceObjectRef, UploadName,
};
use crate::named_key::NamedKeyRow;
use crate::query::OpenedObject;
use crate::request_encryption::FileTarget;

impl EncryptingLeader {
    fn with_buckets() -> Self {
        let mut leader = Self::new();
        for name in ["red", "plain"] {
            leader
                .run(CreateBucket { bucket: name.to_owned(), place: at(name), ownership: DIRECTORY })
                .expect("created");
        }
        leader
    }

    fn object(&self, bucket: &str, key: &str, length: u64) -> Result<OpenedObject, Error> {
        query::open_key(&self.cluster.state, self.caller(), bucket, key.as_bytes(), 0, length, true).map_err(refusal)
    }

    fn copy_of(&self, bucket: &str, key: &str) -> PublishedContent {
        let inode = self.stat(&format!("/{bucket}/{key}")).inode;
        let source =
            SourceObjectRef { bucket: bucket.to_owned(), key: key.into(), inode, etag: "e".to_owned(), snapshot: None };
        PublishedContent::Copied { ownership: OWNER, layout: LAYOUT, source, class: None }
    }
}

fn publish(bucket: &str, key: &str, content: PublishedContent) -> Publish {
    let publication = Publication {
        bucket: bucket.to_owned(),
        key: key.into(),
        content,
        etag: Some("e".to_owned()),
        properties: MARKER.to_vec(),
        attributes: Vec::new(),
        condition: None,
        lock: None,
        origin: None,
    };
    Publish { publication }
}

#[test]
fn properties_and_part_lists_are_encrypted() {
    let mut leader = EncryptingLeader::with_buckets();
    let properties = || MARKER.to_vec();
    let reply =
        leader.run(CreateUpload { bucket: "red".to_owned(), key: "o".into(), properties: properties(), class: None });
    let Ok(Reply::Upload { id, .. }) = reply else { panic!("{reply:?}") };
    let upload = UploadName { bucket: "red".to_owned(), key: "o".into(), id };
    leader.options.target = Some(FileTarget::Part(upload.clone()));
    let reply = leader.run(Create { destination: None, ownership: OWNER, layout: LAYOUT, targets: Vec::new() });
    let Ok(Reply::Created { attributes: Attributes { inode, .. }, .. }) = reply else { panic!("{reply:?}") };
    let content = PartContent::Written { inode, last: None, min_replicas: 1 };
    let part = NewPart { content, etag: String::new(), properties: properties() };
    leader.run(PutPart { upload: upload.clone(), number: 1, part }).expect("stored");
    let page = query::parts(&leader.cluster.state, leader.caller(), &upload, 0, 1).expect("listed");
    assert_eq!([&page.upload.properties, &page.parts[0].properties], [MARKER; 2]);

    // The list needs two attributes.
    let part_list = MARKER.repeat(4000);
    let completion = Completion {
        upload,
        parts: vec![PartName { number: 1, inode }],
        ownership: OWNER,
        layout: LAYOUT,
        etag: "e".to_owned(),
        properties: properties(),
        attributes: Vec::new(),
        condition: None,
        part_list: part_list.clone(),
        lock: None,
        class: None,
        origin: None,
    };
    let first = leader.run(CompleteUpload { completion: completion.clone() }).expect("completed");
    assert_eq!(leader.run(CompleteUpload { completion }), Ok(first));
    leader.run(publish("red", "copy", leader.copy_of("red", "o"))).expect("copied");
    let rekey = leader.rekey_command("/red/o", BLUE).expect("another key");
    leader.cluster.run(rekey).expect("changed");
    assert_eq!(leader.rekey_command("/red/o", BLUE), None);
    assert_eq!(reason(leader.run(publish("red", "other", leader.copy_of("red", "o")))), Some(Reason::KeyMismatch));
    for key in ["o", "copy"] {
        let object = leader.object("red", key, 0).expect("opened");
        assert!(object.properties == MARKER && object.part_list == part_list, "{key}");
    }
    assert!(!leader.has_stored(MARKER));
    invariants::check(&leader.cluster.state);
}

#[test]
fn ciphertext_of_a_customer_key_needs_a_verbatim_caller() {
    let mut leader = EncryptingLeader::with_buckets();
    let mut marked =
        publish("plain", "o", PublishedContent::Inline { ownership: OWNER, layout: LAYOUT, content: b"x".to_vec() });
    marked.publication.attributes.push(Attribute { name: CUSTOMER_KEY_MARK.to_vec(), value: Vec::new() });
    leader.run(marked).expect("stored");
    let reasons = [
        reason(leader.read("/plain/o")),
        reason(leader.object("plain", "o", 1)),
        reason(leader.run(write("/plain/o", 0, b"y"))),
        reason(leader.run(publish("plain", "copy", leader.copy_of("plain", "o")))),
    ];
    assert_eq!(reasons, [Some(Reason::CustomerKeyRequired); 4]);
    let head = leader.object("plain", "o", 0).expect("the metadata is readable").opened;
    assert_eq!(head.content, OpenedContent::Blocks { blocks: Vec::new(), known_to: 0 });
    leader.run(RemoveXattr { place: at("/plain/o"), name: CUSTOMER_KEY_MARK.to_vec() }).expect_err("the mark stays");
    leader.principal.verbatim = Some(true);
    assert_eq!(leader.read("/plain/o"), Ok(b"x".to_vec()));
}

#[test]
fn destruction_fails_if_its_scan_for_locks_is_outdated() {
    let mut leader = EncryptingLeader::with_buckets();
    for versioning in [Versioning::Enabled, Versioning::Locking { default: None }] {
        leader.run(SetVersioning { bucket: "red".to_owned(), versioning }).expect("set");
    }
    leader.run(put("/red/o", MARKER)).expect("stored");
    leader.set_state(RED, NamedKeyState::Disabled);
    let revision = NamedKeyRow::load(&leader.cluster.state, RED).expect("loaded").revision();
    let destruction = SetKeyState { key: RED, state: NamedKeyState::Destroyed, revision: Some(revision) };

    let mut locked = leader.clone();
    let change = LockChange::LegalHold { is_on: true };
    locked.run(SetObjectLock { bucket: "red".to_owned(), key: "o".into(), version: None, change }).expect("locked");
    let mut reused = leader.clone();
    reused.set_state(RED, NamedKeyState::Enabled);
    reused.set_state(RED, NamedKeyState::Disabled);
    for mut changed in [locked, reused] {
        assert_eq!(changed.cluster.run(destruction.clone()), Err(NamedKeyError::Outdated.into()));
    }
    leader.cluster.run(destruction).expect("destroyed");
}
