//! A linearizability checker. It treats each key as a register, on which every operation must appear to take effect
//! atomically between its call and its return.
//!
//! Invariants, cited by tests:
//! 1. A history is accepted if and only if it is linearizable. An operation follows another if it was called after the
//!    other returned. Operations with equal timestamps overlap.
//! 2. An operation with an unknown outcome may take effect at any time after its call, or never. A failed operation has
//!    no effect and is ignored.
//! 3. Memory is bounded by the number of overlapping operations, not by the length of the history. Beyond the limit,
//!    the check is inconclusive.
//! 4. A violation reports the shortest sequence of operations that ends with the first impossible result and is not
//!    linearizable from any earlier value of the key.

mod register;
mod search;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use search::SearchFailure;

/// A value written to a register. A history is most informative if each write has a unique value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct RegisterValue(pub u64);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RegisterAction {
    /// Writes a value. Refused if the key exists.
    Create(RegisterValue),
    Put(RegisterValue),
    /// Compares and swaps. Refused unless the key holds `expected`.
    Replace {
        expected: RegisterValue,
        with: RegisterValue,
    },
    Read,
    /// Deletes the key. Refused if it does not exist.
    Delete,
    /// Deletes the key. Succeeds even if it does not exist.
    Remove,
}

impl RegisterAction {
    /// Returns the value that the action writes, or `None` for reads and deletions.
    pub fn written(self) -> Option<RegisterValue> {
        match self {
            Self::Create(value) | Self::Put(value) | Self::Replace { with: value, .. } => Some(value),
            Self::Read | Self::Delete | Self::Remove => None,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RegisterOutcome {
    /// The operation took effect.
    Done,
    /// A read returned this value, or `None` for a missing key.
    Found(Option<RegisterValue>),
    /// The precondition of the operation did not hold.
    Refused,
    /// The operation failed regardless of the key's value, and will never take effect.
    Failed,
    Unknown,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegisterOperation {
    pub key: String,
    pub client: usize,
    pub action: RegisterAction,
    pub outcome: RegisterOutcome,
    /// The time of the call, on a monotonic clock common to all clients.
    pub called: Duration,
    /// The time of the return. Ignored if the outcome is unknown.
    pub answered: Duration,
}

/// The reason why a history is not accepted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LinearizabilityError {
    #[error("no order of these operations on {key} explains their outcomes:{}", lines(.window))]
    NoOrder { key: String, window: Vec<RegisterOperation> },
    #[error(
        "the operations on {key} up to {answered:?} have more than {limit} orders at once; use more keys or fewer clients"
    )]
    TooManyOrders { key: String, answered: Duration, limit: usize },
}

/// Checks that a history is linearizable (invariant 1). The operations may be in any order.
pub fn check(history: Vec<RegisterOperation>) -> Result<(), LinearizabilityError> {
    let mut keys: BTreeMap<String, Vec<RegisterOperation>> = BTreeMap::new();
    for operation in history {
        keys.entry(operation.key.clone()).or_default().push(operation);
    }
    for (key, mut operations) in keys {
        operations.retain(|operation| operation.outcome != RegisterOutcome::Failed);
        operations.sort_by_key(|operation| operation.called);
        match search::run(&operations, [None]) {
            Ok(()) => {}
            Err(SearchFailure::NoOrder { index }) => {
                return Err(LinearizabilityError::NoOrder { key, window: search::window(operations, index) });
            }
            Err(SearchFailure::TooMany { index }) => {
                let answered = operations[index].answered;
                return Err(LinearizabilityError::TooManyOrders { key, answered, limit: search::MAX_ORDERS });
            }
        }
    }
    Ok(())
}

impl fmt::Display for RegisterOperation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}..", self.called)?;
        if self.outcome != RegisterOutcome::Unknown {
            write!(f, "{:?}", self.answered)?;
        }
        write!(f, " client {}: ", self.client)?;
        match self.action {
            RegisterAction::Create(value) => write!(f, "create {}", value.0)?,
            RegisterAction::Put(value) => write!(f, "put {}", value.0)?,
            RegisterAction::Replace { expected, with } => write!(f, "replace {} with {}", expected.0, with.0)?,
            RegisterAction::Read => write!(f, "read")?,
            RegisterAction::Delete => write!(f, "delete")?,
            RegisterAction::Remove => write!(f, "remove")?,
        }
        match self.outcome {
            RegisterOutcome::Done => write!(f, ": done"),
            RegisterOutcome::Found(Some(value)) => write!(f, ": found {}", value.0),
            RegisterOutcome::Found(None) => write!(f, ": found nothing"),
            RegisterOutcome::Refused => write!(f, ": refused"),
            RegisterOutcome::Failed => write!(f, ": failed"),
            RegisterOutcome::Unknown => write!(f, ": unknown"),
        }
    }
}

fn lines(operations: &[RegisterOperation]) -> String {
    operations.iter().map(|operation| format!("\n  {operation}")).collect()
}
