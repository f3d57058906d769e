//! `ashlar admin check-config`: validates a configuration file and shows the origin of each value.

use std::path::PathBuf;

use serde::Serialize;

use crate::base::exit::{CliError, print_error};
use crate::base::output::{Align, CommandOutput, Table};
use crate::config::{self, EffectiveSetting, SettingOverride};

#[derive(Debug, clap::Args)]
pub(crate) struct CheckConfigArgs {
    /// Configuration file of a node or a client [default: --config, or ASHLAR_CONFIG]
    file: Option<PathBuf>,
    /// Do not check the files and directories that the configuration refers to
    #[arg(long)]
    no_files: bool,
    /// Override one value, as with --set of a server
    #[arg(long, value_name = "SECTION.KEY=VALUE")]
    set: Vec<SettingOverride>,
    /// Print a JSON array
    #[arg(long)]
    json: bool,
}

/// One setting in the `--json` output. Its keys are a stable interface.
#[derive(Debug, Serialize)]
struct SettingJson<'a> {
    key: &'a str,
    value: serde_json::Value,
    origin: &'a str,
}

impl<'a> SettingJson<'a> {
    fn new(setting: &'a EffectiveSetting) -> Self {
        let EffectiveSetting { key, value, origin } = setting;
        Self { key, value: serde_json::from_str(value).expect("the value is valid JSON"), origin }
    }
}

pub(crate) fn run(args: CheckConfigArgs, default_path: Option<PathBuf>) -> Result<(), CliError> {
    let path = args
        .file
        .or(default_path)
        .ok_or_else(|| CliError::Usage("no configuration file; pass one, or set ASHLAR_CONFIG".to_owned()))?;
    let (file, settings) = config::explain(&path, &args.set)?;
    let mut out = CommandOutput::stdout();
    if args.json {
        out.json(&settings.iter().map(SettingJson::new).collect::<Vec<_>>())?;
    } else {
        let mut table = Table::new(&[Align::Left, Align::Left, Align::Left]);
        for setting in &settings {
            table.row([setting.key.clone(), setting.value.clone(), setting.origin.clone()]);
        }
        table.print(&mut out)?;
    }
    out.flush()?;
    // Each value is valid on its own; now check that they are consistent.
    let usage_error = |problem: &str| CliError::Usage(format!("{}: {problem}", path.display()));
    config::find_blank(&path, &args.set)?.map_or(Ok(()), |problem| Err(usage_error(problem)))?;
    if args.no_files { file.check_without_files(&path) } else { file.check(&path) }
        .map_err(|problem| usage_error(&problem))?;
    if args.no_files {
        return Ok(());
    }
    file.warnings().iter().for_each(|warning| print_error(warning));
    let mut problems = file.check_files();
    let last_problem = problems.pop();
    problems.iter().for_each(|problem| print_error(problem));
    last_problem.map_or(Ok(()), |last_problem| Err(CliError::Usage(last_problem)))
}
