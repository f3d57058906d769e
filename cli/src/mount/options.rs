//! Parses the `-o` options in the syntax of mount(8) and fstab(5).

use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use fuse_mount::{
    AccessTimes, DirectoryOffsets, DisabledFeature, DurabilityMode, FencingScope, FuseOptions, GroupSource, PathChecks,
};
use rustix::mount::MountFlags;
use types::{ByteSize, Path};

use crate::base::exit::CliError;

/// The timeout that stands for none. Deadlines are computed from it, so it cannot be the greatest duration.
const NEVER: Duration = Duration::from_secs(365 * 24 * 3600);

/// One mount option.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum MountOption {
    ReadOnly(bool),
    AccessTimes(AccessTimes),
    Synchronous(bool),
    Durability(DurabilityMode),
    Disable(DisabledFeature),
    /// Applies `ro`, `nosuid` and similar flags to an existing mount.
    Remount,
    AllowOther,
    PathChecks(PathChecks),
    Groups(GroupSource),
    RootSquash(bool),
    LostLocks(FencingScope),
    DirectoryOffsets(DirectoryOffsets),
    Timeout(Duration),
    AttrTimeout(Duration),
    WriteMemory(ByteSize),
    Threads(usize),
    Subdir(Path),
    Cluster(String),
    Config(PathBuf),
    LogFile(PathBuf),
    Keeper(PathBuf),
    /// An option without effect; see [`IGNORED_OPTIONS`].
    NoOp,
}

/// The options that are meant for mount(8) or are always in effect.
const IGNORED_OPTIONS: [&str; 16] = [
    "defaults",
    "default_permissions",
    "auto",
    "noauto",
    "nofail",
    "_netdev",
    "user",
    "users",
    "nouser",
    "nodiratime",
    "lazytime",
    "exec",
    "suid",
    "dev",
    // A remount repeats these from the mount table.
    "user_id",
    "group_id",
];
const KNOWN_OPTIONS: [&str; 28] = [
    "durability",
    "dirsync",
    "remount",
    "relatime",
    "noatime",
    "strictatime",
    "sync",
    "ro",
    "rw",
    "nosuid",
    "nodev",
    "noexec",
    "allow_other",
    "root_squash",
    "no_root_squash",
    "path_checks",
    "groups",
    "lost_locks",
    "offsets",
    "timeout",
    "attr_timeout",
    "write_memory",
    "threads",
    "subdir",
    "cluster",
    "config",
    "log_file",
    "keeper",
];

impl FromStr for MountOption {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, value) = text.split_once('=').unwrap_or((text, ""));
        let needs_value = |example: &str| match value {
            "" => format!("{name} needs a value; write {name}={example}"),
            _ => format!("{value:?} is not a value of {name}; write {name}={example}"),
        };
        let size = || value.parse::<ByteSize>().map_err(|_| needs_value("256MiB"));
        Ok(match name {
            "ro" => Self::ReadOnly(true),
            "rw" => Self::ReadOnly(false),
            "remount" => Self::Remount,
            "relatime" => Self::AccessTimes(AccessTimes::Relative),
            "strictatime" => Self::AccessTimes(AccessTimes::Strict),
            "noatime" => Self::AccessTimes(AccessTimes::Ignored),
            "sync" => Self::Synchronous(true),
            "async" => Self::Synchronous(false),
            "durability" if value == "fsync" => Self::Durability(DurabilityMode::Fsync),
            "durability" if value != "close" => return Err(needs_value("fsync or durability=close")),
            "durability" | "dirsync" => Self::Durability(DurabilityMode::Close),
            "nosuid" => Self::Disable(DisabledFeature::Privileges),
            "nodev" => Self::Disable(DisabledFeature::Devices),
            "noexec" => Self::Disable(DisabledFeature::Programs),
            "allow_other" => Self::AllowOther,
            "root_squash" => Self::RootSquash(true),
            "no_root_squash" => Self::RootSquash(false),
            "path_checks" if value == "kernel" => Self::PathChecks(PathChecks::Kernel),
            "path_checks" if value == "cluster" => Self::PathChecks(PathChecks::Cluster),
            "path_checks" => return Err(needs_value("kernel or path_checks=cluster")),
            "groups" if value == "cluster" => Self::Groups(GroupSource::Cluster),
            "groups" if value == "process" => Self::Groups(GroupSource::Process),
            "groups" => return Err(needs_value("cluster or groups=process")),
            "lost_locks" if value == "file" => Self::LostLocks(FencingScope::File),
            "lost_locks" if value == "mount" => Self::LostLocks(FencingScope::Mount),
            "lost_locks" => return Err(needs_value("mount or lost_locks=file")),
            "offsets" if value == "stable" => Self::DirectoryOffsets(DirectoryOffsets::Stable),
            "offsets" if value == "short" => Self::DirectoryOffsets(DirectoryOffsets::Short),
            "offsets" => return Err(needs_value("short or offsets=stable")),
            "timeout" if value == "never" => Self::Timeout(NEVER),
            "timeout" => match types::duration::parse(value) {
                Ok(timeout) if !timeout.is_zero() => Self::Timeout(timeout),
                _ => return Err(needs_value("30s or timeout=never")),
            },
            "attr_timeout" => Self::AttrTimeout(types::duration::parse(value).map_err(|_| needs_value("1s"))?),
            "write_memory" => Self::WriteMemory(size()?),
            "threads" => match value.parse() {
                Ok(threads @ 1..=64) => Self::Threads(threads),
                _ => return Err(needs_value("4 (at most 64)")),
            },
            "subdir" => Self::Subdir(path(value)?),
            // Commas separate options, so each address needs its own `cluster=`.
            "cluster" if !value.is_empty() => Self::Cluster(value.to_owned()),
            "cluster" => return Err(needs_value("127.0.0.1:8020")),
            "config" if value.is_empty() => return Err(needs_value("/etc/ashlar/client.toml")),
            "config" => Self::Config(value.into()),
            "log_file" if value.is_empty() => return Err(needs_value("/var/log/ashlar-mount.log")),
            "log_file" => Self::LogFile(value.into()),
            "keeper" if value.is_empty() => return Err(needs_value("/run/csi.sock.keeper")),
            "keeper" => Self::Keeper(std::path::absolute(value).map_err(|error| error.to_string())?),
            _ if IGNORED_OPTIONS.contains(&name) || name.starts_with("x-") || name.starts_with("comment") => Self::NoOp,
            _ => return Err(unknown_option_error(name)),
        })
    }
}

