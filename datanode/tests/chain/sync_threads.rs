//! Writers that sync often, and so get their own thread.

use std::fs;

use transfer::DurabilityLevel;
use transfer::machine::{WriterInput as Input, WriterOutput as Output};

use crate::fixture::{TestDatanode, TestPipeline, block, content, read, until};
use crate::namenode::FakeNamenode;

const RECORD: usize = 700;
/// The number of threads that a datanode gives to writers.
const MAX_THREADS: usize = 64;

fn thread_count() -> usize {
    let threads = fs::read_dir("/proc/self/task").expect("the threads are listed").flatten();
    threads.filter(|thread| fs::read(thread.path().join("comm")).is_ok_and(|name| name == b"synced-writer\n")).count()
}

async fn append(pipeline: &mut TestPipeline, sync: bool) {
    let start = pipeline.writer.length().get() as usize;
    pipeline.feed(Input::Write(content(start + RECORD).slice(start..))).await;
    pipeline.flush(sync).await;
}

async fn sync_until_thread_runs(pipeline: &mut TestPipeline) {
    for _ in 0..200 {
        append(pipeline, true).await;
        if thread_count() > 0 {
            return append(pipeline, true).await;
        }
    }
    panic!("the writer got no thread");
}

async fn finish_and_check(node: &TestDatanode, number: u32, mut pipeline: TestPipeline) {
    let length = pipeline.writer.length();
    assert_eq!(pipeline.finish().await, Output::Finished { length, replicas: vec![node.storage] });
    assert!(read(node, block(number), 1, 0, length.get()).await.expect("reads") == content(length.get() as usize));
}

#[tokio::test(flavor = "multi_thread")]
async fn connection_moves_to_a_thread_and_back() {
    for namenode in [FakeNamenode::start().await, FakeNamenode::start_with_keys().await] {
        let mut node = TestDatanode::start(&namenode).await;
        let mut pipeline = TestPipeline::open(block(1), DurabilityLevel::Close, vec![node.hop()]).await;
        sync_until_thread_runs(&mut pipeline).await;
        until("the idle thread ends", || thread_count() == 0).await;
        sync_until_thread_runs(&mut pipeline).await;
        append(&mut pipeline, false).await;
        until("the thread ends after a plain write", || thread_count() == 0).await;
        sync_until_thread_runs(&mut pipeline).await;
        finish_and_check(&node, 1, pipeline).await;
        until("the thread ends with its block", || thread_count() == 0).await;

        let mut pipeline = TestPipeline::open(block(2), DurabilityLevel::Close, vec![node.hop()]).await;
        sync_until_thread_runs(&mut pipeline).await;
        node.stop().await;
        assert!(matches!(pipeline.next().await, Output::Broken { .. }));
        until("the thread ends with its datanode", || thread_count() == 0).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn writer_beyond_the_thread_limit_is_served() {
    let namenode = FakeNamenode::start().await;
    let node = TestDatanode::start(&namenode).await;
    let mut pipelines = Vec::new();
    for number in 0..=MAX_THREADS as u32 {
        pipelines.push(TestPipeline::open(block(number), DurabilityLevel::Close, vec![node.hop()]).await);
    }
    for _ in 0..10 {
        for pipeline in &mut pipelines {
            append(pipeline, true).await;
        }
    }
    for (number, pipeline) in (0..).zip(pipelines) {
        finish_and_check(&node, number, pipeline).await;
    }
}
