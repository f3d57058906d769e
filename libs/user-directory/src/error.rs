//! The failures of a lookup.

use std::io;
use std::time::Duration;

/// The failure of a lookup, which leaves it unknown whether the names exist.
#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    /// No LDAP server has answered. The list has the URL of each, with its failure.
    #[error("{}", .0.iter().map(|(url, reason)| format!("{url}: {reason}")).collect::<Vec<_>>().join("; "))]
    Ldap(Vec<(String, String)>),
    #[error("{0}")]
    Password(String),
    #[error("the name service failed: {0}")]
    NameService(#[from] io::Error),
    #[error("no answer within {} s", .0.as_secs())]
    Timeout(Duration),
}
