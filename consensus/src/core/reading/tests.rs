//! Tests of reads on member 1. The test acts as member 2.

use super::*;
use crate::core::tests::{CoreFixture, message};

/// Returns a follower of member 2 in term 1.
fn follower() -> CoreFixture {
    let mut fixture = CoreFixture::start(&[1, 2, 3]);
    fixture.receive(&message(MessageType::MsgHeartbeat, 1));
    fixture.sent(2);
    fixture
}

/// Returns the contexts of the read index requests that were sent since the last call.
fn sent_contexts(fixture: &mut CoreFixture) -> Vec<Vec<u8>> {
    let requests = fixture.messages(2, MessageType::MsgReadIndex);
    requests.into_iter().map(|request| request.context.to_vec()).collect()
}

fn index_response(context: &[u8], index: u64) -> Message {
    Message { index, context: context.to_vec().into(), ..message(MessageType::MsgReadIndexResp, 1) }
}

/// Checks invariant 6, and that concurrent reads share a round.
#[test]
fn follower_serves_read_once_it_reaches_read_index() {
    let mut fixture = follower();
    fixture.read(5);
    let [first_context] = &sent_contexts(&mut fixture)[..] else { panic!("expected one read index request") };
    fixture.read(6);
    fixture.read(7);
    assert_eq!(sent_contexts(&mut fixture), Vec::<Vec<u8>>::new(), "new reads must wait for the next round");
    fixture.receive(&index_response(first_context, 3));
    assert_eq!(fixture.readable(), []);
    let [second_context] = &sent_contexts(&mut fixture)[..] else { panic!("expected one request for both reads") };
    fixture.progress.applied = 3;
    fixture.advance();
    assert_eq!(fixture.readable(), [5]);
    // A duplicate response for the earlier round releases nothing.
    fixture.receive(&index_response(first_context, 3));
    assert_eq!(fixture.readable(), []);
    fixture.receive(&index_response(second_context, 3));
    assert_eq!(fixture.readable(), [6, 7]);
}

/// A response to an earlier process of this member predates the read, so it must not match.
#[test]
fn read_contexts_differ_between_processes() {
    let contexts = |seed| {
        let mut fixture = CoreFixture::with_seed(&[1, 2, 3], seed);
        fixture.receive(&message(MessageType::MsgHeartbeat, 1));
        fixture.read(5);
        sent_contexts(&mut fixture)
    };
    assert_eq!((contexts(1), contexts(1).len()), (contexts(1), 1));
    assert_ne!(contexts(1), contexts(2));
}

#[test]
fn follower_retries_and_then_refuses_read() {
    let mut fixture = follower();
    fixture.read(5);
    let mut rounds = sent_contexts(&mut fixture);
    for _ in 0..RETRY_TICKS {
        fixture.tick();
    }
    rounds.extend(sent_contexts(&mut fixture));
    assert_eq!(rounds.len(), 2);
    assert_ne!(rounds[0], rounds[1]);
    // The leader's heartbeats arrive, but its responses are lost.
    while fixture.refused_reads() != [5] {
        assert_eq!(fixture.readable(), []);
        fixture.tick();
        fixture.receive(&message(MessageType::MsgHeartbeat, 1));
    }
    assert!((2..=4).contains(&sent_contexts(&mut fixture).len()));
    // The next read gets a new timeout.
    fixture.read(6);
    assert_eq!((fixture.refused_reads(), sent_contexts(&mut fixture).len()), (vec![], 1));
}

#[test]
fn request_is_resent_to_new_leader_at_once() {
    let mut fixture = follower();
    fixture.read(5);
    assert_eq!(sent_contexts(&mut fixture).len(), 1);
    fixture.receive(&Message { from: 3, ..message(MessageType::MsgHeartbeat, 2) });
    assert_eq!(fixture.messages(3, MessageType::MsgReadIndex).len(), 1);
}

/// The client of a lagging member is better served by another one.
#[test]
fn lagging_follower_refuses_read() {
    let mut fixture = follower();
    fixture.read(5);
    let context = sent_contexts(&mut fixture).remove(0);
    fixture.receive(&index_response(&context, 9));
    for _ in 0..READ_TIMEOUT_TICKS - 1 {
        fixture.tick();
    }
    assert_eq!((fixture.readable(), fixture.refused_reads()), (vec![], vec![]));
    fixture.tick();
    assert_eq!((fixture.readable(), fixture.refused_reads()), (vec![], vec![5]));
    fixture.progress.applied = 9;
    fixture.advance();
    assert_eq!(fixture.readable(), [], "a refused read must not become readable");
}

