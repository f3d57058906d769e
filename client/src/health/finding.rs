//! One thing that is wrong with a cluster.

use serde::Serialize;

use super::Health;

/// The stable code of a [`HealthFinding`]. Causes are ordered before their possible consequences.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Cause {
    NoAnswer,
    NoMajority,
    SafeMode,
    PausedTask,
    LostNamenode,
    FullNamenode,
    StalledNamenode,
    IsolatedNamenode,
    ClockSkew,
    DeadDisk,
    StuckDisk,
    RefusedDatanode,
    LostDatanode,
    CopiedDatanode,
    BlockedConnection,
    FlappingDatanode,
    RemovedFiles,
    Uploads,
    FullVolume,
    DamagedReplicas,
    SlowDatanode,
    StuckDecommission,
    DrainedVolume,
    TooFewDatanodes,
    StuckFile,
    LostWrites,
    RefusedHost,
    Certificate,
    BrokenGateway,
    VersionSkew,
    DifferentSettings,
    WrongRackMap,
    TooFewRacks,
    WrongAddress,
    Restored,
    // Symptoms. They are findings of their own only if none of the above explains them.
    WritesRefused,
    FailedWrite,
    TooFewReplicas,
}

impl Cause {
    /// Returns the heading of its section in the runbook, in lower case.
    pub const fn name(self) -> &'static str {
        match self {
            Self::NoAnswer => "no answer",
            Self::NoMajority => "no majority",
            Self::SafeMode => "safe mode",
            Self::PausedTask => "paused task",
            Self::LostNamenode => "lost namenode",
            Self::FullNamenode => "full namenode disk",
            Self::StalledNamenode => "stalled namenode",
            Self::IsolatedNamenode => "isolated namenode",
            Self::ClockSkew => "clock skew",
            Self::DeadDisk => "dead disk",
            Self::StuckDisk => "stuck disk",
            Self::RefusedDatanode => "refused datanode",
            Self::LostDatanode => "lost datanode",
            Self::CopiedDatanode => "copied datanode",
            Self::BlockedConnection => "blocked connection",
            Self::FlappingDatanode => "flapping datanode",
            Self::RemovedFiles => "removed files",
            Self::Uploads => "uploads",
            Self::FullVolume => "full volume",
            Self::DamagedReplicas => "damaged replicas",
            Self::SlowDatanode => "slow datanode",
            Self::StuckDecommission => "stuck decommission",
            Self::DrainedVolume => "drained volume",
            Self::TooFewDatanodes => "too few datanodes",
            Self::StuckFile => "stuck file",
            Self::LostWrites => "lost writes",
            Self::RefusedHost => "refused host",
            Self::Certificate => "certificate",
            Self::BrokenGateway => "broken gateway",
            Self::VersionSkew => "version skew",
            Self::DifferentSettings => "different settings",
            Self::WrongRackMap => "wrong rack map",
            Self::TooFewRacks => "too few racks",
            Self::WrongAddress => "wrong address",
            Self::Restored => "restored",
            Self::WritesRefused => "writes refused",
            Self::FailedWrite => "failed write",
            Self::TooFewReplicas => "too few replicas",
        }
    }
}

/// How much a [`HealthFinding`] affects the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// It needs attention, but the cluster has its full function and redundancy.
    Notice,
    Degraded,
    Unavailable,
}

impl From<Severity> for Health {
    fn from(severity: Severity) -> Self {
        match severity {
            Severity::Notice => Self::Healthy,
            Severity::Degraded => Self::Degraded,
            Severity::Unavailable => Self::Unavailable,
        }
    }
}

/// A problem with its evidence, its consequences and its remedy. The JSON keys are an interface.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct HealthFinding {
    pub cause: Cause,
    /// The highest of this problem and of the symptoms that it explains.
    pub severity: Severity,
    /// The affected part, and the evidence.
    pub what: String,
    /// Its consequences.
    pub explains: Vec<String>,
    pub way_out: String,
    /// The commands of the remedy, in order. Words in capitals stand for values that the operator knows.
    pub commands: Vec<String>,
    /// Of a symptom: the causes that can produce it, the most likely first.
    #[serde(skip)]
    pub(super) caused_by: Vec<Cause>,
}

impl HealthFinding {
    pub(super) fn notice(cause: Cause, what: String, way_out: impl Into<String>) -> Self {
        let (explains, commands, caused_by) = Default::default();
        Self { cause, severity: Severity::Notice, what, explains, way_out: way_out.into(), commands, caused_by }
    }

    pub(super) fn degraded(cause: Cause, what: String, way_out: impl Into<String>) -> Self {
        Self { severity: Severity::Degraded, ..Self::notice(cause, what, way_out) }
    }

    pub(super) fn unavailable(cause: Cause, what: String, way_out: impl Into<String>) -> Self {
        Self { severity: Severity::Unavailable, ..Self::notice(cause, what, way_out) }
    }

    pub(super) fn run(mut self, command: impl Into<String>) -> Self {
        self.commands.push(command.into());
        self
    }

    pub(super) fn so(mut self, consequence: impl Into<String>) -> Self {
        self.explains.push(consequence.into());
        self
    }

    pub(super) fn caused_by(mut self, causes: &[Cause]) -> Self {
        self.caused_by.extend(causes);
        self
    }
}
