//! A health finding, with its cause, severity and remedy.

use serde::Serialize;

use super::Health;

/// The maximum number of findings or names of one kind that are listed in full. A longer list is cut to [`EXAMPLES`].
pub(super) const MAX_SEPARATE: usize = 6;
pub(super) const EXAMPLES: usize = 2;

/// The stable code of a [`HealthFinding`]. Causes are ordered before their possible consequences.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Cause {
    /// No namenode responds, or the report on the datanodes is unavailable.
    NoAnswer,
    /// The namenodes have no leader that a majority agrees on.
    NoMajority,
    /// The cluster is in safe mode.
    SafeMode,
    /// An operator has paused a background task.
    PausedTask,
    /// A namenode does not respond.
    LostNamenode,
    /// The disk of a namenode is nearly full.
    FullNamenode,
    /// A namenode has a stalled disk write or lags behind the log.
    StalledNamenode,
    /// A namenode is running but has no contact with the leader.
    IsolatedNamenode,
    /// The clock of a node deviates from the others.
    ClockSkew,
    /// A volume has failed and is out of service, or its datanode runs without it.
    DeadDisk,
    /// A volume accepts no new replicas, for example because writes to it stall.
    StuckDisk,
    /// The namenodes reject a datanode.
    RefusedDatanode,
    /// A datanode is stopped, unresponsive or dead.
    LostDatanode,
    /// Two processes claim the identity of one datanode.
    CopiedDatanode,
    /// A running node is unreachable from other nodes or from this machine.
    BlockedConnection,
    /// A datanode repeatedly disappears and returns.
    FlappingDatanode,
    /// Removed files occupy space on full disks.
    RemovedFiles,
    /// Incomplete multipart uploads occupy space on full disks.
    Uploads,
    /// Snapshots occupy space on full disks.
    SnapshotSpace,
    /// A volume is nearly full.
    FullVolume,
    /// A datanode has found damaged replicas.
    DamagedReplicas,
    /// A datanode has long pauses between heartbeats.
    SlowDatanode,
    /// The decommissioning of a datanode cannot complete.
    StuckDecommission,
    /// A volume is drained or being drained.
    DrainedVolume,
    /// Too few datanodes are alive and in service for the replication.
    TooFewDatanodes,
    /// A file is held by an unresponsive writer, its writer keeps it from being repaired, or its recovery cannot complete.
    StuckFile,
    /// A client has lost writes that it had acknowledged.
    LostWrites,
    /// A scheduled snapshot is overdue.
    LateSnapshot,
    /// The mirror into a directory has fallen behind its interval.
    LateMirror,
    /// Connections from a host are rejected repeatedly.
    RefusedHost,
    /// The certificate of a server has a problem.
    Certificate,
    /// The self-check of a gateway has found a problem.
    BrokenGateway,
    /// The nodes run different software versions.
    VersionSkew,
    /// The namenodes differ in a setting that should be equal.
    DifferentSettings,
    /// The rack map is invalid, or the racks of datanodes are missing or inconsistent.
    WrongRackMap,
    /// Some blocks or stripes span fewer racks than their policy requires.
    TooFewRacks,
    /// A configured address does not belong to a namenode of this cluster.
    WrongAddress,
    /// The cluster was restored from a backup.
    Restored,
    /// The leader did not report the snapshots, so their space, schedules and mirrors were not checked.
    UncheckedSnapshots,
    // Symptoms. They are findings of their own only if none of the above explains them.
    /// The cluster refuses writes because no block can be placed.
    WritesRefused,
    /// A test write from this machine to a datanode has failed.
    FailedWrite,
    /// Some blocks have too few good replicas, or none.
    TooFewReplicas,
    // Erasure coding and storage classes, again with causes before symptoms.
    /// A check has found wrong parity, which has paused the coding of blocks.
    WrongParity,
    /// Some stripes should be retired, and too few hosts or too little space are left for their blocks.
    StuckStripes,
    /// Some stripes survive fewer losses than their code provides for, or cannot be decoded.
    DegradedStripes,
    /// A medium that a storage class requests is missing or full.
    UnavailableMedium,
    /// Some blocks are due to be coded, and cannot be.
    WaitingBlocks,
    /// A mount or an NBD server has accepted data that the cluster refuses for now, and has the only copy of it.
    KeptWrites,
    /// So many datanodes are silent at once that repair copies only last replicas.
    MassFailure,
    /// The lifecycle rules of a bucket cannot remove objects that have expired.
    StuckLifecycle,
    /// A client does not return the lock delegation of a file that others want to lock.
    StuckLocks,
    /// The leader cannot load the keys of an identity provider.
    IdentityProvider,
    /// The leader cannot query the directory of users, or does not trust its answer.
    Directory,
    /// An entry of the directory has a name or an id that conflicts with an account of the cluster.
    AccountConflict,
    /// A namenode has not unwrapped an enabled encryption key, because its master key is missing, wrong, refused or unreachable.
    UnavailableKey,
    /// A namenode cannot reach its key service, or cannot create the first encryption key.
    KeyService,
    /// A master key file has changed, or is on the device of the state.
    MasterKeyFile,
    /// An operator has disabled an encryption key.
    DisabledKey,
    /// A target does not accept the notifications of a bucket.
    FailedNotifications,
    /// The notifications of a bucket are behind, although no attempt fails.
    LateNotifications,
    /// Notifications have exceeded the retention, or were discarded by a restore.
    LostNotifications,
    /// A namenode has found damage in its copy of the metadata.
    DamagedState,
    /// The leader commits nothing, although changes wait.
    StalledLog,
    /// The namenodes were reset to an earlier state, so the leader has entered safe mode.
    RolledBack,
    /// The time of the cluster is ahead of its clocks, and stands still.
    TimeAhead,
    /// A node keeps refusing requests, because one of its budgets is spent.
    Overload,
    /// The trash of Hadoop's clients has a time to live, which deletes old files as soon as they are moved there.
    ExpiringTrash,
    /// The restore of a snapshot has stopped before its end.
    InterruptedRestore,
    /// Records that a target has refused wait in its directory for them.
    RefusedNotifications,
    /// The import of a bucket from another store has not had its last round.
    UnfinishedImport,
    /// The requests of one user keep the leader busy.
    BusyUser,
}

