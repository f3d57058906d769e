//! Copies snapshots: restores a directory, clones it, or mirrors it to another cluster.
//!
//! All apply the difference between two snapshots to a target directory. A `plan` describes that work, `check` refuses
//! a plan that cannot finish, and `transfer` carries it out. `state` lists what is copied of an inode.

mod attributes;
pub(crate) mod bandwidth;
mod bucket_map;
mod buckets;
mod check;
mod clone;
mod content;
mod directory_keys;
mod encryption;
mod history;
mod history_check;
mod key_aliases;
mod keys;
mod lock;
pub(crate) mod mirror;
mod notifications;
mod paths;
mod plan;
pub(crate) mod progress;
mod ranges;
mod recovery_points;
mod requests;
pub(crate) mod restore;
mod sealing;
mod staging;
mod state;
mod transfer;
mod tree;
mod unreadable;
pub(crate) mod verify;
mod versions;
mod walk;

use std::time::SystemTime;

use types::{Code, ErrorClass, InodeId, Reason};

use crate::client::Client;
use crate::model::error::{Error, Fault};
use crate::model::snapshot::{Snapshot, SnapshotOrigin};

/// The maximum number of files that are copied or compared concurrently.
const CONCURRENT_FILES: usize = 16;
/// The name prefix of the snapshots that mark an unfinished mirror round.
const PENDING_PREFIX: &str = "mirror-pending-";

/// Takes a snapshot whose name is a prefix and the current time.
async fn timed_snapshot(
    client: &Client,
    directory: InodeId,
    prefix: &str,
    origin: Option<SnapshotOrigin>,
) -> Result<Snapshot, Error> {
    let time = humantime::format_rfc3339_micros(SystemTime::now()).to_string().replace(['-', ':'], "");
    client.create_snapshot_with_origin(&directory.into(), &format!("{prefix}{time}"), origin).await
}

fn refusal(operation: &'static str, subject: &[u8], class: impl Into<ErrorClass>, message: String) -> Error {
    Error::new(operation, String::from_utf8_lossy(subject), Fault::refused(class, message))
}

/// Returns whether an error leaves the clusters reachable, so that earlier changes can be rolled back.
fn permits_rollback(error: &Error) -> bool {
    use Code::{Corrupt, Denied, LeaseHeld, NoDatanodes, NoSpace, NotEmpty, NotPermitted, QuotaExceeded, TooLarge};
    matches!(
        error.code(),
        Corrupt | Denied | LeaseHeld | NoDatanodes | NoSpace | NotEmpty | NotPermitted | QuotaExceeded | TooLarge
    ) || error.reason() == Some(Reason::UnknownKey)
}
