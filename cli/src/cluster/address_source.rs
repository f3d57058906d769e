//! The origin of the addresses of the namenodes, for error messages.

use std::fmt;
use std::path::PathBuf;
use std::sync::OnceLock;

use client::health::AddressOrigin;

/// The flags or the file that selected the cluster of this command.
pub(crate) static SOURCE: OnceLock<AddressSource> = OnceLock::new();

/// The origin of the namenode addresses, shown to users who may have to correct them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct AddressSource {
    /// The configuration file, or `None` if the addresses come from the command line or the environment.
    pub(crate) file: Option<PathBuf>,
    /// The flags that another command needs to reach the same cluster, except those that the environment supplies.
    pub(crate) flags: String,
    /// Whether `flags` includes `--config`.
    pub(crate) has_config_flag: bool,
}

impl AddressSource {
    /// Returns the source of the addresses that this process uses.
    pub(crate) fn current() -> &'static Self {
        static NONE: AddressSource = AddressSource { file: None, flags: String::new(), has_config_flag: false };
        SOURCE.get().unwrap_or(&NONE)
    }

    pub(crate) fn origin(&self) -> AddressOrigin {
        self.file.clone().map_or(AddressOrigin::CommandLine, AddressOrigin::File)
    }
}

impl fmt::Display for AddressSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.origin().fmt(f)
    }
}
