//! The first phase of a connection, in which the client starts TLS and selects an export.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::Instant;
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;
use tracing::info;

use crate::error::ExportError;
use crate::exports::{Attachment, ExportInfo, Exports};
use crate::listener::{Connection, discard};
use crate::protocol::option::{self, ClientFlags, ClientOption, OptionError, OptionHeader, OptionReply};
use crate::protocol::request::ExportCapabilities;

/// The time in which a client must select an export.
const NEGOTIATION_TIMEOUT: Duration = Duration::from_secs(30);

/// The result of a negotiation.
pub(crate) struct SelectedExport {
    pub(crate) stream: Connection,
    pub(crate) attachment: Attachment,
    pub(crate) capabilities: ExportCapabilities,
    /// The last reply of the negotiation, which is not sent yet.
    pub(crate) confirmation: Vec<u8>,
}

/// The effect of an option.
enum OptionOutcome {
    Reply(Vec<OptionReply>),
    Abort,
    StartTls(TlsAcceptor),
    Select(Attachment, ExportCapabilities),
}

/// The state of a negotiation.
pub(crate) struct Negotiation<'a> {
    /// The exports, or the reason for which this client may not use them.
    exports: Result<&'a Exports, String>,
    stop: &'a CancellationToken,
    deadline: Instant,
    /// Set until the client has started TLS, if the server requires it.
    pending_tls: Option<TlsAcceptor>,
    is_encrypted: bool,
    is_structured: bool,
    /// The export for which the client has selected `base:allocation`.
    allocation_export: Option<Vec<u8>>,
}

impl<'a> Negotiation<'a> {
    pub(crate) fn new(
        exports: Result<&'a Exports, String>,
        tls: Option<TlsAcceptor>,
        stop: &'a CancellationToken,
    ) -> Self {
        let deadline = Instant::now() + NEGOTIATION_TIMEOUT;
        Self {
            exports,
            stop,
            deadline,
            pending_tls: tls,
            is_encrypted: false,
            is_structured: false,
            allocation_export: None,
        }
    }

    /// Runs the negotiation. Returns `None` if the client aborts it. The future must not be dropped.
    pub(crate) async fn run(mut self, mut stream: Connection) -> io::Result<Option<SelectedExport>> {
        self.send(&mut stream, option::GREETING).await?;
        let flags = self.with_deadline(stream.read_u32()).await?;
        let flags = ClientFlags::parse(flags).ok_or_else(|| io::Error::other("the client has set unknown flags"))?;
        loop {
            let (header, option) = self.with_deadline(read_option(&mut stream)).await?;
            if header.selects_contexts() {
                self.allocation_export = None;
            }
            let outcome = match self.apply(option).await {
                Ok(outcome) => outcome,
                Err(error) if header.can_be_refused() => OptionOutcome::Reply(vec![OptionReply::Error(error)]),
                Err(error) => return Err(io::Error::other(error)),
            };
            match outcome {
                OptionOutcome::Reply(replies) => self.send(&mut stream, &header.encode(&replies)).await?,
                OptionOutcome::Abort => {
                    // Clients need not wait for the reply.
                    drop(self.send(&mut stream, &header.encode(&[OptionReply::Done])).await);
                    drop(self.with_deadline(stream.shutdown()).await);
                    return Ok(None);
                }
                OptionOutcome::StartTls(acceptor) => {
                    self.send(&mut stream, &header.encode(&[OptionReply::Done])).await?;
                    stream = Box::new(self.with_deadline(acceptor.accept(stream)).await?);
                    self.is_encrypted = true;
                }
                OptionOutcome::Select(attachment, capabilities) => {
                    let confirmation = if header.can_be_refused() {
                        header.encode(&OptionReply::describe(capabilities))
                    } else {
                        flags.export_reply(&capabilities)
                    };
                    return Ok(Some(SelectedExport { stream, attachment, capabilities, confirmation }));
                }
            }
        }
    }

