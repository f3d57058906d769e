//! The limit for small synced writes: persistent TCP connections, and one `fdatasync` on each hop.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::thread;

use super::BenchTarget;
use super::disk::{APPEND, repeat_append};
use super::network::{ACK, connected_pair, join_thread, wait_for_ack};
use crate::bench::report::BenchSample;

/// Measures appends to one replica.
pub(super) fn one_hop(target: &BenchTarget) -> anyhow::Result<BenchSample> {
    measure(target, &[tempfile::tempfile_in(target.dir)?])
}

/// Measures appends to a pipeline of three replicas.
pub(super) fn three_hops(target: &BenchTarget) -> anyhow::Result<BenchSample> {
    let replicas = (0..3).map(|_| tempfile::tempfile_in(target.dir)).collect::<io::Result<Vec<_>>>()?;
    measure(target, &replicas)
}

fn measure(target: &BenchTarget, replicas: &[File]) -> anyhow::Result<BenchSample> {
    thread::scope(|scope| {
        let mut head = None;
        let mut hops = Vec::new();
        for replica in replicas {
            let (sender, upstream) = connected_pair()?;
            let downstream = head.replace(sender);
            hops.push(scope.spawn(move || serve_hop(upstream, downstream, replica)));
        }
        let mut head = head.expect("a pipeline has at least one hop");
        let sample = repeat_append(target, |record| {
            head.write_all(record)?;
            wait_for_ack(&mut head)
        });
        // The hops end one after the other when their upstream connection closes.
        drop(head);
        hops.into_iter().try_for_each(join_thread).and(sample)
    })
}

/// Forwards each record before it stores it, so that all hops sync at the same time.
fn serve_hop(mut upstream: TcpStream, mut downstream: Option<TcpStream>, mut replica: &File) -> anyhow::Result<()> {
    let mut record = [0; APPEND];
    loop {
        match upstream.read_exact(&mut record) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(()),
            received => received?,
        }
        if let Some(downstream) = &mut downstream {
            downstream.write_all(&record)?;
        }
        replica.write_all(&record)?;
        replica.sync_data()?;
        if let Some(downstream) = &mut downstream {
            wait_for_ack(downstream)?;
        }
        upstream.write_all(&ACK)?;
    }
}

#[cfg(test)]
mod tests {
    use types::ByteSize;

    use super::*;
    use crate::bench::limits::InterruptFlag;

    #[test]
    fn every_hop_stores_the_record() {
        let dir = tempfile::tempdir().expect("a temporary directory can be created");
        let target =
            BenchTarget { dir: dir.path(), bytes: ByteSize::new(APPEND as u64), stop: InterruptFlag::default() };
        let replicas = [(); 3].map(|()| tempfile::tempfile_in(dir.path()).expect("a file can be created"));
        measure(&target, &replicas).expect("the pipeline works");
        assert_eq!(replicas.map(|file| file.metadata().expect("the file is open").len()), [APPEND as u64; 3]);
    }
}
