//! Limits the rate at which a mirror or an import reads content.

use std::time::Duration;

use nonpoison::Mutex;
use tokio::time::Instant;
use types::ByteSize;

/// The maximum number of bytes that are read and stored at once. Each concurrent copy holds this much in memory.
const MAX_PIECE: u64 = 8 << 20;
const MIN_PIECE: u64 = 64 << 10;

/// A rate limiter, shared by all concurrent copies. The default is unlimited.
#[derive(Debug, Default)]
pub struct Bandwidth {
    bytes_per_second: Option<u64>,
    /// The time until which the admitted bytes use up the limit.
    busy_until: Mutex<Option<Instant>>,
}

impl Bandwidth {
    /// Creates a limiter for this many bytes per second.
    pub fn new(per_second: Option<ByteSize>) -> Self {
        Self { bytes_per_second: per_second.map(|rate| rate.get().max(1)), busy_until: Mutex::default() }
    }

    /// Returns the length of a piece. Under a limit it takes a quarter of a second, so that bursts are short.
    pub(super) fn piece(&self) -> u64 {
        self.bytes_per_second.map_or(MAX_PIECE, |rate| (rate / 4).clamp(MIN_PIECE, MAX_PIECE))
    }

    /// Waits until the limit has room for more bytes.
    pub async fn admit(&self, bytes: u64) {
        let Some(rate) = self.bytes_per_second else { return };
        let deadline = {
            let mut busy_until = self.busy_until.lock();
            let start = busy_until.map_or_else(Instant::now, |deadline| deadline.max(Instant::now()));
            *busy_until.insert(start + Duration::from_secs_f64(bytes as f64 / rate as f64))
        };
        tokio::time::sleep_until(deadline).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn limit_is_shared_and_idle_time_earns_no_credit() {
        let bandwidth = Bandwidth::new(Some(ByteSize::new(1000)));
        bandwidth.admit(1).await;
        tokio::time::advance(Duration::from_secs(60)).await;
        let started = Instant::now();
        tokio::join!(bandwidth.admit(1000), bandwidth.admit(2000));
        assert_eq!(started.elapsed().as_secs(), 3);
    }
}
