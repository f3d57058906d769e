//! Changes that depend on a value which their client has read.

use types::acl::Acl;

use super::*;
use crate::command::{ExpectedValue, Grow, Precondition, Request, SetAttr};
use crate::model::{AttrChange, ContentTerms, Quota};

pub(super) fn grow(path: &str, length: u64) -> Grow {
    let terms = ContentTerms { mtime: None, clear_suid: false, grace_nanos: 0, inline_max: ByteSize::new(99) };
    Grow { place: at(path), length, terms }
}

/// Returns whether a command with this precondition is applied.
pub(super) fn holds(cluster: &TestNamespace, path: &str, inode: InodeId, expected: ExpectedValue) -> bool {
    let mut cluster = cluster.clone();
    let precondition = Some(Precondition { place: at(path), inode, expected }.into());
    let request = Request { precondition, ..cluster.request(None, mkdir("/applied")) };
    let refusal = cluster.apply(&request).reply.err().map(|error| error.code());
    assert_eq!(refusal, (!cluster.exists("/applied")).then_some(Code::PreconditionFailed));
    refusal.is_none()
}

#[test]
fn growth_never_shortens_a_file() {
    let mut cluster = TestNamespace::with_level(5);
    let session = cluster.open_session();
    cluster.write(session, "/blocks");
    cluster.run(put(to("/inline"), &[1; 10])).expect("stored");
    for path in ["/blocks", "/inline"] {
        for (length, expected) in [(0, 10), (9, 10), (30, 30), (20, 30)] {
            let before = cluster.stat(path).mtime;
            cluster.run(grow(path, length)).expect("grown");
            assert_eq!(cluster.stat(path).length.get(), expected);
            assert!(cluster.stat(path).mtime > before);
        }
        assert_eq!(code(cluster.run(grow(path, u64::MAX))), Code::TooLarge);
    }
    invariants::check(&cluster.state);
}

#[test]
fn attributes_are_compared_by_value() {
    let mut cluster = TestNamespace::with_level(5);
    cluster.run(put(to("/f"), b"four")).expect("stored");
    let list = |mode| Acl::of_mode(mode).to_xattr().into();
    for (path, current, other) in [
        ("/f", ExpectedValue::Mode(0o644), ExpectedValue::Mode(0o2644)),
        ("/f", ExpectedValue::MinLength(4), ExpectedValue::MinLength(5)),
        ("/f", ExpectedValue::AccessAcl(list(0o644)), ExpectedValue::AccessAcl(list(0o600))),
        ("/", ExpectedValue::DefaultAcl(Vec::new().into()), ExpectedValue::DefaultAcl(list(0o755))),
        ("/", ExpectedValue::Quota(Quota::default()), ExpectedValue::Quota(Quota { inodes: Some(9), raw_bytes: None })),
    ] {
        let inode = cluster.stat(path).inode;
        assert!(holds(&cluster, path, inode, current.clone()) && !holds(&cluster, path, inode, other));
        assert!(!holds(&cluster, path, inode.next(), current), "the name belongs to another file");
    }
}

#[test]
fn only_changes_of_content_outdate_it() {
    let mut cluster = TestNamespace::with_level(5);
    let session = cluster.open_session();
    let (inode, block) = cluster.create(session, Some(to("/f")));
    let change = AttrChange { mode: Some(0o600), touch: true, ..AttrChange::default() };
    for (command, changes_content) in [
        (complete(inode, Some(block_done(block.block, 4, &[1, 2, 3])), None), true),
        (SetAttr { place: at("/f"), change }.into(), false),
        (grow("/f", 9).into(), true),
    ] {
        let before = ExpectedValue::ContentAsOf(cluster.stat("/f").ctime);
        cluster.run_in(session, command).expect("applied");
        assert_eq!(holds(&cluster, "/f", inode, before), !changes_content);
        assert!(holds(&cluster, "/f", inode, ExpectedValue::ContentAsOf(cluster.stat("/f").ctime)));
    }
}
