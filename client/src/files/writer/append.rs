//! Opens an existing file for appending.

use proto::v1;
use proto::v1::op::Kind as Op;
use proto::v1::reply::Result as Reply;
use tokio::time::Instant;
use transfer::DurabilityLevel;
use types::Code;

use super::file::{FileNaming, FileTask};
use super::{FileOpenedForWrite, WriterTaskHandle, recovery, run};
use crate::client::Client;
use crate::metadata::{Metadata, Scope};
use crate::model::error::Fault;
use crate::model::options::AppendOptions;
use crate::model::wire;

/// The upper bound of `inline_max` in any cluster.
const MAX_INLINE: u64 = 64 << 10;

/// Opens the file at its end and starts the task that writes it. Returns the task and the length of the file.
pub(super) async fn start(
    client: &Client,
    (metadata, gateway): (&Metadata, Option<&Client>),
    op: Op,
    options: AppendOptions,
) -> Result<(WriterTaskHandle, u64), Fault> {
    let deadline = Instant::now() + client.0.config.op_timeout;
    let (reply, session) = loop {
        match metadata.call(op.clone(), Scope::Update).await? {
            (Reply::Created(reply), session) => break (reply, session),
            (Reply::Lease(_), _) => recovery::wait(client, deadline).await?,
            (other, _) => return Err(Metadata::unexpected(&other)),
        }
    };
    let attributes = reply.attributes.ok_or(Fault::Protocol {
        peer: "the namenode".to_owned(),
        problem: "an open file has no attributes".to_owned(),
    })?;
    let is_encrypted = !attributes.encryption_key.is_empty();
    let attributes = wire::attributes(attributes)?;
    let file = FileOpenedForWrite { attributes: &attributes, session, durability: options.durability };
    let inline_length = Some(attributes.length.get()).filter(|length| *length <= MAX_INLINE).unwrap_or(0);
    let mut settings = file.settings(client);
    if inline_length > 0 {
        // The first block repeats inline content, which is durable already.
        settings.level = settings.level.max(DurabilityLevel::Close);
    }
    let task = FileTask::new(client.clone(), settings, FileNaming::Named, None, None, is_encrypted);
    let mut handle = run(client, if gateway.is_some() { task.relayed(inline_length) } else { task });
    // If this fails, the handle is dropped, and the task closes the file unchanged.
    let content = match (fetch_inline_content(client, &attributes).await, gateway) {
        // The user may write the file without the right to read it. The content does not leave the gateway.
        (Err(fault), Some(gateway)) if fault.code() == Code::Denied => {
            fetch_inline_content(gateway, &attributes).await?
        }
        (content, _) => content?,
    };
    if let Some(content) = content {
        let mut tail = client.0.buffers.take();
        tail.bytes_mut().extend_from_slice(&content);
        handle.tail = Some(tail);
    }
    Ok((handle, attributes.length.get()))
}

/// Returns the inline content, if any, which the first block must repeat. The lease prevents concurrent changes to it.
async fn fetch_inline_content(
    client: &Client,
    attributes: &crate::model::attributes::Attributes,
) -> Result<Option<Vec<u8>>, Fault> {
    if !(1..=MAX_INLINE).contains(&attributes.length.get()) {
        return Ok(None);
    }
    let place = Some(wire::inode(attributes.inode));
    let open = v1::Open { place, offset: 0, length: 1, ..Default::default() };
    match client.0.metadata.call(Op::Open(open), Scope::Read).await?.0 {
        Reply::Opened(reply) => Ok(reply.inline.filter(|content| !content.is_empty())),
        other => Err(Metadata::unexpected(&other)),
    }
}
