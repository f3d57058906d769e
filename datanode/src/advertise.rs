//! Keeps the advertised address current. The name of a node that has just moved may still resolve to its old address.

use std::sync::Arc;
use std::time::Duration;

use tls::NodeAddress;
use tokio_util::sync::CancellationToken;
use tracing::{debug, info};

use crate::node::NodeContext;

const INTERVAL: Duration = Duration::from_secs(5);

/// Resolves `advertise` periodically until `stop` is cancelled. The leader requests a new registration when the address
/// in the heartbeats changes.
pub(crate) async fn refresh_periodically(node: Arc<NodeContext>, stop: CancellationToken) {
    let Some(name @ NodeAddress::Name { .. }) = &node.settings.advertise else { return };
    stop.run_until_cancelled(async {
        loop {
            tokio::time::sleep(INTERVAL).await;
            let old = node.address();
            match name.resolve_own_again(old).await {
                Ok(new) if new != old => {
                    info!(%name, %old, %new, "advertised address changed");
                    node.set_address(new);
                }
                Ok(_) => {}
                Err(error) => debug!(%name, %error, "cannot resolve the advertised name"),
            }
        }
    })
    .await;
}
