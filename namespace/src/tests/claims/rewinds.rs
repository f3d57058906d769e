//! The time of the state is set back after all clocks were ahead.

use std::time::Duration;

use types::Timestamp;

use super::preconditions::{grow, holds};
use super::*;
use crate::command::{
    AddTokenKey, AllowSnapshots, ExpectedValue, ExpireTrash, RecordBackup, RedateRows, RewindTime, RunSnapshotSchedule,
    ScheduleSnapshots, SignIn, Trash, User,
};
use crate::model::backup::BackupsRow;
use crate::model::identity::PublicKey;
use crate::model::sign_on::{Enrollment, LoginTerms, Subject};
use crate::model::{Rows, UserEdit, rewind};
use crate::query::ResolvedIdentity;

const HOUR: u64 = 3_600_000_000_000;
const TEN_YEARS: u64 = 87_600 * HOUR;
const GRACE: u64 = HOUR;

impl TestNamespace {
    /// Runs `action` with a clock that is ten years ahead. The state stays there.
    fn in_the_future<T>(&mut self, action: impl FnOnce(&mut Self) -> T) -> T {
        self.clock += TEN_YEARS;
        self.run(mkdir(&format!("/{}", self.clock))).expect("created");
        let result = action(self);
        self.clock -= TEN_YEARS;
        result
    }

    fn now(&self) -> Timestamp {
        Timestamp::from_nanos(self.clock)
    }

    /// Sets the time back, and runs the sweep in the smallest steps.
    fn rewind(&mut self) {
        self.run(RewindTime { to: self.now() }).expect("accepted");
        while rewind::is_redating(&self.state).expect("readable") {
            self.run(RedateRows { limit: 1, grace_nanos: GRACE }).expect("accepted");
            invariants::check(&self.state);
            crate::checks::rows::check(&self.state);
        }
        assert_eq!(query::time(&self.state), Ok(self.now()));
    }

    fn log_in(&mut self, name: &str, key: u8, authenticated: Timestamp) -> Result<Reply, Error> {
        self.run(SignIn {
            subject: Subject { provider: "corp".to_owned(), id: name.to_owned() },
            authenticated,
            enrollment: Some(Enrollment::Create { name: name.to_owned() }),
            groups: None,
            first_id: 5000,
            login: Some(LoginTerms { key: PublicKey::from_bytes([key; 32]), lifetime_nanos: HOUR, is_renewal: false }),
            statement: None,
        })
    }

    fn is_logged_in(&self, key: u8) -> bool {
        let identity = query::identity(&self.state, &PublicKey::from_bytes([key; 32]), self.now());
        matches!(identity, Ok(ResolvedIdentity::Login { .. }))
    }
}

#[test]
fn time_that_is_not_ahead_stays() {
    let mut cluster = TestNamespace::with_level(5);
    let before = cluster.state.rows().clone();
    cluster.run(RewindTime { to: cluster.now() }).expect("accepted");
    assert_eq!(cluster.state.rows(), &before);
}

#[test]
fn old_files_keep_their_times_and_generations_keep_rising() {
    let mut cluster = TestNamespace::with_level(5);
    let session = cluster.open_session();
    let (_, earlier) = cluster.in_the_future(|cluster| cluster.create(session, Some(to("/earlier"))));
    let mtime = cluster.stat("/earlier").mtime;
    cluster.rewind();
    cluster.clock += 1000;
    let (_, later) = cluster.create(session, Some(to("/later")));
    assert!(later.generation > earlier.generation);
    assert_eq!([cluster.stat("/earlier").mtime, cluster.stat("/later").mtime], [mtime, cluster.now()]);
}

#[test]
fn future_logins_end_and_revoked_ones_stay_revoked() {
    let mut cluster = TestNamespace::with_level(5);
    let old_token = cluster.now();
    cluster.log_in("ann", 1, old_token).expect("signed in");
    cluster.log_in("bob", 2, old_token).expect("signed in");
    cluster.in_the_future(|cluster| {
        cluster.run(User { name: "ann".to_owned(), order: UserEdit::SignOut }).expect("signed out");
        cluster.log_in("bob", 3, old_token).expect("signed in");
        cluster.log_in("eve", 4, old_token).expect("signed in");
    });
    cluster.rewind();
    assert_eq!([1, 2, 3, 4].map(|key| cluster.is_logged_in(key)), [false, true, false, false]);
    assert!(matches!(cluster.log_in("ann", 5, old_token), Err(Error::SignedOut { .. })));
    for (name, key) in [("ann", 5), ("eve", 6)] {
        cluster.log_in(name, key, cluster.now()).expect("signed in");
        assert!(cluster.is_logged_in(key));
    }
}

