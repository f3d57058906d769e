use namespace::command::DeletedReplica;
use types::{InodeId, Timestamp};

use super::copies::COPY_RETRY;
use super::*;

const LOCATION: BlockLocation = BlockLocation { node: NodeId::new(1), storage: StorageId::from_bytes([7; 16]) };

fn block(inode: u64) -> BlockId {
    BlockId::new(InodeId::new(inode), 0)
}

const BUDGET: CopyBudget = CopyBudget { copies: 9, bytes: ByteSize::new(100), timeout: Duration::from_secs(3600) };
const ZERO_TIMEOUT: CopyBudget = CopyBudget { timeout: Duration::ZERO, ..BUDGET };

/// Orders a copy of `length` bytes to `LOCATION`.
fn copy(orders: &DatanodeOrders, inode: u64, length: u64, live: usize, sources: &[u64]) {
    let location = |node: &u64| v1::Location { node: *node, ..Default::default() };
    let sources: Vec<_> = sources.iter().map(location).collect();
    let task = v1::CopyReplica { block: Some(block(inode).into()), length, sources, ..Default::default() };
    orders.copy(block(inode), planned_copy(LOCATION, live, task));
}

const fn urgency(live: usize) -> Urgency {
    Urgency { is_cleanup: false, live, racks: 1 }
}

fn planned_copy(target: BlockLocation, live: usize, task: v1::CopyReplica) -> PlannedCopy {
    PlannedCopy { target, urgency: urgency(live), good_sources: task.sources.len(), reads: 1, task }
}

fn start_copies(orders: &DatanodeOrders) -> Vec<(u64, u64)> {
    let tasks = orders.dispatch(NodeId::new(1), BUDGET);
    let source = |task: &v1::Task| match &task.kind {
        Some(v1::task::Kind::Copy(copy)) => copy.sources[0].node,
        other => panic!("{other:?}"),
    };
    copied_blocks(&tasks).into_iter().zip(tasks.iter().map(source)).collect()
}

#[test]
fn copies_spread_over_sources_within_byte_budget() {
    let orders = DatanodeOrders::default();
    for inode in 1..=4 {
        copy(&orders, inode, 30, 2, &[7, 8]);
    }
    assert_eq!(start_copies(&orders), [(1, 7), (2, 8), (3, 7)], "a fourth copy would exceed the byte budget");
    orders.finish_copy(block(2));
    assert_eq!(start_copies(&orders), [(4, 8)]);
    assert_eq!(start_copies(&orders), []);
}

#[test]
fn only_last_replica_may_exceed_source_budget() {
    let orders = DatanodeOrders::default();
    copy(&orders, 1, 90, 2, &[7]);
    assert_eq!(start_copies(&orders), [(1, 7)]);
    let other = BlockLocation { node: NodeId::new(2), storage: StorageId::from_bytes([8; 16]) };
    for (inode, live) in [(2, 2), (3, 1)] {
        let sources = vec![v1::Location { node: 7, ..Default::default() }];
        let task = v1::CopyReplica { block: Some(block(inode).into()), length: 20, sources, ..Default::default() };
        orders.copy(block(inode), planned_copy(other, live, task));
    }
    assert_eq!(copied_blocks(&orders.dispatch(NodeId::new(2), BUDGET)), [3]);
    orders.finish_copy(block(1));
    assert_eq!(copied_blocks(&orders.dispatch(NodeId::new(2), BUDGET)), [2]);
}

#[test]
fn copy_larger_than_budget_runs_alone() {
    let orders = DatanodeOrders::default();
    copy(&orders, 1, 500, 1, &[7]);
    copy(&orders, 2, 1, 2, &[8]);
    assert_eq!(start_copies(&orders), [(1, 7)]);
    orders.finish_copy(block(1));
    assert_eq!(start_copies(&orders), [(2, 8)]);
}

#[test]
fn copy_is_resent_until_it_has_a_result() {
    let orders = DatanodeOrders::default();
    copy(&orders, 1, 90, 1, &[7]);
    copy(&orders, 2, 90, 2, &[7]);
    assert_eq!(start_copies(&orders), [(1, 7)]);
    let start = Instant::now();
    let dispatch_after = |retries, node| {
        copied_blocks(&orders.tasks().copies.dispatch(NodeId::new(node), BUDGET, start + COPY_RETRY * retries))
    };
    for retries in 1..=2 {
        assert!(dispatch_after(retries - 1, 1).is_empty() && dispatch_after(retries, 2).is_empty());
        assert_eq!(dispatch_after(retries, 1), [1], "the second copy must wait for budget");
    }
    orders.finish_copy(block(1));
    assert_eq!(start_copies(&orders), [(2, 7)]);
}

