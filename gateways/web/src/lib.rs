//! What operators read of a role over HTTP: its metrics, how it is, and, on namenodes, the web page (see `site`).
//!
//! ```text
//! /metrics   numbers, in the text format that Prometheus reads     /livez    whether the process answers
//! /healthz   one word and, for whoever may read metrics, the reasons; 503 when it cannot serve
//! ```
//!
//! Invariants, cited by tests:
//! 1. Nothing but health is told to another machine without TLS.
//! 2. Health is one verdict: this server, the metrics and the command line say the same word.
//! 3. A page of another site reads and changes nothing here, whatever its name resolves to.
//! 4. Whatever a peer sends is answered or its connection closed, in bounded time and memory.
//! 5. Metrics are for this machine, for the networks that the settings list, and for access keys.

mod cluster;
mod origin;
mod probes;
mod server;
mod settings;
mod site;
#[cfg(test)]
mod tests;
mod verdict;

pub use cluster::Cluster;
pub use http_listener::ServerCertificate;
pub use probes::Observe;
pub use server::{Error, HttpServer, Pages, Role};
pub use settings::Settings;
pub use verdict::{Judge, Verdict};
