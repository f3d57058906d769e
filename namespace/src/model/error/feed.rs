//! The refusals that concern change feeds.

use types::{ByteSize, Code, Reason};

refusals! {
    /// The reason why a change feed cannot be changed or read.
    enum FeedError;
    rows {
        NoFeed = 0 { 0 place: String } => Reason::NoFeed, of place, ("has no change feed"),
            remedy ("`ashlar fs feed ls` lists the feeds, and `ashlar fs feed enable DIRECTORY` starts one");
        TooMany = 1 { 0 limit: u32 } => Code::InvalidArgument,
            ("the cluster already has {limit} change feeds"), remedy ("use one feed on a common parent directory");
        TooManyOfUser = 2 { 0 uid: u32, 1 limit: u32 } => Code::InvalidArgument,
            ("uid {uid} has already enabled {limit} change feeds, including those in the trash"),
            remedy ("use one feed on a common parent directory");
        InvalidRetention = 3 { 0 min_bytes: ByteSize } => Code::InvalidArgument,
            ("the retention of the change feed is too short"), remedy ("keep at least 1s and {min_bytes}");
        Expired = 4 { 0 place: String } => Reason::CursorExpired, at place,
            ("the cursor has expired: later events have exceeded the retention, or the cluster was restored from a backup"),
            remedy ("start without the cursor, and list the directory again");
        ForeignCursor = 5 { 0 place: String } => Reason::CursorExpired, at place,
            ("the cursor belongs to another directory or cluster, or to a change feed that was disabled"),
            remedy ("start without the cursor, and list the directory again");
        SnapshotBeforeFeed = 6 { 0 place: String, 1 name: String } => Reason::CursorExpired, at place,
            ("the change feed does not reach back to the snapshot {name}"), remedy ("take a new snapshot");
    }
}
