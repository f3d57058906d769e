use types::{BlockOffset, Code, InodeId};

use super::*;
use crate::command::{
    AllocateBlocks, CommitDeferred, Complete, Concat, Create, DeferredChange, DeferredCommand, Delegate, Delete,
    Exchange, Link, OpenHandle, Rename, SetKeyChoosers,
};
use crate::invariants;
use crate::model::inline_content::MAX_SEGMENTS;
use crate::model::{BlockDone, HandleRights, NewOpenFile, PathRef};
use crate::named_key::KeyChoosers;
use crate::tests::{locations, storages};

fn code<T>(result: Result<T, Error>) -> Option<Code> {
    result.err().map(|error| error.code())
}

fn rename(from: &str, to: &str) -> Command {
    Rename { from: at(from), to: at(to), overwrite: false }.into()
}

impl EncryptingLeader {
    fn with_files() -> Self {
        let mut leader = Self::new();
        for path in ["/red/f", "/blue/f", "/plain/f"] {
            leader.run(put(path, b"x")).expect("stored");
        }
        leader
    }

    /// Returns a write of one byte in a new block under a key.
    fn block_write(&mut self, path: &str, key: Option<&str>) -> WriteExtents {
        self.options.name = key.map(str::to_owned);
        let reply = self.run(AllocateBlocks { wanted: 1, targets: vec![locations(&[1])] }).expect("allocated");
        self.options.name = None;
        let new = &reply.new_blocks()[0];
        let length = ByteSize::new(1);
        WriteExtents {
            blocks: vec![BlockDone { block: new.block, generation: new.generation, length, replicas: storages(&[1]) }],
            edits: vec![Edit::Block { offset: 0, length, block: new.block, block_offset: BlockOffset::ZERO }],
            ..write(path, 0, b"")
        }
    }
}

#[test]
fn refused_commands_log_no_plaintext() {
    let mut leader = EncryptingLeader::with_files();
    let removed = PathRef { base: InodeId::new(999), path: Vec::new() };
    assert_eq!(code(leader.run(put("/red/missing/f", MARKER))), Some(Code::NotFound));
    assert_eq!(code(leader.run(put("/red/f/g", MARKER))), Some(Code::NotDirectory));
    assert_eq!(code(leader.run(WriteExtents { place: removed, ..write("", 0, MARKER) })), Some(Code::NotFound));
    assert_eq!(code(leader.run(write("/red/f", 250, MARKER))), Some(Code::TooLarge));
    assert_eq!(code(leader.run(put("/red", MARKER))), Some(Code::IsDirectory));
    assert_eq!(code(leader.run(write("/red", 0, MARKER))), Some(Code::IsDirectory));
    leader.principal.uid = 7;
    assert_eq!(code(leader.run(put("/red/g", MARKER))), Some(Code::Denied));
    let conversion = WriteExtents { inline: Some(MARKER.to_vec()), ..write("/red/f", 0, MARKER) };
    assert_eq!(code(leader.run(conversion)), Some(Code::Denied));
    assert!(!leader.has_stored(MARKER));
    assert_eq!(code(leader.run(put("/plain/g", MARKER))), Some(Code::Denied));
    assert!(leader.has_stored(MARKER), "the search finds plaintext");
}

#[test]
fn command_is_repeated_if_its_directory_got_a_key_meanwhile() {
    let mut leader = EncryptingLeader::new();
    let request = leader.request(put("/plain/f", b"x"));
    let proposed = leader.propose(&request, None).expect("proposed");
    leader.cluster.run(set_key("/plain", Some("red"))).expect("set");
    assert_eq!(code(leader.apply(&proposed)), Some(Code::Busy));
    leader.send(&request).expect("the same sequence number is applied");
    assert_eq!(leader.stat("/plain/f").key, Some(RED));
}

