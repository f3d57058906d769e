//! A TCP proxy that corrupts data in a way that TCP checksums cannot detect.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::Result;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

const BUFFER_SIZE: usize = 64 << 10;

/// The direction of the traffic to corrupt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// From the client to the server.
    Up,
    /// From the server to the client.
    Down,
}

/// A proxy that flips one bit per `interval` bytes in one direction, regardless of the protocol.
#[derive(Debug)]
pub struct CorruptingProxy {
    pub address: SocketAddr,
    flipped: Arc<AtomicU64>,
    task: tokio::task::JoinHandle<()>,
}

impl CorruptingProxy {
    /// Starts a proxy to `target` on a free loopback port. An `interval` of zero disables corruption.
    pub async fn to(target: SocketAddr, direction: Direction, interval: Arc<AtomicU64>) -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        Self::on(listener, target, direction, interval)
    }

    /// Starts a proxy on an existing listener.
    pub fn on(
        listener: TcpListener,
        target: SocketAddr,
        direction: Direction,
        interval: Arc<AtomicU64>,
    ) -> Result<Self> {
        let address = listener.local_addr()?;
        let flipped = Arc::new(AtomicU64::new(0));
        let flipper =
            Arc::new(BitFlipper { direction, interval, forwarded: AtomicU64::new(0), flipped: Arc::clone(&flipped) });
        let task = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                let flipper = Arc::clone(&flipper);
                connections.spawn(async move {
                    // If the target is down, close the connection, so that the client sees the failure.
                    let Ok(server) = TcpStream::connect(target).await else { return };
                    forward(client, server, &flipper).await;
                });
                while connections.try_join_next().is_some() {}
            }
        });
        Ok(Self { address, flipped, task })
    }

    /// Returns the number of bits flipped so far.
    pub fn flipped(&self) -> u64 {
        self.flipped.load(Ordering::Relaxed)
    }
}

impl Drop for CorruptingProxy {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The corruption state that all connections share.
#[derive(Debug)]
struct BitFlipper {
    direction: Direction,
    interval: Arc<AtomicU64>,
    /// The number of bytes forwarded in the corrupted direction.
    forwarded: AtomicU64,
    flipped: Arc<AtomicU64>,
}

impl BitFlipper {
    /// Flips a bit in `bytes` if they reach the end of an interval.
    fn corrupt(&self, bytes: &mut [u8]) {
        let length = bytes.len() as u64;
        let forwarded = self.forwarded.fetch_add(length, Ordering::Relaxed);
        let interval = self.interval.load(Ordering::Relaxed);
        let Some(position) = forwarded.checked_rem(interval) else { return };
        let index = interval - 1 - position;
        if index < length {
            bytes[index as usize] ^= 1 << (forwarded % 8);
            self.flipped.fetch_add(1, Ordering::Relaxed);
        }
    }
}

async fn forward(client: TcpStream, server: TcpStream, flipper: &BitFlipper) {
    client.set_nodelay(true).ok();
    server.set_nodelay(true).ok();
    let (client_in, client_out) = client.into_split();
    let (server_in, server_out) = server.into_split();
    let flipper_for = |direction| Some(flipper).filter(|flipper| flipper.direction == direction);
    tokio::join!(
        copy(client_in, server_out, flipper_for(Direction::Up)),
        copy(server_in, client_out, flipper_for(Direction::Down))
    );
}

async fn copy(mut reader: impl AsyncRead + Unpin, mut writer: impl AsyncWrite + Unpin, flipper: Option<&BitFlipper>) {
    let mut buffer = vec![0; BUFFER_SIZE];
    while let Ok(length @ 1..) = reader.read(&mut buffer).await {
        if let Some(flipper) = flipper {
            flipper.corrupt(&mut buffer[..length]);
        }
        if writer.write_all(&buffer[..length]).await.is_err() {
            break;
        }
    }
    writer.shutdown().await.ok();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn proxy_flips_bits_in_one_direction_only() -> Result<()> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let proxy =
            CorruptingProxy::to(listener.local_addr()?, Direction::Up, Arc::new(AtomicU64::new(100_000))).await?;
        let mut client = TcpStream::connect(proxy.address).await?;
        let (mut server, _) = listener.accept().await?;
        let payload = vec![0; 1 << 20];
        let (write_result, received) = tokio::join!(
            async {
                client.write_all(&payload).await?;
                client.shutdown().await
            },
            async {
                let mut received = Vec::new();
                server.read_to_end(&mut received).await.map(|_| received)
            }
        );
        write_result?;
        let received = received?;
        let flipped_bits: u32 = received.iter().map(|byte| byte.count_ones()).sum();
        assert_eq!((received.len(), u64::from(flipped_bits)), (payload.len(), proxy.flipped()));
        assert!((5..=10).contains(&flipped_bits), "{flipped_bits}");
        server.write_all(&payload).await?;
        let mut reply = vec![1; payload.len()];
        client.read_exact(&mut reply).await?;
        assert!(reply == payload, "the reverse direction must not be corrupted");
        Ok(())
    }
}
