//! Loopback TCP limits: one stream, a file sent from the page cache, and a minimal replication pipeline.

use std::fs::File;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::thread;

use anyhow::{Context as _, anyhow};
use types::ByteSize;

use super::disk::cached_file;
use super::{BenchTarget, CHUNK_BYTES, for_each_chunk};
use crate::bench::cost::CostMeter;
use crate::bench::report::BenchSample;

/// The acknowledgement that the last receiver sends. Timing stops when it arrives, not when the last chunk is sent.
pub(super) const ACK: [u8; 1] = [1];

pub(super) fn tcp(target: &BenchTarget) -> anyhow::Result<BenchSample> {
    let chunk = vec![7_u8; CHUNK_BYTES];
    transfer(target, |mut stream| {
        for_each_chunk(target.bytes, &target.stop, |length| Ok(stream.write_all(&chunk[..length])?))
    })
}

/// Measures the upper bound for reads: from the page cache through a socket into the reader's buffer.
pub(super) fn sendfile(target: &BenchTarget) -> anyhow::Result<BenchSample> {
    let file = cached_file(target)?;
    transfer(target, |stream| {
        for_each_chunk(target.bytes, &target.stop, |length| {
            let mut remaining = length;
            while remaining > 0 {
                let sent = rustix::fs::sendfile(stream, &file, None, remaining)?;
                anyhow::ensure!(sent > 0, "the file ended early");
                remaining -= sent;
            }
            Ok(())
        })
    })
}

/// Measures the upper bound for writes with three replicas. Each hop of A -> B -> C writes the data to its own file in
/// the page cache and forwards it.
pub(super) fn chain3(target: &BenchTarget) -> anyhow::Result<BenchSample> {
    chain(target, false)
}

/// Measures the upper bound for durable writes: like [`chain3`], but each hop syncs its file before it acknowledges.
pub(super) fn fsync3(target: &BenchTarget) -> anyhow::Result<BenchSample> {
    chain(target, true)
}

fn chain(target: &BenchTarget, sync: bool) -> anyhow::Result<BenchSample> {
    let chunk = vec![7_u8; CHUNK_BYTES];
    let files: Vec<File> = (0..3).map(|_| tempfile::tempfile_in(target.dir)).collect::<Result<_, _>>()?;
    let links: Vec<(TcpStream, TcpStream)> = (0..3).map(|_| connected_pair()).collect::<anyhow::Result<_>>()?;
    let mut senders = Vec::new();
    let mut receivers = Vec::new();
    for (sender, receiver) in links {
        senders.push(sender);
        receivers.push(receiver);
    }
    let mut first_hop = senders.remove(0);
    // Hops 0 and 1 forward the data; the last hop only acknowledges.
    let downstreams = senders.into_iter().map(Some).chain([None]);

    let meter = CostMeter::start();
    thread::scope(|scope| {
        let hops: Vec<_> = (receivers.into_iter().zip(downstreams).zip(files))
            .map(|((upstream, downstream), file)| {
                scope.spawn(move || run_hop(upstream, downstream, file, sync, target))
            })
            .collect();
        let send_result =
            for_each_chunk(target.bytes, &target.stop, |length| Ok(first_hop.write_all(&chunk[..length])?))
                .and_then(|()| wait_for_ack(&mut first_hop));
        drop(first_hop); // an interrupted sender ends the hops as well
        let receive_result = hops.into_iter().map(join_thread).collect::<anyhow::Result<Vec<()>>>();
        send_result.and(receive_result.map(|_| ()))
    })?;
    let cost = meter.stop();
    Ok(BenchSample::from_bytes(target.bytes.get(), cost.seconds, cost.cpu))
}

fn run_hop(
    mut upstream: TcpStream,
    mut downstream: Option<TcpStream>,
    mut file: File,
    sync: bool,
    target: &BenchTarget,
) -> anyhow::Result<()> {
    let mut buffer = vec![0_u8; CHUNK_BYTES];
    let mut remaining = target.bytes.get();
    while remaining > 0 {
        target.stop.check()?;
        let length = upstream.read(&mut buffer)?;
        anyhow::ensure!(length > 0, "the pipeline failed");
        file.write_all(&buffer[..length])?;
        if let Some(downstream) = &mut downstream {
            downstream.write_all(&buffer[..length])?;
        }
        remaining -= length as u64;
    }
    if sync {
        file.sync_data()?;
    }
    if let Some(downstream) = &mut downstream {
        wait_for_ack(downstream)?;
    }
    upstream.write_all(&ACK)?;
    Ok(())
}

/// Runs `send` against a thread that reads everything into one buffer.
fn transfer(target: &BenchTarget, send: impl FnOnce(&TcpStream) -> anyhow::Result<()>) -> anyhow::Result<BenchSample> {
    let (mut sender, receiver) = connected_pair()?;
    let meter = CostMeter::start();
    thread::scope(|scope| {
        let reader = scope.spawn(move || read_all(receiver, target.bytes));
        let send_result = send(&sender).and_then(|()| wait_for_ack(&mut sender));
        drop(sender);
        let receive_result = join_thread(reader);
        send_result.and(receive_result)
    })?;
    let cost = meter.stop();
    Ok(BenchSample::from_bytes(target.bytes.get(), cost.seconds, cost.cpu))
}

pub(super) fn read_all(mut stream: impl Read + Write, bytes: ByteSize) -> anyhow::Result<()> {
    let mut buffer = vec![0_u8; CHUNK_BYTES];
    let mut remaining = bytes.get();
    while remaining > 0 {
        let length = stream.read(&mut buffer)?;
        anyhow::ensure!(length > 0, "the sender stopped");
        remaining -= length as u64;
    }
    stream.write_all(&ACK)?;
    Ok(())
}

pub(super) fn wait_for_ack(stream: &mut impl Read) -> anyhow::Result<()> {
    let mut ack = [0_u8; ACK.len()];
    stream.read_exact(&mut ack).context("no reply from the end of the pipeline")
}

pub(super) fn join_thread(thread: thread::ScopedJoinHandle<'_, anyhow::Result<()>>) -> anyhow::Result<()> {
    thread.join().map_err(|_| anyhow!("a thread of the benchmark panicked"))?
}

pub(super) fn connected_pair() -> anyhow::Result<(TcpStream, TcpStream)> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let sender = TcpStream::connect(listener.local_addr()?)?;
    let (receiver, _) = listener.accept()?;
    sender.set_nodelay(true)?;
    receiver.set_nodelay(true)?;
    Ok((sender, receiver))
}
