//! Reads and writes frames on a connection, within time limits.

use std::io::ErrorKind;
use std::time::Duration;

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::time::timeout;

use super::exception::{ExceptionClass, Result};
use super::layer::SecurityLayer;

/// The time for which the input of a refused connection is discarded.
const LINGER: Duration = Duration::from_secs(1);

pub(crate) type Parser<T> = fn(&mut BytesMut) -> Result<Option<T>>;

pub(crate) struct FrameReader {
    stream: OwnedReadHalf,
    /// The bytes from which frames are parsed.
    buffer: BytesMut,
    layer: Option<SecurityLayer>,
    /// The bytes that the layer has not decoded yet.
    protected: BytesMut,
    /// The most bytes that are requested from the socket at a time.
    pub(crate) read_size: usize,
}

pub(crate) struct FrameWriter {
    stream: OwnedWriteHalf,
    timeout: Duration,
    layer: Option<SecurityLayer>,
}

/// Splits a connection. A write fails if the peer does not accept it within `timeout`.
pub(crate) fn split(stream: TcpStream, timeout: Duration) -> (FrameReader, FrameWriter) {
    let (read, write) = stream.into_split();
    let reader =
        FrameReader { stream: read, buffer: BytesMut::new(), layer: None, protected: BytesMut::new(), read_size: 4096 };
    (reader, FrameWriter { stream: write, timeout, layer: None })
}

impl FrameReader {
    /// Passes all bytes behind the last frame through a layer, including those that have already arrived.
    pub(crate) fn protect(&mut self, layer: SecurityLayer) {
        self.protected = self.buffer.split();
        self.layer = Some(layer);
    }

    pub(crate) fn is_protected(&self) -> bool {
        self.layer.is_some()
    }

    pub(crate) fn needs_new_key(&self) -> bool {
        self.layer.as_ref().is_some_and(SecurityLayer::needs_new_key)
    }

    /// Returns the next frame, or `None` if the peer has closed the connection between frames. It is cancel safe.
    pub(crate) async fn next<T>(&mut self, parse: Parser<T>) -> Result<Option<T>> {
        loop {
            if let Some(layer) = &mut self.layer {
                layer.decode(&mut self.protected, &mut self.buffer)?;
            }
            if let Some(frame) = parse(&mut self.buffer)? {
                return Ok(Some(frame));
            }
            if !self.has_buffered_input() {
                // Most open streams are idle, and need no buffer meanwhile.
                self.buffer = BytesMut::new();
                self.protected = BytesMut::new();
                self.stream.readable().await?;
            }
            let received = if self.layer.is_some() { &mut self.protected } else { &mut self.buffer };
            received.reserve(self.read_size / 2);
            match self.stream.read_buf(received).await? {
                0 if !self.has_buffered_input() => return Ok(None),
                0 => return Err(ExceptionClass::Protocol.with("the connection was closed within a frame")),
                _ => {}
            }
        }
    }

    /// Returns the next frame, which must arrive within a time.
    pub(crate) async fn expect<T>(&mut self, parse: Parser<T>, within: Duration) -> Result<T> {
        let frame = timeout(within, self.next(parse)).await.map_err(|_| std::io::Error::from(ErrorKind::TimedOut))?;
        frame?.ok_or_else(|| ExceptionClass::Io.with("the client closed the connection"))
    }

    pub(crate) fn has_buffered_input(&self) -> bool {
        !self.buffer.is_empty() || !self.protected.is_empty()
    }

    /// Ends a connection after an error. Closing a socket with unread input would reset it, and could discard the error message.
    pub(crate) async fn linger(mut self, writer: FrameWriter) {
        drop(writer);
        timeout(LINGER, tokio::io::copy(&mut self.stream, &mut tokio::io::sink())).await.ok();
    }
}

impl FrameWriter {
    /// Passes all further bytes through a layer.
    pub(crate) fn protect(&mut self, layer: SecurityLayer) {
        self.layer = Some(layer);
    }

    pub(crate) fn needs_new_key(&self) -> bool {
        self.layer.as_ref().is_some_and(SecurityLayer::needs_new_key)
    }

    pub(crate) async fn send(&mut self, bytes: impl Buf) -> Result<()> {
        match &mut self.layer {
            Some(layer) if bytes.has_remaining() => {
                let encoded = layer.encode(bytes)?;
                self.write(&encoded[..]).await
            }
            _ => self.write(bytes).await,
        }
    }

    async fn write(&mut self, mut bytes: impl Buf) -> Result<()> {
        let written = timeout(self.timeout, self.stream.write_all_buf(&mut bytes)).await;
        Ok(written.map_err(|_| std::io::Error::from(ErrorKind::TimedOut))??)
    }

    pub(crate) async fn send_message(&mut self, message: &impl prost::Message) -> Result<()> {
        self.send(&message.encode_length_delimited_to_vec()[..]).await
    }
}
