//! Local files go into the cluster. Each appears there complete or not at all.

mod content;

use std::io;
use std::path::{Path as LocalPath, PathBuf};

use bytes::Bytes;
use client::{Attributes, Client, CreateOptions};
use tokio::sync::mpsc;
use types::{Code, Path, Timestamp};

use self::content::{Content, OpenedSource, open};
use super::args::{CopyArgs, Keep};
use super::extras::Extras;
use super::preserve::Source;
use crate::base::exit::{Failure, advise};
use crate::base::mode::umask;
use crate::base::progress::Progress;
use crate::cluster::remote;

pub(crate) use self::content::{SparsePiece, StandardInput, pieces, sparse_length, sparse_pieces};

/// What a file may fail with that a flag answers.
pub(crate) fn failed(error: &client::Error, overwrite: bool) -> Failure {
    match overwrite {
        true => advise(error, &[(Code::NotFound, "make the directory first, with mkdir -p")]),
        false => advise(
            error,
            &[(Code::Exists, "use -f to replace it"), (Code::NotFound, "make the directory first, with mkdir -p")],
        ),
    }
}

/// What the copies of one command have in common.
#[derive(Debug, Clone)]
pub(crate) struct Uploader {
    pub(crate) client: Client,
    pub(crate) args: CopyArgs,
    pub(crate) options: CreateOptions,
    pub(crate) progress: Progress,
}

/// A local file that is to be copied.
#[derive(Debug)]
pub(crate) struct LocalFile {
    pub(crate) path: PathBuf,
    pub(crate) modified: Timestamp,
    /// Whether the path may name a symbolic link.
    pub(crate) follow: bool,
}

impl Uploader {
    /// Copies a file's content, and what else is to be kept of it.
    pub(crate) async fn file(&self, from: LocalFile, to: &Path) -> Result<(), Failure> {
        let replaced = self.replaced(to).await?;
        if replaced.as_ref().is_some_and(|there| self.args.is_current(there.mtime, from.modified)) {
            self.progress.up_to_date();
            return Ok(());
        }
        let keep = self.args.keep();
        let opened = tokio::task::spawn_blocking({
            let path = from.path.clone();
            let follow = from.follow;
            move || open(&path, follow, keep)
        });
        let opened = opened.await.expect("opening a file does not panic");
        let OpenedSource { source, length, content } = opened.map_err(|error| Failure::local(&from.path, &error))?;
        let (source, keep) = match replaced.filter(|_| keep == Keep::Permissions) {
            Some(there) => (self.like(&there, source.mode).await?, Keep::Attributes),
            None => (source, keep),
        };
        let options = source.create_options(keep, self.options.clone());
        let copy = match content {
            Content::Whole(bytes) => self.put(to, bytes, options).await?,
            Content::Stream(reader) => {
                let options = CreateOptions { size_hint: length, ..options };
                self.send(pieces(reader), &from.path, to, options).await?
            }
            Content::Sparse(file, length) => {
                self.send_sparse(sparse_pieces(file, length), &from.path, to, length, options).await?
            }
        };
        source.preserve(&self.client, copy, keep).await.map_err(|error| error.about(to))?;
        self.progress.file_done();
        Ok(())
    }

    /// Copies the standard input.
    pub(crate) async fn stdin(&self, to: &Path) -> Result<(), Failure> {
        let replaced = self.replaced(to).await?;
        let from = LocalPath::new("standard input");
        match replaced {
            Some(there) => {
                let source = self.like(&there, 0o777).await?;
                let options = source.create_options(Keep::Attributes, self.options.clone());
                let copy = self.send(pieces(StandardInput), from, to, options).await?;
                source.preserve(&self.client, copy, Keep::Attributes).await.map_err(|error| error.about(to))?;
            }
            None => {
                let options = CreateOptions { mode: 0o666, umask: umask(), ..self.options.clone() };
                self.send(pieces(StandardInput), from, to, options).await?;
            }
        }
        self.progress.file_done();
        Ok(())
    }

    /// The file that is in the place of the copy, if it may be replaced.
    async fn replaced(&self, to: &Path) -> Result<Option<Attributes>, Failure> {
        if !self.args.overwrite() {
            return Ok(None);
        }
        let there = remote::lstat_if_there(&self.client, to).await?;
        Ok(there.filter(|there| there.kind == client::Kind::File))
    }

    /// Owner and permissions of the file that is replaced.
    async fn like(&self, there: &Attributes, mode: u32) -> Result<Source, Failure> {
        let extras = Extras::of_remote(&self.client, &there.inode.into(), there, Keep::Attributes).await?;
        Ok(Source::replaced(there, extras, mode))
    }

    async fn put(&self, to: &Path, content: Bytes, options: CreateOptions) -> Result<Attributes, Failure> {
        let length = content.len();
        let overwrite = options.overwrite;
        let copy = self.client.put(to, content, options).await.map_err(|error| failed(&error, overwrite))?;
        self.progress.bytes(length);
        Ok(copy)
    }

    async fn send(
        &self,
        mut pieces: mpsc::Receiver<io::Result<Bytes>>,
        from: &LocalPath,
        to: &Path,
        options: CreateOptions,
    ) -> Result<Attributes, Failure> {
        let overwrite = options.overwrite;
        let failed = |error: client::Error| failed(&error, overwrite);
        let mut writer = self.client.create(to, CreateOptions { atomic: true, ..options }).await.map_err(failed)?;
        while let Some(piece) = pieces.recv().await {
            let written = match piece {
                Ok(piece) => {
                    self.progress.bytes(piece.len());
                    writer.write(piece).await.map_err(failed)
                }
                Err(error) => Err(Failure::local(from, &error)),
            };
            if let Err(failure) = written {
                // The file has no name: if even this fails, it goes with the session.
                if let Err(error) = writer.abort().await {
                    tracing::debug!(%error, "cannot abort an unfinished file");
                }
                return Err(failure);
            }
        }
        writer.close().await.map_err(failed)
    }

    /// Sends what is not a hole.
    async fn send_sparse(
        &self,
        mut pieces: mpsc::Receiver<io::Result<SparsePiece>>,
        from: &LocalPath,
        to: &Path,
        length: u64,
        options: CreateOptions,
    ) -> Result<Attributes, Failure> {
        let overwrite = options.overwrite;
        let failed = |error: client::Error| failed(&error, overwrite);
        let writer = self.client.create_sparse(to, options).await.map_err(failed)?;
        while let Some(piece) = pieces.recv().await {
            let written = match piece {
                Ok(SparsePiece { offset, content }) => {
                    self.progress.bytes(content.len());
                    writer.write_at(offset, content).await.map_err(failed)
                }
                Err(error) => Err(Failure::local(from, &error)),
            };
            if let Err(failure) = written {
                writer.abort().await;
                return Err(failure);
            }
        }
        writer.close(length).await.map_err(failed)
    }
}
