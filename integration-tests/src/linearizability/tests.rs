use std::time::Duration;

use proptest::prelude::*;

use super::register::{RegisterState, apply, apply_if_consistent};
use super::{LinearizabilityError, RegisterAction, RegisterOperation, RegisterOutcome, RegisterValue, check};

const ONE: RegisterValue = RegisterValue(1);
const TWO: RegisterValue = RegisterValue(2);

fn succeeded(action: RegisterAction, called: u64, answered: u64) -> RegisterOperation {
    operation(action, RegisterOutcome::Done, called, answered)
}

fn read(value: RegisterState, called: u64, answered: u64) -> RegisterOperation {
    operation(RegisterAction::Read, RegisterOutcome::Found(value), called, answered)
}

fn operation(action: RegisterAction, outcome: RegisterOutcome, called: u64, answered: u64) -> RegisterOperation {
    let called = Duration::from_micros(called);
    let answered = Duration::from_micros(answered);
    RegisterOperation { key: "/key".to_owned(), client: 0, action, outcome, called, answered }
}

/// Returns the operations of the reported violation. Panics if there is none.
fn violation(history: &[RegisterOperation]) -> Vec<RegisterOperation> {
    match check(history.to_vec()) {
        Err(LinearizabilityError::NoOrder { window, .. }) => window,
        other => panic!("{other:?}"),
    }
}

#[test]
fn sequential_history_is_accepted() {
    let replace = RegisterAction::Replace { expected: ONE, with: TWO };
    let history = vec![
        read(None, 0, 1),
        operation(RegisterAction::Delete, RegisterOutcome::Refused, 2, 3),
        operation(replace, RegisterOutcome::Refused, 4, 5),
        succeeded(RegisterAction::Create(ONE), 6, 7),
        operation(RegisterAction::Create(TWO), RegisterOutcome::Refused, 8, 9),
        succeeded(replace, 10, 11),
        read(Some(TWO), 12, 13),
        operation(replace, RegisterOutcome::Refused, 14, 15),
        succeeded(RegisterAction::Put(RegisterValue(3)), 16, 17),
        succeeded(RegisterAction::Delete, 18, 19),
        succeeded(RegisterAction::Remove, 20, 21),
        read(None, 22, 23),
    ];
    assert_eq!(check(history), Ok(()));
}

#[test]
fn overlapping_reads_cannot_go_back_in_time() {
    let write = succeeded(RegisterAction::Put(TWO), 2, 9);
    let initial_write = succeeded(RegisterAction::Put(ONE), 0, 1);
    let history =
        |first, second| vec![initial_write.clone(), write.clone(), read(Some(first), 3, 4), read(Some(second), 5, 6)];
    for (first, second) in [(ONE, ONE), (ONE, TWO), (TWO, TWO)] {
        assert_eq!(check(history(first, second)), Ok(()));
    }
    assert_eq!(violation(&history(TWO, ONE)), history(TWO, ONE)[2..]);
}

#[test]
fn stale_read_is_reported_with_minimal_window() {
    let history = [
        succeeded(RegisterAction::Put(ONE), 0, 1),
        read(Some(ONE), 2, 3),
        succeeded(RegisterAction::Put(TWO), 4, 5),
        read(Some(ONE), 6, 7),
        succeeded(RegisterAction::Delete, 8, 9),
    ];
    assert_eq!(violation(&history), history[2..4]);
}

#[test]
fn lost_update_is_rejected() {
    let replace_with = |value| RegisterAction::Replace { expected: ONE, with: RegisterValue(value) };
    let history =
        [succeeded(RegisterAction::Put(ONE), 0, 1), succeeded(replace_with(2), 2, 6), succeeded(replace_with(3), 3, 7)];
    assert_eq!(violation(&history), history[1..]);
}

#[test]
fn two_successful_exclusive_creates_are_rejected() {
    let history = [
        succeeded(RegisterAction::Create(ONE), 0, 5),
        succeeded(RegisterAction::Create(TWO), 1, 4),
        read(Some(TWO), 6, 7),
    ];
    assert_eq!(violation(&history), history[..2]);
}

#[test]
fn read_of_unwritten_value_is_rejected() {
    let history = [
        succeeded(RegisterAction::Put(ONE), 0, 1),
        read(Some(RegisterValue(99)), 2, 3),
        succeeded(RegisterAction::Put(TWO), 4, 5),
    ];
    assert_eq!(violation(&history), history[1..2]);
}

