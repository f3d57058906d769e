//! The refusals that concern buckets, keys and multipart uploads.

subject! {
    objects:
    NoSuchBucket = 90 { 0 bucket: String } => Code::NoSuchBucket,
        ("bucket {bucket} does not exist"), remedy ("create it first");
    PreconditionFailed = 91 { 0 place: String } => Code::PreconditionFailed, at place,
        ("precondition failed"), remedy ("check the current state and retry");
    BadKey = 92 { 0 key: String, 1 reason: String } => Code::InvalidArgument,
        ("invalid key {key:?}: {reason}; keys are paths below the bucket");
    BadBucketName = 93 { 0 bucket: String } => Code::InvalidArgument,
        ("invalid bucket name {bucket:?}"),
        remedy ("use 3 to 63 characters of a-z, 0-9, '-' and '.', with a letter or digit at both ends");
    NoSuchUpload = 115 { 0 place: String } => Code::NoSuchUpload, at place,
        ("no such upload; it was completed, aborted, or never started");
    BadPartNumber = 116 { 0 number: u16, 1 limit: u16 } => Code::InvalidArgument,
        ("{number} is not a valid part number"), remedy ("choose 1 to {limit}");
    NoSuchPart = 117 { 0 number: u16 } => Code::NoSuchPart,
        ("part {number} is missing or has changed"), remedy ("list the parts, and upload it again if necessary");
    BadParts = 118 { 0 limit: u16 } => Code::InvalidArgument,
        ("invalid part list"), remedy ("specify 1 to {limit} parts in ascending order");
    SourceChanged = 119 { 0 place: String } => Code::SourceChanged, at place,
        ("has changed since it was read"), remedy ("read it again");
}
