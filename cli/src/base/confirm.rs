//! Confirmation prompts for irreversible actions.

use std::io::{BufRead as _, IsTerminal as _};

use super::exit::CliError;

/// Prints `warning` and prompts for confirmation. Fails with `declined_message` if the user declines, and with a hint
/// to pass `--yes` if stdin is not a terminal.
pub(crate) fn confirm(warning: &str, declined_message: &str) -> Result<(), CliError> {
    if !std::io::stdin().is_terminal() {
        return Err(CliError::Failed(format!("{warning}; add --yes to do it")));
    }
    super::exit::to_stderr(&format!("ashlar: {warning}. Go on? [y/N] "));
    let mut input = String::new();
    let read_result = std::io::stdin().lock().read_line(&mut input);
    match (read_result, input.trim().to_lowercase().as_str()) {
        (Ok(_), "y" | "yes") => Ok(()),
        _ => Err(CliError::Failed(declined_message.to_owned())),
    }
}