fn unknown_option_error(name: &str) -> String {
    let suggestion =
        KNOWN_OPTIONS.iter().max_by(|a, b| strsim::jaro_winkler(a, name).total_cmp(&strsim::jaro_winkler(b, name)));
    format!("{name:?} is not an option of this mount; did you mean {}?", suggestion.expect("the list is not empty"))
}

pub(super) fn path(text: &str) -> Result<Path, String> {
    Path::parse(text.as_bytes()).map_err(|error| format!("{text:?} is not a path of the cluster: {error}"))
}

impl MountOption {
    pub(super) fn apply(&self, options: &mut FuseOptions, cluster: &mut Vec<String>) {
        match self {
            Self::ReadOnly(read_only) => options.read_only = *read_only,
            Self::AccessTimes(mode) => options.access_times = *mode,
            Self::Synchronous(is_synchronous) => options.synchronous = *is_synchronous,
            Self::Durability(durability) => options.durability = *durability,
            Self::Disable(feature) => options.refused.push(*feature),
            Self::AllowOther => options.allow_other = true,
            Self::RootSquash(squash) => options.root_squash = *squash,
            Self::PathChecks(checks) => options.path_checks = Some(*checks),
            Self::Groups(source) => options.groups = Some(*source),
            Self::LostLocks(scope) => options.lost_locks = *scope,
            Self::DirectoryOffsets(offsets) => options.directory_offsets = *offsets,
            Self::Timeout(timeout) => options.timeout = *timeout,
            Self::AttrTimeout(timeout) => options.attr_timeout = *timeout,
            Self::WriteMemory(size) => options.write_memory = *size,
            Self::Threads(threads) => options.threads = *threads,
            Self::Keeper(socket) => options.keeper = Some(socket.clone()),
            Self::Subdir(path) => options.subdir = path.clone(),
            Self::Cluster(address) => cluster.push(address.clone()),
            Self::Config(_) | Self::LogFile(_) | Self::Remount | Self::NoOp => {}
        }
    }
}

/// Changes the kernel's flags for the mount at `mountpoint`. The daemon's settings are not affected.
pub(super) fn remount(mountpoint: &std::path::Path, options: &FuseOptions) -> Result<(), CliError> {
    let restriction_flags = options.refused.iter().map(|feature| match feature {
        DisabledFeature::Privileges => MountFlags::NOSUID,
        DisabledFeature::Devices => MountFlags::NODEV,
        DisabledFeature::Programs => MountFlags::NOEXEC,
    });
    let read_only = options.read_only.then_some(MountFlags::RDONLY);
    rustix::mount::mount_remount(mountpoint, restriction_flags.chain(read_only).collect(), c"")
        .map_err(|error| CliError::local(mountpoint, &error.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fstab_options_are_parsed() {
        let mut options = FuseOptions::default();
        let mut cluster = Vec::new();
        let line = "defaults,_netdev,noatime,durability=fsync,sync,nosuid,nodev,ro,write_memory=1GiB,groups=cluster,timeout=9s,attr_timeout=5s,subdir=/a/b,cluster=h:1,cluster=h:2,x-systemd.automount";
        for option in line.split(',') {
            option.parse::<MountOption>().expect("valid option").apply(&mut options, &mut cluster);
        }
        let expected = FuseOptions {
            read_only: true,
            access_times: AccessTimes::Ignored,
            synchronous: true,
            durability: DurabilityMode::Fsync,
            groups: Some(GroupSource::Cluster),
            timeout: Duration::from_secs(9),
            refused: vec![DisabledFeature::Privileges, DisabledFeature::Devices],
            write_memory: ByteSize::mib(1024),
            attr_timeout: Duration::from_secs(5),
            subdir: Path::parse(b"/a/b").expect("valid path"),
            ..FuseOptions::default()
        };
        assert_eq!((options, cluster), (expected, vec!["h:1".to_owned(), "h:2".to_owned()]));
    }

    #[test]
    fn timeout_can_be_never() {
        let mut options = FuseOptions::default();
        "timeout=never".parse::<MountOption>().expect("valid option").apply(&mut options, &mut Vec::new());
        assert!(options.timeout > Duration::from_hours(300 * 24));
    }

    #[test]
    fn invalid_option_error_has_suggestion_or_example() {
        let parse_error = |text: &str| text.parse::<MountOption>().expect_err("invalid option");
        assert_eq!(
            parse_error("allow_others"),
            "\"allow_others\" is not an option of this mount; did you mean allow_other?"
        );
        assert_eq!(
            parse_error("write_memory=much"),
            "\"much\" is not a value of write_memory; write write_memory=256MiB"
        );
        assert_eq!(
            parse_error("durability=memory"),
            "\"memory\" is not a value of durability; write durability=fsync or durability=close"
        );
        assert_eq!(parse_error("threads=0"), "\"0\" is not a value of threads; write threads=4 (at most 64)");
    }
}
