//! Validation of request fields.

use std::collections::HashMap;

use tonic::Status;
use types::Path;

use crate::proto::{CapacityRange, VolumeCapability};

const DEFAULT_CAPACITY: u64 = 1 << 30;
/// The largest capacity, for which the quota of any number of replicas can be represented.
const MAX_CAPACITY: u64 = 1 << 55;

/// The restrictions of a bind mount.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct BindOptions {
    pub(crate) read_only: bool,
    pub(crate) no_exec: bool,
}

/// The options of `ashlar mount` that a volume may have. They give it a mount of its own, which checks their values.
const FUSE_OPTIONS: [&str; 13] = [
    "attr_timeout",
    "dirsync",
    "durability",
    "lost_locks",
    "noatime",
    "offsets",
    "relatime",
    ROOT_SQUASH,
    "strictatime",
    "sync",
    "threads",
    "timeout",
    "write_memory",
];
/// This option requires an existing directory, because a squashed user cannot traverse the private volume directory.
const ROOT_SQUASH: &str = "root_squash";
const MAX_FUSE_OPTIONS: usize = 32;

/// Returns the options of the bind and of the FUSE mount for a capability, or the reason for which it is not supported.
pub(crate) fn mount_options(
    capability: &VolumeCapability,
    is_existing_directory: bool,
) -> Result<(BindOptions, Vec<String>), String> {
    const READER_MODES: [i32; 2] = [2, 3];
    let mount = capability.mount.as_ref().ok_or("only file systems are supported, not block devices")?;
    let mode = capability.access_mode.map(|mode| mode.number).filter(|mode| (1..=7).contains(mode));
    let mode = mode.ok_or("the access mode is missing or unknown")?;
    if !matches!(mount.fs_type.as_str(), "" | "ashlar") {
        return Err(format!("the file system type {:?} is not supported; leave it empty", mount.fs_type));
    }
    let mut options = BindOptions { read_only: READER_MODES.contains(&mode), no_exec: false };
    let mut fuse_options = Vec::new();
    for flag in mount.mount_flags.iter().flat_map(|flags| flags.split(',')) {
        match flag.split_once('=').map_or(flag, |(name, _)| name) {
            _ if flag == "ro" => options.read_only = true,
            _ if flag == "noexec" => options.no_exec = true,
            "rw" | "nosuid" | "nodev" => {}
            ROOT_SQUASH if !is_existing_directory => {
                return Err(format!("the mount option {ROOT_SQUASH} is only for volumes with the attribute `path`"));
            }
            name if FUSE_OPTIONS.contains(&name) => fuse_options.push(flag.to_owned()),
            // The specification forbids logging flags, which may hold secrets.
            _ => {
                let others = FUSE_OPTIONS.join(", ");
                return Err(format!(
                    "a mount option is not supported; use only ro, rw, noexec, nosuid, nodev, {others}"
                ));
            }
        }
    }
    if fuse_options.len() > MAX_FUSE_OPTIONS {
        return Err(format!("a volume can have at most {MAX_FUSE_OPTIONS} mount options"));
    }
    Ok((options, fuse_options))
}

/// Returns the existing directory that the attributes of a volume name, if any.
pub(crate) fn existing_directory(attributes: &HashMap<String, String>) -> Result<Option<String>, Status> {
    let Some(path) = attributes.get("path") else { return Ok(None) };
    if !path.starts_with('/') {
        return Err(Status::invalid_argument("the attribute `path` must start with /"));
    }
    Path::parse(path.as_bytes()).map_err(|error| Status::invalid_argument(format!("the attribute `path`: {error}")))?;
    Ok(Some(path.clone()))
}

/// Returns the reason for which one of the capabilities is not supported, if any.
pub(crate) fn unsupported(capabilities: &[VolumeCapability]) -> Result<Option<String>, Status> {
    if capabilities.is_empty() {
        return Err(Status::invalid_argument("the volume capabilities are missing"));
    }
    Ok(capabilities.iter().find_map(|capability| mount_options(capability, false).err()))
}

/// The capacities that a caller accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct CapacityBounds {
    required: u64,
    limit: u64,
}

impl CapacityBounds {
    pub(crate) fn parse(range: Option<CapacityRange>) -> Result<Self, Status> {
        let CapacityRange { required_bytes, limit_bytes } = range.unwrap_or_default();
        let (Ok(required), Ok(limit)) = (u64::try_from(required_bytes), u64::try_from(limit_bytes)) else {
            return Err(Status::invalid_argument("the capacity is negative"));
        };
        Ok(Self { required, limit: if limit == 0 { MAX_CAPACITY } else { limit.min(MAX_CAPACITY) } })
    }

