//! One encrypted stream over loopback TCP.

use std::io::Write as _;
use std::thread;

use rustls::{ClientConnection, ServerConnection, StreamOwned};
use tls::{Acceptor, Connector, KeyPair};

use super::network::{await_arrival, connected_pair, joined, read_all};
use super::{BenchTarget, PIECE, in_pieces};
use crate::bench::cost::Meter;
use crate::bench::report::Sample;

/// The bound of every transfer between two machines: as `limit.tcp`, with the cipher that nodes use. Each byte is encrypted
/// on one core and decrypted on another.
pub(super) fn tls(ground: &BenchTarget) -> anyhow::Result<Sample> {
    let pair = KeyPair::generate();
    let name = pair.public().to_string().try_into()?;
    let mut client = ClientConnection::new(Connector::anonymous().config().clone(), name)?;
    client.set_buffer_limit(Some(::tls::SEND_BUFFER));
    let server = ServerConnection::new(Acceptor::for_anyone(&pair).config())?;
    let (sender, receiver) = connected_pair()?;
    let mut sender = StreamOwned::new(client, sender);
    let receiver = StreamOwned::new(server, receiver);
    let piece = vec![7_u8; PIECE];
    let meter = Meter::start();
    thread::scope(|scope| {
        let reader = scope.spawn(move || read_all(receiver, ground.bytes));
        let sent = in_pieces(ground.bytes, &ground.stop, |length| Ok(sender.write_all(&piece[..length])?))
            .and_then(|()| await_arrival(&mut sender));
        drop(sender); // an interrupted sender ends the reader as well
        sent.and(joined(reader))
    })?;
    let cost = meter.stop();
    Ok(Sample::of_bytes(ground.bytes.get(), cost.seconds, cost.cpu))
}
