//! A connection of Hadoop RPC: a handshake, and then calls that run concurrently.

mod handshake;
mod methods;
mod standby;

use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use client::CallId;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use http_listener::ConnectionSlot;
use prost::Message as _;
use tokio::net::TcpStream;
use tracing::{debug, info, warn};

use crate::identity::{Endpoints, Login};
use crate::operations::{Call, GatewayState};
use crate::protocol::exception::{Exception, ExceptionClass, Result};
use crate::protocol::frames::{self, RPC_VERSION};
use crate::protocol::messages::{CallHeader, ErrorDetail, MethodHeader, ReplyHeader, ReplyStatus};
use crate::protocol::reader::{self, FrameReader, FrameWriter};

/// The maximum number of concurrent calls per connection. Further ones wait in the socket.
const CONCURRENT_CALLS: usize = 64;
/// The size in bytes up to which finished replies are joined for one write.
const JOINED_REPLIES: usize = 64 << 10;
/// The idle timeout of a connection that needs a new key, or whose place other users need. Its client opens another one for its next
/// call. A connection that closed at once would fail a call that is on its way.
const SHORT_IDLE_TIMEOUT: Duration = Duration::from_secs(1);
/// The number of a reply that ends the connection.
const NO_CALL: i32 = -1;
const PING: i32 = -4;

pub(crate) async fn serve(state: Arc<GatewayState>, stream: TcpStream, endpoints: Endpoints, slot: ConnectionSlot) {
    let (mut reader, mut writer) = reader::split(stream, state.settings().idle_timeout);
    let handshake = tokio::time::timeout(
        state.settings().header_timeout,
        handshake::run(&state.identity, &endpoints, &mut reader, &mut writer),
    );
    let ended = match handshake.await.unwrap_or_else(|_| Err(ExceptionClass::Protocol.with("the handshake timed out")))
    {
        Ok(login) => {
            serve_calls(&state, (endpoints, &slot), login, &mut reader, &mut writer).await.inspect_err(|error| {
                if error.class == ExceptionClass::Sasl {
                    state.metrics.invalid_messages.inc();
                    warn!(client = %endpoints.client, %error, "protected connection closed");
                } else {
                    debug!(client = %endpoints.client, %error, "RPC connection failed");
                }
            })
        }
        Err(error) => {
            state.metrics.refused_logins.inc();
            info!(client = %endpoints.client, %error, "connection refused");
            Err(standby::fail_over_if_isolated(&state, error))
        }
    };
    if let Err(error) = ended {
        let header = failure(&CallHeader { call: NO_CALL, client: Vec::new() }, ReplyStatus::Fatal, error);
        if writer.send(&frames::rpc_reply(&header, &[])[..]).await.is_ok() {
            reader.linger(writer).await;
        }
    }
}

/// Runs all calls on the task of the connection. Those that arrive together then share a batch of operations, and a write.
async fn serve_calls(
    state: &Arc<GatewayState>,
    (endpoints, slot): (Endpoints, &ConnectionSlot),
    login: Login,
    reader: &mut FrameReader,
    writer: &mut FrameWriter,
) -> Result<()> {
    let mut calls = FuturesUnordered::new();
    let mut replies: Vec<u8> = Vec::new();
    let mut stopped = pin!(state.stop.cancelled());
    let mut is_open = true;
    while is_open || !calls.is_empty() {
        let should_end = calls.is_empty() && (reader.needs_new_key() || writer.needs_new_key() || slot.should_yield());
        let idle_timeout = if should_end { SHORT_IDLE_TIMEOUT } else { state.settings().idle_timeout };
        tokio::select! {
            biased;
            () = &mut stopped, if is_open => is_open = false,
            frame = reader.next(frames::rpc_call), if is_open && calls.len() < CONCURRENT_CALLS => match frame? {
                // Pings do not count as calls, so a series of them would otherwise suspend those in progress.
                Some((header, _)) if header.call == PING => {
                    replies = calls.next().now_or_never().flatten().unwrap_or_default();
                }
                Some((header, rest)) => calls.push(handle_call(state, (endpoints, slot), login.clone(), header, rest)),
                // Cancels the calls of a client that is gone. A call that waits out an outage could otherwise undo the
                // work of its successor.
                None => return Ok(()),
            },
            Some(reply) = calls.next() => replies = reply,
            () = tokio::time::sleep(idle_timeout), if calls.is_empty() => is_open = false,
        }
        while !replies.is_empty() {
            replies = send_replies(writer, replies, &mut calls).await?;
        }
    }
    Ok(())
}

