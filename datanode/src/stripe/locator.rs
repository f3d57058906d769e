//! Gets the layouts of stripes from the namenodes, and caches them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use nonpoison::Mutex;
use proto::v1;
use proto::v1::datanodes_client::DatanodesClient;
use tls::NodeAddress;
use tokio::time::timeout;
use tonic::transport::{Channel, Endpoint};
use types::{BlockId, ClusterId, NodeId};

use super::layout::StripeLayout;
use crate::namenodes::KnownNamenodes;

const MAX_CACHED: usize = 128;
/// The timeout of a call to one namenode, including connecting.
const CALL_DEADLINE: Duration = Duration::from_secs(2);

/// The reason why no namenode returned the stripe of a block.
#[derive(Debug, thiserror::Error)]
#[error("cannot locate the stripe of {block}: {}", reasons.join("; "))]
pub(crate) struct LocateError {
    block: BlockId,
    reasons: Vec<String>,
}

/// A layout, and the columns that recent reads found slow or unreadable.
#[derive(Debug)]
pub(crate) struct LocatedStripe {
    pub(crate) layout: Arc<StripeLayout>,
    requested: Instant,
    /// A bit for each column.
    demoted: AtomicU32,
}

impl LocatedStripe {
    pub(crate) fn is_demoted(&self, column: usize) -> bool {
        self.demoted.load(Ordering::Relaxed) & (1 << column) != 0
    }

    pub(crate) fn set_demoted(&self, column: usize, is_demoted: bool) {
        if is_demoted {
            self.demoted.fetch_or(1 << column, Ordering::Relaxed);
        } else {
            self.demoted.fetch_and(!(1 << column), Ordering::Relaxed);
        }
    }
}

/// A client for `LocateStripe` with a bounded cache.
#[derive(Debug)]
pub(crate) struct StripeLocator {
    cluster: ClusterId,
    namenodes: Arc<KnownNamenodes>,
    /// The namenode that served the last successful call.
    preferred: Mutex<Option<(NodeAddress, Channel)>>,
    /// The cached layouts, newest first.
    cache: Mutex<VecDeque<Arc<LocatedStripe>>>,
}

impl StripeLocator {
    pub(crate) fn new(cluster: ClusterId, namenodes: Arc<KnownNamenodes>) -> Self {
        Self { cluster, namenodes, preferred: Mutex::default(), cache: Mutex::default() }
    }

    /// Returns the newest cached stripe that has this member, and its age.
    pub(crate) fn cached(&self, block: BlockId) -> Option<(Arc<LocatedStripe>, Duration)> {
        let cache = self.cache.lock();
        let stripe = cache.iter().find(|stripe| stripe.layout.member(block).is_some())?;
        Some((Arc::clone(stripe), stripe.requested.elapsed()))
    }

    /// Queries one namenode after the other until one returns a stripe that has this member.
    pub(crate) async fn locate(&self, node: NodeId, block: BlockId) -> Result<Arc<LocatedStripe>, LocateError> {
        let preferred = self.preferred.lock().clone();
        let mut others = self.namenodes.contacts(&self.namenodes.members().borrow());
        others.retain(|address| preferred.as_ref().is_none_or(|(preferred, _)| preferred != address));
        let mut reasons = Vec::new();
        for (address, channel) in preferred.into_iter().chain(others.into_iter().map(|address| self.connect(address))) {
            let requested = Instant::now();
            match self.call(channel.clone(), node, block).await {
                Ok(layout) => {
                    *self.preferred.lock() = Some((address, channel));
                    return Ok(self.insert(layout, requested));
                }
                Err(reason) => reasons.push(format!("namenode {address}: {reason}")),
            }
        }
        Err(LocateError { block, reasons })
    }

    fn connect(&self, address: NodeAddress) -> (NodeAddress, Channel) {
        let endpoint =
            Endpoint::from_shared(format!("http://{address}")).expect("the address is a valid URI authority");
        (address, self.namenodes.channel(&endpoint.connect_timeout(CALL_DEADLINE).tcp_nodelay(true)))
    }

    async fn call(&self, channel: Channel, node: NodeId, block: BlockId) -> Result<StripeLayout, String> {
        let cluster = self.cluster.as_bytes().to_vec();
        let request = v1::LocateStripeRequest { cluster, node: node.get(), block: Some(block.into()) };
        let mut client = DatanodesClient::new(channel).max_decoding_message_size(proto::MAX_MESSAGE);
        let reply = timeout(CALL_DEADLINE, client.locate_stripe(request)).await.map_err(|_| "timed out")?;
        let mut layout = match reply.map_err(|status| status.message().to_owned())?.into_inner().result {
            Some(v1::locate_stripe_reply::Result::Layout(layout)) => {
                StripeLayout::read(&layout).map_err(|error| error.to_string())?
            }
            Some(v1::locate_stripe_reply::Result::Error(error)) => return Err(error.message),
            None => return Err("the reply is empty".to_owned()),
        };
        layout.member(block).ok_or("the reply describes another stripe")?;
        layout.remove_decoders();
        Ok(layout)
    }

    /// Caches a layout in place of an older one of the same stripe. Its age counts from `requested`.
    pub(crate) fn insert(&self, layout: StripeLayout, requested: Instant) -> Arc<LocatedStripe> {
        let stripe = Arc::new(LocatedStripe { layout: Arc::new(layout), requested, demoted: AtomicU32::new(0) });
        let mut cache = self.cache.lock();
        cache.retain(|cached| cached.layout.id != stripe.layout.id);
        cache.truncate(MAX_CACHED - 1);
        cache.push_front(Arc::clone(&stripe));
        stripe
    }
}