    async fn apply(&mut self, option: Result<ClientOption, OptionError>) -> Result<OptionOutcome, OptionError> {
        if self.pending_tls.is_some() && !matches!(option, Ok(ClientOption::StartTls | ClientOption::Abort)) {
            return Err(OptionError::TlsRequired);
        }
        let mut replies = Vec::new();
        match option? {
            ClientOption::Abort => return Ok(OptionOutcome::Abort),
            ClientOption::StartTls if self.is_encrypted => return Err(OptionError::Invalid("TLS is already started")),
            ClientOption::StartTls => {
                let unavailable = || OptionError::Policy("TLS is not configured".to_owned());
                return self.pending_tls.take().map(OptionOutcome::StartTls).ok_or_else(unavailable);
            }
            ClientOption::StructuredReplies => self.is_structured = true,
            ClientOption::MetaContext { is_selection: true, .. } if !self.is_structured => {
                return Err(OptionError::Invalid("metadata contexts need structured replies"));
            }
            ClientOption::MetaContext { export, is_selection, matches_allocation } => {
                if is_selection {
                    self.allocation_export = matches_allocation.then_some(export);
                } else {
                    self.exports()?.describe(&export).await.map_err(unavailable)?;
                }
                replies
                    .extend(matches_allocation.then_some(OptionReply::AllocationContext { is_selected: is_selection }));
            }
            ClientOption::List => {
                let names = self.exports()?.names().await.map_err(unavailable)?;
                replies.extend(names.iter().map(|name| OptionReply::ExportName(name.as_bytes().to_vec())));
            }
            ClientOption::Info(name) => {
                let export = self.exports()?.describe(&name).await.map_err(unavailable)?;
                return Ok(OptionOutcome::Reply(OptionReply::describe(self.capabilities(&name, export))));
            }
            ClientOption::Go(name) | ClientOption::ExportName(name) => {
                let attachment = self.exports()?.attach(&name).await.map_err(unavailable)?;
                let capabilities = self.capabilities(&name, attachment.export);
                return Ok(OptionOutcome::Select(attachment, capabilities));
            }
        }
        replies.push(OptionReply::Done);
        Ok(OptionOutcome::Reply(replies))
    }

    /// Returns the exports, unless the client is refused.
    fn exports(&self) -> Result<&'a Exports, OptionError> {
        self.exports.clone().map_err(OptionError::Policy)
    }

    fn capabilities(&self, name: &[u8], ExportInfo { size, is_read_only }: ExportInfo) -> ExportCapabilities {
        let reports_allocation = self.allocation_export.as_deref() == Some(name);
        ExportCapabilities { size, is_read_only, is_structured: self.is_structured, reports_allocation }
    }

    async fn send(&self, stream: &mut Connection, bytes: &[u8]) -> io::Result<()> {
        self.with_deadline(stream.write_all(bytes)).await?;
        self.with_deadline(stream.flush()).await
    }

    /// Runs IO until the deadline, or until the server stops.
    async fn with_deadline<T>(&self, io: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        tokio::select! {
            biased;
            () = self.stop.cancelled() => Err(io::Error::other("the server is stopping")),
            () = tokio::time::sleep_until(self.deadline) => Err(io::ErrorKind::TimedOut.into()),
            result = io => result,
        }
    }
}

/// Reads without a buffer: bytes that were sent before the TLS handshake must not be taken for encrypted ones.
async fn read_option(stream: &mut Connection) -> io::Result<(OptionHeader, Result<ClientOption, OptionError>)> {
    let mut header = [0; option::HEADER_LENGTH];
    stream.read_exact(&mut header).await?;
    let header = OptionHeader::parse(&header).ok_or_else(|| io::Error::other("an option has a wrong magic number"))?;
    if header.length > option::MAX_DATA {
        discard(stream, header.length).await?;
        return Ok((header, Err(header.oversize_error())));
    }
    let mut data = vec![0; header.length as usize];
    stream.read_exact(&mut data).await?;
    Ok((header, ClientOption::parse(header.code, &data)))
}

