//! Random histories under nested feeds. Each user replays them for several directories, and must know exactly what listings show.

use proptest::prelude::*;
use proptest::sample::select;
use types::feed::FeedStart;
use types::{ClusterLevel, Reason};

use crate::checks::rows;
use crate::command::{
    Command, Delete, EnableFeed, Exchange, GcStep, Link, Mkdir, PutInline, Rename, SetAttr, SetLevel, Trash,
};
use crate::invariants::{self, FeedReplica};
use crate::model::{AttrChange, FileDestination, OwnerAndMode, PathRef, Principal, QueryError};
use crate::tests::{LAYOUT, OWNER, TestNamespace, at};

const OPEN: OwnerAndMode = OwnerAndMode { mode: 0o755, ..OWNER };

fn path() -> impl Strategy<Value = PathRef> {
    prop::collection::vec(select(&["a", "ab", "b"][..]), 1..4).prop_map(|names| at(&names.join("/")))
}

fn enable(place: PathRef) -> Command {
    EnableFeed { place, max_age_nanos: None, max_bytes: None }.into()
}

fn command() -> impl Strategy<Value = Command> {
    let modes = select(&[0o755, 0o755, 0o750, 0o711, 0o744, 0o705, 0o700][..]);
    (0..16, path(), path(), modes).prop_map(|(choice, place, other, mode)| match choice {
        0..3 => Mkdir { place, ownership: OwnerAndMode { mode, ..OWNER }, parents: true }.into(),
        3..5 => {
            let destination = FileDestination { place, overwrite: true, parents: true };
            PutInline { destination, ownership: OPEN, layout: LAYOUT, content: other.path, mtime: None }.into()
        }
        5..8 => Rename { from: place, to: other, overwrite: true }.into(),
        8 => Exchange { first: place, second: other }.into(),
        9 => Link { from: place, to: other }.into(),
        10..12 => SetAttr { place, change: AttrChange { mode: Some(mode), ..AttrChange::default() } }.into(),
        12 => Delete { place, recursive: true }.into(),
        13 => Trash { place, recursive: true, keep_nanos: 1000 }.into(),
        14 => enable(place),
        _ => GcStep { limit: 3, grace_nanos: 0 }.into(),
    })
}

/// A user who follows a path whenever it is a directory that this user can list.
struct PathFollower {
    path: &'static str,
    principal: Option<Principal>,
    replica: Option<FeedReplica>,
}

impl PathFollower {
    fn follow(&mut self, cluster: &TestNamespace) {
        let state = &cluster.state;
        let start = || FeedReplica::new(state, at(self.path), self.principal.clone(), FeedStart::Now);
        let mut replica = self.replica.take().unwrap_or_else(start);
        match replica.follow(state) {
            Ok(_) => self.replica.insert(replica).check(state),
            Err(QueryError::Refused(error)) => {
                assert!(self.path != "/" && error.class() != Reason::NoFeed.into(), "{error}")
            }
            Err(error) => panic!("{error}"),
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { max_shrink_iters: 2000, ..ProptestConfig::default() })]

    #[test]
    fn replay_matches_listings_for_every_user(commands in prop::collection::vec(command(), 1..50)) {
        let mut cluster = TestNamespace::formatted();
        cluster.run(SetLevel { level: ClusterLevel::HIGHEST }).expect("raised");
        cluster.run(enable(at("/"))).expect("enabled");
        let user = |gid| Some(Principal { uid: 7, gid, groups: Vec::new(), path_check: None, verbatim: None });
        let followers_of = |path| [None, user(OWNER.gid), user(7)].map(|principal| PathFollower { path, principal, replica: None });
        let mut followers: Vec<_> = ["/", "/a", "/a/b"].into_iter().flat_map(followers_of).collect();
        for command in commands {
            if cluster.run(command).is_ok() {
                followers.iter_mut().for_each(|follower| follower.follow(&cluster));
            }
        }
        invariants::check(&cluster.state);
        rows::check(&cluster.state);
    }
}
