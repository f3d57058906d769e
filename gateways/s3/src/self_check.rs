//! Periodically checks that the gateway can verify signatures, and reports the result to the namenodes for `status` and
//! `doctor`.

use std::time::Duration;

use access_keys::SealingKey;
use client::Client;
use tracing::{debug, error};

/// The interval between reports, which is a third of the lifetime of a registration.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// The number of reports between two checks. A check is expensive, because it reads all access keys.
const REPORTS_PER_CHECK: u32 = 6;
const WRONG_KEY: &str = "its secrets_key opens none of the secrets in this cluster, so it refuses every signed request";
const REMEDY: &str = "copy secrets.key from a namenode or another gateway, and restart it";

/// Checks and reports until the future is dropped. `name` identifies the gateway in reports.
pub(crate) async fn run(client: Client, sealing: SealingKey, name: String) {
    let mut problem = None;
    loop {
        match client.objects().access_keys().await {
            Ok(keys) if keys.is_empty() || keys.iter().any(|key| sealing.open(&key.id, &key.sealed).is_ok()) => {
                problem = None
            }
            Ok(_) if problem.replace(WRONG_KEY).is_none() => error!(problem, "the gateway does not work"),
            Ok(_) => {}
            Err(error) => debug!(%error, "cannot check the secrets key"),
        }
        for _ in 0..REPORTS_PER_CHECK {
            if let Err(error) = client.admin().report_gateway_with_remedy(&name, problem, Some(REMEDY)).await {
                debug!(%error, "cannot register the gateway");
            }
            tokio::time::sleep(REPORT_INTERVAL).await;
        }
    }
}
