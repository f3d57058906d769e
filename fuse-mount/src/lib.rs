//! The POSIX interface: a directory of the namespace as a file system of this machine.
//!
//! The layers, from the bottom: `model`, `coherence`, `handles`, `tree`, `kernel`. `session` assembles them. Dirty data is in the
//! crate `write-back`.

mod coherence;
mod handles;
mod host;
mod kernel;
mod model;
mod session;
mod succession;
mod tree;

pub use host::keeper::Keeper;
pub use host::read_ahead::raise as raise_read_ahead;
pub use model::options::{
    AccessTimes, DirectoryOffsets, DisabledFeature, DurabilityMode, FencingScope, FuseOptions, GroupSource, PathChecks,
};
pub use session::{Mount, MountError, UNMOUNT_TIMEOUT};
