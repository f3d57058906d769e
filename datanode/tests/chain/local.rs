//! Tests of the local socket, which passes replica files to readers on the same machine.

use std::io::{IoSliceMut, Read as _};
use std::mem::MaybeUninit;
use std::os::unix::net::UnixStream;
use std::time::Duration;

use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, recvmsg};
use transfer::message::Hello;
use transfer::{OpenLocal, OpenedLocal};

use super::*;

const LENGTH: usize = 100_000;

async fn open(node: &TestDatanode, generation: u64, storage: StorageId, token: Token) -> (Control, Option<File>) {
    send_request(
        node,
        Control::OpenLocal(OpenLocal { block: block(1), generation: GenStamp::new(generation), storage, token }),
    )
    .await
}

/// Sends a request to the local socket. Returns the reply and the file that was passed with it, if any.
pub(crate) async fn send_request(node: &TestDatanode, request: Control) -> (Control, Option<File>) {
    let socket = node.directory.path().join("local.sock");
    tokio::task::spawn_blocking(move || {
        let stream = UnixStream::connect(socket).expect("connects");
        stream.set_read_timeout(Some(Duration::from_secs(20))).expect("the timeout is set");
        let hello = Control::Hello(Hello::new(CLUSTER)).to_frame();
        std::io::Write::write_all(&mut &stream, &[hello, request.to_frame()].concat()).expect("sends");
        let mut buffer = bytes::BytesMut::new();
        let mut file = None;
        loop {
            match frame::decode(&mut buffer).expect("the frame is valid") {
                Some(Frame::Control(Control::HelloAck(_))) => continue,
                Some(Frame::Control(reply)) => return (reply, file),
                Some(other) => panic!("expected a control frame, got {other:?}"),
                None => {}
            }
            let mut bytes = [0; 4096];
            let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
            let mut ancillary = RecvAncillaryBuffer::new(&mut space);
            let count = recvmsg(&stream, &mut [IoSliceMut::new(&mut bytes)], &mut ancillary, RecvFlags::CMSG_CLOEXEC);
            let count = count.expect("a reply arrives before the timeout").bytes;
            assert!(count > 0, "the connection closed without a reply");
            buffer.extend_from_slice(&bytes[..count]);
            for message in ancillary.drain() {
                if let RecvAncillaryMessage::ScmRights(mut descriptors) = message {
                    file = descriptors.next().map(File::from);
                }
            }
        }
    })
    .await
    .expect("no panic")
}

fn read_token(generation: u64) -> Token {
    token(block(1), GenStamp::new(generation), Right::Read)
}

fn error_code(reply: (Control, Option<File>)) -> Code {
    match reply {
        (Control::Failed(failure), None) => failure.code,
        other => panic!("expected a refusal, got {other:?}"),
    }
}

fn content_of((reply, file): (Control, Option<File>)) -> (Vec<u8>, File) {
    let (Control::OpenedLocal(OpenedLocal { length, data, .. }), Some(file)) = (reply, file) else {
        panic!("expected a file descriptor");
    };
    let mut content = vec![0; length.get() as usize];
    file.read_exact_at(&mut content, data).expect("reads");
    (content, file)
}

#[tokio::test(flavor = "multi_thread")]
async fn passed_file_stays_readable_after_deletion() {
    let namenode = FakeNamenode::start().await;
    let node = TestDatanode::start(&namenode).await;
    let content = content(LENGTH);
    write(block(1), DurabilityLevel::Close, vec![node.hop()], &content).await;
    let (actual, file) = content_of(open(&node, 1, node.storage, read_token(1)).await);
    assert!(actual == content);
    assert!(std::io::Write::write(&mut &file, b"x").is_err(), "the descriptor must be read-only");
    assert_eq!(run_task(&namenode, &node, delete(&node, 1)).await.error, None);
    assert_eq!(error_code(open(&node, 1, node.storage, read_token(1)).await), Code::NoSuchBlock);
    let mut file_bytes = Vec::new();
    (&file).read_to_end(&mut file_bytes).expect("reads");
    assert!(file_bytes.ends_with(&content));
}

#[tokio::test(flavor = "multi_thread")]
async fn incomplete_or_missing_replica_is_not_passed() {
    let namenode = FakeNamenode::start().await;
    let node = TestDatanode::start(&namenode).await;
    let content = content(LENGTH);
    let mut pipeline = TestPipeline::open(block(1), DurabilityLevel::Close, vec![node.hop()]).await;
    pipeline.feed(Input::Write(content.clone())).await;
    pipeline.flush(true).await;
    assert_eq!(error_code(open(&node, 1, node.storage, read_token(1)).await), Code::Busy);
    assert!(matches!(pipeline.finish().await, Output::Finished { .. }));
    assert!(content_of(open(&node, 1, node.storage, read_token(1)).await).0 == content);
    assert_eq!(error_code(open(&node, 2, node.storage, read_token(2)).await), Code::NoSuchBlock);
    let unknown_storage = StorageId::from_bytes([9; 16]);
    assert_eq!(error_code(open(&node, 1, unknown_storage, read_token(1)).await), Code::NoSuchBlock);
}

#[tokio::test(flavor = "multi_thread")]
async fn local_socket_survives_garbage_and_foreign_clients() {
    let namenode = FakeNamenode::start().await;
    let mut node = TestDatanode::start(&namenode).await;
    write(block(1), DurabilityLevel::Close, vec![node.hop()], &content(LENGTH)).await;
    let socket = node.directory.path().join("local.sock");
    let exchange = |bytes: Vec<u8>| {
        let socket = socket.clone();
        tokio::task::spawn_blocking(move || {
            let mut stream = UnixStream::connect(socket).expect("connects");
            stream.set_read_timeout(Some(Duration::from_secs(20))).expect("the timeout is set");
            // The server may close the connection before all bytes are sent.
            let _ = std::io::Write::write_all(&mut stream, &bytes);
            let _ = stream.shutdown(std::net::Shutdown::Write);
            let mut reply = Vec::new();
            let _ = stream.read_to_end(&mut reply);
            reply
        })
    };
    for garbage in [b"GET / HTTP/1.1\r\n\r\n".to_vec(), vec![0; 100_000], b"As\x01\x02\xff\xff\x0f\x00".repeat(4000)] {
        exchange(garbage).await.expect("no panic");
    }
    let foreign_hello = Control::Hello(Hello::new(ClusterId::from_bytes([1; 16]))).to_frame();
    assert!(!exchange(foreign_hello.to_vec()).await.expect("no panic").is_empty(), "the refusal has a reason");
    assert!(content_of(open(&node, 1, node.storage, read_token(1)).await).0 == content(LENGTH));
    // The socket file of a killed process does not prevent a restart.
    node.stop().await;
    drop(std::os::unix::net::UnixListener::bind(&socket).expect("binds"));
    node.run().await;
    assert!(content_of(open(&node, 1, node.storage, read_token(1)).await).0 == content(LENGTH));
}
