//! The health of a server, as its role reports it.

use std::sync::Arc;

use client::health::Health;
use futures::future::BoxFuture;
use serde::Serialize;

/// A health state, with its reasons.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Verdict {
    pub health: Health,
    /// The worst first.
    pub reasons: Vec<String>,
}

impl Verdict {
    /// Of a part that can go on, or not, with these troubles.
    pub fn of(serves: bool, reasons: Vec<String>) -> Self {
        let health = match (serves, reasons.is_empty()) {
            (false, _) => Health::Unavailable,
            (true, false) => Health::Degraded,
            (true, true) => Health::Healthy,
        };
        Self { health, reasons }
    }
}

/// Judges, at the moment it is asked.
pub type Judge = Arc<dyn Fn() -> BoxFuture<'static, Verdict> + Send + Sync>;
