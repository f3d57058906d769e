//! The failures of master keys.

/// The reason why a secret cannot be wrapped or unwrapped.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MasterKeyError {
    #[error("no master key is configured; set master_key_file or vault in [namenode.encryption] of every namenode")]
    NotConfigured,
    /// The secret is wrapped with a master key that this namenode lacks.
    #[error("the master key {needed} is needed, but [namenode.encryption] has {configured}")]
    Missing { needed: String, configured: String },
    #[error("the master key {name} is refused: {cause}")]
    Refused { name: String, cause: String },
    /// There is no usable answer. Secrets that were unwrapped earlier stay valid.
    #[error("the master key {name} is unreachable: {cause}")]
    Outage { name: String, cause: String },
}

impl MasterKeyError {
    pub const fn is_outage(&self) -> bool {
        matches!(self, Self::Outage { .. })
    }
}

/// The failure of one master key, without its name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum WrapFailure {
    Refused(String),
    Outage(String),
}

impl WrapFailure {
    pub(crate) fn foreign_secret() -> Self {
        Self::Refused("the wrapped secret is damaged, or belongs to another cluster or key".to_owned())
    }

    pub(crate) fn named(self, name: &str) -> MasterKeyError {
        let name = name.to_owned();
        match self {
            Self::Refused(cause) => MasterKeyError::Refused { name, cause },
            Self::Outage(cause) => MasterKeyError::Outage { name, cause },
        }
    }
}
