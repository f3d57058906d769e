//! Logs refused connections, with a rate limit so that they cannot fill the disk.

use std::collections::HashSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use namespace::audit::AuditedOperation;
use nonpoison::Mutex;
use tracing::info;
use types::Code;

use crate::audit::{AuditLog, AuditRecord, AuditSource};

/// The period in which each address is logged at most once, for up to [`MAX_ADDRESSES`] addresses.
const INTERVAL: Duration = Duration::from_secs(60);
const MAX_ADDRESSES: usize = 1024;

#[derive(Debug)]
pub(super) struct RefusalLog {
    audit: Arc<AuditLog>,
    limit: Mutex<RateLimit>,
}

impl RefusalLog {
    pub(super) fn new(audit: Arc<AuditLog>) -> Self {
        Self { audit, limit: Mutex::new(RateLimit { window_start: Instant::now(), logged_addresses: HashSet::new() }) }
    }

    pub(super) async fn record(&self, address: SocketAddr, reason: String) {
        if !self.limit.lock().admit(address.ip(), Instant::now()) {
            return;
        }
        info!(%address, reason, "connection rejected");
        let operation = AuditedOperation::read("Connect").on(reason);
        let error_code = Some(Code::NotPermitted);
        if self.audit.should_log(operation.class, error_code) {
            let at = SystemTime::now();
            let from = AuditSource { address: address.to_string().into(), key: None };
            let entry =
                AuditRecord { at, operation, principal: None, by: String::new(), from, session: None, error_code };
            self.audit.write(vec![entry]).await;
        }
    }
}

#[derive(Debug)]
struct RateLimit {
    window_start: Instant,
    logged_addresses: HashSet<IpAddr>,
}

impl RateLimit {
    fn admit(&mut self, address: IpAddr, now: Instant) -> bool {
        if now.duration_since(self.window_start) >= INTERVAL {
            self.window_start = now;
            self.logged_addresses.clear();
        }
        self.logged_addresses.len() < MAX_ADDRESSES && self.logged_addresses.insert(address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_are_rate_limited_per_address_and_in_total() {
        let window_start = Instant::now();
        let address = |index: u32| IpAddr::from(index.to_be_bytes());
        let mut limit = RateLimit { window_start, logged_addresses: HashSet::new() };
        assert!(limit.admit(address(1), window_start) && !limit.admit(address(1), window_start + INTERVAL / 2));
        let later = window_start + INTERVAL;
        assert_eq!((1..5000).filter(|index| limit.admit(address(*index), later)).count(), MAX_ADDRESSES);
    }
}
