//! Programs that append to a file under a lease.

use client::{AppendOptions, Client, Code, Error, FileWriter, NamedWriter};

use super::program::Context;
use crate::history::{ChangeHandle, Content, Effect, Grant, Read, payload};
use crate::plan::Workload;
use crate::world::path_of;

/// The name of the writer for which all clients act as gateways.
const WRITER_NAME: &str = "job";

/// A stream that stays open between rounds.
pub(super) struct Stream {
    writer: FileWriter,
    grant: Grant,
    unconfirmed: Vec<ChangeHandle>,
}

async fn named_writer(client: &Client) -> Result<NamedWriter, Error> {
    Ok(client.relay().await?.writer(WRITER_NAME))
}

/// Starts a stream of the named writer, which fences the one that any gateway has.
async fn take_over(context: &mut Context, client: &Client) -> Result<FileWriter, Error> {
    let (path, writer) = (path_of(context.file), named_writer(client).await?);
    if context.random.one_in(4) {
        client.recover_lease(path.clone(), true).await?;
    }
    match writer.append(path.clone()).await {
        Err(error) if error.code() != Code::LeaseHeld => Err(error),
        _ => writer.stream(client.stat(path).await?.inode).await,
    }
}

impl Stream {
    pub(super) async fn open(context: &mut Context, client: &Client) -> Result<Self, Error> {
        let Context { history, file, .. } = *context;
        let began = history.now();
        let (writer, grant) = if file.workload == Workload::Relayed {
            // Another gateway can take over before the call returns.
            (take_over(context, client).await?, Grant { returned: history.now(), follows: began })
        } else {
            (client.append(path_of(file), AppendOptions::default()).await?, history.grant(began))
        };
        // The position counts as a read of the length. Recovery has discarded any later bytes of lost writers.
        let end = writer.position();
        let (reader, content) = (context.name(), Content::Bytes { offset: end, bytes: Vec::new(), is_end: true });
        history.add_read(
            file,
            Read { reader, incarnation: None, grant: None, as_of: began, began, ended: grant.returned, content },
        );
        if grant.follows == grant.returned {
            history.confirm(&[context.begin(Effect::Zero(end..u64::MAX), Some(grant))]);
        }
        Ok(Self { writer, grant, unconfirmed: Vec::new() })
    }

    /// Writes, and then syncs, flushes or ends the stream, or does nothing. Returns it if it is still open.
    pub(super) async fn round(mut self, context: &mut Context) -> Result<Option<Self>, Error> {
        let range = self.writer.position()..self.writer.position() + context.length();
        let change = context.begin(Effect::Write(range.clone()), Some(self.grant));
        self.unconfirmed.push(change);
        self.writer.write(payload::bytes(change.id, range.clone()).into()).await?;
        let stream = match context.random.below(16) {
            0 => return self.writer.abort().await.map(|()| None),
            1 | 2 => self.writer.close().await.map(|_| None)?,
            3..=5 => return Ok(Some(self)),
            6..=8 => self.writer.flush().await.map(|()| Some(self.writer))?,
            _ => self.writer.sync().await.map(|()| Some(self.writer))?,
        };
        let world = context.host.world;
        world.copies.add(context.file, change.id, range).unwrap_or_else(|failure| world.fail(failure));
        context.history.confirm(&self.unconfirmed);
        Ok(stream.map(|writer| Self { writer, grant: self.grant, unconfirmed: Vec::new() }))
    }
}
