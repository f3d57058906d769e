//! Programs that call the client library, as the gateways and the command line do.

use std::ops::Range;

use client::objects::Completion;
use client::{AttrChange, Client, Code, ContentOptions, CreateOptions, Error, Path};
use futures::future::join_all;
use tokio::time::sleep;
use tracing::debug;

use super::program::{Context, FILE_LENGTH};
use super::stream::Stream;
use crate::history::{ChangeHandle, Content, Effect, History, Moment, Read, payload};
use crate::plan::{FileName, Workload};
use crate::world::{BUCKET, directory, path_of};

/// The errors that other programs can cause without any fault.
const CONTENTION: [Code; 4] = [Code::LeaseHeld, Code::NotFound, Code::Exists, Code::SourceChanged];
/// The errors of a stream that another gateway has taken over.
const FENCED: [Code; 3] = [Code::LeaseLost, Code::NoSuchBlock, Code::StaleGeneration];
/// The start of the names of copies that ask for one replica.
pub(crate) const WEAK_COPY: &str = "weak";
/// The number of reads in a burst. With the largest inline file, their replies do not fit into one message.
pub(crate) const BURST_READS: usize = 400;
/// The number of writes in a burst, which is more than the connections of a small datanode.
const BURST_WRITES: usize = 40;

struct LibraryProgram {
    context: Context,
    client: Client,
    stream: Option<Stream>,
    capture: Option<Capture>,
}

/// A copy or a snapshot of the file. It counts as a read at the time of its creation, whenever it is read.
struct Capture {
    name: String,
    is_snapshot: bool,
    time: Range<Moment>,
}

pub(super) async fn run(context: Context, client: Client) {
    let mut program = LibraryProgram { context, client, stream: None, capture: None };
    while let Some(pause) = program.context.next_round() {
        sleep(pause).await;
        match program.round().await {
            Err(error) if !program.is_contention(error.code()) => program.context.report(error),
            _ => {}
        }
    }
    program.context.finish();
    // An open stream stays open, however long the simulation goes on.
    std::future::pending().await
}

async fn content_of(client: &Client, path: Path) -> Result<Content, Error> {
    match client.open(path).await {
        Ok(opened) => {
            let bytes = opened.bytes_at(0, opened.attributes().length.get() as usize).await?.to_vec();
            Ok(Content::Bytes { offset: 0, bytes, is_end: true })
        }
        Err(error) if error.code() == Code::NotFound => Ok(Content::Missing),
        Err(error) => Err(error),
    }
}

fn add_read(history: &History, reader: String, file: FileName, time: Range<Moment>, content: Content) {
    let Range { start: began, end: ended } = time;
    history.add_read(file, Read { reader, incarnation: None, grant: None, as_of: began, began, ended, content });
}

/// Reads a whole file, and adds the read to the history.
pub(crate) async fn read_whole(history: &History, client: &Client, reader: &str, file: FileName) -> Result<(), Error> {
    let began = history.now();
    let content = content_of(client, path_of(file)).await?;
    add_read(history, reader.to_owned(), file, began..history.now(), content);
    Ok(())
}

impl LibraryProgram {
    fn is_contention(&self, code: Code) -> bool {
        CONTENTION.contains(&code) || self.context.file.workload == Workload::Relayed && FENCED.contains(&code)
    }

    async fn round(&mut self) -> Result<(), Error> {
        let is_read = self.context.random.one_in(3) || self.context.is_second_relay();
        match self.context.file.workload {
            Workload::Stream | Workload::Relayed if !is_read => self.continue_stream().await,
            Workload::Scatter if !is_read => self.scatter().await,
            Workload::Log if !is_read => self.append().await,
            Workload::Publish if !is_read => self.publish().await,
            _ if self.context.random.one_in(10) => self.weaken_copy().await,
            _ if self.context.random.one_in(3) => self.use_capture().await,
            _ => read_whole(self.context.history, &self.client, &self.context.name(), self.context.file).await,
        }
    }

    async fn continue_stream(&mut self) -> Result<(), Error> {
        let stream = match self.stream.take() {
            Some(stream) => stream,
            None => self.open_stream().await?,
        };
        let result = stream.round(&mut self.context).await.map(|stream| self.stream = stream);
        if self.stream.is_none() {
            self.context.forget_lease();
        }
        result
    }

    async fn open_stream(&mut self) -> Result<Stream, Error> {
        // Most timeouts then hit this call, which leaves no lease in doubt.
        self.client.stat(path_of(self.context.file)).await?;
        let result = Stream::open(&mut self.context, &self.client).await;
        // A request that has timed out may have been applied.
        if result.as_ref().err().is_none_or(|error| !self.is_contention(error.code())) {
            self.context.note_lease();
        }
        result
    }

    /// Makes a capture, or reads and removes the one of an earlier round.
    async fn use_capture(&mut self) -> Result<(), Error> {
        let Context { history, file, .. } = self.context;
        let Some(Capture { name, is_snapshot, time }) = self.capture.take() else {
            // In a snapshot, the length of a file with a stream may lag.
            let is_snapshot = self.context.random.one_in(2) && !file.workload.has_stream();
            let (name, began) = (format!("capture{}", history.new_id()), history.now());
            if is_snapshot {
                self.client.create_snapshot(directory(), &name).await?;
            } else {
                self.client.copy(path_of(file), path_of(&name), CreateOptions::default()).await?;
            }
            self.capture = Some(Capture { name, is_snapshot, time: began..history.now() });
            return Ok(());
        };
        let path = if is_snapshot { path_of(format!(".snapshot/{name}/{file}")) } else { path_of(&name) };
        let reader = format!("{}, through {path},", self.context.name());
        add_read(history, reader, file, time, content_of(&self.client, path.clone()).await?);
        if is_snapshot {
            self.client.delete_snapshot(directory(), &name).await
        } else {
            self.client.remove_file(path).await
        }
    }