#[test]
fn lost_acknowledged_write_is_rejected() {
    let history = [succeeded(RegisterAction::Put(ONE), 0, 1), succeeded(RegisterAction::Create(TWO), 3, 4)];
    assert_eq!(violation(&history), history);
    let history =
        [succeeded(RegisterAction::Put(ONE), 0, 1), succeeded(RegisterAction::Put(TWO), 2, 3), read(None, 4, 5)];
    assert_eq!(violation(&history), history[1..]);
}

#[test]
fn unknown_write_applies_at_most_once_after_its_call() {
    let unknown_write = |action| operation(action, RegisterOutcome::Unknown, 2, 2);
    let first = succeeded(RegisterAction::Put(ONE), 0, 1);
    let history = |action, reads: &[RegisterState]| {
        let reads = reads.iter().zip(1_u64..).map(|(value, index)| read(*value, index * 10, index * 10 + 5));
        [first.clone(), unknown_write(action)].into_iter().chain(reads).collect::<Vec<_>>()
    };
    assert_eq!(check(history(RegisterAction::Put(TWO), &[Some(ONE), Some(ONE)])), Ok(()));
    assert_eq!(check(history(RegisterAction::Put(TWO), &[Some(ONE), Some(TWO)])), Ok(()));
    assert_eq!(check(history(RegisterAction::Delete, &[Some(ONE), None])), Ok(()));
    // Reading the old value after the new one would require undoing the write.
    violation(&history(RegisterAction::Put(TWO), &[Some(TWO), Some(ONE)]));
    let mut early_read_history = history(RegisterAction::Put(TWO), &[Some(ONE)]);
    early_read_history.push(read(Some(TWO), 1, 1));
    violation(&early_read_history);
    let mut failed_write_history = history(RegisterAction::Put(TWO), &[Some(TWO)]);
    failed_write_history[1].outcome = RegisterOutcome::Failed;
    violation(&failed_write_history);
}

#[test]
fn keys_are_independent() {
    let other_key = RegisterOperation { key: "/other".to_owned(), ..read(None, 2, 3) };
    assert_eq!(check(vec![succeeded(RegisterAction::Put(ONE), 0, 1), other_key]), Ok(()));
}

#[test]
fn violation_message_lists_operations() {
    let mut history = vec![succeeded(RegisterAction::Put(ONE), 0, 1000), read(None, 2000, 3500)];
    history[1].client = 4;
    let message = check(history).expect_err("the read is stale").to_string();
    let expected = "no order of these operations on /key explains their outcomes:\n  0ns..1ms client 0: put 1: done\n  \
                    2ms..3.5ms client 4: read: found nothing";
    assert_eq!(message, expected);
}

/// Writes with an unknown outcome do not multiply the candidate orders (invariant 3).
#[test]
fn many_unknown_writes_do_not_exhaust_the_search() {
    let mut history: Vec<_> = (0..40)
        .map(|index| {
            operation(RegisterAction::Put(RegisterValue(1000 + index)), RegisterOutcome::Unknown, index, index)
        })
        .collect();
    for index in 0..100 {
        history.push(succeeded(RegisterAction::Put(RegisterValue(index)), 1000 + index * 10, 1005 + index * 10));
        history.push(read(Some(RegisterValue(index)), 1006 + index * 10, 1007 + index * 10));
    }
    assert_eq!(check(history.clone()), Ok(()));
    history.push(read(Some(RegisterValue(98)), 9000, 9001));
    violation(&history);
}

/// A history that exceeds the limit is neither accepted nor reported as a violation (invariant 3).
#[test]
fn too_many_orders_are_inconclusive() {
    let history: Vec<_> =
        (0..40).map(|index| succeeded(RegisterAction::Put(RegisterValue(index)), index, 100 + index)).collect();
    let result = check(history);
    assert!(matches!(result, Err(LinearizabilityError::TooManyOrders { .. })), "{result:?}");
}

fn action() -> impl Strategy<Value = RegisterAction> {
    let value = || (1_u64..4).prop_map(RegisterValue);
    prop_oneof![
        value().prop_map(RegisterAction::Create),
        value().prop_map(RegisterAction::Put),
        (value(), value()).prop_map(|(expected, with)| RegisterAction::Replace { expected, with }),
        Just(RegisterAction::Read),
        Just(RegisterAction::Read),
        Just(RegisterAction::Delete),
        Just(RegisterAction::Remove),
    ]
}

