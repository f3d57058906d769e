//! `ashlar fs append`: appends local files or stdin to a file in the cluster.

use std::fs::File;
use std::io;
use std::path::{Path as LocalPath, PathBuf};

use bytes::Bytes;
use client::{AppendOptions, Client, Durability, FileWriter};
use tokio::sync::mpsc;

use crate::base::exit::CliError;
use crate::cluster::remote::{self, RemotePath};
use crate::copy::upload::{StandardInput, chunks};

#[derive(Debug, clap::Args)]
pub(crate) struct AppendArgs {
    /// Local files, in order, or - for standard input
    #[arg(required = true)]
    sources: Vec<PathBuf>,
    /// File in the cluster to append to
    #[arg(value_parser = remote::argument())]
    destination: RemotePath,
    /// Durability level: memory, close or always [default: the cluster's setting]
    #[arg(long, value_name = "LEVEL")]
    durability: Option<Durability>,
}

pub(crate) async fn run(client: &Client, args: AppendArgs) -> Result<(), CliError> {
    // Open all sources first, so that nothing is appended if one of them is missing.
    let mut readers = Vec::new();
    for source in &args.sources {
        readers.push(open(source)?);
    }
    let to_cli_error = |error: client::Error| CliError::Failed(error.brief());
    let options = AppendOptions { durability: args.durability };
    let mut writer = client.append(&args.destination.path, options).await.map_err(to_cli_error)?;
    for (source, chunks) in args.sources.iter().zip(readers) {
        if let Err(failure) = send(&mut writer, source, chunks).await {
            // Close the file. The data appended so far is kept.
            if let Err(error) = writer.abort().await {
                tracing::debug!(%error, "cannot close the file");
            }
            return Err(failure);
        }
    }
    writer.close().await.map(|_| ()).map_err(to_cli_error)
}

/// Opens a source, where `-` is stdin, and starts reading it.
fn open(source: &LocalPath) -> Result<mpsc::Receiver<io::Result<Bytes>>, CliError> {
    if source.as_os_str() == "-" {
        return Ok(chunks(StandardInput));
    }
    File::open(source).map(chunks).map_err(|error| CliError::local(source, &error))
}

async fn send(
    writer: &mut FileWriter,
    source: &LocalPath,
    mut chunks: mpsc::Receiver<io::Result<Bytes>>,
) -> Result<(), CliError> {
    while let Some(chunk) = chunks.recv().await {
        let chunk = chunk.map_err(|error| CliError::local(source, &error))?;
        writer.write(chunk).await.map_err(|error| CliError::Failed(error.brief()))?;
    }
    Ok(())
}
