use super::*;
use ClockStanding::{Confirmed, Disputed, Starting, Unverified};

const DAY: i64 = 86_400;
/// The true time at boot, in seconds.
const BOOT: i64 = 20_000 * DAY;

/// A vote whose clocks are given by their errors in seconds.
struct VoteFixture {
    vote: ClockVote,
    uptime: i64,
}

fn timestamp(seconds: i64) -> Timestamp {
    Timestamp::from_nanos(seconds.unsigned_abs() * 1_000_000_000)
}

impl VoteFixture {
    fn start(state_age: i64, other_nodes: usize) -> Self {
        Self { vote: ClockVote::new(Duration::ZERO, timestamp(BOOT - state_age), other_nodes), uptime: 0 }
    }

    fn boot(&self) -> Duration {
        Duration::from_secs(self.uptime.unsigned_abs())
    }

    /// Lets `seconds` pass, and records the clocks of the first nodes.
    fn hear(&mut self, seconds: i64, errors: &[i64]) {
        self.uptime += seconds;
        for (node, error) in (0..).zip(errors) {
            self.vote.record(ClockSource::Member(node), Some(timestamp(BOOT + self.uptime + error)), self.boot());
        }
    }

    /// Returns the error of the time that is used, and the standing.
    fn read(&mut self, error: i64) -> (i64, ClockStanding) {
        let (time, standing) =
            self.vote.read(ClockPair { system: timestamp(BOOT + self.uptime + error), boot: self.boot() });
        ((time.nanos() / 1_000_000_000) as i64 - BOOT - self.uptime, standing)
    }
}

/// Checks invariants 1 and 2.
#[test]
fn jump_of_the_local_clock_is_ignored_until_the_others_follow() {
    for error in [3650 * DAY, -3650 * DAY, 61] {
        let mut fixture = VoteFixture::start(0, 2);
        fixture.hear(5, &[0, 0]);
        assert_eq!((fixture.read(0), fixture.read(error)), ((0, Confirmed), (0, Disputed)));
        fixture.hear(DAY, &[]);
        assert_eq!(fixture.read(error), (0, Disputed), "the others have fallen silent");
        fixture.hear(1, &[error, 0]);
        assert_eq!(fixture.read(error), (error, Confirmed));
    }
}

#[test]
fn jump_right_after_a_restart_is_ignored() {
    let mut fixture = VoteFixture::start(0, 3);
    assert_eq!((fixture.read(0), fixture.read(365 * DAY)), ((0, Unverified), (0, Starting)));
    fixture.hear(0, &[0, 0]);
    assert_eq!((fixture.read(0), fixture.read(365 * DAY)), ((0, Confirmed), (0, Starting)));
}

#[test]
fn cluster_that_was_off_for_a_month_has_the_right_time_despite_one_wrong_clock() {
    for others in [1, 2, 4] {
        for error in [3650 * DAY, -3650 * DAY] {
            let mut fixture = VoteFixture::start(30 * DAY, others);
            assert_eq!(fixture.read(error).1, Starting);
            fixture.hear(2, &vec![0; others]);
            assert_eq!(fixture.read(error), (0, Disputed), "the local clock is wrong");

            let mut fixture = VoteFixture::start(30 * DAY, others);
            fixture.hear(2, &[vec![error], vec![0; others - 1]].concat());
            assert_eq!(fixture.read(0), (0, if others == 1 { Disputed } else { Confirmed }), "another clock is wrong");
        }
    }
}

/// Checks invariant 3.
#[test]
fn datanodes_of_one_wrong_machine_do_not_move_the_time_ahead() {
    let mut fixture = VoteFixture::start(DAY, 3);
    fixture.hear(2, &[3650 * DAY; 3]);
    assert_eq!(fixture.read(0), (0, Disputed));
}

#[test]
fn starting_member_waits_for_a_majority_or_two_heartbeats() {
    assert_eq!(VoteFixture::start(DAY, 0).read(0), (0, Confirmed), "it is alone");
    assert_eq!(VoteFixture::start(10, 4).read(0), (0, Unverified), "its clock agrees with its state");
    let mut fixture = VoteFixture::start(DAY, 4);
    fixture.hear(1, &[0]);
    assert_eq!(fixture.read(0).1, Starting);
    fixture.hear(0, &[0, 0]);
    assert_eq!(fixture.read(0).1, Confirmed);
}

#[test]
fn unheard_nodes_leave_the_clock_unverified_and_older_ones_do_not() {
    let mut fixture = VoteFixture::start(DAY, 1);
    fixture.hear(2, &[]);
    assert_eq!(fixture.read(0), (0, Unverified));
    fixture.vote.record(ClockSource::Member(1), None, fixture.boot());
    fixture.hear(1, &[]);
    assert_eq!(fixture.read(0), (0, Confirmed));
}

#[test]
fn readings_of_silent_nodes_expire_while_another_is_heard() {
    let mut fixture = VoteFixture::start(0, 3);
    fixture.hear(5, &[0, DAY, DAY]);
    assert_eq!(fixture.read(0).1, Disputed);
    fixture.hear(61, &[0]);
    assert_eq!(fixture.read(0).1, Confirmed);
}
