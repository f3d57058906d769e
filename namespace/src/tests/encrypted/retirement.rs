//! The inventory of a key, and the retirement of its versions.

use types::{Reason, Timestamp};

use super::{EncryptingLeader, RED, put, reason, write};
use crate::command::{AllowSnapshots, CreateSnapshot, Delete, Link, RetireKeyVersions, RotateNamedKey, Trash};
use crate::model::{EncryptionError, ViewError};
use crate::named_key::{NamedKeyTable, WrappedSecret};
use crate::query::{self, KeyUseKind};
use crate::tests::at;

impl EncryptingLeader {
    fn rotate(&mut self, version: u32) {
        let wrapped = WrappedSecret { master_key: "m".to_owned(), ciphertext: Vec::new() };
        self.cluster.run(RotateNamedKey { key: RED, version, wrapped, token: 0 }).expect("rotated");
    }

    fn uses(&self) -> Vec<(KeyUseKind, String, Vec<u32>)> {
        let mut uses = Vec::new();
        let scan = query::key_uses::<ViewError>(&self.cluster.state, RED, Timestamp::EPOCH, &mut |page| {
            uses.extend(page);
            Ok(())
        });
        scan.expect("readable");
        let describe = |found: query::KeyUse| {
            (found.kind, String::from_utf8(found.path).expect("text"), Vec::from_iter(found.versions))
        };
        let mut uses: Vec<_> = uses.into_iter().map(describe).collect();
        uses.sort();
        uses
    }
}

fn retire(below: u32, deletes: bool) -> RetireKeyVersions {
    RetireKeyVersions { key: RED, below, deletes, revision: None }
}

#[test]
fn inventory_has_each_name_the_trash_and_each_snapshot() {
    let mut leader = EncryptingLeader::new();
    for path in ["/red/kept", "/red/removed", "/red/trashed", "/blue/other", "/plain/other"] {
        leader.run(put(path, b"old")).expect("stored");
    }
    leader.cluster.run(AllowSnapshots { place: at("/red"), limit: 1 }).expect("allowed");
    leader.cluster.run(CreateSnapshot { place: at("/red"), name: "s".to_owned(), origin: None }).expect("taken");
    leader.rotate(2);
    leader.run(write("/red/kept", 3, b"new")).expect("appended");
    leader.run(Link { from: at("/red/kept"), to: at("/plain/link") }).expect("linked");
    leader.run(Delete { place: at("/red/removed"), recursive: false }).expect("removed");
    leader.run(Trash { place: at("/red/trashed"), recursive: false, keep_nanos: 1 << 50 }).expect("moved");
    let expected = [
        (KeyUseKind::File, "/plain/link", vec![1, 2]),
        (KeyUseKind::File, "/red/kept", vec![1, 2]),
        (KeyUseKind::Directory, "/red", vec![]),
        (KeyUseKind::Trash, "/red/trashed", vec![1]),
        (KeyUseKind::Snapshot, "/red/.snapshot/s/kept", vec![1]),
        (KeyUseKind::Snapshot, "/red/.snapshot/s/removed", vec![1]),
        (KeyUseKind::Snapshot, "/red/.snapshot/s/trashed", vec![1]),
    ];
    assert_eq!(leader.uses(), expected.map(|(kind, path, versions)| (kind, path.to_owned(), versions)));
}

#[test]
fn request_under_a_closed_version_is_repeated_under_the_new_one() {
    let mut leader = EncryptingLeader::new();
    let request = leader.request(put("/red/late", b"content"));
    let delayed = leader.propose(&request, None).expect("encrypted");
    leader.rotate(2);
    leader.cluster.run(retire(2, false)).expect("closed");
    assert_eq!(leader.apply(&delayed), Err(EncryptionError::OutdatedCipher.into()));
    leader.send(&request).expect("stored");
    assert_eq!(leader.uses()[0], (KeyUseKind::File, "/red/late".to_owned(), vec![2]));
}

#[test]
fn retirement_erases_only_the_content_of_its_versions() {
    let mut leader = EncryptingLeader::new();
    leader.run(put("/red/old", b"old")).expect("stored");
    leader.rotate(2);
    leader.run(put("/red/new", b"new")).expect("stored");
    assert!(leader.cluster.run(retire(3, true)).is_err(), "the newest version stays");
    leader.cluster.run(retire(2, false)).expect("closed");
    assert_eq!(leader.read("/red/old"), Ok(b"old".to_vec()));
    leader.cluster.run(retire(2, true)).expect("retired");
    assert_eq!(reason(leader.read("/red/old")), Some(Reason::KeyDestroyed));
    assert_eq!(leader.read("/red/new"), Ok(b"new".to_vec()));
    let table = NamedKeyTable::load(&leader.cluster.state).expect("loaded");
    assert_eq!(Vec::from_iter(table.versions_of(RED).map(|((_, version), _)| *version)), [2]);
}
