//! The POSIX interface: a directory of the namespace as a file system of this machine.

mod accesses;
mod admission;
mod answer;
mod attributes;
mod caller;
mod closed_files;
mod coherence;
mod directory;
mod errno;
mod files;
mod filesystem;
mod holds;
mod io;
mod last_known;
mod locks;
mod mount_table;
mod names;
mod options;
mod personal;
mod predecessor;
mod read_ahead;
mod removed_directories;
mod room;
mod session;
mod signals;
mod stale_retries;
mod users;
mod watchdog;
mod xattrs;

pub use options::{AccessTimes, Durability, Options, Refused};
pub use read_ahead::raise as raise_read_ahead;
pub use session::{Mount, MountError, PATIENCE};
