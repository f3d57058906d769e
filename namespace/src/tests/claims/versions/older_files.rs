//! Files that are not versions yet: objects from before versioning, and files that are open for writing.

use super::*;

impl TestNamespace {
    fn enable_versioning(&mut self) {
        self.run(SetVersioning { bucket: bucket(), versioning: Versioning::Enabled }).expect("enabled");
    }

    fn is_sealed(&self, path: &str) -> bool {
        invariants::check(&self.state);
        query::access(&self.state, AccessContext::SYSTEM, &at(path), 2).is_err()
    }

    fn open_handle(&mut self, session: SessionId, path: &str, write: bool) {
        let rights = HandleRights { read: true, write };
        self.run_in(session, OpenHandle { place: at(path), rights, create: None, is_writer: write.then_some(true) })
            .expect("opened");
    }
}

#[test]
fn enabling_versioning_seals_older_objects_in_steps() {
    let mut cluster = with_bucket(&[]);
    let keys = ["a", "b", "c", "d/e", "d/f/g", "h", "i"];
    keys.iter().for_each(|key| drop(cluster.run(publish(key, None)).expect("stored")));
    cluster.enable_versioning();
    cluster.run(put(to("/b/newer"), b"x")).expect("stored");
    assert!(cluster.is_sealed("/b/a") && !cluster.is_sealed("/b/i"));
    while let Some(bucket) = version::unsealed_buckets(&cluster.state).expect("readable").pop() {
        cluster.run(SealObjects { bucket }).expect("a step");
    }
    assert!(keys.iter().all(|key| cluster.is_sealed(&format!("/b/{key}"))) && !cluster.is_sealed("/b/newer"));
    assert!(cluster.versions().iter().all(|(_, id)| *id == VersionId::NULL));
    for command in [delete("/b/d"), rename("/b/d/f", "/f", false), put(over("/b/i"), b"x")] {
        assert_eq!(code(cluster.run(command)), Code::NotPermitted);
    }
    cluster.run(delete_version("d/f/g", VersionId::NULL, false)).expect("deleted by version id");
    assert_eq!(cluster.versions().len(), keys.len());
}

#[test]
fn objects_of_a_suspension_are_sealed_when_it_ends() {
    let mut cluster = with_bucket(&[Versioning::Enabled, Versioning::Suspended]);
    cluster.put_version("k", None);
    cluster.enable_versioning();
    assert!(cluster.is_sealed("/b/k"));
}

#[test]
fn files_in_use_are_not_sealed() {
    let mut cluster = with_bucket(&[]);
    let session = cluster.open_session();
    cluster.create(session, Some(to("/b/leased")));
    cluster.write(session, "/b/linked");
    cluster.run(Link { from: at("/b/linked"), to: at("/link") }).expect("linked");
    cluster.write(session, "/b/open");
    cluster.open_handle(session, "/b/open", false);
    cluster.enable_versioning();
    assert_eq!(["/b/leased", "/b/linked", "/b/open"].map(|path| cluster.is_sealed(path)), [false; 3]);
}

#[test]
fn writable_handle_keeps_a_file_from_becoming_a_version() {
    let mut cluster = with_bucket(&[Versioning::Enabled, LOCKING]);
    let reader = cluster.open_session();
    let writer = cluster.open_session();
    cluster.write(writer, "/b/k");
    cluster.open_handle(reader, "/b/k", false);
    cluster.open_handle(writer, "/b/k", true);
    let hold = set_lock("k", LockChange::LegalHold { is_on: true });
    for command in [Command::from(publish("k", None)), delete_key("k").into(), hold.into()] {
        assert_eq!(code(cluster.run(command)), Code::LeaseHeld);
    }
    let closed = vec![ClosedHandles { inode: cluster.stat("/b/k").inode, count: 1, writers: None }];
    cluster.run_in(writer, CloseHandles { closed }).expect("closed");
    cluster.put_version("k", None);
}

#[test]
fn reader_does_not_protect_a_file_after_the_writer_of_its_session_has_left() {
    let mut cluster = with_bucket(&[Versioning::Enabled]);
    let session = cluster.open_session();
    cluster.write(session, "/b/k");
    let inode = cluster.stat("/b/k").inode;
    let release = |count| CloseHandles { closed: vec![ClosedHandles { inode, count, writers: Some(1) }] };
    assert_eq!(code(cluster.run_in(session, release(0))), Code::InvalidArgument);
    cluster.open_handle(session, "/b/k", true);
    cluster.open_handle(session, "/b/k", true);
    cluster.run_in(session, release(1)).expect("one writer is closed");
    assert_eq!(code(cluster.run(publish("k", None))), Code::LeaseHeld);
    cluster.run_in(session, release(0)).expect("the read-only handle is closed");
    cluster.put_version("k", None);
}

/// Released mounts keep such a handle for ten seconds after `close`.
#[test]
fn write_permission_alone_does_not_make_a_writer() {
    let mut cluster = with_bucket(&[Versioning::Enabled]);
    let session = cluster.open_session();
    cluster.write(session, "/b/k");
    let rights = HandleRights { read: true, write: true };
    cluster.run_in(session, OpenHandle { place: at("/b/k"), rights, create: None, is_writer: None }).expect("opened");
    cluster.put_version("k", None);
}

#[test]
fn level_3_does_not_seal_older_objects() {
    let mut cluster = with_bucket_at(ClusterLevel::new(3), &[]);
    cluster.run(publish("k", None)).expect("stored");
    cluster.enable_versioning();
    assert!(!cluster.is_sealed("/b/k"));
}