/// Converts an export error and logs it, because some clients do not display the message.
fn unavailable(error: ExportError) -> OptionError {
    info!(%error, "export refused");
    match error {
        // Clients show only "no such export" for the other code, although the listing has the disk.
        ExportError::InUse { .. } => OptionError::Policy(error.to_string()),
        _ => OptionError::Unavailable(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::{Buf as _, BufMut as _};
    use tokio_rustls::rustls::ServerConfig;
    use tokio_rustls::rustls::server::ResolvesServerCertUsingSni;

    use super::*;

    // The options and reply types, as the specification numbers them.
    const EXPORT_NAME: (u32, &[u8]) = (1, b"vm");
    const ABORT: (u32, &[u8]) = (2, b"");
    const LIST: (u32, &[u8]) = (3, b"");
    const STARTTLS: (u32, &[u8]) = (5, b"");
    const INFO: (u32, &[u8]) = (6, &[0; 6]);
    const GO: (u32, &[u8]) = (7, &[0; 6]);
    const STRUCTURED_REPLY: (u32, &[u8]) = (8, b"");
    const LIST_META_CONTEXT: (u32, &[u8]) = (9, &[0; 8]);
    const SET_META_CONTEXT: (u32, &[u8]) = (10, b"\0\0\0\x02vm\0\0\0\x01\0\0\0\x0fbase:allocation");
    const ACK: u32 = 1;
    const META_CONTEXT: u32 = 4;
    const ERR_UNSUP: u32 = 0x8000_0001;
    const ERR_POLICY: u32 = 0x8000_0002;
    const ERR_INVALID: u32 = 0x8000_0003;
    const ERR_TLS_REQD: u32 = 0x8000_0005;
    const ERR_TOO_BIG: u32 = 0x8000_0009;

    /// Sends options as a client that may not use the exports, and returns the types of the replies.
    async fn negotiate(tls: Option<TlsAcceptor>, options: &[(u32, &[u8])]) -> Vec<u32> {
        let mut input = vec![0, 0, 0, 3];
        for (code, data) in options {
            input.put_slice(b"IHAVEOPT");
            input.put_u32(*code);
            input.put_u32(data.len() as u32);
            input.put_slice(data);
        }
        let (mut client, server) = tokio::io::duplex(1 << 20);
        client.write_all(&input).await.expect("buffered");
        client.shutdown().await.expect("closed");
        drop(Negotiation::new(Err("refused".to_owned()), tls, &CancellationToken::new()).run(Box::new(server)).await);
        let mut output = Vec::new();
        client.read_to_end(&mut output).await.expect("the replies");
        let mut rest = output.strip_prefix(b"NBDMAGICIHAVEOPT\0\x03").expect("the greeting");
        let mut kinds = Vec::new();
        while !rest.is_empty() {
            assert_eq!(rest.get_u64(), 0x0003_e889_0455_65a9);
            let [_option, kind, length] = std::array::from_fn(|_| rest.get_u32());
            rest.advance(length as usize);
            kinds.push(kind);
        }
        kinds
    }

    #[tokio::test]
    async fn refused_client_cannot_list_or_open_exports() {
        assert_eq!(negotiate(None, &[LIST, INFO, GO, LIST_META_CONTEXT]).await, [ERR_POLICY; 4]);
    }

    #[tokio::test]
    async fn abort_or_failed_export_name_ends_the_connection() {
        assert_eq!(negotiate(None, &[ABORT, LIST]).await, [ACK]);
        assert!(negotiate(None, &[EXPORT_NAME, LIST]).await.is_empty());
    }

    #[tokio::test]
    async fn configured_tls_must_be_started_first() {
        let builder = ServerConfig::builder_with_provider(tls_trust::crypto_provider());
        let builder = builder.with_safe_default_protocol_versions().expect("supported").with_no_client_auth();
        let config = Arc::new(builder.with_cert_resolver(Arc::new(ResolvesServerCertUsingSni::new())));
        let tls = || Some(TlsAcceptor::from(config.clone()));
        assert_eq!(negotiate(tls(), &[LIST, GO, STRUCTURED_REPLY, (99, b"")]).await, [ERR_TLS_REQD; 4]);
        assert_eq!(negotiate(tls(), &[ABORT]).await, [ACK]);
        assert_eq!(negotiate(tls(), &[STARTTLS]).await, [ACK]);
        assert_eq!(negotiate(None, &[STARTTLS]).await, [ERR_POLICY]);
    }

    #[tokio::test]
    async fn context_needs_structured_replies() {
        let replies = negotiate(None, &[SET_META_CONTEXT, STRUCTURED_REPLY, SET_META_CONTEXT]).await;
        assert_eq!(replies, [ERR_INVALID, ACK, META_CONTEXT, ACK]);
    }

    #[tokio::test]
    async fn context_applies_only_to_its_export() {
        let stop = CancellationToken::new();
        let mut negotiation = Negotiation::new(Err("refused".to_owned()), None, &stop);
        for (code, data) in [STRUCTURED_REPLY, SET_META_CONTEXT] {
            assert!(negotiation.apply(ClientOption::parse(code, data)).await.is_ok());
        }
        let export = ExportInfo { size: 1, is_read_only: false };
        assert!(negotiation.capabilities(b"vm", export).reports_allocation);
        assert!(!negotiation.capabilities(b"other", export).reports_allocation);
    }

    #[tokio::test]
    async fn oversized_option_is_skipped() {
        let data = vec![0; 65_537];
        let replies = negotiate(None, &[(GO.0, &data[1..]), (GO.0, &data), (99, &data), ABORT]).await;
        assert_eq!(replies, [ERR_INVALID, ERR_TOO_BIG, ERR_UNSUP, ACK]);
    }
}