fn copied_blocks(tasks: &[v1::Task]) -> Vec<u64> {
    let inode = |task: &v1::Task| match &task.kind {
        Some(v1::task::Kind::Copy(copy)) => copy.block.expect("the block is set").inode,
        other => panic!("{other:?}"),
    };
    tasks.iter().map(inode).collect()
}

#[test]
fn copies_start_by_urgency_up_to_the_limit() {
    let orders = DatanodeOrders::default();
    for (inode, live) in [(1, 2), (2, 1), (3, 1)] {
        copy(&orders, inode, 1, live, &[7]);
    }
    let budget = CopyBudget { copies: 2, ..BUDGET };
    assert!(orders.dispatch(NodeId::new(2), budget).is_empty());
    assert_eq!(copied_blocks(&orders.dispatch(NodeId::new(1), budget)), [2, 3]);
    assert!(orders.dispatch(NodeId::new(1), budget).is_empty());
    orders.finish_copy(block(2));
    assert_eq!(copied_blocks(&orders.dispatch(NodeId::new(1), budget)), [1]);
    assert_eq!(orders.tasks().copies.abandon(Instant::now() + budget.timeout, |_| true), [block(1), block(3)]);
    assert_eq!(orders.copies(), 0, "overdue copies must be abandoned");
}

#[test]
fn deletion_is_sent_once() {
    let orders = DatanodeOrders::default();
    let due_replica =
        |inode| DeletedReplica { due: Timestamp::EPOCH, block: block(inode), generation: GenStamp::FIRST };
    let expires_at = Instant::now() + BUDGET.timeout;
    orders.offer_deletions(LOCATION, &[due_replica(1), due_replica(2)], 1, expires_at);
    assert_eq!(orders.dispatch(NodeId::new(1), ZERO_TIMEOUT).len(), 1);
    orders.offer_deletions(LOCATION, &[due_replica(1), due_replica(2)], 9, expires_at);
    assert_eq!(orders.dispatch(NodeId::new(1), ZERO_TIMEOUT).len(), 1);
    assert_eq!(orders.deletion_capacity(LOCATION.storage, 5), 3);
    orders.finish_deletions(LOCATION.storage, &[due_replica(1), due_replica(2)]);
    assert_eq!(orders.deletion_capacity(LOCATION.storage, 5), 5);
}

#[test]
fn scrub_order_stays_until_its_pass_starts() {
    let orders = DatanodeOrders::default();
    let dispatch = |node| orders.dispatch(NodeId::new(node), ZERO_TIMEOUT);
    let order = |pass, cancel| vec![v1::Task { kind: Some(v1::task::Kind::Scrub(v1::Scrub { pass, cancel })) }];
    let scrub = |pass| order(pass, false);
    orders.scrub(&[NodeId::new(1), NodeId::new(2)], 7);
    assert_eq!((dispatch(1), dispatch(1), dispatch(3)), (scrub(7), vec![], vec![]));
    orders.scrub(&[NodeId::new(1)], 8);
    orders.scrub_started(NodeId::new(1), 7);
    assert_eq!(dispatch(1), scrub(8), "a newer pass was ordered");
    orders.scrub_started(NodeId::new(2), 7);
    orders.cancel_scrubs([(NodeId::new(3), 7)]);
    assert_eq!((dispatch(3), dispatch(3)), (order(7, true), vec![]));
    assert_eq!(dispatch(2), vec![]);
}

#[test]
fn recovery_step_stays_until_finished_or_withdrawn() {
    let orders = DatanodeOrders::default();
    let dispatch = || orders.dispatch(NodeId::new(1), ZERO_TIMEOUT);
    let offer = |generation| v1::task::Kind::Offer(v1::OfferReplica { generation, ..Default::default() });
    orders.order(block(1), LOCATION, offer(2));
    assert_eq!(dispatch(), [v1::Task { kind: Some(offer(2)) }]);
    assert!(dispatch().is_empty(), "the step must not be resent immediately");
    orders.order(block(1), LOCATION, offer(3));
    assert_eq!(dispatch(), [v1::Task { kind: Some(offer(3)) }], "a later step replaces the earlier one");
    orders.order(block(1), LOCATION, offer(4));
    orders.order(block(2), LOCATION, offer(5));
    orders.finish_step(block(1), LOCATION.storage);
    assert_eq!(dispatch(), [v1::Task { kind: Some(offer(5)) }]);
    orders.order(block(2), LOCATION, offer(6));
    orders.withdraw(block(2));
    assert!(dispatch().is_empty());
}