impl Cause {
    /// Returns the heading of the runbook section for this cause, in lowercase.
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
            Self::SnapshotSpace => "snapshot space",
            Self::FullVolume => "full volume",
            Self::DamagedReplicas => "damaged replicas",
            Self::SlowDatanode => "slow datanode",
            Self::StuckDecommission => "stuck decommission",
            Self::DrainedVolume => "drained volume",
            Self::TooFewDatanodes => "too few datanodes",
            Self::StuckFile => "stuck file",
            Self::StuckLocks => "stuck locks",
            Self::LostWrites => "lost writes",
            Self::LateSnapshot => "late snapshot",
            Self::StuckLifecycle => "stuck lifecycle",
            Self::LateMirror => "late mirror",
            Self::RefusedHost => "refused host",
            Self::Certificate => "certificate",
            Self::BrokenGateway => "broken gateway",
            Self::VersionSkew => "version skew",
            Self::DifferentSettings => "different settings",
            Self::WrongRackMap => "wrong rack map",
            Self::TooFewRacks => "too few racks",
            Self::WrongAddress => "wrong address",
            Self::Restored => "restored",
            Self::UncheckedSnapshots => "unchecked snapshots",
            Self::WritesRefused => "writes refused",
            Self::FailedWrite => "failed write",
            Self::TooFewReplicas => "too few replicas",
            Self::WrongParity => "wrong parity",
            Self::StuckStripes => "stuck stripes",
            Self::DegradedStripes => "degraded stripes",
            Self::UnavailableMedium => "unavailable medium",
            Self::WaitingBlocks => "waiting blocks",
            Self::KeptWrites => "kept writes",
            Self::MassFailure => "mass failure",
            Self::IdentityProvider => "identity provider",
            Self::Directory => "directory",
            Self::AccountConflict => "account conflict",
            Self::UnavailableKey => "unavailable key",
            Self::KeyService => "key service",
            Self::MasterKeyFile => "master key file",
            Self::DisabledKey => "disabled key",
            Self::FailedNotifications => "failed notifications",
            Self::LateNotifications => "late notifications",
            Self::LostNotifications => "lost notifications",
            Self::RefusedNotifications => "refused notifications",
            Self::DamagedState => "damaged state",
            Self::StalledLog => "stalled log",
            Self::RolledBack => "rolled back",
            Self::TimeAhead => "time ahead",
            Self::Overload => "overload",
            Self::ExpiringTrash => "expiring trash",
            Self::InterruptedRestore => "interrupted restore",
            Self::UnfinishedImport => "unfinished import",
            Self::BusyUser => "busy user",
        }
    }
}