#[test]
fn unusable_key_refuses_content_but_not_retries_or_removal() {
    let mut leader = EncryptingLeader::new();
    let request = leader.request(put("/red/f", MARKER));
    let first_reply = leader.send(&request);
    leader.options.is_supported = false;
    assert_eq!(code(leader.read("/red/f")), Some(Code::NotSupported));
    assert_eq!(code(leader.run(put("/red/g", MARKER))), Some(Code::NotSupported));
    leader.options.is_supported = true;
    leader.secrets.clear();
    for (state, expected) in [
        (NamedKeyState::Enabled, Reason::KeyUnavailable),
        (NamedKeyState::Disabled, Reason::KeyDisabled),
        (NamedKeyState::Destroyed, Reason::KeyDestroyed),
    ] {
        leader.set_state(RED, state);
        assert_eq!(reason(leader.read("/red/f")), Some(expected));
        assert_eq!(reason(leader.run(put("/red/g", MARKER))), Some(expected));
        assert_eq!(reason(leader.run(write("/red/f", 0, MARKER))), Some(expected));
        assert_eq!(leader.send(&request), first_reply);
    }
    leader.run(Delete { place: at("/red/f"), recursive: false }).expect("removed");
    assert!(!leader.has_stored(MARKER));
}

#[test]
fn only_choosers_select_or_clear_a_key() {
    let mut leader = EncryptingLeader::new();
    assert_eq!(reason(leader.run(set_key("/red", None))), Some(Reason::KeyDenied));
    assert_eq!(reason(leader.run(set_key("/plain", Some("red")))), Some(Reason::KeyDenied));
    assert_eq!(reason(leader.run(set_key("/plain", Some(&"é".repeat(999))))), Some(Reason::UnknownKey));
    leader.options.name = Some("red".to_owned());
    assert_eq!(reason(leader.run(put("/plain/f", b"x"))), Some(Reason::KeyDenied));
    leader.run(put("/red/f", b"x")).expect("the directory has this key");
    let choosers = KeyChoosers { gids: vec![OWNER.gid], ..KeyChoosers::default() };
    leader.cluster.run(SetKeyChoosers { key: RED, choosers }).expect("allowed");
    leader.run(put("/plain/f", b"x")).expect("stored");
    assert_eq!(leader.stat("/plain/f").key, Some(RED));
    assert_eq!(reason(leader.run(set_key("/blue", Some("red")))), Some(Reason::KeyDenied));
    leader.run(set_key("/red", None)).expect("cleared");
    invariants::check(&leader.cluster.state);
}

#[test]
fn key_is_chosen_if_it_differs_from_the_directory_or_was_chosen_for_the_original() {
    let mut leader = EncryptingLeader::new();
    leader.principal.uid = 0;
    for (name, of_original, expected) in [
        (None, None, false),
        (Some("red"), None, false),
        (Some("blue"), None, true),
        (Some("blue"), Some(false), false),
        (Some("red"), Some(true), true),
    ] {
        (leader.options.name, leader.options.is_chosen) = (name.map(str::to_owned), of_original);
        leader.run(put("/red/f", b"x")).expect("stored");
        assert_eq!(leader.stat("/red/f").encrypted.map(|state| state.is_key_chosen), Some(expected), "{name:?}");
    }
}

#[test]
fn owner_does_not_leave_an_inherited_key() {
    let mut leader = EncryptingLeader::new();
    let choosers = KeyChoosers { everyone: true, ..KeyChoosers::default() };
    leader.cluster.run(SetKeyChoosers { key: BLUE, choosers }).expect("allowed");
    leader.run(mkdir("/red/own")).expect("created");
    assert_eq!(reason(leader.run(set_key("/red/own", Some("blue")))), Some(Reason::KeyDenied));
    leader.cluster.run(set_key("/red/own", Some("blue"))).expect("set");
    assert_eq!(reason(leader.run(set_key("/red/own", None))), Some(Reason::KeyDenied));
}

