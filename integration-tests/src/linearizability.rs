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
pub struct Value(pub u64);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// Writes a value. Refused if the key exists.
    Create(Value),
    Put(Value),
    /// Compares and swaps. Refused unless the key holds `expected`.
    Replace {
        expected: Value,
        with: Value,
    },
    Read,
    /// Deletes the key. Refused if it does not exist.
    Delete,
    /// Deletes the key. Succeeds even if it does not exist.
    Remove,
}

impl Action {
    /// Returns the value that the action writes, or `None` for reads and deletions.
    pub fn written(self) -> Option<Value> {
        match self {
            Self::Create(value) | Self::Put(value) | Self::Replace { with: value, .. } => Some(value),
            Self::Read | Self::Delete | Self::Remove => None,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// The operation took effect.
    Done,
    /// A read returned this value, or `None` for a missing key.
    Found(Option<Value>),
    /// The precondition of the operation did not hold.
    Refused,
    /// The operation failed regardless of the key's value, and will never take effect.
    Failed,
    Unknown,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Operation {
    pub key: String,
    pub client: usize,
    pub action: Action,
    pub outcome: Outcome,
    /// The time of the call, on a monotonic clock common to all clients.
    pub called: Duration,
    /// The time of the return. Ignored if the outcome is unknown.
    pub answered: Duration,
}

/// The reason why a history is not accepted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("no order of these operations on {key} explains their outcomes:{}", lines(.window))]
    NoOrder { key: String, window: Vec<Operation> },
    #[error(
        "the operations on {key} up to {answered:?} have more than {limit} orders at once; use more keys or fewer clients"
    )]
    TooManyOrders { key: String, answered: Duration, limit: usize },
}

/// Checks that a history is linearizable (invariant 1). The operations may be in any order.
pub fn check(history: Vec<Operation>) -> Result<(), Refusal> {
    let mut keys: BTreeMap<String, Vec<Operation>> = BTreeMap::new();
    for operation in history {
        keys.entry(operation.key.clone()).or_default().push(operation);
    }
    for (key, mut operations) in keys {
        operations.retain(|operation| operation.outcome != Outcome::Failed);
        operations.sort_by_key(|operation| operation.called);
        match search::run(&operations, [None]) {
            Ok(()) => {}
            Err(SearchFailure::NoOrder { index }) => {
                return Err(Refusal::NoOrder { key, window: search::window(operations, index) });
            }
            Err(SearchFailure::TooMany { index }) => {
                let answered = operations[index].answered;
                return Err(Refusal::TooManyOrders { key, answered, limit: search::MAX_ORDERS });
            }
        }
    }
    Ok(())
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}..", self.called)?;
        if self.outcome != Outcome::Unknown {
            write!(f, "{:?}", self.answered)?;
        }
        write!(f, " client {}: ", self.client)?;
        match self.action {
            Action::Create(value) => write!(f, "create {}", value.0)?,
            Action::Put(value) => write!(f, "put {}", value.0)?,
            Action::Replace { expected, with } => write!(f, "replace {} with {}", expected.0, with.0)?,
            Action::Read => write!(f, "read")?,
            Action::Delete => write!(f, "delete")?,
            Action::Remove => write!(f, "remove")?,
        }
        match self.outcome {
            Outcome::Done => write!(f, ": done"),
            Outcome::Found(Some(value)) => write!(f, ": found {}", value.0),
            Outcome::Found(None) => write!(f, ": found nothing"),
            Outcome::Refused => write!(f, ": refused"),
            Outcome::Failed => write!(f, ": failed"),
            Outcome::Unknown => write!(f, ": unknown"),
        }
    }
}

fn lines(operations: &[Operation]) -> String {
    operations.iter().map(|operation| format!("\n  {operation}")).collect()
}
