//! Questions before something that cannot be undone.

use std::io::{BufRead as _, IsTerminal as _};

use super::exit::Failure;

/// Asks whether to go on. Who cannot be asked has to say so beforehand, with `--yes`.
pub(crate) fn confirm(what: &str, otherwise: &str) -> Result<(), Failure> {
    if !std::io::stdin().is_terminal() {
        return Err(Failure::Failed(format!("{what}; add --yes to do it")));
    }
    super::exit::to_stderr(&format!("ashlar: {what}. Go on? [y/N] "));
    let mut answer = String::new();
    let read = std::io::stdin().lock().read_line(&mut answer);
    match (read, answer.trim().to_lowercase().as_str()) {
        (Ok(_), "y" | "yes") => Ok(()),
        _ => Err(Failure::Failed(otherwise.to_owned())),
    }
}