#[test]
fn directory_that_returns_inherits_again_unless_its_key_was_set() {
    let mut leader = EncryptingLeader::new();
    for command in [mkdir("/red/inherits"), mkdir("/red/sets"), set_key("/red/sets", Some("red"))] {
        leader.run(command).expect("done");
    }
    for name in ["inherits", "sets"] {
        let places = ["/red", "/plain", "", "/red"].map(|directory| format!("{directory}/{name}"));
        for pair in places.windows(2) {
            leader.cluster.run(rename(&pair[0], &pair[1])).expect("moved");
        }
    }
    leader.cluster.run(set_key("/red", Some("blue"))).expect("set");
    for (path, key) in [("/red/inherits/f", BLUE), ("/red/sets/f", RED)] {
        leader.run(put(path, b"x")).expect("stored");
        assert_eq!(leader.stat(path).key, Some(key));
    }
    invariants::check(&leader.cluster.state);
}

#[test]
fn content_does_not_cross_keys() {
    let mut leader = EncryptingLeader::with_files();
    leader.run(mkdir("/plain/d")).expect("created");
    let unnamed = leader.run(Create { destination: None, ownership: OWNER, layout: LAYOUT, targets: Vec::new() });
    let Ok(Reply::Created { attributes, .. }) = unnamed else { panic!("{unnamed:?}") };
    for command in [
        rename("/plain/f", "/red/g"),
        rename("/blue/f", "/red/g"),
        rename("/plain/d", "/red/d"),
        Link { from: at("/plain/f"), to: at("/red/g") }.into(),
        Exchange { first: at("/red/f"), second: at("/plain/f") }.into(),
        Concat { to: at("/plain/f"), from: vec![at("/red/f")], terms: TERMS }.into(),
        Complete { inode: attributes.inode, last: None, min_replicas: 1, publish: Some(over("/red/g")), mtime: None }
            .into(),
        leader.block_write("/red/f", None).into(),
        leader.block_write("/red/f", Some("blue")).into(),
        leader.block_write("/plain/f", Some("red")).into(),
    ] {
        assert_eq!(reason(leader.run(command.clone())), Some(Reason::KeyMismatch), "{command:?}");
    }
}

#[test]
fn entries_keep_their_key_outside_its_tree() {
    let mut leader = EncryptingLeader::with_files();
    for command in
        [mkdir("/red/d"), rename("/red/d", "/plain/d"), rename("/red/f", "/plain/g"), put("/plain/d/f", b"x")]
    {
        leader.run(command).expect("done");
    }
    assert_eq!([leader.stat("/plain/g").key, leader.stat("/plain/d/f").key], [Some(RED); 2]);
    leader.run(rename("/plain/d", "/red/d")).expect("moved back");
    leader.run(rename("/plain/g", "/red/f")).expect("moved back");
    invariants::check(&leader.cluster.state);
}

#[test]
fn encrypted_directories_are_listed_in_pages() {
    let mut leader = EncryptingLeader::new();
    for path in (0..100).map(|number| format!("/plain/{number}")) {
        leader.cluster.run(mkdir(&path)).and_then(|_| leader.cluster.run(set_key(&path, Some("red")))).expect("set");
    }
    leader.run(Delete { place: at("/plain/0"), recursive: false }).expect("removed");
    let list = |caller, after| query::encrypted_directories(&leader.cluster.state, caller, after).map_err(refusal);
    assert_eq!(reason(list(leader.caller(), InodeId::NONE)), Some(Reason::NotSuperuser));
    let (first, next) = list(AccessContext::SYSTEM, InodeId::NONE).expect("listed");
    let (second, end) = list(AccessContext::SYSTEM, next.expect("another page")).expect("listed");
    assert_eq!((first.len(), second.len(), end), (100, 1, None));
    assert_eq!(second[0].path, b"/plain/99");
}

