//! The sequential specification of a register.

use super::{RegisterAction, RegisterOutcome, RegisterValue};

/// The value of a key, or `None` if it does not exist.
pub(super) type RegisterState = Option<RegisterValue>;

/// Returns the outcome of an action and the state after it.
pub(super) fn apply(before: RegisterState, action: RegisterAction) -> (RegisterOutcome, RegisterState) {
    match (action, before) {
        (RegisterAction::Read, _) => (RegisterOutcome::Found(before), before),
        (RegisterAction::Put(value), _) | (RegisterAction::Create(value), None) => (RegisterOutcome::Done, Some(value)),
        (RegisterAction::Replace { expected, with }, Some(current)) if current == expected => {
            (RegisterOutcome::Done, Some(with))
        }
        (RegisterAction::Delete, Some(_)) | (RegisterAction::Remove, _) => (RegisterOutcome::Done, None),
        (RegisterAction::Create(_), Some(_)) | (RegisterAction::Replace { .. }, _) | (RegisterAction::Delete, None) => {
            (RegisterOutcome::Refused, before)
        }
    }
}

/// Returns the state after an action, or `None` if the action cannot have `outcome` in the state `before`.
pub(super) fn apply_if_consistent(
    before: RegisterState,
    action: RegisterAction,
    outcome: RegisterOutcome,
) -> Option<RegisterState> {
    let (actual, after) = apply(before, action);
    (outcome == RegisterOutcome::Unknown || outcome == actual).then_some(after)
}
