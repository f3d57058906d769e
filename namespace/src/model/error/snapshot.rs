//! The refusals that concern snapshots.

use types::{Code, Reason};

refusals! {
    /// The refusal of an operation on snapshots, or of one that snapshots prevent.
    enum SnapshotError;
    rows {
        NotAllowed = 0 { 0 place: String } => Reason::SnapshotsNotAllowed, of place,
            ("does not allow snapshots"), remedy ("the superuser can allow them with `ashlar fs snapshot allow`");
        InvalidName = 1 { 0 name: String } => Code::InvalidArgument,
            ("{name:?} is not a valid snapshot name"),
            remedy ("use 1 to 255 bytes without slashes or control characters, other than . and ..");
        Exists = 2 { 0 place: String, 1 name: String } => Code::Exists, of place,
            ("already has a snapshot named {name:?}");
        NotFound = 3 { 0 place: String, 1 name: String } => Code::NotFound, of place,
            ("has no snapshot named {name:?}");
        Deleted = 4 => Code::NotFound, ("the snapshot has been deleted");
        LimitReached = 5 { 0 place: String, 1 limit: u32 } => Reason::SnapshotLimit, of place,
            ("has reached its limit of {limit} snapshots"),
            remedy ("delete one, or raise the limit with `ashlar fs snapshot allow`");
        InvalidLimit = 6 { 0 place: String, 1 least: u32, 2 most: u32 } => Code::InvalidArgument,
            ("the snapshot limit of {place} must be between {least}, which its snapshots and schedules need, and \
              {most}");
        InvalidSchedule = 7 { 0 place: String, 1 reason: String } => Code::InvalidArgument,
            ("invalid snapshot schedule for {place}: {reason}");
        ReservedName = 8 { 0 place: String } => Code::NotPermitted,
            ("the name .snapshot is reserved in {place} for its snapshots"), remedy ("use another name");
        NameInUse = 9 { 0 place: String } => Code::Exists, of place,
            ("has an entry named .snapshot"), remedy ("rename it before you allow snapshots");
        HasSnapshots = 10 { 0 place: String, 1 directory: String } => Reason::HasSnapshots, of place,
            ("cannot be removed, because {directory} has snapshots"),
            remedy ("delete them with `ashlar fs snapshot rm`");
    }
}