/// The impact of a [`HealthFinding`] on the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// The problem needs attention, but the cluster is fully functional and has its full redundancy.
    Notice,
    /// The problem makes the cluster [`Health::Degraded`].
    Degraded,
    /// The problem makes the cluster [`Health::Unavailable`].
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

/// A problem with its evidence, consequences and remedy. The JSON keys are a stable interface.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct HealthFinding {
    /// The stable code of the problem.
    pub cause: Cause,
    /// The highest severity of this problem and of the symptoms that it explains.
    pub severity: Severity,
    /// A description of the affected component, with the evidence.
    pub what: String,
    /// The consequences of the problem.
    pub explains: Vec<String>,
    /// A description of the remedy.
    pub way_out: String,
    /// The commands of the remedy, in order. Uppercase words are placeholders for the operator to fill in.
    pub commands: Vec<String>,
    /// The causes that can produce this finding if it is a symptom, the most likely first.
    #[serde(skip)]
    pub(super) caused_by: Vec<Cause>,
    /// The kind of each of `commands`.
    #[serde(skip)]
    command_kinds: Vec<CommandKind>,
}

/// The way in which a command of a remedy finds the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum CommandKind {
    /// The command is a client, and accepts `--cluster` and `--config`.
    Client,
    /// It prepares a new node, and reads the key of the cluster from `--config`.
    Join,
    /// It runs on a node, with the configuration file of that node.
    Node,
}

impl HealthFinding {
    /// Shortens findings for display: a long run with one cause and severity becomes a few examples and a count of the
    /// rest.
    pub fn abridge(findings: &[Self]) -> Vec<Self> {
        let abridged = |run: &[Self]| {
            if run.len() <= MAX_SEPARATE {
                return run.to_vec();
            }
            let Self { cause, severity, .. } = run[0];
            let what = format!("{} more findings of the kind \"{}\"", run.len() - EXAMPLES, cause.name());
            let others = Self { severity, ..Self::notice(cause, what, "ashlar admin doctor --json lists all of them") };
            [&run[..EXAMPLES], &[others]].concat()
        };
        findings
            .chunk_by(|one, other| (one.cause, one.severity) == (other.cause, other.severity))
            .flat_map(abridged)
            .collect()
    }

    /// Returns the commands with their kinds, so that the caller can add the options that select the cluster.
    pub fn commands_mut(&mut self) -> impl Iterator<Item = (CommandKind, &mut String)> {
        self.command_kinds.iter().copied().zip(&mut self.commands)
    }

    pub(super) fn notice(cause: Cause, what: String, way_out: impl Into<String>) -> Self {
        Self {
            cause,
            severity: Severity::Notice,
            what,
            explains: Vec::new(),
            way_out: way_out.into(),
            commands: Vec::new(),
            caused_by: Vec::new(),
            command_kinds: Vec::new(),
        }
    }

    pub(super) fn degraded(cause: Cause, what: String, way_out: impl Into<String>) -> Self {
        Self { severity: Severity::Degraded, ..Self::notice(cause, what, way_out) }
    }

    pub(super) fn unavailable(cause: Cause, what: String, way_out: impl Into<String>) -> Self {
        Self { severity: Severity::Unavailable, ..Self::notice(cause, what, way_out) }
    }

    pub(super) fn with_command(self, command: impl Into<String>) -> Self {
        self.with_command_kind(CommandKind::Client, command)
    }

    pub(super) fn with_command_kind(mut self, kind: CommandKind, command: impl Into<String>) -> Self {
        self.command_kinds.push(kind);
        self.commands.push(command.into());
        self
    }

    pub(super) fn with_consequence(mut self, consequence: impl Into<String>) -> Self {
        self.explains.push(consequence.into());
        self
    }

    pub(super) fn caused_by(mut self, causes: &[Cause]) -> Self {
        self.caused_by.extend(causes);
        self
    }
}