/// One confirmation round serves both local reads and the requests of followers.
#[test]
fn leader_shares_its_read_index_with_followers() {
    let mut fixture = CoreFixture::start(&[1, 2, 3]);
    fixture.become_leader();
    let request =
        |context: &[u8]| Message { context: context.to_vec().into(), ..message(MessageType::MsgReadIndex, 1) };
    let responses = |fixture: &mut CoreFixture| {
        let responses = fixture.messages(2, MessageType::MsgReadIndexResp);
        responses.into_iter().map(|response| (response.context.to_vec(), response.index)).collect::<Vec<_>>()
    };
    fixture.receive(&request(&[7; 24]));
    fixture.read(5);
    assert_eq!((responses(&mut fixture), fixture.readable()), (vec![], vec![]));
    fixture.confirm_round();
    assert_eq!(responses(&mut fixture), [(vec![7; 24], 1)]);
    // The round has granted a lease, so further reads need no round.
    fixture.advance();
    assert_eq!(fixture.readable(), [5]);
    fixture.receive(&request(&[8; 24]));
    assert_eq!(responses(&mut fixture), [(vec![8; 24], 1)]);
    // Requests with a malformed context or from a non-member are ignored.
    fixture.receive(&request(&[9; 25]));
    fixture.receive(&Message { from: 9, ..request(&[9; 24]) });
    assert_eq!((responses(&mut fixture), fixture.messages(9, MessageType::MsgReadIndexResp)), (vec![], vec![]));
}

/// A follower cannot know the commit index: only a leader can confirm it, with a majority in every round.
#[test]
fn follower_ignores_read_index_request() {
    let mut fixture = follower();
    fixture.receive(&Message { context: vec![7; 24].into(), ..message(MessageType::MsgReadIndex, 1) });
    assert_eq!(fixture.messages(2, MessageType::MsgReadIndexResp), []);
}

#[test]
fn follower_awaits_apply_only_for_confirmed_read() {
    let mut fixture = follower();
    fixture.read(5);
    assert!(!fixture.core.awaits_apply());
    let context = sent_contexts(&mut fixture).remove(0);
    fixture.receive(&index_response(&context, 3));
    assert!(fixture.core.awaits_apply());
    fixture.progress.applied = 3;
    fixture.advance();
    assert!(!fixture.core.awaits_apply());
}

#[test]
fn leader_awaits_apply_until_it_serves() {
    let mut fixture = CoreFixture::start(&[1, 2, 3]);
    fixture.become_leader();
    assert!(fixture.core.awaits_apply());
    fixture.progress.formatted = true;
    fixture.advance();
    assert!(!fixture.core.awaits_apply());
}

/// Returns a leader at index 1 whose lease has just begun.
fn leader_with_lease() -> CoreFixture {
    let mut fixture = CoreFixture::start(&[1, 2, 3]);
    fixture.become_leader();
    fixture.read(5);
    assert_eq!(published_permit(&mut fixture), None);
    fixture.confirm_round();
    fixture
}

fn published_permit(fixture: &mut CoreFixture) -> Option<ReadPermit> {
    let mut permits = fixture.extract(|output| match output {
        CoreOutput::Permit(permit) => Some(vec![*permit]),
        _ => None,
    });
    permits.pop().flatten()
}

#[test]
fn permit_covers_second_half_of_lease_only_during_renewal() {
    let mut fixture = leader_with_lease();
    let start = fixture.now;
    let tick = fixture.core.settings.tick;
    let permit = published_permit(&mut fixture).expect("the lease gives a permit");
    assert!(permit.allows(start + tick * 2, 1));
    assert!(!permit.allows(start + tick * 2, 0));
    assert!(!permit.allows(start + tick * 3, 1));
    fixture.now = start + tick * 3;
    fixture.read(6);
    assert_eq!(published_permit(&mut fixture), Some(ReadPermit { index: 1, expiry: start + tick * 6 }));
}

/// Checks invariant 10.
#[test]
fn permit_is_withdrawn_before_a_transfer_is_sent() {
    let mut fixture = leader_with_lease();
    fixture.core.transfer(fixture.now, None);
    fixture.core.advance(fixture.now, fixture.progress, |_| 0);
    let mut outputs = Vec::new();
    fixture.core.take_outputs(&mut outputs);
    assert!(matches!(outputs[..], [CoreOutput::Permit(None), CoreOutput::Send(_)]), "{outputs:?}");
}
