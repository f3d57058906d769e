//! Directories that require their key.

use super::*;
use crate::command::{Link, Rename, RestoreTrash, SetKeyChoosers, Trash};
use crate::directory_policy::DirectoryKeyMode;
use crate::file_encryption::{EncryptionCheck, EncryptionDefect};
use crate::invariants;
use crate::model::named_key::KeyChoosers;

fn with_mode(path: &str, name: &str, mode: DirectoryKeyMode) -> Command {
    SetDirectoryKey { place: at(path), name: Some(name.to_owned()), mode: Some(mode) }.into()
}

fn rename(from: &str, to: &str) -> Command {
    Rename { from: at(from), to: at(to), overwrite: false }.into()
}

fn put_under(leader: &mut EncryptingLeader, key: &str, path: &str) -> Result<Reply, Error> {
    leader.options.name = Some(key.to_owned());
    let reply = leader.run(put(path, b"x"));
    leader.options.name = None;
    reply
}

/// Returns a cluster in which everyone may choose both keys, and /red/strict requires red. Its file `old` is blue.
fn with_requirement() -> EncryptingLeader {
    let mut leader = EncryptingLeader::new();
    for key in [RED, BLUE] {
        let choosers = KeyChoosers { everyone: true, ..KeyChoosers::default() };
        leader.cluster.run(SetKeyChoosers { key, choosers }).expect("allowed");
    }
    leader.run(mkdir("/red/strict/inner")).expect("created");
    put_under(&mut leader, "blue", "/red/strict/old").expect("stored");
    leader.cluster.run(with_mode("/red/strict", "red", DirectoryKeyMode::Required)).expect("required");
    leader
}

#[test]
fn nothing_new_gets_another_key() {
    let mut leader = with_requirement();
    assert_eq!(reason(put_under(&mut leader, "blue", "/red/strict/inner/f")), Some(Reason::KeyRequired));
    assert_eq!(reason(leader.run(set_key("/red/strict/inner", Some("blue")))), Some(Reason::KeyRequired));
    leader.run(put("/red/strict/inner/f", b"x")).expect("stored");
    let rekey = leader.rekey_command("/red/strict/inner/f", BLUE).expect("it has another key");
    assert_eq!(reason(leader.cluster.run(rekey)), Some(Reason::KeyRequired));
    invariants::check(&leader.cluster.state);
}

#[test]
fn request_that_was_encrypted_before_the_requirement_is_refused() {
    let mut leader = with_requirement();
    leader.options.name = Some("blue".to_owned());
    let request = leader.request(put("/red/f", b"x"));
    let proposed = leader.propose(&request, None).expect("encrypted");
    leader.cluster.run(with_mode("/red", "red", DirectoryKeyMode::Required)).expect("required");
    assert_eq!(reason(leader.apply(&proposed)), Some(Reason::KeyMismatch));
}

#[test]
fn moves_bring_no_other_key_but_may_stay_inside() {
    let mut leader = with_requirement();
    put_under(&mut leader, "blue", "/red/chosen").expect("stored");
    for command in [put("/red/inherited", b"x"), mkdir("/red/tree")] {
        leader.run(command).expect("created");
    }
    let link = Link { from: at("/red/chosen"), to: at("/red/strict/f") }.into();
    for command in [rename("/red/chosen", "/red/strict/f"), link, rename("/red/tree", "/red/strict/tree")] {
        assert_eq!(reason(leader.run(command)), Some(Reason::KeyMismatch));
    }
    for (from, to) in [
        ("/red/inherited", "/red/strict/f"),
        ("/red/strict/old", "/red/strict/inner/old"),
        ("/red/strict/inner", "/red/strict/renamed"),
        ("/red/strict", "/plain/strict"),
    ] {
        leader.run(rename(from, to)).expect(from);
    }
    assert_eq!(reason(put_under(&mut leader, "blue", "/plain/strict/g")), Some(Reason::KeyRequired));
    invariants::check(&leader.cluster.state);
}

#[test]
fn trash_is_no_way_in() {
    let mut leader = with_requirement();
    leader.run(put("/plain/f", b"x")).expect("stored");
    let reply = leader.run(Trash { place: at("/plain/f"), recursive: false, keep_nanos: 1 << 40 });
    let Ok(Reply::Trashed { item, .. }) = reply else { panic!("{reply:?}") };
    let restore = |to| RestoreTrash { uid: OWNER.uid, item, to, parents: false };
    assert_eq!(reason(leader.run(restore(Some(at("/red/strict/f"))))), Some(Reason::KeyMismatch));
    leader.run(restore(None)).expect("restored");
}

#[test]
fn only_the_superuser_changes_a_requirement() {
    let mut leader = with_requirement();
    for command in [
        set_key("/red/strict", None),
        set_key("/red/strict", Some("blue")),
        with_mode("/red/strict", "red", DirectoryKeyMode::Default),
        with_mode("/red", "red", DirectoryKeyMode::Required),
    ] {
        assert_eq!(reason(leader.run(command)), Some(Reason::NotSuperuser));
    }
    leader.run(set_key("/red/strict", Some("red"))).expect("nothing changes");
    leader.cluster.run(set_key("/red/strict", Some("blue"))).expect("replaced");
    assert_eq!(reason(put_under(&mut leader, "red", "/red/strict/f")), Some(Reason::KeyRequired));
    leader.cluster.run(with_mode("/red/strict", "blue", DirectoryKeyMode::Default)).expect("ended");
    put_under(&mut leader, "red", "/red/strict/f").expect("stored");
}

#[test]
fn check_names_exceptions_and_counts_versions() {
    let mut leader = with_requirement();
    leader.run(put("/red/strict/new", b"x")).expect("stored");
    let state = &leader.cluster.state;
    let mut check = EncryptionCheck::new(state, &at("/red")).expect("started").expect("there are keys");
    let mut defects = Vec::new();
    while !check.is_done() {
        defects.extend(
            check.step(state, &leader.secrets).expect("checked").into_iter().map(|(file, defect)| (file.path, defect)),
        );
    }
    assert_eq!(defects, [(b"/red/strict/old".to_vec(), EncryptionDefect::OtherKey("red".to_owned()))]);
    let counts: Vec<_> = check.into_files_by_version().into_iter().map(|(used, files)| (used.key, files)).collect();
    assert_eq!(counts, [(RED, 1), (BLUE, 1)]);
}
