//! `ashlar completions` and `ashlar man`: what shells and man(1) want to know, made of the command line itself.

use std::path::{Path, PathBuf};

use clap_complete::Shell;

use crate::base::exit::Failure;
use crate::base::output::Output;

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

pub(crate) fn completions(args: &CompletionsArgs, mut command: clap::Command) -> Result<(), Failure> {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut command, "ashlar", &mut script);
    let mut out = Output::stdout();
    out.raw(script)?;
    out.flush()
}

pub(crate) fn pages(args: &ManArgs, command: clap::Command) -> Result<(), Failure> {
    write_pages(&args.dir, command).map_err(|error| Failure::local(&args.dir, &error))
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
    use crate::args::Arguments;

    #[test]
    fn there_is_a_page_for_each_command_and_a_script_for_each_shell() {
        let dir = tempfile::tempdir().expect("a directory");
        write_pages(dir.path(), Arguments::command()).expect("written");
        for page in ["ashlar.1", "ashlar-fs.1", "ashlar-fs-put.1", "ashlar-admin-status.1"] {
            let text = std::fs::read_to_string(dir.path().join(page)).expect(page);
            assert!(text.contains(".TH"), "{page}");
        }
        for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Arguments::command(), "ashlar", &mut script);
            let script = String::from_utf8(script).expect("text");
            assert!(script.contains("quickstart") && script.contains("decommission"), "{shell}");
        }
    }
}
