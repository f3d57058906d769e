//! Reports problems with the certificate of an HTTP server to the namenodes, where `admin doctor` finds them.

use std::net::SocketAddr;
use std::time::{Duration, SystemTime};

use client::{Admin, Config};
use web::ServerCertificate;

/// The interval between checks: a third of the time for which a namenode keeps a report.
const INTERVAL: Duration = Duration::from_secs(5);

/// Watches a certificate until the process ends.
pub(super) fn watch(certificate: Option<ServerCertificate>, role: &str, address: SocketAddr, config: &Config) {
    let Some(certificate) = certificate else { return };
    let admin = Admin::unconnected(config);
    let server = format!("the {role} on {} ({address})", config.host);
    tokio::spawn(async move {
        loop {
            if let Some(problem) = certificate.status().warning(SystemTime::now())
                && let Err(error) = admin.report_certificate(&server, &problem).await
            {
                tracing::debug!(%error, problem, "cannot report a problem with the certificate");
            }
            tokio::time::sleep(INTERVAL).await;
        }
    });
}
