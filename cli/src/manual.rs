//! `ashlar completions` and `ashlar man`: generate shell completions and manual pages from the command definitions.

use std::path::{Path, PathBuf};

use clap_complete::Shell;

use crate::base::exit::CliError;
use crate::base::output::CommandOutput;

#[derive(Debug, clap::Args)]
pub(crate) struct CompletionsArgs {
    /// Shell to generate the script for
    shell: Shell,
}

#[derive(Debug, clap::Args)]
pub(crate) struct ManArgs {
    /// Output directory for ashlar.1, ashlar-fs.1 and the other pages
    dir: PathBuf,
}

pub(crate) fn completions(args: &CompletionsArgs, mut command: clap::Command) -> Result<(), CliError> {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut command, "ashlar", &mut script);
    let mut out = CommandOutput::stdout();
    out.raw(script)?;
    out.flush()
}

pub(crate) fn pages(args: &ManArgs, command: clap::Command) -> Result<(), CliError> {
    write_pages(&args.dir, command).map_err(|error| CliError::local(&args.dir, &error))
}

fn write_pages(dir: &Path, command: clap::Command) -> std::io::Result<()> {
    std::fs::create_dir_all(dir)?;
    clap_mangen::generate_to(command, dir)
}

#[cfg(feature = "servers")]
#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::args::CliArgs;

    #[test]
    fn man_pages_and_completions_are_generated() {
        let dir = tempfile::tempdir().expect("a directory");
        write_pages(dir.path(), CliArgs::command()).expect("written");
        for page in ["ashlar.1", "ashlar-fs.1", "ashlar-fs-put.1", "ashlar-admin-status.1"] {
            let text = std::fs::read_to_string(dir.path().join(page)).expect(page);
            assert!(text.contains(".TH"), "{page}");
        }
        for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut CliArgs::command(), "ashlar", &mut script);
            let script = String::from_utf8(script).expect("valid UTF-8");
            assert!(script.contains("quickstart") && script.contains("decommission"), "{shell}");
        }
    }
}
