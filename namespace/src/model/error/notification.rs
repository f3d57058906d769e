//! The refusals that concern event notifications.

use types::Code;

refusals! {
    /// The reason why a target, the rules of a bucket or a subscription cannot be changed.
    enum NotificationError;
    rows {
        InvalidRules = 0 { 0 reason: String } => Code::InvalidArgument, ("{reason}");
        UnknownTarget = 1 { 0 name: String } => Code::InvalidArgument, ("there is no target {name:?}"),
            remedy ("the operator lists targets with `ashlar admin target ls`, and adds them with `ashlar admin target add`");
        TargetExists = 2 { 0 name: String } => Code::Exists, ("the target {name:?} exists"),
            remedy ("use --replace to change it");
        TargetInUse = 3 { 0 bucket: String } => Code::NotEmpty, ("bucket {bucket} sends notifications to the target"),
            remedy ("use --force to remove the rules of all buckets that name it, and their undelivered events");
        InvalidTargetName = 4 { 0 limit: u32 } => Code::InvalidArgument, ("the name of the target is not valid"),
            remedy ("use up to {limit} letters, digits, dots, hyphens and underscores, and begin with a letter or a digit");
        TooManyTargets = 5 { 0 limit: u32 } => Code::InvalidArgument, ("the cluster already has {limit} targets");
        TooManySubscriptions = 6 { 0 limit: u32 } => Code::InvalidArgument,
            ("the cluster already has {limit} subscriptions of a target to a bucket");
        TooManyOfUser = 7 { 0 uid: u32, 1 limit: u32 } => Code::InvalidArgument,
            ("the buckets of uid {uid} already have {limit} subscriptions"), remedy ("the superuser can add more");
        NotHolder = 8 { 0 bucket: String } => Code::PreconditionFailed,
            ("another gateway is responsible for these notifications of bucket {bucket}");
        BeyondEnd = 9 { 0 next: u64 } => Code::InvalidArgument, ("the position {next} is after the newest event");
        OutdatedGateway = 10 { 0 bucket: String } => Code::PreconditionFailed,
            ("the notifications of bucket {bucket} need a gateway of version 0.5.0 or later");
        NotIsolated = 11 { 0 bucket: String } => Code::PreconditionFailed,
            ("the next notification of bucket {bucket} has not failed in a request of its own"),
            remedy ("the next attempts send it alone; repeat the command if the subscription still fails then");
        ExcludedOwner = 12 { 0 target: String, 1 bucket: String, 2 uid: u32 } => Code::InvalidArgument,
            ("bucket {bucket} belongs to uid {uid}, who is not among the owners that may use the target {target:?}"),
            remedy ("the operator names them with `ashlar admin target add --replace --owner`");
        UnsuitableDirectory = 13 { 0 reason: String } => Code::InvalidArgument,
            ("the directory for refused records {reason}");
        NotSubscribed = 14 { 0 bucket: String } => Code::PreconditionFailed,
            ("bucket {bucket} is deleted, or its rules await a failover");
        TooManyTransfers = 15 { 0 limit: u32 } => Code::InvalidArgument,
            ("{limit} transfers into buckets with notifications are already running");
    }
}
