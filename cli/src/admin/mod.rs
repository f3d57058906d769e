//! `ashlar admin`: commands that inspect and administer the cluster.

mod acknowledge;
mod apply;
mod backup;
mod balance;
mod check_config;
mod class;
mod cluster_key;
mod doctor;
mod encryption;
mod expel;
mod follow;
mod fsck;
mod group;
mod invite;
mod job;
mod key;
mod nodes;
mod ok_to_stop;
mod policy;
mod purge_state;
mod raft;
mod reclaim;
mod report;
mod rewind_time;
mod s3_policy;
mod safemode;
mod scrub;
mod secrets_key;
mod service;
mod sessions;
mod status;
mod supergroup;
mod target;
mod top;
mod undelete;
mod upgrade;
mod usage;
mod user;
mod volume_drain;
mod wait;

use client::{Admin, Config};

use crate::base::accounts;
use crate::base::exit::CliError;
use crate::cluster::args::ClusterArgs;
use crate::cluster::session;

#[derive(Debug, clap::Args)]
pub(crate) struct AdminArgs {
    #[command(subcommand)]
    command: AdminCommand,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Debug, clap::Subcommand)]
enum AdminCommand {
    /// Show a summary of the cluster's health; exit code 3 unless it is healthy
    Status(status::StatusArgs),
    /// Show the activity of the cluster continuously
    Top(top::TopArgs),
    /// Report what each bucket, directory with a quota or user stores, as a table, CSV or JSON
    Usage(usage::UsageArgs),
    /// Diagnose problems and suggest remedies; exit code 3 if there are any
    Doctor(doctor::DoctorArgs),
    /// Clear the incidents that `doctor` reports: damaged replicas, lost writes or notifications, and restores
    Acknowledge,
    /// Check whether nodes can be stopped without making anything unavailable; exit code 3 if not
    OkToStop(ok_to_stop::OkToStopArgs),
    /// Wait until the cluster is healthy; exit code 3 after a timeout
    Wait(wait::WaitArgs),
    /// List client sessions and their locks, or end a session
    Session(sessions::SessionArgs),
    /// List the datanodes with their state and space
    Report(report::ReportArgs),
    /// Verify the checksums of all replicas now; exit code 3 if a datanode is dead
    Scrub(scrub::ScrubArgs),
    /// Check the namespace and the replicas of every block; exit code 3 if there are problems
    Fsck(fsck::FsckArgs),
    /// Move replicas until all volumes are about equally full
    Balance(balance::BalanceArgs),
    /// Restore permanently deleted files within the grace period
    Undelete(undelete::UndeleteArgs),
    /// Free the space of deleted files now, without waiting for their retention period
    Reclaim(reclaim::ReclaimArgs),
    /// Drain a datanode or one of its volumes so that it can be removed
    Decommission(service::DecommissionArgs),
    /// Return a datanode or one of its volumes to service
    Recommission(service::RecommissionArgs),
    /// Remove a decommissioned, stopped datanode from the cluster
    Forget(service::ForgetArgs),
    /// Create an invitation with which a new node joins a cluster with keys
    Invite(invite::InviteArgs),
    /// Revoke the key of a stolen or compromised node
    Expel(expel::ExpelArgs),
    /// Put a datanode into maintenance: its replicas are not re-created while it is down
    Maintenance(service::MaintenanceArgs),
    /// Show, pause, resume and cancel jobs and background tasks
    Job(job::JobArgs),
    /// Show or set cluster-wide and per-directory policies
    Policy(policy::PolicyArgs),
    /// Define and list storage classes: media and erasure codes by the age of data
    Class(class::ClassArgs),
    /// Create, rotate, disable and destroy the keys of encryption at rest
    Encryption(encryption::EncryptionArgs),
    /// Erase destroyed keys and replaced plaintext from the files of the namenodes
    PurgeState(purge_state::PurgeStateArgs),
    /// Enter or leave read-only safe mode
    Safemode(safemode::SafemodeArgs),
    /// Set the time of the cluster back, after most clocks were ahead together
    RewindTime(rewind_time::RewindTimeArgs),
    /// Add, list, change, disable and remove users
    User(user::UserArgs),
    /// Add, list, rename and remove groups
    Group(group::GroupArgs),
    /// Create, list and revoke access keys
    Key(key::KeyArgs),
    /// Add, list and remove the policies of users and groups for S3
    S3Policy(s3_policy::S3PolicyArgs),
    /// Create or update the policies, groups, users, buckets and keys that a file declares
    Apply(apply::ApplyArgs),
    /// Define the webhooks and Kafka topics that receive event notifications
    Target(target::TargetArgs),
    /// Rotate the cluster key without downtime
    ClusterKey(cluster_key::ClusterKeyArgs),
    /// Validate a configuration file, and show each value with its source
    CheckConfig(check_config::CheckConfigArgs),
    /// Show or set the group whose members have superuser rights
    Supergroup(supergroup::SupergroupArgs),
    /// Show or change the Raft group of the namenodes
    Raft(raft::RaftArgs),
    /// Show the versions of the nodes, or finalize an upgrade
    Upgrade(upgrade::UpgradeArgs),
    /// Back up all metadata to a file, for `ashlar restore`
    Backup(backup::BackupArgs),
}

