//! The POSIX interface: a directory of the namespace as a file system of this machine.

mod accesses;
mod admission;
mod answer;
mod append;
mod attributes;
mod caller;
mod closed_files;
mod coherence;
mod directory;
mod dirty;
mod errno;
mod file;
mod files;
mod filesystem;
mod holds;
mod io;
mod last_known;
mod locks;
mod losses;
mod names;
mod options;
mod outage;
mod personal;
mod read_ahead;
mod room;
mod session;
mod signals;
mod store;
mod users;
mod write_back;
mod xattrs;

pub use options::{AccessTimes, Durability, Options, Refused};
pub use read_ahead::raise as raise_read_ahead;
pub use session::{Mount, MountError, PATIENCE};
