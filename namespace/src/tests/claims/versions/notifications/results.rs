//! Notifications report finished files, results of transfers, and all keys that become listable.

use super::*;
use crate::model::limits::MAX_TRANSFERS;

#[test]
fn file_is_reported_once_when_its_last_writer_ends() {
    let mut fixture = SubscriptionFixture::new(&[]);
    let sessions = [fixture.gateway, fixture.cluster.open_session()];
    let [file, _] = sessions.map(|session| fixture.open(session, "/b/part").expect("opened"));
    fixture.run(resize(at("/b/part"), 5));
    fixture.run(rename("/b/part", "/b/scan", false));
    fixture.run(close(file));
    assert_eq!(fixture.deliver_lines(), ["Delete part"]);
    fixture.cluster.run_in(sessions[1], close(file)).expect("closed");
    assert_eq!(fixture.deliver_lines(), ["Put scan"]);

    fixture.open(fixture.gateway, "/b/scan");
    fixture.run(close(file));
    assert_eq!(fixture.deliver(), [], "nothing was written");
}

#[test]
fn lost_writer_leaves_an_incomplete_file() {
    for (is_killed, expected) in [(true, ["Put handle?", "Put lease?"]), (false, ["Put handle", "Put lease?"])] {
        let mut fixture = SubscriptionFixture::new(&[]);
        let session = fixture.cluster.open_session();
        fixture.open(session, "/b/handle");
        fixture.cluster.run_in(session, create(Some(to("/b/lease")), &[])).expect("created");
        let end: Command =
            if is_killed { ExpireSession { session, limit: 9 }.into() } else { CloseSession { session }.into() };
        fixture.cluster.run(end).expect("ended");
        let mut lines = fixture.deliver_lines();
        lines.sort();
        assert_eq!(lines, expected);
    }
}

#[test]
fn mark_of_an_open_file_ends_after_the_last_feed() {
    let mut fixture = SubscriptionFixture::new(&[]);
    let file = fixture.open(fixture.gateway, "/b/open").expect("opened");
    fixture.run(RemoveTarget { name: "hook".to_owned(), force: true });
    fixture.run(close(file));
    fixture.trim();
    assert_eq!(fixture.count_rows(b"!"), 0);
}

#[test]
fn opened_directory_is_a_tree_for_each_rule_that_could_match() {
    let mut fixture = SubscriptionFixture::new(&[]);
    fixture.filter(&[("day/north/", ""), ("day/s", ".csv"), ("night/", "")]);
    fixture.run(foreign_directory("/b/day", 0o700));
    fixture.run(publish("day/north/f", None));
    fixture.run(chmod("/b/day", 0o755));
    fixture.run(chmod("/b/day", 0o777));
    fixture.run(delete("/b/day"));
    assert_eq!(fixture.deliver_lines(), ["Put day/north/*", "Put day/s*", "Delete day/north/*", "Delete day/s*"]);
}

#[test]
fn owner_does_not_have_the_group_of_its_bucket() {
    let mut fixture = SubscriptionFixture::new(&[]);
    fixture.run(SetAttr { place: at("/b"), change: AttrChange { gid: Some(7), ..AttrChange::default() } });
    fixture.run(foreign_directory("/b/staff", 0o770));
    fixture.run(publish("staff/letter", None));
    assert_eq!(fixture.deliver_lines(), ["Put staff/"]);
}

#[test]
fn folder_that_is_put_again_is_reported_again() {
    let mut fixture = SubscriptionFixture::new(&[]);
    let mut folder = publish("d/", None);
    folder.publication.content = PublishedContent::Directory { ownership: OwnerAndMode { mode: 0o755, ..OWNER } };
    fixture.run(folder.clone());
    fixture.run(folder);
    assert_eq!(fixture.deliver_lines(), ["Put d/", "Put d/"]);
}

#[test]
fn transfer_reports_its_result() {
    for (is_killed, flag) in [(false, ""), (true, "?")] {
        let mut fixture = SubscriptionFixture::new(&[]);
        ["gone", "kept", "new"].into_iter().for_each(|key| fixture.run(publish(key, None)));
        fixture.deliver();
        let session = fixture.cluster.open_session();
        let steps = [
            begin_transfer().into(),
            mkdir("/b/.ashlar-staging-1"),
            rename("/b/gone", "/b/.ashlar-staging-1/0", false),
            rename("/b/kept", "/b/.ashlar-staging-1/1", false),
            rename("/b/.ashlar-staging-1/1", "/b/kept", false),
            put(over("/b/new"), b"1"),
            resize(at("/b/new"), 5).into(),
            put(to("/b/undone"), b"1"),
            delete("/b/undone"),
        ];
        for step in steps {
            fixture.cluster.run_in(session, step).expect("the step succeeds");
        }
        fixture.run(publish("other", None));
        assert_eq!((fixture.deliver_lines(), fixture.summary().pending), (vec!["Put other".to_owned()], 1));
        let end: Command =
            if is_killed { ExpireSession { session, limit: 9 }.into() } else { fixture.end_transfer(true).into() };
        let sender = (!is_killed).then_some(session);
        let request = fixture.cluster.request(sender, end);
        fixture.cluster.apply(&request).reply.expect("ended");
        fixture.trim();
        assert_eq!(fixture.deliver_lines(), ["Delete gone".to_owned(), format!("Put new{flag}")]);
        assert_eq!(fixture.summary().pending, 0);
    }
}

#[test]
fn transfers_are_limited() {
    let mut fixture = SubscriptionFixture::new(&[]);
    for number in 0..=MAX_TRANSFERS {
        let path = format!("/b/{number}");
        fixture.run(mkdir(&path));
        let begun = fixture.cluster.run_in(fixture.gateway, BeginTransfer { place: at(&path), source_time: None });
        assert_eq!(begun.is_ok(), number < MAX_TRANSFERS);
    }
}

#[test]
fn sequencers_follow_the_clock_and_the_source_of_a_mirror() {
    let mut fixture = SubscriptionFixture::new(&[]);
    let next_sequencer = |fixture: &mut SubscriptionFixture| {
        fixture.run(publish("k", None));
        fixture.deliver().pop().expect("a record").sequencer
    };
    fixture.cluster.clock += DAY_NANOS;
    assert!(next_sequencer(&mut fixture) >= DAY_NANOS / 1000);
    for (lead, accepted) in [(60 * SECOND_NANOS, 60 * SECOND_NANOS), (9 * DAY_NANOS, DAY_NANOS)] {
        let now = fixture.cluster.clock;
        fixture.run(BeginTransfer { source_time: Some(Timestamp::from_nanos(now + lead)), ..begin_transfer() });
        fixture.run(fixture.end_transfer(true));
        let least = (now + accepted) / 1000;
        assert!((least + 1..least + SECOND_NANOS / 1000).contains(&next_sequencer(&mut fixture)));
    }
}
