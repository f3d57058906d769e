//! Uploads local files. Each file appears in the cluster atomically.

mod content;

use std::io;
use std::path::{Path as LocalPath, PathBuf};

use bytes::Bytes;
use client::{Attributes, Client, CreateOptions};
use tokio::sync::mpsc;
use types::{Code, Path, Timestamp};

use self::content::{OpenedSource, SourceContent, open};
use super::args::{CopyArgs, PreserveLevel};
use super::preserve::SourceMetadata;
use super::xattrs::PreservedXattrs;
use crate::base::exit::{CliError, with_advice};
use crate::base::mode::umask;
use crate::base::progress::ProgressDisplay;
use crate::cluster::remote;

pub(crate) use self::content::{SparseChunk, StandardInput, chunks, sparse_chunks, sparse_length};

/// Converts the error of a create, adding the flag or command that would avoid it.
pub(crate) fn create_error(error: &client::Error, overwrite: bool) -> CliError {
    match overwrite {
        true => with_advice(error, &[(Code::NotFound, "create the directory first, with mkdir -p")]),
        false => with_advice(
            error,
            &[(Code::Exists, "use -f to replace it"), (Code::NotFound, "create the directory first, with mkdir -p")],
        ),
    }
}

/// The state that all uploads of one command share.
#[derive(Debug, Clone)]
pub(crate) struct FileUploader {
    pub(crate) client: Client,
    pub(crate) args: CopyArgs,
    pub(crate) options: CreateOptions,
    pub(crate) progress: ProgressDisplay,
}

/// A local file to upload.
#[derive(Debug)]
pub(crate) struct LocalFile {
    pub(crate) path: PathBuf,
    pub(crate) modified: Timestamp,
    /// Whether the path may name a symbolic link.
    pub(crate) follow: bool,
}

impl FileUploader {
    /// Uploads the content and the preserved metadata of a file.
    pub(crate) async fn file(&self, from: LocalFile, to: &Path) -> Result<(), CliError> {
        let replaced_file = self.replaced_file(to).await?;
        if replaced_file.as_ref().is_some_and(|existing| self.args.is_current(existing.mtime, from.modified)) {
            self.progress.up_to_date();
            return Ok(());
        }
        let preserve_level = self.args.preserve_level();
        let open_result = tokio::task::spawn_blocking({
            let path = from.path.clone();
            let follow = from.follow;
            move || open(&path, follow, preserve_level)
        });
        let open_result = open_result.await.expect("opening a file does not panic");
        let OpenedSource { source, length, content } =
            open_result.map_err(|error| CliError::local(&from.path, &error))?;
        let (source, preserve_level) = match replaced_file.filter(|_| preserve_level == PreserveLevel::Permissions) {
            Some(existing) => (self.inherited_metadata(&existing, source.mode).await?, PreserveLevel::Attributes),
            None => (source, preserve_level),
        };
        let options = source.create_options(preserve_level, self.options.clone());
        let copy = match content {
            SourceContent::Whole(bytes) => self.put(to, bytes, options).await?,
            SourceContent::Stream(reader) => {
                let options = CreateOptions { size_hint: length, ..options };
                self.send(chunks(reader), &from.path, to, options).await?
            }
            SourceContent::Sparse(file, length) => {
                self.send_sparse(sparse_chunks(file, length), &from.path, to, length, options).await?
            }
        };
        source.preserve(&self.client, copy, preserve_level).await.map_err(|error| error.about(to))?;
        self.progress.file_done();
        Ok(())
    }

    /// Copies the standard input.
    pub(crate) async fn stdin(&self, to: &Path) -> Result<(), CliError> {
        let replaced_file = self.replaced_file(to).await?;
        let from = LocalPath::new("standard input");
        match replaced_file {
            Some(existing) => {
                let source = self.inherited_metadata(&existing, 0o777).await?;
                let options = source.create_options(PreserveLevel::Attributes, self.options.clone());
                let copy = self.send(chunks(StandardInput), from, to, options).await?;
                source
                    .preserve(&self.client, copy, PreserveLevel::Attributes)
                    .await
                    .map_err(|error| error.about(to))?;
            }
            None => {
                let options = CreateOptions { mode: 0o666, umask: umask(), ..self.options.clone() };
                self.send(chunks(StandardInput), from, to, options).await?;
            }
        }
        self.progress.file_done();
        Ok(())
    }

    /// Returns the regular file at `to` that the upload would overwrite. Returns `None` if overwriting is not allowed.
    async fn replaced_file(&self, to: &Path) -> Result<Option<Attributes>, CliError> {
        if !self.args.overwrite() {
            return Ok(None);
        }
        let existing = remote::lstat_if_exists(&self.client, to).await?;
        Ok(existing.filter(|existing| existing.kind == client::Kind::File))
    }

    /// Returns the owner and permissions to inherit from the overwritten file.
    async fn inherited_metadata(&self, existing: &Attributes, mode: u32) -> Result<SourceMetadata, CliError> {
        let xattrs =
            PreservedXattrs::read_remote(&self.client, &existing.inode.into(), existing, PreserveLevel::Attributes)
                .await?;
        Ok(SourceMetadata::replaced(existing, xattrs, mode))
    }

    async fn put(&self, to: &Path, content: Bytes, options: CreateOptions) -> Result<Attributes, CliError> {
        let length = content.len();
        let overwrite = options.overwrite;
        let copy = self.client.put(to, content, options).await.map_err(|error| create_error(&error, overwrite))?;
        self.progress.bytes(length);
        Ok(copy)
    }

    async fn send(
        &self,
        mut chunks: mpsc::Receiver<io::Result<Bytes>>,
        from: &LocalPath,
        to: &Path,
        options: CreateOptions,
    ) -> Result<Attributes, CliError> {
        let overwrite = options.overwrite;
        let to_cli_error = |error: client::Error| create_error(&error, overwrite);
        let mut writer =
            self.client.create(to, CreateOptions { atomic: true, ..options }).await.map_err(to_cli_error)?;
        while let Some(chunk) = chunks.recv().await {
            let write_result = match chunk {
                Ok(chunk) => {
                    self.progress.bytes(chunk.len());
                    writer.write(chunk).await.map_err(to_cli_error)
                }
                Err(error) => Err(CliError::local(from, &error)),
            };
            if let Err(failure) = write_result {
                // The file is still unnamed, so it is removed with the session even if the abort fails.
                if let Err(error) = writer.abort().await {
                    tracing::debug!(%error, "cannot abort an unfinished file");
                }
                return Err(failure);
            }
        }
        writer.close().await.map_err(to_cli_error)
    }

    /// Uploads a sparse file without its holes.
    async fn send_sparse(
        &self,
        mut chunks: mpsc::Receiver<io::Result<SparseChunk>>,
        from: &LocalPath,
        to: &Path,
        length: u64,
        options: CreateOptions,
    ) -> Result<Attributes, CliError> {
        let overwrite = options.overwrite;
        let to_cli_error = |error: client::Error| create_error(&error, overwrite);
        let writer = self.client.create_sparse(to, options).await.map_err(to_cli_error)?;
        while let Some(chunk) = chunks.recv().await {
            let write_result = match chunk {
                Ok(SparseChunk { offset, content }) => {
                    self.progress.bytes(content.len());
                    writer.write_at(offset, content).await.map_err(to_cli_error)
                }
                Err(error) => Err(CliError::local(from, &error)),
            };
            if let Err(failure) = write_result {
                writer.abort().await;
                return Err(failure);
            }
        }
        writer.close(length).await.map_err(to_cli_error)
    }
}
