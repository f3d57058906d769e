//! `ashlar admin`: how the cluster is.

mod acknowledge;
mod backup;
mod balance;
mod check_config;
mod cluster_key;
mod doctor;
mod expel;
mod fsck;
mod invite;
mod job;
mod key;
mod nodes;
mod ok_to_stop;
mod policy;
mod raft;
mod reclaim;
mod report;
mod safemode;
mod scrub;
mod service;
mod sessions;
mod status;
mod supergroup;
mod top;
mod undelete;
mod upgrade;
mod user;
mod volume_drain;
mod wait;

use client::{Admin, Config};

use crate::cluster::ClusterArgs;
use crate::exit::Failure;
use crate::{fs, session};

#[derive(Debug, clap::Args)]
pub(crate) struct AdminArgs {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Show on one screen how the cluster is; exit code 3 unless it is healthy
    Status(status::StatusArgs),
    /// Show what the cluster is doing, again and again
    Top(top::TopArgs),
    /// Say what is wrong with the cluster, causes before symptoms, and what to do; exit code 3 if anything is
    Doctor(doctor::DoctorArgs),
    /// Clear the incidents that `doctor` reports: damaged replicas, lost writes and restores
    Acknowledge,
    /// Check whether nodes can be stopped without making anything unavailable; exit code 3 if not
    OkToStop(ok_to_stop::OkToStopArgs),
    /// Wait until the cluster is healthy; exit code 3 after a timeout
    Wait(wait::WaitArgs),
    /// List the sessions of clients with their locks, or end one
    Session(sessions::SessionArgs),
    /// List the datanodes with their state and space
    Report(report::ReportArgs),
    /// Have datanodes read and check every replica now, and wait until they have; exit code 3 if one is dead
    Scrub(scrub::ScrubArgs),
    /// Check the namespace, and every block against its replicas; exit code 3 unless all is well
    Fsck(fsck::FsckArgs),
    /// Move replicas until all volumes are about equally full
    Balance(balance::BalanceArgs),
    /// Have back what was removed for good, as long as its copies are kept
    Undelete(undelete::UndeleteArgs),
    /// Free the space of removed files at once, instead of when their time is over
    Reclaim(reclaim::ReclaimArgs),
    /// Have a datanode leave: copy what it has to others, and say when it may be stopped
    Decommission(service::DecommissionArgs),
    /// Have a datanode take part again
    Recommission(service::RecommissionArgs),
    /// Remove a decommissioned datanode that was stopped from all lists
    Forget(service::ForgetArgs),
    /// Let a new node join a cluster with keys: print an invitation for it
    Invite(invite::InviteArgs),
    /// Revoke the key of a node that was stolen or broken into
    Expel(expel::ExpelArgs),
    /// Announce that a datanode may be away for a while, for which nothing is copied
    Maintenance(service::MaintenanceArgs),
    /// Show, pause, resume and cancel background work that somebody asked for
    Job(job::JobArgs),
    /// Show or set values that hold for the whole cluster
    Policy(policy::PolicyArgs),
    /// Have nothing changed in the cluster, until told otherwise
    Safemode(safemode::SafemodeArgs),
    /// Add, list, change, disable and remove users, which access keys follow
    User(user::UserArgs),
    /// Make, list and remove the keys of users and of S3 clients
    Key(key::KeyArgs),
    /// Replace the key of the cluster while it runs
    ClusterKey(cluster_key::ClusterKeyArgs),
    /// Show every value of a configuration file and where it came from, and what is wrong with it
    CheckConfig(check_config::CheckConfigArgs),
    /// Show or set the group whose members may do what root may
    Supergroup(supergroup::SupergroupArgs),
    /// Show the namenodes' Raft group, or hand over its lead
    Raft(raft::RaftArgs),
    /// Show which versions the nodes run, and end an upgrade
    Upgrade(upgrade::UpgradeArgs),
    /// Write all metadata to a file, from which `ashlar restore` makes a namenode
    Backup(backup::BackupArgs),
}

pub(crate) async fn run(args: AdminArgs) -> Result<(), Failure> {
    if let Command::CheckConfig(check) = args.command {
        return check_config::run(check, args.cluster.file());
    }
    if let Command::ClusterKey(command) = args.command {
        return cluster_key::run(command, &args.cluster).await;
    }
    let config = args.cluster.client_config()?;
    let file = args.cluster.file();
    match args.command {
        Command::Undelete(args) => undelete::run(config, args).await,
        Command::Reclaim(args) => reclaim::run(config, args).await,
        Command::Policy(args) => policy::run(config, args).await,
        Command::User(args) => user::run(config, args).await,
        Command::Key(args) => key::run(config, file, args).await,
        Command::Supergroup(args) => supergroup::run(config, args).await,
        Command::Invite(args) => session::until_interrupted(invite::run(config, file, args)).await,
        command => session::until_interrupted(without_session(config, command)).await,
    }
}

/// Asks the namenodes for the configured user.
fn admin(config: &Config) -> Admin {
    named(Admin::unconnected(config), config)
}

/// Has jobs, pauses and the audit log show the name of the configured user, where this machine knows it.
fn named(admin: Admin, config: &Config) -> Admin {
    match fs::user_name(config.user.uid) {
        Some(name) => admin.on_behalf_of(name),
        None => admin,
    }
}

async fn without_session(config: Config, command: Command) -> Result<(), Failure> {
    match command {
        Command::Status(args) => status::run(config, args).await,
        Command::Doctor(args) => doctor::run(config, args).await,
        Command::Acknowledge => acknowledge::run(config).await,
        Command::OkToStop(args) => ok_to_stop::run(config, args).await,
        Command::Wait(args) => wait::run(config, args).await,
        Command::Session(args) => sessions::run(config, args).await,
        Command::Top(args) => top::run(config, args).await,
        Command::Report(args) => report::run(config, args).await,
        Command::Scrub(args) => scrub::run(config, args).await,
        Command::Fsck(args) => fsck::run(config, args).await,
        Command::Balance(args) => balance::run(config, args).await,
        Command::Decommission(args) => service::decommission(config, args).await,
        Command::Recommission(args) => service::recommission(config, args).await,
        Command::Forget(args) => service::forget(config, args).await,
        Command::Expel(args) => expel::run(config, args).await,
        Command::Maintenance(args) => service::maintenance(config, args).await,
        Command::Job(args) => job::run(config, args).await,
        Command::Safemode(args) => safemode::run(config, args).await,
        Command::Undelete(_)
        | Command::Reclaim(_)
        | Command::Policy(_)
        | Command::User(_)
        | Command::Key(_)
        | Command::ClusterKey(_)
        | Command::Invite(_)
        | Command::Supergroup(_)
        | Command::CheckConfig(_) => unreachable!("done above"),
        Command::Raft(args) => raft::run(config, args).await,
        Command::Upgrade(args) => upgrade::run(config, args).await,
        Command::Backup(args) => backup::run(config, args).await,
    }
}
