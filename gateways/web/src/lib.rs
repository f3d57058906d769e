//! The HTTP server of a node: metrics, health and, on namenodes, the web page (see `site`).
//!
//! ```text
//! /metrics   metrics in the Prometheus text format
//! /livez     200 while the process responds; with `?ready=1`, 503 while a rolling update must wait
//! /healthz   the health state, with reasons if the caller may read metrics; 503 if unavailable
//! ```
//!
//! Invariants, cited by tests:
//! 1. Without TLS, other machines can read only the health state.
//! 2. `/healthz`, the metrics and the command line report the same health state.
//! 3. A page of another site can neither read nor change anything, even if its host name resolves to this server.
//! 4. Any input leads to a response or a closed connection, in bounded time and memory.
//! 5. Metrics are served only to this machine, to the configured networks and to holders of an access key.

mod cluster;
mod origin;
mod probes;
mod redaction;
mod server;
mod settings;
mod site;
#[cfg(test)]
mod tests;
mod verdict;

pub use cluster::ClusterMonitor;
pub use http_listener::ServerCertificate;
pub use probes::{MetricsRefresher, ReadinessProbe};
pub use server::{Error, HttpServer, NodeEndpoints, SiteBackend};
pub use settings::HttpSettings;
pub use verdict::{HealthProbe, HealthVerdict};
