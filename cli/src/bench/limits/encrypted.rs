//! One encrypted stream over loopback TCP.

use std::io::Write as _;
use std::thread;

use rustls::{ClientConnection, ServerConnection, StreamOwned};
use tls::{Acceptor, Connector, KeyPair};

use super::network::{connected_pair, join_thread, read_all, wait_for_ack};
use super::{BenchTarget, CHUNK_BYTES, for_each_chunk};
use crate::bench::cost::CostMeter;
use crate::bench::report::BenchSample;

/// Measures `limit.tcp` with the cipher that nodes use, which bounds every transfer between machines. Each byte is
/// encrypted on one core and decrypted on another.
pub(super) fn tls(target: &BenchTarget) -> anyhow::Result<BenchSample> {
    let pair = KeyPair::generate();
    let name = pair.public().to_string().try_into()?;
    let mut client = ClientConnection::new(Connector::anonymous().config().clone(), name)?;
    client.set_buffer_limit(Some(::tls::SEND_BUFFER));
    let server = ServerConnection::new(Acceptor::for_anyone(&pair).config())?;
    let (sender, receiver) = connected_pair()?;
    let mut sender = StreamOwned::new(client, sender);
    let receiver = StreamOwned::new(server, receiver);
    let chunk = vec![7_u8; CHUNK_BYTES];
    let meter = CostMeter::start();
    thread::scope(|scope| {
        let reader = scope.spawn(move || read_all(receiver, target.bytes));
        let send_result = for_each_chunk(target.bytes, &target.stop, |length| Ok(sender.write_all(&chunk[..length])?))
            .and_then(|()| wait_for_ack(&mut sender));
        drop(sender); // an interrupted sender ends the reader as well
        send_result.and(join_thread(reader))
    })?;
    let cost = meter.stop();
    Ok(BenchSample::from_bytes(target.bytes.get(), cost.seconds, cost.cpu))
}