    /// Lowers the replication of a copy, which must not affect the file.
    async fn weaken_copy(&self) -> Result<(), Error> {
        let copy = path_of(format!("{WEAK_COPY}{}", self.context.history.new_id()));
        self.client.copy(path_of(self.context.file), copy.clone(), CreateOptions::default()).await?;
        self.client.set_attr(copy.clone(), AttrChange { replication: Some(1), ..AttrChange::default() }).await?;
        self.client.remove_file(copy).await
    }

    async fn append(&mut self) -> Result<(), Error> {
        let (id, record) = self.context.record();
        let change = self.context.begin(Effect::Append(id), None);
        self.settle(
            change,
            self.client.append_whole(path_of(self.context.file), record.into(), ContentOptions::default()).await,
        )
    }

    /// Replaces the file by a multipart upload.
    async fn upload(&self, id: u32, length: u64) -> Result<(), Error> {
        let objects = self.client.objects();
        let upload = objects.create_upload(BUCKET, self.context.file.to_string().as_bytes(), Vec::new()).await?;
        let mut parts = Vec::new();
        for (number, range) in (1..).zip([0..length / 2, length / 2..length]) {
            let mut writer = objects.part_writer(&upload, number).await?;
            writer.write(payload::bytes(id, range).into()).await?;
            parts.push((number, writer.finish(number.to_string(), Vec::new()).await?.inode));
        }
        let (properties, attributes, part_list) = Default::default();
        let completion = Completion { parts, etag: id.to_string(), properties, attributes, condition: None, part_list };
        objects.complete_upload(&upload, completion).await.map(drop)
    }

    /// Records the result of a call that stores its change before it returns.
    fn settle<T>(&self, change: ChangeHandle, result: Result<T, Error>) -> Result<(), Error> {
        match result {
            Ok(_) => self.context.history.confirm(&[change]),
            Err(_) => self.context.history.abandon(&[change], self.context.host.timeout()),
        }
        result.map(drop)
    }

    async fn scatter(&mut self) -> Result<(), Error> {
        let (path, range, options) = (path_of(self.context.file), self.context.range(), ContentOptions::default());
        match self.context.random.below(8) {
            0 => {
                let length = self.context.random.choose(&[0, range.start, FILE_LENGTH]);
                let change = self.context.begin(Effect::Zero(length..u64::MAX), None);
                self.settle(change, self.client.truncate(path, length, options).await)
            }
            1 => {
                let change = self.context.begin(Effect::Zero(range.clone()), None);
                self.settle(change, self.client.punch(path, range.start, range.end - range.start, options).await)
            }
            2 if self.context.can_grow() => self.client.grow(path, range.end, options).await.map(drop),
            _ => {
                let change = self.context.begin(Effect::Write(range.clone()), None);
                let bytes = payload::bytes(change.id, range.clone()).into();
                self.settle(change, self.client.write_at(path, range.start, bytes, options).await)
            }
        }
    }

    async fn publish(&mut self) -> Result<(), Error> {
        let path = path_of(self.context.file);
        if self.context.random.one_in(6) {
            let change = self.context.begin(Effect::Replace(None), None);
            return self.settle(change, self.client.remove_file(path).await);
        }
        let length = self.context.length() * self.context.random.choose(&[1, 1, 3]);
        match self.context.random.below(40) {
            0 => self.burst(length).await,
            1..=5 => self.put_if_absent(length).await,
            6..=14 => {
                let change = self.context.begin(Effect::Replace(Some(length)), None);
                self.settle(change, self.upload(change.id, length).await)
            }
            _ => self.put(length, true).await,
        }
    }

    async fn put(&self, length: u64, overwrite: bool) -> Result<(), Error> {
        let change = self.context.begin(Effect::Replace(Some(length)), None);
        let (bytes, options) =
            (payload::bytes(change.id, 0..length), CreateOptions { overwrite, ..Default::default() });
        match self.client.put(path_of(self.context.file), bytes.into(), options).await {
            Err(error) if error.code() == Code::Exists => {
                self.context.history.refuse(change);
                Err(error)
            }
            result => self.settle(change, result),
        }
    }

    /// Creates the file, as with `If-None-Match`. Success counts as a read that has found no file.
    async fn put_if_absent(&self, length: u64) -> Result<(), Error> {
        let Context { history, file, .. } = self.context;
        let began = history.now();
        self.put(length, false).await?;
        add_read(history, self.context.name(), file, began..history.now(), Content::Missing);
        Ok(())
    }

    /// Replaces the file many times at once, and then reads the largest inline file many times at once.
    async fn burst(&self, length: u64) -> Result<(), Error> {
        debug!("burst");
        join_all((0..BURST_WRITES).map(|_| self.put(length, true))).await.into_iter().collect::<Result<(), _>>()?;
        let (Context { history, file, host, .. }, reader) = (&self.context, self.context.name());
        self.put(host.world.plan.cluster.inline_kib << 10, true).await?;
        join_all((0..BURST_READS).map(|_| read_whole(history, &self.client, &reader, *file)))
            .await
            .into_iter()
            .collect()
    }
}