/// Generates linearizable histories by running operations on a register and widening their intervals.
fn valid_history() -> impl Strategy<Value = Vec<RegisterOperation>> {
    let step = (action(), 0_u64..35, 0_u64..35, 0_u8..16);
    prop::collection::vec(step, 1..40).prop_map(|steps| {
        let mut state = None;
        let mut now = 100_u64;
        let mut history = Vec::new();
        for (action, call_margin, return_margin, loss) in steps {
            now += 10;
            let (actual, after) = apply(state, action);
            // Simulate a lost request (0) or a lost response (1).
            let outcome = if loss < 2 { RegisterOutcome::Unknown } else { actual };
            if loss > 0 {
                state = after;
            }
            history.push(operation(action, outcome, now - call_margin, now + return_margin));
        }
        history
    })
}

/// Generates short histories with arbitrary outcomes, which may not be linearizable.
fn arbitrary_history() -> impl Strategy<Value = Vec<RegisterOperation>> {
    let read_outcome = prop::option::of((1_u64..4).prop_map(RegisterValue)).prop_map(RegisterOutcome::Found);
    let outcome = prop_oneof![4 => Just(RegisterOutcome::Done), 2 => Just(RegisterOutcome::Refused), 1 => Just(RegisterOutcome::Unknown)];
    let any_operation = (action(), outcome, read_outcome, 0_u64..20, 0_u64..8).prop_map(
        |(action, outcome, read_outcome, called, duration)| {
            let outcome = if action == RegisterAction::Read { read_outcome } else { outcome };
            operation(action, outcome, called, called + duration)
        },
    );
    prop::collection::vec(any_operation, 1..7)
}

/// Returns whether a history is linearizable, by trying every order that the timestamps allow.
fn has_order(remaining: &[RegisterOperation], state: RegisterState) -> bool {
    let has_known_outcome = |operation: &&RegisterOperation| operation.outcome != RegisterOutcome::Unknown;
    let Some(bound) = remaining.iter().filter(has_known_outcome).map(|operation| operation.answered).min() else {
        return true;
    };
    (0..remaining.len()).any(|index| {
        let mut rest = remaining.to_vec();
        let RegisterOperation { action, outcome, called, .. } = rest.remove(index);
        called <= bound && apply_if_consistent(state, action, outcome).is_some_and(|after| has_order(&rest, after))
    })
}

proptest! {
    #[test]
    fn valid_history_is_accepted(history in valid_history().prop_shuffle()) {
        prop_assert_eq!(check(history), Ok(()));
    }

    #[test]
    fn corrupted_read_starts_the_reported_window(history in valid_history(), index: prop::sample::Index) {
        let reads: Vec<usize> =
            (0..history.len()).filter(|index| matches!(history[*index].outcome, RegisterOutcome::Found(_))).collect();
        prop_assume!(!reads.is_empty());
        let read_index = reads[index.index(reads.len())];
        let mut bad_history = history;
        bad_history[read_index].outcome = RegisterOutcome::Found(Some(RegisterValue(99)));
        prop_assert_eq!(&violation(&bad_history)[0], &bad_history[read_index]);
    }

    #[test]
    fn wrong_read_in_sequential_history_is_rejected(
        history in valid_history(),
        index: prop::sample::Index,
        outcome_index: prop::sample::Index,
    ) {
        let mut state = None;
        let mut history = history;
        for (operation, index) in history.iter_mut().zip(0_u64..) {
            (operation.outcome, state) = apply(state, operation.action);
            operation.called = Duration::from_secs(index);
            operation.answered = Duration::from_millis(index * 1000 + 1);
        }
        let reads: Vec<usize> = (0..history.len()).filter(|index| history[*index].action == RegisterAction::Read).collect();
        prop_assume!(!reads.is_empty());
        let index = reads[index.index(reads.len())];
        let values = [None, Some(RegisterValue(1)), Some(RegisterValue(2)), Some(RegisterValue(3))].map(RegisterOutcome::Found);
        let wrong_outcomes: Vec<RegisterOutcome> = values.into_iter().filter(|value| *value != history[index].outcome).collect();
        history[index].outcome = wrong_outcomes[outcome_index.index(wrong_outcomes.len())];
        prop_assert!(violation(&history).contains(&history[index]));
    }

    #[test]
    fn search_agrees_with_brute_force(history in arbitrary_history()) {
        prop_assert_eq!(check(history.clone()).is_ok(), has_order(&history, None));
    }
}