#[test]
fn trash_and_removed_data_keep_their_periods() {
    let mut cluster = TestNamespace::with_level(5);
    let session = cluster.open_session();
    cluster.write(session, "/trashed");
    cluster.write(session, "/deleted");
    cluster.in_the_future(|cluster| {
        cluster.run(Trash { place: at("/trashed"), recursive: false, keep_nanos: 9 * HOUR }).expect("trashed");
        cluster.run(delete("/deleted")).expect("deleted");
        cluster.collect();
    });
    cluster.rewind();
    for (hours, expected) in [(0, 0), (8, 1), (2, 2)] {
        cluster.clock += hours * HOUR;
        cluster.run(ExpireTrash { limit: 9 }).expect("accepted");
        cluster.collect();
        assert_eq!(query::due_deletes(&cluster.state, storage(1), cluster.now(), 9).expect("readable").len(), expected);
    }
}

#[test]
fn schedules_and_token_keys_continue() {
    let mut cluster = TestNamespace::with_level(5);
    cluster.run(mkdir("/d")).expect("created");
    cluster.run(AllowSnapshots { place: at("/d"), limit: 9 }).expect("allowed");
    cluster.run(ScheduleSnapshots { place: at("/d"), every_nanos: HOUR, keep: 9 }).expect("scheduled");
    let run_schedule = RunSnapshotSchedule { directory: cluster.stat("/d").inode, every_nanos: HOUR };
    cluster.in_the_future(|cluster| {
        cluster.run(run_schedule.clone()).expect("accepted");
        let secret = types::token::Secret::from_bytes([1; 32]);
        cluster.run(AddTokenKey { secret, after: 0, unused_since: Timestamp::EPOCH }).expect("added");
    });
    cluster.rewind();
    assert!(query::token_keys(&cluster.state).expect("readable")[0].created <= cluster.now());
    cluster.clock += HOUR;
    cluster.run(run_schedule).expect("accepted");
    let totals = cluster.state.system().expect("readable").and_then(|system| system.snapshots);
    assert_eq!(totals.map(|totals| totals.count), Some(2));
}

#[test]
fn backup_covers_files_from_the_future() {
    let mut cluster = TestNamespace::with_level(5);
    cluster.in_the_future(|cluster| {
        cluster.run(put(to("/f"), b"x")).expect("stored");
        cluster.run(RecordBackup { completed: None }).expect("recorded");
        cluster.run(RecordBackup { completed: Some(cluster.now()) }).expect("recorded");
    });
    cluster.rewind();
    let backups = BackupsRow::load(&cluster.state).expect("readable");
    assert!(cluster.now().since(backups.completed) > Duration::ZERO);
    let mut row = cluster.state.entry(InodeId::ROOT, b"f").expect("readable").expect("the file exists");
    assert!(backups.covers_file(row.require_file_mut().expect("it is a file"), cluster.now()));
}

#[test]
fn change_of_content_is_noticed_while_the_time_is_ahead_and_after_a_rewind() {
    let mut cluster = TestNamespace::with_level(5);
    cluster.in_the_future(|cluster| cluster.run(put(to("/f"), b"x")).expect("stored"));
    for length in 2..6 {
        let Attributes { inode, ctime, .. } = cluster.stat("/f");
        if length == 4 {
            cluster.rewind();
        }
        assert!(holds(&cluster, "/f", inode, ExpectedValue::ContentAsOf(ctime)), "{length}");
        cluster.run(grow("/f", length)).expect("grown");
        assert!(!holds(&cluster, "/f", inode, ExpectedValue::ContentAsOf(ctime)), "{length}");
    }
}

#[test]
fn records_from_before_a_jump_are_not_trusted_after_any_number_of_rewinds() {
    let mut cluster = TestNamespace::with_level(5);
    let next_day = |cluster: &TestNamespace| cluster.now()..Timestamp::from_nanos(cluster.clock + 24 * HOUR);
    let is_remembered =
        |cluster: &TestNamespace, period| crate::relay::is_remembered(&cluster.state, period).expect("readable");
    let earlier = next_day(&cluster);
    let advance_and_rewind = |cluster: &mut TestNamespace, name: u64| {
        cluster.clock += HOUR;
        cluster.run(mkdir(&format!("/{name}"))).expect("created");
        cluster.clock -= HOUR;
        cluster.rewind();
    };
    advance_and_rewind(&mut cluster, 0);
    assert!(is_remembered(&cluster, earlier.clone()), "the state has not passed the end of the period");

    cluster.in_the_future(|cluster| assert!(!is_remembered(cluster, earlier.clone())));
    cluster.rewind();
    for name in 1..=6 {
        assert!(!is_remembered(&cluster, earlier.clone()), "{name}");
        advance_and_rewind(&mut cluster, name);
    }
    cluster.clock += 1;
    assert!(is_remembered(&cluster, next_day(&cluster)));
}
