//! Output, exit codes, signals and local files, used by all commands.

pub(crate) mod accounts;
pub(crate) mod bandwidth;
pub(crate) mod confirm;
pub(crate) mod csv;
pub(crate) mod exit;
pub(crate) mod failures;
pub(crate) mod logging;
pub(crate) mod mode;
pub(crate) mod new_file;
pub(crate) mod output;
pub(crate) mod progress;
pub(crate) mod readiness;
pub(crate) mod stop;
pub(crate) mod text_file;
