//! TCP connections to a host name or an IP address.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::net::TcpStream;

use crate::resolver;

/// The delay before the next address is tried in parallel (RFC 8305).
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// Connects to `HOST:PORT`. Its addresses are raced, so that an address that drops packets does not block the others.
pub async fn connect(address: &str) -> io::Result<TcpStream> {
    connect_to_any(resolver::resolve(address).await?).await
}

pub(crate) async fn connect_to_any(addresses: Vec<SocketAddr>) -> io::Result<TcpStream> {
    race(alternate_families(addresses).into_iter().map(TcpStream::connect)).await
}

/// Returns the first success, or the last error. Starts each attempt when another has failed, or after [`ATTEMPT_DELAY`].
async fn race<T>(mut attempts: impl Iterator<Item = impl Future<Output = io::Result<T>>>) -> io::Result<T> {
    let mut running = FuturesUnordered::new();
    let mut last_error = io::ErrorKind::AddrNotAvailable.into();
    loop {
        running.extend(attempts.next());
        match tokio::time::timeout(ATTEMPT_DELAY, running.next()).await {
            Ok(Some(Ok(connected))) => return Ok(connected),
            Ok(Some(Err(error))) => last_error = error,
            Ok(None) => return Err(last_error),
            Err(_) => {}
        }
    }
}

/// Interleaves IPv4 and IPv6, beginning with the family that the resolver prefers.
fn alternate_families(addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let prefers_ipv6 = addresses.first().is_some_and(SocketAddr::is_ipv6);
    let (preferred, other): (Vec<_>, Vec<_>) =
        addresses.into_iter().partition(|address| address.is_ipv6() == prefers_ipv6);
    let pairs = (0..preferred.len().max(other.len())).flat_map(|index| [preferred.get(index), other.get(index)]);
    pairs.flatten().copied().collect()
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use futures::FutureExt as _;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn silent_address_does_not_hide_the_others() {
        let refused = || ready(Err(io::ErrorKind::ConnectionRefused.into())).boxed();
        let started = tokio::time::Instant::now();
        let attempts = [pending().boxed(), refused(), ready(Ok(3)).boxed()];
        assert_eq!(race(attempts.into_iter()).await.expect("the third attempt succeeds"), 3);
        assert_eq!(started.elapsed(), ATTEMPT_DELAY);
        let error = race([refused(), refused()].into_iter()).await.expect_err("all attempts fail");
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
    }

    #[test]
    fn families_alternate() {
        let parse = |texts: [&str; 4]| texts.map(|text| text.parse().expect("an address")).to_vec();
        let resolved = parse(["[fd00::1]:1", "[fd00::2]:1", "[fd00::3]:1", "10.0.0.1:1"]);
        assert_eq!(alternate_families(resolved), parse(["[fd00::1]:1", "10.0.0.1:1", "[fd00::2]:1", "[fd00::3]:1"]));
    }
}
