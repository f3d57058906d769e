//! Runs the queue in front of a model of the log, in simulated time.

use proptest::prelude::*;

use super::*;

/// The time from the start of a turn until its requests can be applied.
const COMMIT_TIME: Duration = Duration::from_millis(2);
const CHEAP: Duration = Duration::from_micros(20);

/// A user who keeps `depth` requests in progress on each stream.
#[derive(Debug, Clone, Copy)]
struct ModelUser {
    streams: u64,
    depth: usize,
    cost: Duration,
}

#[derive(Debug, Clone, Copy, Default)]
struct ModelResult {
    requests: usize,
    time: Duration,
}

const LIGHT: ModelUser = ModelUser { streams: 1, depth: 1, cost: CHEAP };
const FLOOD: ModelUser = ModelUser { streams: 4, depth: 1024, cost: CHEAP };

/// Returns what each user has got in ten seconds.
fn run(users: &[ModelUser]) -> Vec<ModelResult> {
    let start = Instant::now();
    let mut now = start;
    let mut queue = TurnQueue::new(1, Duration::from_millis(1), now);
    queue.is_shared = users.len() > 1;
    let mut log = VecDeque::new();
    for (uid, user) in (0..).zip(users) {
        log.extend((0..user.streams).filter_map(|stream| Some((queue.add(stream, uid, user.depth, now)?, now))));
    }
    let mut results = vec![ModelResult::default(); users.len()];
    while now < start + Duration::from_secs(10) {
        log.extend(std::iter::from_fn(|| Some((queue.next(now)?, now))));
        let (grant, started) = log.pop_front().expect("a waiting request starts (invariant 3)");
        let cost = times(users[grant.user as usize].cost, grant.count);
        now = now.max(started + COMMIT_TIME) + cost;
        queue.finish(grant, TurnOutcome { count: grant.count, cost: Some(cost), elapsed: now - started }, now);
        log.extend(queue.add(grant.stream, grant.user, grant.count, now).map(|grant| (grant, now)));
        results[grant.user as usize].requests += grant.count;
        results[grant.user as usize].time += cost;
    }
    results
}

#[test]
fn lone_user_keeps_the_thread_busy() {
    assert!(run(&[FLOOD])[0].time > Duration::from_millis(9900));
}

#[test]
fn light_user_keeps_half_of_its_rate_beside_floods() {
    let alone = run(&[LIGHT])[0].requests;
    for floods in [1, 10] {
        let results = run(&[&[LIGHT], &vec![FLOOD; floods][..]].concat());
        assert!(results[0].requests * 2 >= alone, "{floods} floods: {results:?}, and {alone} alone");
        let busy: Duration = results.iter().map(|result| result.time).sum();
        assert!(busy > Duration::from_secs(5), "{floods} floods use only {busy:?}");
    }
}

#[test]
fn debt_delays_a_user_for_a_limited_time() {
    let now = Instant::now();
    let mut queue = TurnQueue::new(1, Duration::from_millis(1), now);
    queue.is_shared = true;
    queue.charge(1, Duration::from_secs(3600), now);
    assert_eq!(queue.add(1, 1, 1, now), None);
    let mut grant = queue.add(2, 2, usize::MAX, now).expect("a new user is light");
    let mut served = Duration::ZERO;
    while grant.user == 2 {
        served += times(CHEAP, grant.count);
        let outcome = TurnOutcome { count: grant.count, cost: Some(times(CHEAP, grant.count)), ..Default::default() };
        queue.finish(grant, outcome, now);
        grant = queue.next(now).expect("the window is empty");
    }
    assert!(served.abs_diff(MAX_DEBT) < TOLERANCE, "{served:?}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn heavy_users_get_equal_time(shapes in prop::collection::vec((1..200_u64, 10..5000_u64), 2..6)) {
        let user = |&(streams, micros): &(u64, u64)| {
            ModelUser { streams, depth: (1024 / streams) as usize, cost: Duration::from_micros(micros) }
        };
        let results = run(&Vec::from_iter(shapes.iter().map(user)));
        let times = || results.iter().map(|result| result.time);
        prop_assert!(times().max() <= times().min().map(|time| time.mul_f64(1.1)), "{results:?}");
    }

    /// Any sequence of calls leaves the queue empty once all turns have ended.
    #[test]
    fn every_request_gets_one_turn(steps in prop::collection::vec((0..5_u8, 0..3_u64, 0..3_u32, 1..500_usize), 0..300)) {
        let mut now = Instant::now();
        let mut queue = TurnQueue::new(2, Duration::from_millis(1), now);
        let mut waiting = BTreeMap::<(u64, u32), usize>::new();
        let mut running = VecDeque::new();
        for (step, stream, user, count) in steps {
            now += Duration::from_millis(count as u64);
            queue.is_shared = count % 2 == 0;
            let queued = waiting.entry((stream, user)).or_default();
            let grant = match step {
                0 => {
                    *queued += count;
                    queue.add(stream, user, count, now)
                }
                1 => queue.next(now),
                2 => Some(queue.overtake(stream, user, count.min(*queued), now)),
                3 => {
                    waiting.retain(|(other, _), _| *other != stream);
                    queue.withdraw(stream, now);
                    None
                }
                _ => {
                    let outcome = TurnOutcome { count: count % 3, cost: Some(times(CHEAP, count)), ..Default::default() };
                    running.pop_front().into_iter().for_each(|grant| queue.finish(grant, outcome, now));
                    None
                }
            };
            if let Some(grant) = grant {
                *waiting.entry((grant.stream, grant.user)).or_default() -= grant.count;
                running.push_back(grant);
            }
            prop_assert_eq!(queue.waiting(), waiting.values().sum::<usize>());
        }
        while let Some(grant) = running.pop_front().or_else(|| queue.next(now)) {
            queue.finish(grant, TurnOutcome::default(), now);
        }
        prop_assert_eq!((queue.waiting(), queue.running()), (0, Duration::ZERO));
    }
}