pub(crate) async fn run(args: AdminArgs) -> Result<(), CliError> {
    if let AdminCommand::CheckConfig(check) = args.command {
        return check_config::run(check, args.cluster.file());
    }
    if let AdminCommand::ClusterKey(command) = args.command {
        return cluster_key::run(command, &args.cluster).await;
    }
    let config = args.cluster.verified_config().await?;
    let file = args.cluster.file();
    match args.command {
        AdminCommand::Undelete(args) => undelete::run(config, args).await,
        AdminCommand::Reclaim(args) => reclaim::run(config, args).await,
        AdminCommand::Policy(args) => policy::run(config, args).await,
        AdminCommand::Encryption(args) => encryption::run(config, args).await,
        AdminCommand::User(args) => user::run(config, args).await,
        AdminCommand::Group(args) => group::run(config, args).await,
        AdminCommand::Key(args) => key::run(config, file, args).await,
        AdminCommand::S3Policy(args) => s3_policy::run(config, args).await,
        AdminCommand::Apply(args) => apply::run(config, file, args).await,
        AdminCommand::Target(args) => target::run(config, file, args).await,
        AdminCommand::Supergroup(args) => supergroup::run(config, args).await,
        AdminCommand::Invite(args) => session::until_interrupted(invite::run(config, file, args)).await,
        command => session::until_interrupted(run_without_session(config, command)).await,
    }
}

/// Returns an admin client that acts as the configured user.
fn admin(config: &Config) -> Admin {
    with_user_name(Admin::unconnected(config), config)
}

/// Attaches the local name of the configured user, if there is one, so that jobs, pauses and the audit log show it.
fn with_user_name(admin: Admin, config: &Config) -> Admin {
    match accounts::user_name(config.user.uid) {
        Some(name) => admin.on_behalf_of(&name),
        None => admin,
    }
}

async fn run_without_session(config: Config, command: AdminCommand) -> Result<(), CliError> {
    match command {
        AdminCommand::Status(args) => status::run(config, args).await,
        AdminCommand::Doctor(args) => doctor::run(config, args).await,
        AdminCommand::Acknowledge => acknowledge::run(config).await,
        AdminCommand::OkToStop(args) => ok_to_stop::run(config, args).await,
        AdminCommand::Wait(args) => wait::run(config, args).await,
        AdminCommand::Session(args) => sessions::run(config, args).await,
        AdminCommand::Top(args) => top::run(config, args).await,
        AdminCommand::Usage(args) => usage::run(config, args).await,
        AdminCommand::Report(args) => report::run(config, args).await,
        AdminCommand::Scrub(args) => scrub::run(config, args).await,
        AdminCommand::Fsck(args) => fsck::run(config, args).await,
        AdminCommand::Balance(args) => balance::run(config, args).await,
        AdminCommand::Decommission(args) => service::decommission(config, args).await,
        AdminCommand::Recommission(args) => service::recommission(config, args).await,
        AdminCommand::Forget(args) => service::forget(config, args).await,
        AdminCommand::Expel(args) => expel::run(config, args).await,
        AdminCommand::Maintenance(args) => service::maintenance(config, args).await,
        AdminCommand::Job(args) => job::run(config, args).await,
        AdminCommand::Class(args) => class::run(config, args).await,
        AdminCommand::PurgeState(args) => purge_state::run(config, args).await,
        AdminCommand::Safemode(args) => safemode::run(config, args).await,
        AdminCommand::RewindTime(args) => rewind_time::run(config, args).await,
        AdminCommand::Undelete(_)
        | AdminCommand::Reclaim(_)
        | AdminCommand::Policy(_)
        | AdminCommand::Encryption(_)
        | AdminCommand::User(_)
        | AdminCommand::Group(_)
        | AdminCommand::Key(_)
        | AdminCommand::S3Policy(_)
        | AdminCommand::Apply(_)
        | AdminCommand::Target(_)
        | AdminCommand::ClusterKey(_)
        | AdminCommand::Invite(_)
        | AdminCommand::Supergroup(_)
        | AdminCommand::CheckConfig(_) => unreachable!("dispatched in `run`"),
        AdminCommand::Raft(args) => raft::run(config, args).await,
        AdminCommand::Upgrade(args) => upgrade::run(config, args).await,
        AdminCommand::Backup(args) => backup::run(config, args).await,
    }
}
