//! What the doctor finds: a cause, what follows from it, and the way out.

use serde::Serialize;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(in super::super) enum Cause {
    NoAnswer,
    NoMajority,
    SafeMode,
    PausedTask,
    LostNamenode,
    FullNamenode,
    StalledNamenode,
    ClockSkew,
    DeadDisk,
    LostDatanode,
    CopiedDatanode,
    BlockedConnection,
    FlappingDatanode,
    RemovedFiles,
    FullVolume,
    DamagedReplicas,
    SlowDatanode,
    StuckDecommission,
    StuckFile,
    Certificate,
    VersionSkew,
    DifferentSettings,
    WrongRackMap,
    TooFewRacks,
    WrongAddress,
    /// A symptom that none of the above explains.
    TooFewReplicas,
}

impl Cause {
    pub(in super::super) const fn name(self) -> &'static str {
        match self {
            Self::NoAnswer => "no answer",
            Self::NoMajority => "no majority",
            Self::SafeMode => "safe mode",
            Self::PausedTask => "paused task",
            Self::LostNamenode => "lost namenode",
            Self::FullNamenode => "full namenode disk",
            Self::StalledNamenode => "stalled namenode",
            Self::ClockSkew => "clock skew",
            Self::DeadDisk => "dead disk",
            Self::CopiedDatanode => "copied datanode",
            Self::BlockedConnection => "blocked connection",
            Self::FlappingDatanode => "flapping datanode",
            Self::LostDatanode => "lost datanode",
            Self::RemovedFiles => "removed files",
            Self::FullVolume => "full volume",
            Self::DamagedReplicas => "damaged replicas",
            Self::SlowDatanode => "slow datanode",
            Self::StuckDecommission => "stuck decommission",
            Self::StuckFile => "stuck file",
            Self::Certificate => "certificate",
            Self::VersionSkew => "version skew",
            Self::DifferentSettings => "different settings",
            Self::WrongRackMap => "wrong rack map",
            Self::TooFewRacks => "too few racks",
            Self::WrongAddress => "wrong address",
            Self::TooFewReplicas => "too few replicas",
        }
    }

    /// Whether blocks lack replicas because of it.
    pub(super) const fn takes_replicas(self) -> bool {
        match self {
            Self::DeadDisk
            | Self::FlappingDatanode
            | Self::LostDatanode
            | Self::RemovedFiles
            | Self::FullVolume
            | Self::DamagedReplicas
            | Self::SlowDatanode
            | Self::StuckDecommission
            | Self::NoMajority
            | Self::SafeMode
            | Self::PausedTask => true,
            Self::NoAnswer
            | Self::LostNamenode
            | Self::FullNamenode
            | Self::StalledNamenode
            | Self::ClockSkew
            | Self::CopiedDatanode
            | Self::BlockedConnection
            | Self::StuckFile
            | Self::Certificate
            | Self::VersionSkew
            | Self::DifferentSettings
            | Self::WrongRackMap
            | Self::TooFewRacks
            | Self::WrongAddress
            | Self::TooFewReplicas => false,
        }
    }
}

/// What is wrong. The keys are an interface.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(in super::super) struct Finding {
    pub(in super::super) cause: Cause,
    /// The thing, and how it is known.
    pub(in super::super) what: String,
    /// What follows from it.
    pub(in super::super) explains: Vec<String>,
    pub(in super::super) way_out: String,
    /// The commands of the way out, in their order. Words in capitals stand for a value that the reader knows.
    pub(in super::super) commands: Vec<String>,
}

impl Finding {
    pub(super) fn new(cause: Cause, what: String, way_out: impl Into<String>) -> Self {
        Self { cause, what, explains: Vec::new(), way_out: way_out.into(), commands: Vec::new() }
    }

    pub(super) fn run(mut self, command: impl Into<String>) -> Self {
        self.commands.push(command.into());
        self
    }
}
