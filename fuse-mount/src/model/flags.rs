//! The flags of open(2).

/// `__FMODE_EXEC` of Linux: execve(2) opens the file.
const EXECUTE: i32 = 0o40;

/// Flags of open(2), as the kernel passes them on.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Flags(pub(crate) i32);

impl Flags {
    /// Returns the rights that opening takes, as access(2) names them.
    pub(crate) fn access_mask(self) -> i32 {
        let read = if self.reads() { libc::R_OK } else { 0 };
        read | if self.writes() || self.truncate() { libc::W_OK } else { 0 }
    }

    fn has(self, flag: i32) -> bool {
        self.0 & flag == flag
    }

    pub(crate) fn append(self) -> bool {
        self.has(libc::O_APPEND)
    }

    pub(crate) fn sync(self) -> bool {
        // O_SYNC includes O_DSYNC.
        self.has(libc::O_DSYNC)
    }

    pub(crate) fn truncate(self) -> bool {
        self.has(libc::O_TRUNC)
    }

    pub(crate) fn executes(self) -> bool {
        self.has(EXECUTE)
    }

    pub(crate) fn reads(self) -> bool {
        self.0 & libc::O_ACCMODE != libc::O_WRONLY
    }

    pub(crate) fn writes(self) -> bool {
        self.0 & libc::O_ACCMODE != libc::O_RDONLY
    }

    /// Reads are to leave the access time alone.
    pub(crate) fn unnoted(self) -> bool {
        self.has(libc::O_NOATIME)
    }

    pub(crate) fn exclusive(self) -> bool {
        self.has(libc::O_EXCL)
    }

    /// Whether the kernel is to leave the page cache alone: its idea of the end of the file would be wrong for appends.
    pub(crate) fn direct(self) -> bool {
        self.has(libc::O_DIRECT) || self.append()
    }
}
