//! `ashlar admin check-config`

use std::path::PathBuf;

use serde::Serialize;

use crate::base::exit::{Failure, complain};
use crate::base::output::{Align, Output, Table};
use crate::config::{self, Explained, Setting};

#[derive(Debug, clap::Args)]
pub(crate) struct CheckConfigArgs {
    /// Configuration file of a node or a client [default: --config, or ASHLAR_CONFIG]
    file: Option<PathBuf>,
    /// Do not check the files and directories that the configuration refers to
    #[arg(long)]
    no_files: bool,
    /// Override one value, as with --set of a server
    #[arg(long, value_name = "SECTION.KEY=VALUE")]
    set: Vec<Setting>,
    /// Print a JSON array
    #[arg(long)]
    json: bool,
}

/// The keys are an interface.
#[derive(Debug, Serialize)]
struct Shown<'a> {
    key: &'a str,
    value: serde_json::Value,
    origin: &'a str,
}

impl<'a> Shown<'a> {
    fn of(explained: &'a Explained) -> Self {
        let Explained { key, value, origin } = explained;
        Self { key, value: serde_json::from_str(value).expect("it was written as JSON"), origin }
    }
}

pub(crate) fn run(args: CheckConfigArgs, default: Option<PathBuf>) -> Result<(), Failure> {
    let path = args
        .file
        .or(default)
        .ok_or_else(|| Failure::Usage("no configuration file; pass one, or set ASHLAR_CONFIG".to_owned()))?;
    let (file, found) = config::explain(&path, &args.set)?;
    let mut out = Output::stdout();
    if args.json {
        out.json(&found.iter().map(Shown::of).collect::<Vec<_>>())?;
    } else {
        let mut table = Table::new(&[Align::Left, Align::Left, Align::Left]);
        for explained in &found {
            table.row([explained.key.clone(), explained.value.clone(), explained.origin.clone()]);
        }
        table.print(&mut out)?;
    }
    out.flush()?;
    // Values that are fine each, and make no sense together.
    let wrong = |problem: &str| Failure::Usage(format!("{}: {problem}", path.display()));
    config::find_blank(&path, &args.set)?.map_or(Ok(()), |problem| Err(wrong(problem)))?;
    if args.no_files { file.check_without_files(&path) } else { file.check(&path) }
        .map_err(|problem| wrong(&problem))?;
    if args.no_files {
        return Ok(());
    }
    file.warnings().iter().for_each(|warning| complain(warning));
    let mut problems = file.check_files();
    let last = problems.pop();
    problems.iter().for_each(|problem| complain(problem));
    last.map_or(Ok(()), |last| Err(Failure::Usage(last)))
}
