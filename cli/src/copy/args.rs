//! What `put`, `get` and `cp` are asked alike.

use types::Timestamp;

use crate::cluster::remote::Follow;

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

/// How much of a source its copy has, beside the content.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Keep {
    /// The permission bits that the umask leaves.
    Permissions,
    /// Mode, access control lists, owner, time of modification.
    Attributes,
    /// Extended attributes and the time of access too.
    Everything,
}

impl CopyArgs {
    pub(crate) const fn recursive(&self) -> bool {
        self.recursive || self.archive
    }

    /// Whether symbolic links that are named as sources are followed.
    pub(crate) const fn follow_named(&self) -> Follow {
        match (self.archive, self.recursive) {
            (true, _) => Follow::Never,
            (false, true) => Follow::IfPossible,
            (false, false) => Follow::Always,
        }
    }

    pub(crate) const fn keep(&self) -> Keep {
        match (self.archive, self.preserve) {
            (true, _) => Keep::Everything,
            (false, true) => Keep::Attributes,
            (false, false) => Keep::Permissions,
        }
    }

    /// Whether what is at the destination may be replaced.
    pub(crate) const fn overwrite(&self) -> bool {
        self.force || self.update
    }

    pub(crate) const fn no_target_directory(&self) -> bool {
        self.no_target_directory
    }

    pub(crate) const fn is_update(&self) -> bool {
        self.update
    }

    /// Whether a copy that was modified then is as good as a new one.
    pub(crate) fn is_current(&self, copy: Timestamp, source: Timestamp) -> bool {
        self.update && copy >= source
    }
}
