//! The sequential specification of a register.

use super::{Action, Outcome, Value};

/// The value of a key, or `None` if it does not exist.
pub(super) type RegisterState = Option<Value>;

/// Returns the outcome of an action and the state after it.
pub(super) fn apply(before: RegisterState, action: Action) -> (Outcome, RegisterState) {
    match (action, before) {
        (Action::Read, _) => (Outcome::Found(before), before),
        (Action::Put(value), _) | (Action::Create(value), None) => (Outcome::Done, Some(value)),
        (Action::Replace { expected, with }, Some(current)) if current == expected => (Outcome::Done, Some(with)),
        (Action::Delete, Some(_)) | (Action::Remove, _) => (Outcome::Done, None),
        (Action::Create(_), Some(_)) | (Action::Replace { .. }, _) | (Action::Delete, None) => {
            (Outcome::Refused, before)
        }
    }
}

/// Returns the state after an action, or `None` if the action cannot have `outcome` in the state `before`.
pub(super) fn apply_if_consistent(before: RegisterState, action: Action, outcome: Outcome) -> Option<RegisterState> {
    let (actual, after) = apply(before, action);
    (outcome == Outcome::Unknown || outcome == actual).then_some(after)
}
