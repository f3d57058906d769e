//! The flags that `put`, `get` and `cp` share.

use types::Timestamp;

use crate::cluster::remote::FollowLinks;

#[derive(Debug, Clone, Copy, clap::Args)]
pub(crate) struct CopyArgs {
    /// Copy directories recursively, in parallel; links, pipes, sockets and devices keep their type
    #[arg(short, long)]
    recursive: bool,
    /// Preserve mode, ACLs, owner and modification time
    #[arg(short, long)]
    preserve: bool,
    /// Like -r -p, but also preserve extended attributes and access times, and do not follow links given as arguments
    #[arg(short, long)]
    archive: bool,
    /// Overwrite existing files
    #[arg(short, long)]
    force: bool,
    /// Copy only files that are missing or older than their source. Add -T to resume an interrupted copy of a directory
    #[arg(short, long)]
    update: bool,
    /// Treat the destination as the new name of the source; an existing directory is merged with it
    #[arg(short = 'T', long)]
    no_target_directory: bool,
}

/// The metadata that a copy preserves from its source.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PreserveLevel {
    /// Only the permission bits, restricted by the umask.
    Permissions,
    /// The mode, ACLs, owner and modification time.
    Attributes,
    /// All of those, plus extended attributes and the access time.
    Everything,
}

impl CopyArgs {
    pub(crate) const fn recursive(&self) -> bool {
        self.recursive || self.archive
    }

    /// Returns how to treat sources that are symbolic links.
    pub(crate) const fn follow_links(&self) -> FollowLinks {
        match (self.archive, self.recursive) {
            (true, _) => FollowLinks::Never,
            (false, true) => FollowLinks::IfPossible,
            (false, false) => FollowLinks::Always,
        }
    }

    pub(crate) const fn preserve_level(&self) -> PreserveLevel {
        match (self.archive, self.preserve) {
            (true, _) => PreserveLevel::Everything,
            (false, true) => PreserveLevel::Attributes,
            (false, false) => PreserveLevel::Permissions,
        }
    }

    /// Returns whether an existing destination may be replaced.
    pub(crate) const fn overwrite(&self) -> bool {
        self.force || self.update
    }

    pub(crate) const fn no_target_directory(&self) -> bool {
        self.no_target_directory
    }

    pub(crate) const fn is_update(&self) -> bool {
        self.update
    }

    /// Returns whether `--update` skips a file, given the modification times of its copy and its source.
    pub(crate) fn is_current(&self, copy: Timestamp, source: Timestamp) -> bool {
        self.update && copy >= source
    }
}