    pub(crate) fn contains(self, capacity: u64) -> bool {
        (self.required..=self.limit).contains(&capacity)
    }

    /// Returns the capacity for a volume that needs at least `minimum`.
    pub(crate) fn choose(self, minimum: u64) -> Result<u64, Status> {
        let capacity = match self.required.max(minimum) {
            0 => DEFAULT_CAPACITY.min(self.limit),
            needed => needed,
        };
        if !self.contains(capacity) {
            return Err(Status::out_of_range(format!(
                "the volume needs {capacity} bytes, and the limit is {}",
                self.limit
            )));
        }
        Ok(capacity)
    }
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    #[test]
    fn smallest_sufficient_capacity_is_chosen() {
        for (required_bytes, limit_bytes, minimum, expected) in [
            (0, 0, 0, Ok(DEFAULT_CAPACITY)),
            (0, 9, 0, Ok(9)),
            (5, 9, 0, Ok(5)),
            (5, 9, 7, Ok(7)),
            (5, 9, 10, Err(Code::OutOfRange)),
            (9, 5, 0, Err(Code::OutOfRange)),
            (1 << 55, 0, 0, Ok(1 << 55)),
            ((1 << 55) + 1, i64::MAX, 0, Err(Code::OutOfRange)),
            (i64::MAX, 0, 0, Err(Code::OutOfRange)),
            (-1, 0, 0, Err(Code::InvalidArgument)),
        ] {
            let chosen = CapacityBounds::parse(Some(CapacityRange { required_bytes, limit_bytes }))
                .and_then(|bounds| bounds.choose(minimum));
            assert_eq!(chosen.map_err(|status| status.code()), expected);
        }
    }

    fn options(mode: i32, flags: &[&str]) -> Result<(BindOptions, Vec<String>), String> {
        mount_options(&VolumeCapability::file_system(mode, flags), false)
    }

    #[test]
    fn reader_modes_are_read_only_despite_rw() {
        let is_read_only = |mode| options(mode, &["rw"]).ok().map(|(bind, _)| bind.read_only);
        assert_eq!([2, 3].map(is_read_only), [Some(true); 2]);
        assert_eq!([1, 4, 5, 6, 7].map(is_read_only), [Some(false); 5]);
        assert_eq!([-1, 0, 8].map(is_read_only), [None; 3]);
    }

    #[test]
    fn flags_are_divided_between_the_bind_and_fuse() {
        let (bind, fuse) = options(1, &["ro,threads=8", "nosuid", "noexec,sync"]).expect("supported");
        assert_eq!(bind, BindOptions { read_only: true, no_exec: true });
        assert_eq!(fuse, ["threads=8", "sync"]);
        assert!(options(1, &["sync"; 32]).is_ok() && options(1, &["sync"; 33]).is_err());
    }

    #[test]
    fn unknown_flag_is_refused_without_quoting_it() {
        for flag in ["", "suid", "ro=secret", "password=secret", "threads=8,keeper=/secret"] {
            assert!(options(1, &[flag]).is_err_and(|reason| !reason.contains("secret")), "{flag}");
        }
    }

    #[test]
    fn root_squash_needs_an_existing_directory() {
        let capability = VolumeCapability::file_system(1, &["root_squash"]);
        assert_eq!(mount_options(&capability, true).expect("supported").1, ["root_squash"]);
        assert!(mount_options(&capability, false).is_err());
    }

    #[test]
    fn foreign_file_system_type_is_refused() {
        for (fs_type, is_supported) in [("ashlar", true), ("ext4", false)] {
            let mut capability = VolumeCapability::file_system(1, &[]);
            capability.mount.as_mut().expect("a file system").fs_type = fs_type.to_owned();
            assert_eq!(mount_options(&capability, false).is_ok(), is_supported);
        }
    }

    #[test]
    fn existing_directory_must_be_valid_absolute_path() {
        let directory = |path: &str| existing_directory(&[("path".to_owned(), path.to_owned())].into());
        assert_eq!(directory("/a b").expect("valid").as_deref(), Some("/a b"));
        for path in ["", "a", "/a/..", "/a\0"] {
            assert_eq!(directory(path).expect_err(path).code(), Code::InvalidArgument);
        }
    }
}
