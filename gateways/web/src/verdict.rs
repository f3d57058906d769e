//! The health state that a node reports.

use std::sync::Arc;

use client::health::Health;
use futures::future::BoxFuture;
use serde::Serialize;

/// A health state, with its reasons.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct HealthVerdict {
    pub health: Health,
    /// The problems, most severe first.
    pub reasons: Vec<String>,
}

impl HealthVerdict {
    /// Derives the state: unavailable unless `is_serving`, degraded if there are reasons, and otherwise healthy.
    pub fn of(is_serving: bool, reasons: Vec<String>) -> Self {
        let health = match (is_serving, reasons.is_empty()) {
            (false, _) => Health::Unavailable,
            (true, false) => Health::Degraded,
            (true, true) => Health::Healthy,
        };
        Self { health, reasons }
    }
}

/// A callback that returns the current health.
pub type HealthProbe = Arc<dyn Fn() -> BoxFuture<'static, HealthVerdict> + Send + Sync>;
