//! `ashlar fs get`

use std::path::PathBuf;

use client::Client;

use crate::base::exit::Failure;
use crate::base::failures::Failures;
use crate::cluster::remote::{self, Found, RemotePath};
use crate::copy::args::CopyArgs;
use crate::copy::destination::{Existing, Placement, Wanted};
use crate::copy::download::to_stdout;
use crate::copy::local::local_name;
use crate::copy::local_target::ThisMachine;
use crate::copy::remote_trees;

#[derive(Debug, clap::Args)]
pub(crate) struct GetArgs {
    /// Files or directories of the cluster
    #[arg(required = true, value_parser = remote::argument())]
    sources: Vec<RemotePath>,
    /// New local name, directory to copy into, or - for standard output
    destination: PathBuf,
    #[command(flatten)]
    copy: CopyArgs,
}

pub(crate) async fn run(client: &Client, args: GetArgs) -> Result<(), Failure> {
    let mut failures = Failures::default();
    let sources = remote_trees::sources(client, &args.sources, args.copy, &mut failures).await?;
    if args.destination.as_os_str() == "-" {
        return print(client, &sources, failures).await;
    }
    let wanted = wanted(&args, args.sources.len() > 1 || sources.len() > 1)?;
    let mut copies = Vec::new();
    for from in sources {
        match place(&from, &args, wanted) {
            Ok(to) => copies.push((from, to)),
            Err(failure) => failures.add(failure)?,
        }
    }
    let target = |progress| ThisMachine::new(client.clone(), args.copy, progress);
    remote_trees::copy(client, copies, args.copy, "fetched", failures, target).await
}

async fn print(client: &Client, sources: &[Found], mut failures: Failures) -> Result<(), Failure> {
    for found in sources {
        if found.attributes.is_directory() {
            failures.add(Failure::Failed(format!("{}: is a directory", found.path)))?;
        } else if let Err(failure) = to_stdout(client, &found.path).await {
            failures.add(failure)?;
        }
    }
    failures.result()
}

fn wanted(args: &GetArgs, several_sources: bool) -> Result<Wanted, Failure> {
    let to = &args.destination;
    let existing = match std::fs::metadata(to) {
        Ok(metadata) if metadata.is_dir() => Existing::Directory,
        Ok(_) => Existing::File,
        Err(_) => Existing::Nothing,
    };
    let trailing_slash = to.as_os_str().as_encoded_bytes().ends_with(b"/");
    let wanted = Wanted { existing, trailing_slash, several_sources, is_new_name: args.copy.no_target_directory() };
    wanted.check().map_err(|reason| Failure::Failed(format!("{}: {reason}", to.display())))
}

fn place(from: &Found, args: &GetArgs, wanted: Wanted) -> Result<PathBuf, Failure> {
    let directory = from.attributes.is_directory();
    if directory && !args.copy.recursive() {
        return Err(Failure::Failed(format!("{}: is a directory (use -r to copy it)", from.path)));
    }
    let to = &args.destination;
    match wanted.place(directory) {
        Ok(Placement::Itself) => Ok(to.clone()),
        Ok(Placement::Below) => Ok(from.path.last().map_or_else(|| to.clone(), |name| to.join(local_name(name)))),
        Err(reason) => Err(Failure::Failed(format!("{}: {reason}", to.display()))),
    }
}
