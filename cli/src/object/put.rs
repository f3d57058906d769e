//! `ashlar object put`: uploads a local file or stdin as an object.

use std::fs::File;
use std::path::{Path, PathBuf};

use client::Client;
use client::objects::{Condition, PutOptions};
use types::Code;

use super::name::ObjectName;
use crate::base::exit::{CliError, with_advice};
use crate::cluster::session;
use crate::copy::upload::{SparseChunk, StandardInput, chunks, sparse_chunks, sparse_length};

#[derive(Debug, clap::Args)]
pub(super) struct ObjectPutArgs {
    /// Local file, or - for standard input
    #[arg(value_name = "FILE")]
    from: PathBuf,
    /// Destination object
    #[arg(value_name = "BUCKET/KEY")]
    to: ObjectName,
    /// Fail if the key exists
    #[arg(long, conflicts_with = "if_match")]
    if_absent: bool,
    /// Fail unless the existing object has this ETag
    #[arg(long, value_name = "ETAG")]
    if_match: Option<String>,
    /// Storage class [default: that of the directory or the cluster]
    #[arg(long, value_name = "NAME")]
    class: Option<String>,
    /// Encryption key [default: that of the directory]
    #[arg(long, value_name = "NAME")]
    encryption_key: Option<String>,
}

pub(super) async fn run(client: &Client, args: ObjectPutArgs) -> Result<(), CliError> {
    let ObjectPutArgs { from, to, if_absent, if_match, class, encryption_key } = args;
    let client = &session::with_class(client, class.as_deref()).await?;
    let client = match encryption_key {
        Some(name) => &client.with_encryption_key(&name).await?,
        None => client,
    };
    let condition = match if_match {
        Some(etag) => Some(Condition::Matches(vec![etag.trim_matches('"').to_owned()])),
        None => if_absent.then_some(Condition::Absent),
    };
    let options = PutOptions { condition, ..PutOptions::default() };
    let local_error = |error: &std::io::Error| CliError::local(&from, error);
    let (mut chunks, length) = if from.as_os_str() == "-" {
        (chunks(StandardInput), None)
    } else {
        let file = File::open(&from).map_err(|error| local_error(&error))?;
        let metadata = file.metadata().map_err(|error| local_error(&error))?;
        if metadata.is_dir() {
            return Err(CliError::Failed(format!("{}: is a directory; put takes one file at a time", from.display())));
        }
        if let Some(length) = sparse_length(&file, &metadata).map_err(|error| local_error(&error))? {
            return put_sparse(client, (&from, file, length), &to, options).await;
        }
        (chunks(file), metadata.is_file().then_some(metadata.len()))
    };
    let mut writer = client.objects().writer(&to.bucket, to.key.as_bytes(), length).await.map_err(put_error)?;
    while let Some(chunk) = chunks.recv().await {
        // On an error, dropping the writer discards the partial object.
        writer.write(chunk.map_err(|error| local_error(&error))?).await.map_err(put_error)?;
    }
    writer.finish(options).await.map_err(put_error)?;
    Ok(())
}

/// Uploads a sparse file, preserving its holes.
async fn put_sparse(
    client: &Client,
    (from, file, length): (&Path, File, u64),
    to: &ObjectName,
    options: PutOptions,
) -> Result<(), CliError> {
    let writer = client.objects().sparse_writer(&to.bucket, to.key.as_bytes()).await.map_err(put_error)?;
    let mut chunks = sparse_chunks(file, length);
    while let Some(chunk) = chunks.recv().await {
        let write_result = match chunk {
            Ok(SparseChunk { offset, content }) => writer.write_at(offset, content).await.map_err(put_error),
            Err(error) => Err(CliError::local(from, &error)),
        };
        if let Err(failure) = write_result {
            writer.abort().await;
            return Err(failure);
        }
    }
    writer.finish(length, options).await.map_err(put_error)?;
    Ok(())
}

fn put_error(error: client::Error) -> CliError {
    with_advice(
        &error,
        &[(Code::NoSuchBucket, "create it first, with object mb"), (Code::NotFound, "nothing is there")],
    )
}
