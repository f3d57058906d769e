//! Reads from decoders.

use datanode::DatanodeSettings;
use proto::v1;
use tokio::net::TcpListener;
use transfer::{Control, Frame, Read, ReadError};
use types::token::{Right, Token};
use types::{Code, GenStamp};

use crate::fixture::{read, until};
use crate::namenode::FakeNamenode;
use crate::refusal_code;
use crate::stripe_fixture::{SMALL, Stripe, UNEQUAL, decoder_of, location, receive, wire_token};

fn error_code(result: Result<(), ReadError>) -> Code {
    refusal_code(result.map(|()| Vec::new()))
}

#[tokio::test(flavor = "multi_thread")]
async fn members_are_readable_after_any_two_losses() {
    let mut stripe = Stripe::encoded(UNEQUAL).await;
    for lost in (0..3).flat_map(|first| (first + 1..5).map(move |second| [first, second])) {
        for node in lost {
            stripe.nodes[node].stop().await;
        }
        let decoder = if lost.contains(&3) { 4 } else { 3 };
        for member in (0..stripe.members.len()).filter(|member| lost.contains(&stripe.members[*member].0)) {
            assert_eq!(stripe.decode(decoder, member).await, Ok(()), "without {lost:?}");
        }
        for node in lost {
            stripe.nodes[node].run().await;
        }
    }
    assert_eq!(
        stripe.namenode.with_state(|leader| leader.suspects.clone()),
        [],
        "an unreachable replica is not damaged"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn unaligned_ranges_are_decoded_with_one_cached_layout() {
    let mut stripe = Stripe::encoded(UNEQUAL).await;
    stripe.nodes[1].stop().await;
    stripe.nodes[2].stop().await;
    let content = &stripe.members[4].2;
    let read = async |offset, length| receive(stripe.send(3, stripe.request(3, 4, offset, length)).await).await;
    for (offset, length) in [(0, 0), (0, 1), (4095, 2), (5000, 270_001), (262_143, 237_980), (500_122, 1)] {
        assert!(read(offset, length).await.expect("decodes") == content[offset..offset + length], "at {offset}");
    }
    assert_eq!(read(500_000, 124).await, Err(ReadError::Short { wanted: 500_124, total: 500_123 }));
    assert_eq!(stripe.namenode.with_state(|leader| leader.locates), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn too_many_losses_blame_no_replica() {
    let mut stripe = Stripe::encoded(SMALL).await;
    stripe.nodes[1].stop().await;
    stripe.nodes[4].stop().await;
    assert_eq!(stripe.decode(3, 0).await, Ok(()), "the replica of the member itself is the last resort");
    stripe.nodes[0].stop().await;
    assert_eq!(error_code(stripe.decode(3, 0).await), Code::Io);
    stripe.nodes[4].run().await;
    assert_eq!(stripe.decode(3, 0).await, Ok(()));
}

#[tokio::test(flavor = "multi_thread")]
async fn partly_unreadable_columns_complement_each_other() {
    let mut stripe = Stripe::encoded(&[&[40_000], &[8192, 30_000], &[20_000, 12_000]]).await;
    // With the decoded column, each of these chunks has two losses, and the whole range has four columns with a loss.
    stripe.layout.data[1].blocks[0].sources.clear();
    stripe.layout.data[2].blocks[1].sources.clear();
    stripe.publish();
    let suspects = [stripe.damage(2, 100), stripe.damage(3, 13_000)];
    assert_eq!(stripe.decode(3, 0).await, Ok(()));
    let is_reported =
        || stripe.namenode.with_state(|leader| suspects.iter().all(|suspect| leader.suspects.contains(suspect)));
    until("the damaged sources are reported", is_reported).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_parity_never_reaches_a_reader() {
    let mut stripe = Stripe::encoded(SMALL).await;
    let end = stripe.layout.column_length as usize;
    stripe.nodes[0].stop().await;
    // The decoder prefers its own parity block, whose bytes and table are both wrong.
    stripe.falsify_parity(0, |parity| [5000, end].into_iter().for_each(|offset| parity[offset] ^= 1)).await;
    assert_eq!(stripe.decode(3, 0).await, Ok(()));
    stripe.nodes[4].stop().await;
    assert_eq!(error_code(stripe.decode(3, 0).await), Code::Io);
}

#[tokio::test(flavor = "multi_thread")]
async fn failure_refreshes_the_layout() {
    let mut stripe = Stripe::encoded(SMALL).await;
    stripe.namenode.with_state(|leader| leader.stripe = None);
    assert_eq!(error_code(stripe.decode(3, 0).await), Code::Io);
    let valid = stripe.layout.clone();
    stripe.layout.data.iter_mut().flat_map(|column| &mut column.blocks).for_each(|block| block.token = None);
    stripe.publish();
    assert_eq!(error_code(stripe.decode(3, 0).await), Code::Io);
    stripe.layout = valid;
    stripe.publish();
    assert_eq!(stripe.decode(3, 0).await, Ok(()));
}

#[tokio::test(flavor = "multi_thread")]
async fn decoder_checks_token_generation_and_node() {
    let stripe = Stripe::encoded(SMALL).await;
    let request = stripe.request(3, 0, 0, 10);
    let refusal = async |request| refusal_code(receive(stripe.send(3, request).await).await);
    assert_eq!(refusal(Read { token: Token::default(), ..request.clone() }).await, Code::Denied);
    assert_eq!(refusal(Read { token: stripe.request(3, 1, 0, 10).token, ..request.clone() }).await, Code::Denied);
    assert_eq!(refusal(Read { storage: decoder_of(&stripe.nodes[4]), ..request.clone() }).await, Code::Io);
    assert_eq!(stripe.namenode.with_state(|leader| leader.locates), 0);
    let generation = GenStamp::new(2);
    let token = crate::fixture::token(request.block, generation, Right::Read);
    assert_eq!(refusal(Read { generation, token, ..request }).await, Code::StaleGeneration);
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_member_is_copied_from_a_decoder() {
    let mut stripe = Stripe::encoded(UNEQUAL).await;
    stripe.nodes[0].stop().await;
    stripe.nodes[1].stop().await;
    let (_, block, content) = stripe.members[0].clone();
    let storage = decoder_of(&stripe.nodes[3]).as_bytes().to_vec();
    let decoder = v1::Location { storage, silent: true, decodes: true, ..location(&stripe.nodes[3]) };
    // Datanode 3 copies from its own decoder.
    for node in [3, 4] {
        let task = v1::CopyReplica {
            storage: stripe.nodes[node].storage.as_bytes().to_vec(),
            block: Some(block.into()),
            generation: 1,
            length: content.len() as u64,
            sources: vec![decoder.clone()],
            token: wire_token(block, Right::Copy),
            ..Default::default()
        };
        assert_eq!(stripe.run(node, v1::task::Kind::Copy(task)).await.error, None);
        assert!(read(&stripe.nodes[node], block, 1, 0, content.len() as u64).await.expect("reads") == content);
    }
}

/// Moves a member to a listener that accepts connections and never answers.
async fn hang(member: &mut v1::StripeBlock) -> TcpListener {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("binds");
    member.sources[0].transfer = listener.local_addr().expect("bound").to_string();
    listener
}

#[tokio::test(flavor = "multi_thread")]
async fn late_column_is_replaced_before_it_times_out() {
    let mut stripe = Stripe::encoded(SMALL).await;
    let _listener = hang(&mut stripe.layout.data[2].blocks[0]).await;
    stripe.publish();
    let (mut connection, _) = stripe.send(3, stripe.request(3, 0, 0, 10)).await;
    assert!(matches!(connection.next().await, Some(Frame::Control(Control::ReadReply(_)))));
    // The connection times out after 3 s, by which time the decoder would have sent `Alive` twice.
    let mut frame = connection.next().await;
    if matches!(frame, Some(Frame::Control(Control::Alive(_)))) {
        frame = connection.next().await;
    }
    assert!(matches!(frame, Some(Frame::Piece(_))), "{frame:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_hedged_reads_are_refused_at_the_limit() {
    let settings = DatanodeSettings { max_decodes: 1, ..DatanodeSettings::default() };
    let mut stripe =
        Stripe::written(FakeNamenode::start().await, &[&[4096; 4], &[4096; 4]], 1, settings).await.encode().await;
    // Member 0 needs a source that hangs, member 1 has a replica, member 2 has none, and the replica of member 3 fails.
    let listener = hang(&mut stripe.layout.data[1].blocks[0]).await;
    stripe.layout.data[0].blocks[2].sources.clear();
    stripe.layout.data[0].blocks[3].sources = vec![location(&stripe.nodes[1])];
    stripe.publish();
    let send = async |member| stripe.send(2, stripe.request(2, member, 0, 4096)).await;
    let _blocked = send(0).await;
    let held = listener.accept().await.expect("the decoder connects while it holds the slot");

    assert_eq!(error_code(stripe.decode(2, 1).await), Code::Busy);
    let mut queued = [send(2).await, send(3).await];
    for (connection, reader) in &mut queued {
        while reader.replica_length() == 0 {
            reader.handle(connection.next().await.expect("a frame")).expect("the read is admitted");
        }
    }
    assert!(
        matches!(queued[0].0.next().await, Some(Frame::Control(Control::Alive(_)))),
        "the read must wait for a slot"
    );
    drop((held, listener));
    for (read, member) in queued.into_iter().zip([2, 3]) {
        assert!(receive(read).await.expect("decodes") == stripe.members[member].2);
    }
}