/// Sends `replies` and those that are ready. Returns the replies of the calls that have finished during the write.
async fn send_replies(
    writer: &mut FrameWriter,
    mut replies: Vec<u8>,
    calls: &mut FuturesUnordered<impl Future<Output = Vec<u8>>>,
) -> Result<Vec<u8>> {
    while replies.len() < JOINED_REPLIES
        && let Some(Some(reply)) = calls.next().now_or_never()
    {
        replies.extend(reply);
    }
    let mut sending = pin!(writer.send(&replies[..]));
    let mut later = Vec::new();
    loop {
        tokio::select! {
            biased;
            sent = &mut sending => return sent.map(|()| later),
            // A call may hold something that other connections need, so a slow client must not suspend it.
            Some(reply) = calls.next() => later.extend(reply),
        }
    }
}

async fn handle_call(
    state: &Arc<GatewayState>,
    connection: (Endpoints, &ConnectionSlot),
    login: Login,
    header: CallHeader,
    mut rest: Bytes,
) -> Vec<u8> {
    let started = Instant::now();
    let mut name = "unknown";
    let mut status = ReplyStatus::Error;
    let result = async {
        let MethodHeader { method, protocol } = MethodHeader::decode_length_delimited(&mut rest)?;
        let handler;
        (name, handler) = methods::find(&protocol, &method)?;
        standby::check_active(state)?;
        let call = Call::new(state.clone(), connection, login, call_id(&header)).await;
        // The client then closes the connection, which it would otherwise keep using after it has got a new token.
        if call.as_ref().is_err_and(|error| error.class == ExceptionClass::InvalidToken) {
            status = ReplyStatus::Fatal;
        }
        handler(&call?, rest).await
    };
    let result = match AssertUnwindSafe(result).catch_unwind().await {
        Ok(result) => result.map_err(|error| standby::fail_over_if_isolated(state, error)),
        Err(_) => Err(ExceptionClass::Io.with("internal error; see the log of the gateway")),
    };
    state.metrics.record_call(name, result.as_ref().map_or_else(|error| error.class.simple_name(), |_| "ok"), started);
    match result {
        Ok(body) => frames::rpc_reply(&success(&header), &body),
        Err(error) => {
            debug!(method = name, %error, "call failed");
            frames::rpc_reply(&failure(&header, status, error), &[])
        }
    }
}

/// Returns the id by which the cluster recognizes a repeated call, or `None` if the header has no valid one.
fn call_id(header: &CallHeader) -> Option<CallId> {
    Some(CallId { client: header.client[..].try_into().ok()?, number: header.call.try_into().ok()? })
}

fn success(call: &CallHeader) -> ReplyHeader {
    let status = ReplyStatus::Success.into();
    let version = Some(RPC_VERSION.into());
    ReplyHeader { call: call.call as u32, status, version, client: Some(call.client.clone()), ..ReplyHeader::default() }
}

fn failure(call: &CallHeader, status: ReplyStatus, Exception { class, message }: Exception) -> ReplyHeader {
    let detail = match (class, status) {
        (ExceptionClass::NoSuchMethod, _) => ErrorDetail::NoSuchMethod,
        (ExceptionClass::NoSuchProtocol, _) => ErrorDetail::NoSuchProtocol,
        (ExceptionClass::VersionMismatch, _) => ErrorDetail::VersionMismatch,
        (ExceptionClass::Protocol, ReplyStatus::Fatal) => ErrorDetail::InvalidHeader,
        (_, ReplyStatus::Fatal) => ErrorDetail::Unauthorized,
        _ => ErrorDetail::Application,
    };
    let exception = Some(class.java_name().to_owned());
    let detail = Some(detail.into());
    ReplyHeader { status: status.into(), exception, message: Some(message), detail, ..success(call) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn call_id_needs_a_uuid_and_an_ordinary_call_number() {
        let id = |length, call| call_id(&CallHeader { call, client: vec![7; length] }).map(|id| (id.client, id.number));
        assert_eq!(id(16, 3), Some(([7; 16], 3)));
        assert_eq!([id(0, 3), id(15, 3), id(17, 3), id(16, -1)], [None; 4]);
    }

    /// The numbers come from `RpcErrorCodeProto`.
    #[test]
    fn failure_has_the_error_code_of_hadoop() {
        for (class, status, code) in [
            (ExceptionClass::AccessControl, ReplyStatus::Error, 1),
            (ExceptionClass::NoSuchMethod, ReplyStatus::Error, 2),
            (ExceptionClass::NoSuchProtocol, ReplyStatus::Error, 3),
            (ExceptionClass::Protocol, ReplyStatus::Fatal, 12),
            (ExceptionClass::VersionMismatch, ReplyStatus::Fatal, 14),
            (ExceptionClass::AccessControl, ReplyStatus::Fatal, 15),
        ] {
            let reply = failure(&CallHeader { call: 7, client: vec![1] }, status, class.with("cause"));
            assert_eq!((reply.status(), reply.detail, reply.exception()), (status, Some(code), class.java_name()));
            assert_eq!((reply.call, reply.client), (7, Some(vec![1])));
        }
    }
}