#[test]
fn segments_are_limited() {
    let mut leader = EncryptingLeader::with_files();
    for offset in 1..MAX_SEGMENTS as u64 {
        leader.run(write("/red/f", offset, b"x")).expect("written");
    }
    assert_eq!(code(leader.run(write("/red/f", 40, b"x"))), Some(Code::StoredOtherwise));
    assert_eq!(leader.read("/red/f"), Ok(vec![b'x'; MAX_SEGMENTS]));
    leader.run(write("/red/f", 0, &[b'y'; 41])).expect("the whole content is one segment");
}

#[test]
fn repeated_bytes_are_not_a_rewrite() {
    let mut leader = EncryptingLeader::with_files();
    for (content, rewrites) in [(&b"xy"[..], 0), (b"xyz", 0), (b"x!z", 1)] {
        leader.run(write("/red/f", 0, content)).expect("written");
        let file = query::open(&leader.cluster.state, leader.caller(), &at("/red/f"), 0, 0).expect("opened");
        assert_eq!(file.rewrites, Some(rewrites));
    }
}

#[test]
fn conversion_and_new_key_do_not_lose_a_concurrent_write() {
    let mut leader = EncryptingLeader::with_files();
    let block_write = leader.block_write("/red/f", Some("red"));
    let convert = |expected: &[u8]| WriteExtents { inline: Some(expected.to_vec()), ..block_write.clone() };
    let request = leader.request(convert(b"x"));
    let conversion = leader.propose(&request, None).expect("proposed");
    let rekey = leader.rekey_command("/red/f", BLUE).expect("another key");
    leader.run(write("/red/f", 0, b"y")).expect("written");
    assert_eq!(code(leader.apply(&conversion)), Some(Code::StoredOtherwise));
    assert_eq!(code(leader.cluster.run(rekey)), Some(Code::SourceChanged));
    assert_eq!(code(leader.run(convert(b"x"))), Some(Code::StoredOtherwise));
    leader.run(convert(b"y")).expect("converted");
}

#[test]
fn deferred_changes_survive_a_disabled_key() {
    let mut leader = EncryptingLeader::new();
    let directory = leader.stat("/red").inode;
    let delegate = Delegate { directory, layout: LAYOUT, inline_max: TERMS.inline_max };
    let Ok(Reply::Granted { grant }) = leader.run(delegate.clone()) else { panic!("expected a grant") };
    let file = grant.reservation.inodes[0].start;
    let principal = leader.principal.clone();
    let time = grant.reservation.time;
    let change = |inode, command| DeferredChange {
        directory,
        time,
        inode,
        principal: principal.clone(),
        command,
        encryption: None,
    };
    let create = OpenHandle {
        place: PathRef { base: directory, path: b"f".to_vec() },
        rights: HandleRights { read: false, write: false },
        create: Some(NewOpenFile { ownership: OWNER, layout: LAYOUT, exclusive: true }),
        is_writer: None,
    };
    let fill = WriteExtents { place: PathRef { base: file, path: Vec::new() }, ..write("", 0, MARKER) };
    let changes = vec![
        change(Some(file), DeferredCommand::OpenHandle(create)),
        change(None, DeferredCommand::WriteExtents(fill)),
    ];
    let commit = CommitDeferred { changes, returned: Vec::new(), next_inode: InodeId::NONE };
    leader.set_state(RED, NamedKeyState::Disabled);
    let reply = leader.run(commit.clone());
    assert!(
        matches!(&reply, Ok(Reply::Committed { applied: 2, recalled, .. }) if *recalled == [directory]),
        "{reply:?}"
    );
    assert!(matches!(leader.run(delegate), Err(Error::NotDelegable { .. })));
    leader.set_state(RED, NamedKeyState::Enabled);
    assert_eq!(leader.read("/red/f").as_deref(), Ok(MARKER));
    leader.session = leader.cluster.open_session();
    assert!(matches!(leader.run(commit), Ok(Reply::Committed { applied: 0, .. })));
    assert!(!leader.has_stored(MARKER));
}