#[test]
fn description_orders_are_limited() {
    let orders = DatanodeOrders::default();
    let describe = |inode| {
        orders.describe(block(inode), LOCATION, || v1::task::Kind::DescribeStripe(Default::default()));
        orders.tasks().steps.get(LOCATION.node, &(block(inode), LOCATION.storage)).is_some()
    };
    let limit = DESCRIPTION_LIMIT as u64;
    assert!((1..=limit).all(describe));
    assert!(!describe(limit + 1));
    orders.finish_step(block(1), LOCATION.storage);
    assert!(describe(limit + 1));
}

#[test]
fn result_frees_the_budget_before_it_is_recorded() {
    let orders = DatanodeOrders::default();
    (1..=3).for_each(|inode| copy(&orders, inode, 90, 2, &[7]));
    assert_eq!(start_copies(&orders), [(1, 7)]);
    orders.tasks().copies.free_slot(block(1));
    assert_eq!(start_copies(&orders), [(2, 7)]);
    assert!(orders.is_copying(block(1)));
    orders.finish_copy(block(1));
    assert_eq!(start_copies(&orders), [], "the budget is returned only once");
}

#[test]
fn queued_copy_is_expedited_after_another_loss() {
    let orders = DatanodeOrders::default();
    (1..=3).for_each(|inode| copy(&orders, inode, 90, 2, &[7]));
    orders.expedite(block(3), urgency(1));
    assert_eq!(start_copies(&orders), [(3, 7)]);
}

#[test]
fn queue_limit_depends_on_urgency_and_cluster_size() {
    let orders = DatanodeOrders::default();
    let has_capacity = || [Urgency::LOWEST, urgency(2), urgency(1)].map(|urgency| orders.copy_capacity(urgency) > 0);
    (0..MIN_ORDERS as u64).for_each(|inode| copy(&orders, inode, 1, 2, &[]));
    assert_eq!(has_capacity(), [false, false, true]);
    orders.set_volumes(MIN_ORDERS);
    assert_eq!(has_capacity(), [false, true, true]);
}

#[test]
fn verification_is_sent_again_after_its_datanode_restarts() {
    let orders = DatanodeOrders::default();
    assert!(orders.check(LOCATION, block(1), GenStamp::FIRST, ByteSize::new(10)));
    let first = orders.dispatch(LOCATION.node, BUDGET);
    assert_eq!(first.len(), 1);
    orders.resend_checks(NodeId::new(2));
    assert_eq!(orders.dispatch(LOCATION.node, BUDGET), []);
    orders.resend_checks(LOCATION.node);
    assert_eq!(orders.dispatch(LOCATION.node, BUDGET), first);
}

#[test]
fn expired_deletion_is_not_sent() {
    let orders = DatanodeOrders::default();
    let replica = DeletedReplica { due: Timestamp::EPOCH, block: block(1), generation: GenStamp::FIRST };
    orders.offer_deletions(LOCATION, &[replica], 1, Instant::now());
    assert_eq!((orders.dispatch(LOCATION.node, BUDGET), orders.pending_deletions()), (vec![], 0));
}

#[test]
fn steps_of_a_large_outage_are_spread_over_several_replies() {
    const STEPS: u64 = 200_000;
    let orders = DatanodeOrders::default();
    for inode in 0..STEPS {
        let offer = v1::OfferReplica { storage: vec![7; 16], block: Some(block(inode).into()), generation: u64::MAX };
        orders.order(block(inode), LOCATION, v1::task::Kind::Offer(offer));
    }
    let reply = || v1::HeartbeatReply { tasks: orders.dispatch(LOCATION.node, BUDGET), ..Default::default() };
    let [first, second] = [reply(), reply()];
    assert!(first.encoded_len() < proto::MAX_MESSAGE / 4);
    assert!(!second.tasks.is_empty() && !first.tasks.contains(&second.tasks[0]));
}
